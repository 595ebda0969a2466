// Who is signed in. The token stays in the tab, unless the user asks to keep it on the device.

import { ApiError, api, useToken } from "./api.js";
import { local, perTab } from "./storage.js";

const TOKEN = "aqueduct.token";
const EXPIRED = "aqueduct.expired";

/** `user` is the answer of `whoami`. */
export const session = { user: null, hasToken: false };

async function identify(token) {
  useToken(token);
  session.user = await api.get("whoami");
  session.hasToken = token !== "";
  useToken(token, expire);
}

function expire() {
  perTab.set(EXPIRED, "yes");
  // An open dialog may show a token that is never shown again. A later request gets here again.
  if (!document.querySelector("dialog")) signOut();
}

/** Continues with the token that the user has just been given in place of the old one. */
export function replaceToken(token) {
  useToken(token, expire);
  perTab.remove(EXPIRED);
  (local.get(TOKEN) === null ? perTab : local).set(TOKEN, token);
}

/** Continues with the stored token, or with none on a node that asks for none. */
export function resume() {
  return identify(perTab.get(TOKEN) ?? local.get(TOKEN) ?? "");
}

export async function signIn(text, keep) {
  const token = text.trim().replace(/^Bearer\s+/i, "");
  if (!/^[\x20-\x7e]+$/.test(token)) {
    const message = "this is not a token: it is empty, or has characters outside ASCII";
    throw new ApiError(400, { code: "bad_request", message, hint: "copy it again" });
  }
  await identify(token);
  forgetToken();
  (keep ? local : perTab).set(TOKEN, token);
}

function forgetToken() {
  perTab.remove(TOKEN);
  local.remove(TOKEN);
}

/** Reloads the page, so that nothing that the user has seen stays in memory. */
export function signOut() {
  forgetToken();
  location.reload();
}

/** Whether the last session ended because its token was refused. True only once. */
export function takeExpiry() {
  const expired = perTab.get(EXPIRED) !== null;
  perTab.remove(EXPIRED);
  return expired;
}
