// Who is signed in. The token stays in the tab, unless the user asks to keep it on the device.
// A sign-in has an id, which a duplicated tab and the tabs that use a kept token share.

import { ApiError, api, useToken } from "./api.js";
import { askInWindow, beginInTab, finishInTab, signInError } from "./issuer.js";
import { SYSTEM_CHANNEL, learnRights } from "./rights.js";
import { local, perTab } from "./storage.js";

const TOKEN = "aqueduct.token";
const SIGN_IN = "aqueduct.sign-in";
/** Present if the issuer gave the tab its token, and so can give it another. */
const FROM_ISSUER = "aqueduct.from-issuer";
/** When the tab last went to the issuer without being asked to. */
const RENEWED_AT = "aqueduct.renewed-at";
/** A new token that is refused sooner has not just expired, and further ones would be refused too. */
const RENEWAL_GAP_MS = 30_000;
const EXPIRED = "aqueduct.expired";
/** The ids of the latest sign-ins that were ended. They are stored, because a sleeping tab gets no message. */
const ENDED = "aqueduct.ended";
const ENDED_KEPT = 100;
const STORES = [perTab, local];

/** `user` is the answer of `whoami`. */
export const session = { user: null, hasToken: false };

let signInId = null;
let renewalListener = () => {};
let isRenewing = false;

const endedIds = () => local.get(ENDED)?.split(" ") ?? [];
const isFromIssuer = () => perTab.get(FROM_ISSUER) !== null;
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
  if (isFromIssuer()) renewalListener();
  // An open dialog may show a token that is never shown again. A later request gets here again.
  else if (!document.querySelector("dialog")) leave();
}

function keepToken(store, token) {
  store.set(TOKEN, token);
  store.set(SIGN_IN, signInId);
}

function forgetToken(store) {
  store.remove(TOKEN);
  store.remove(SIGN_IN);
  store.remove(FROM_ISSUER);
}

/** Continues with the token that the user has just been given in place of the old one. */
export function replaceToken(token) {
  useToken(token, expire);
  perTab.remove(EXPIRED);
  keepToken(local.get(SIGN_IN) === signInId ? local : perTab, token);
}

/** Continues with the stored token, or with none on a node that asks for none. */
function resumeStored() {
  STORES.filter((store) => endedIds().includes(store.get(SIGN_IN))).forEach(forgetToken);
  const store = STORES.find((store) => store.get(TOKEN) !== null);
  if (!store) return identify("");
  signInId = store.get(SIGN_IN) ?? newId();
  store.set(SIGN_IN, signInId);
  return identify(store.get(TOKEN));
}

/** Continues with the token for the issuer's answer. It is stored first, because the node may not be ready. */
async function resumeFromIssuer(answer) {
  const token = await finishInTab(answer);
  signInId = perTab.get(SIGN_IN) ?? newId();
  STORES.forEach(forgetToken);
  keepToken(perTab, token);
  perTab.set(FROM_ISSUER, "");
  try {
    await resumeStored();
  } catch (error) {
    if (error.status !== 401) throw error;
    forgetToken(perTab);
    throw signInError(error);
  }
}

/** Finds out who is signed in. `answer` is that of the issuer, if the tab has just come from there. */
export async function resume(answer) {
  if (answer) return resumeFromIssuer(answer);
  try {
    await resumeStored();
  } catch (error) {
    if (error.status !== 401 || !isFromIssuer()) throw error;
    perTab.set(EXPIRED, error.message);
    renewInTab();
    // The page is being replaced.
    await new Promise(() => {});
  }
}

/** Sets what happens each time that the node refuses a token of the issuer. */
export function onRenewalDue(listener) {
  renewalListener = listener;
}

/** Goes to the issuer for a new token. If that cannot help, the page for signing in says why the old one ended. */
export async function renewInTab() {
  if (isRenewing) return;
  isRenewing = true;
  if (Math.abs(Date.now() - Number(perTab.get(RENEWED_AT))) < RENEWAL_GAP_MS) return leave();
  perTab.set(RENEWED_AT, Date.now());
  const url = await beginInTab().catch(() => null);
  if (!url) return leave();
  useToken("");
  // The id of the sign-in stays, so that signing out in a duplicated tab still ends this one.
  [TOKEN, FROM_ISSUER, EXPIRED].forEach(perTab.remove);
  location.replace(url);
}

/** Gets a new token in a second window. The page shows what one person may see, so it must be the same one. */
export async function renewInWindow() {
  const token = await askInWindow();
  const { name, identity } = await api.get("whoami", {}, { bearer: token, signal: null });
  if (name !== session.user.name || identity.sub !== session.user.identity.sub) {
    const message = `you have signed in as ${identity.name}, with the user ${name}, and this page belongs to another sign-in`;
    throw signInError({ message, hint: "sign in as before, or copy what you have typed and reload the page" });
  }
  replaceToken(token);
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
