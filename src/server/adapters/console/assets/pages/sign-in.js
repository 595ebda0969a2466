// Offers single sign-on, asks for a token, and says what the node waits for if it cannot check one yet.

import { advice } from "../lib/advice.js";
import { api, whyNotReady } from "../lib/api.js";
import { sentence, visible } from "../lib/format.js";
import { beginInTab, otherAddress, readOffer } from "../lib/issuer.js";
import { poll } from "../lib/poll.js";
import { signIn, takeExpiry } from "../lib/session.js";
import { h, patch } from "../ui/dom.js";
import { checkbox, formValues, textField } from "../ui/fields.js";
import { button, detail, errorNote, note, prose } from "../ui/parts.js";
import { brand } from "../ui/shell.js";

const UNKNOWN_TOKEN = {
  message: "the cluster does not know this token",
  hint: "check that it is complete, and that it has not been rotated",
};
/** The node says what is wrong with such a token. */
const isJwt = (token) => /\beyJ.*\..*\./.test(token);
const expired = (reason) => ({ message: `your token is no longer valid: ${reason}`, hint: "sign in with a new one" });

function waitNote({ isOutage }, reason) {
  const text = [prose(sentence(reason)), " This page retries automatically."];
  const title = h("strong", {}, isOutage ? "This node is not ready yet." : "This node refuses your requests.");
  return h("div", { role: "alert" }, note("warn", title, " ", text));
}

/** Keeps the reason in `element` up to date, until the node serves or `waiting` is aborted. */
function showWait(element, error, waiting, onServing) {
  patch(element, waitNote(error, error.message));
  async function look() {
    const reason = error.isOutage && (await whyNotReady());
    if (reason && !waiting.signal.aborted) patch(element, waitNote(error, reason));
    const refusal = await api.get("whoami").catch((error) => error);
    if (waiting.signal.aborted || refusal.isTemporary) return;
    waiting.abort();
    patch(element);
    onServing();
  }
  poll(look, { everyMs: 1000, signal: waiting.signal });
}

/** The way to the issuer, or null if the node has none. */
async function singleSignOn(reason, problem) {
  let offer;
  try {
    offer = await readOffer();
  } catch (error) {
    // A node that serves nothing has said so already.
    const isNews = error.isOutage && !reason.isOutage;
    return isNews && detail("Single sign-on is not available. ", prose(sentence(error.message)), " Reload to try again.");
  }
  const label = `Sign in with ${visible(offer.issuer)}`;
  const href = otherAddress(offer);
  // The secrets of an attempt are stored for one origin, so it must begin where it ends.
  if (href) return detail(`${label} at `, h("a", { href }, new URL(href).host), ", or use a token here.");
  const go = () =>
    beginInTab().then(
      (url) => location.assign(url),
      (error) => problem.replaceChildren(errorNote(error)),
    );
  return [button(label, go, { kind: "primary" }), detail("Or use a token.")];
}

/** What the second window of a renewal shows, if the browser does not let it close itself. */
export function secondWindowPage() {
  return h("main", { class: "sign-in" }, brand(), detail("Close this window, and go on in the first one."));
}

/** `reason` is the error of the attempt without a new token. */
export function signInPage(reason, onSignedIn) {
  const problem = h("div", { class: "problem" });
  const wait = h("div", { class: "problem" });
  const waiting = new AbortController();
  const field = textField("Token", "token", { type: "password", required: true });
  const resumeUnlessTyping = () => field.querySelector("input").value === "" && location.reload();
  const expiry = takeExpiry();
  if (expiry !== null) problem.append(errorNote(expired(expiry)));
  else if (reason.isUnavailable || reason.status === 429) showWait(wait, reason, waiting, resumeUnlessTyping);
  else if (reason.status !== 401) problem.append(errorNote(reason));

  const submit = h("button", { class: "button primary" }, "Sign in");
  async function onsubmit(event) {
    event.preventDefault();
    const { token, keep } = formValues(event.target);
    submit.disabled = true;
    try {
      await signIn(token, keep !== undefined);
    } catch (error) {
      problem.replaceChildren(errorNote(error.status === 401 && !isJwt(token) ? UNKNOWN_TOKEN : error));
      submit.disabled = false;
      event.target.elements.token.select();
      return;
    }
    waiting.abort();
    onSignedIn();
  }

  singleSignOn(reason, problem).then((way) => way && field.before(h("div", { class: "single-sign-on" }, way)));

  document.title = "Sign in · Aqueduct";
  return h(
    "main",
    { class: "sign-in" },
    brand(),
    h(
      "form",
      { class: "card", onsubmit },
      h("h1", {}, "Sign in"),
      wait,
      field,
      checkbox("Stay signed in on this device", "keep"),
      problem,
      submit,
    ),
    detail(
      "Use the token that ",
      prose(advice.user_add),
      " printed, or the node's client token.",
    ),
  );
}
