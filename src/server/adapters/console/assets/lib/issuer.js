// Gets an ID token from the OIDC issuer, by the authorization code flow with PKCE.
// The page may call only its node, so the node redeems the code.

import { api, call } from "./api.js";
import { perTab } from "./storage.js";

/** The attempt for which this tab has gone to the issuer. */
const ATTEMPT = "aqueduct.attempt";
/** Begins the `state` of an attempt in a second window, and names the channel on which that answers. */
const WINDOW = "aqueduct.window.";

/** It has no status, so that nobody takes it for the refusal of a stored token. */
export const signInError = ({ message, hint }) => Object.assign(new Error(message), { hint });

function base64url(bytes) {
  const text = btoa(String.fromCharCode(...new Uint8Array(bytes)));
  return text.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

const randomText = () => base64url(crypto.getRandomValues(new Uint8Array(32)));

/** The node's settings for single sign-on. The status is 404 if it has none. */
export const readOffer = () => api.get("sign-in", {}, { bearer: "", signal: null });

/** The address of this page where the issuer sends users back to, or null if this is that place. */
export function otherAddress({ redirect_url }) {
  const url = new URL(location.hash, redirect_url);
  return url.origin === location.origin ? null : url.href;
}

/** Returns the secrets of a new attempt, and the address at which it begins. */
async function prepare(statePrefix = "") {
  if (!crypto.subtle) {
    const message = "single sign-on needs HTTPS, because the browser offers no `crypto.subtle` to a page on plain HTTP";
    throw signInError({ message, hint: "open the console with https://, or sign in with a token" });
  }
  const offer = await readOffer();
  const attempt = { state: statePrefix + randomText(), nonce: randomText(), verifier: randomText() };
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(attempt.verifier));
  const query = {
    response_type: "code",
    client_id: offer.client_id,
    redirect_uri: offer.redirect_url,
    scope: offer.scopes.join(" "),
    state: attempt.state,
    nonce: attempt.nonce,
    code_challenge: base64url(digest),
    code_challenge_method: "S256",
  };
  const url = new URL(offer.authorization_endpoint);
  for (const [name, value] of Object.entries(query)) url.searchParams.set(name, value);
  return { attempt, url };
}

async function redeem({ code, error, error_description }, { nonce, verifier }) {
  if (!code) {
    const reason = [error, error_description].filter(Boolean).join(": ") || "its answer has no code";
    throw signInError({ message: `the issuer has not signed you in: ${reason}` });
  }
  const body = JSON.stringify({ code, code_verifier: verifier, nonce });
  try {
    const answer = await call("POST", "sign-in", { bearer: "", headers: { "Content-Type": "application/json" }, body });
    return answer.id_token;
  } catch (error) {
    throw signInError(error.code === "no_answer" ? { message: error.message, hint: "sign in again" } : error);
  }
}

/** The issuer's answer in the address, or null. It is removed, so that no history or shared link has the code. */
export function takeAnswer() {
  const answer = Object.fromEntries(new URLSearchParams(location.search));
  if (!["state", "code", "error"].some((name) => name in answer)) return null;
  history.replaceState(null, "", location.pathname);
  return answer;
}

/** Begins an attempt in this tab, and returns the address to go to. `finishInTab` ends it. */
export async function beginInTab() {
  const { attempt, url } = await prepare();
  perTab.set(ATTEMPT, JSON.stringify({ ...attempt, page: location.hash }));
  if (perTab.get(ATTEMPT) === null) {
    const message = "single sign-on needs the browser's session storage, which is blocked";
    throw signInError({ message, hint: "allow it for this site, or sign in with a token" });
  }
  return url;
}

/** Returns the ID token, and restores the address of the page on which the attempt began. */
export async function finishInTab(answer) {
  const attempt = JSON.parse(perTab.get(ATTEMPT));
  perTab.remove(ATTEMPT);
  if (!attempt || attempt.state !== answer.state) {
    throw signInError({ message: "this answer belongs to no sign-in that began in this tab", hint: "sign in again" });
  }
  history.replaceState(null, "", location.pathname + attempt.page);
  return redeem(answer, attempt);
}

/** Returns an ID token from an attempt in a second window, so that this page stays as it is. */
export async function askInWindow() {
  const { attempt, url } = await prepare(WINDOW);
  const channel = new BroadcastChannel(attempt.state);
  window.open(url, "_blank", "noopener,popup,width=520,height=680");
  const { data: answer } = await new Promise((resolve) => (channel.onmessage = resolve));
  channel.close();
  return redeem(answer, attempt);
}

/** If this is that second window, passes the answer to the page that waits for it, and returns true. */
export function passToFirstWindow(answer) {
  if (!answer?.state?.startsWith(WINDOW)) return false;
  new BroadcastChannel(answer.state).postMessage(answer);
  return true;
}
