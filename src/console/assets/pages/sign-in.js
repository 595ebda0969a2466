// Asks for a token.

import { signIn, takeExpiry } from "../lib/session.js";
import { h } from "../ui/dom.js";
import { checkbox, formValues, textField } from "../ui/fields.js";
import { code, detail, errorNote } from "../ui/parts.js";
import { brand } from "../ui/shell.js";

const UNKNOWN_TOKEN = {
  message: "the cluster does not know this token",
  hint: "check that it is complete, and that it has not been rotated",
};
const EXPIRED = { message: "your token is no longer valid", hint: "sign in with a new one" };

/** `reason` is the error of the attempt without a new token. */
export function signInPage(reason, onSignedIn) {
  const problem = h("div", { class: "problem" });
  if (takeExpiry()) problem.append(errorNote(EXPIRED));
  else if (reason.status !== 401) problem.append(errorNote(reason));

  const submit = h("button", { class: "button primary" }, "Sign in");
  async function onsubmit(event) {
    event.preventDefault();
    const { token, keep } = formValues(event.target);
    submit.disabled = true;
    try {
      await signIn(token, keep !== undefined);
    } catch (error) {
      problem.replaceChildren(errorNote(error.status === 401 ? UNKNOWN_TOKEN : error));
      submit.disabled = false;
      event.target.elements.token.select();
      return;
    }
    onSignedIn();
  }

  document.title = "Sign in · Aqueduct";
  return h(
    "main",
    { class: "sign-in" },
    brand(),
    h(
      "form",
      { class: "card", onsubmit },
      h("h1", {}, "Sign in"),
      textField("Token", "token", { type: "password", required: true }),
      checkbox("Stay signed in on this device", "keep"),
      problem,
      submit,
    ),
    detail(
      "Use the token that ",
      code("aqueduct user add"),
      " printed, or the node's client token.",
    ),
  );
}
