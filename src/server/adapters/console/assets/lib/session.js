// Who is signed in. The token stays in the tab, unless the user asks to keep it on the device.
// A sign-in has an id, which a duplicated tab and the tabs that use a kept token share.

import { ApiError, api, useToken } from "./api.js";
import { SYSTEM_CHANNEL, learnRights } from "./rights.js";
import { local, perTab } from "./storage.js";

const TOKEN = "aqueduct.token";
const SIGN_IN = "aqueduct.sign-in";
const EXPIRED = "aqueduct.expired";
/** The ids of the latest sign-ins that were ended. They are stored, because a sleeping tab gets no message. */
const ENDED = "aqueduct.ended";
const ENDED_KEPT = 100;
const STORES = [perTab, local];

/** `user` is the answer of `whoami`. */
export const session = { user: null, hasToken: false };

let signInId = null;

const endedIds = () => local.get(ENDED)?.split(" ") ?? [];
const newId = () => crypto.getRandomValues(new Uint32Array(2)).join("-");

async function identify(token) {
  useToken(token);
  session.user = await api.get("whoami");
  await learnRights([SYSTEM_CHANNEL]);
  session.hasToken = token !== "";
  useToken(token, expire);
}

function expire(refusal) {
  perTab.set(EXPIRED, refusal.message);
  // An open dialog may show a token that is never shown again. A later request gets here again.
  if (!document.querySelector("dialog")) leave();
}

function keepToken(store, token) {
  store.set(TOKEN, token);
  store.set(SIGN_IN, signInId);
}

function forgetToken(store) {
  store.remove(TOKEN);
  store.remove(SIGN_IN);
}

/** Continues with the token that the user has just been given in place of the old one. */
export function replaceToken(token) {
  useToken(token, expire);
  perTab.remove(EXPIRED);
  keepToken(local.get(SIGN_IN) === signInId ? local : perTab, token);
}

/** Continues with the stored token, or with none on a node that asks for none. */
export function resume() {
  STORES.filter((store) => endedIds().includes(store.get(SIGN_IN))).forEach(forgetToken);
  const store = STORES.find((store) => store.get(TOKEN) !== null);
  if (!store) return identify("");
  signInId = store.get(SIGN_IN) ?? newId();
  store.set(SIGN_IN, signInId);
  return identify(store.get(TOKEN));
}

export async function signIn(text, keep) {
  const token = text.trim().replace(/^Bearer\s+/i, "");
  if (!/^[\x20-\x7e]+$/.test(token)) {
    const message = "this is not a token: it is empty, or has characters outside ASCII";
    throw new ApiError(400, { code: "bad_request", message, hint: "copy it again" });
  }
  await identify(token);
  STORES.forEach(forgetToken);
  signInId = newId();
  keepToken(keep ? local : perTab, token);
}

/** Reloads the page, so that nothing that the user has seen stays in memory. */
function leave() {
  STORES.forEach(forgetToken);
  location.reload();
}

/** Ends this sign-in in all its tabs. */
export function signOut() {
  local.set(ENDED, [...endedIds(), signInId].slice(-ENDED_KEPT).join(" "));
  leave();
}

/** Reloads the page when another tab ends this sign-in. */
export function followSignOut() {
  const check = () => endedIds().includes(signInId) && location.reload();
  window.addEventListener("storage", check);
  // The browser's Back button can restore a page that has missed the event.
  window.addEventListener("pageshow", check);
}

/** The refusal of the token that ended the last session, or null. It is returned only once. */
export function takeExpiry() {
  const reason = perTab.get(EXPIRED);
  perTab.remove(EXPIRED);
  return reason;
}
