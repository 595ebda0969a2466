// Requests to the HTTP API of the node that served the page.

import { cut } from "./format.js";

/** Longer than the node waits for a leader, so that its own answer comes first. */
const TIMEOUT_MS = 20_000;

/** The codes that precede the errors of properties. They are for programs. */
const PROPERTY_CODES = /\b(bad|unavailable)_(property|value): /g;

/** A refusal by the node, or with status 0, the lack of an answer. */
export class ApiError extends Error {
  constructor(status, { code, message, hint }) {
    super(message.replace(PROPERTY_CODES, ""));
    Object.assign(this, { status, code, hint });
  }

  /** Whether the node itself has answered that it cannot serve now. */
  get isUnavailable() {
    return this.status === 503 && this.code !== "no_answer";
  }

  /** Whether the request was not served, as opposed to refused. */
  get isOutage() {
    return this.status === 0 || this.status >= 500;
  }

  /** Whether the same request may succeed later. */
  get isTemporary() {
    return this.isOutage || this.status === 429;
  }
}

let token = "";
let onUnauthorized = () => {};

/** Sets the token of all later requests, and what happens when the node refuses it. */
export function useToken(value, whenRefused = () => {}) {
  token = value;
  onUnauthorized = whenRefused;
}

let pageSignal = null;

/** Sets the signal that ends later reading requests. A browser opens only six connections to a node. */
export function endReadsWith(signal) {
  pageSignal = signal;
}

/** A template tag that escapes the names in a path: path`channels/${name}`. */
export function path(strings, ...names) {
  return String.raw(strings, ...names.map(encodeURIComponent));
}

/** A query string with its `?`, without the values that are empty. */
export function queryString(values = {}) {
  const entries = Object.entries(values).filter(([, value]) => value != null && value !== "");
  return entries.length > 0 ? `?${new URLSearchParams(entries)}` : "";
}

/** The lack of the node's own answer. With `status`, a reverse proxy has answered in its place. */
function noAnswer(method, status = 0, message = "this node does not answer") {
  const isUnknown = method !== "GET" && (status === 0 || status >= 500);
  const hint = isUnknown ? "the change may have been made: check before you repeat it" : "";
  return new ApiError(status, { code: "no_answer", message, hint });
}

const FOREIGN = "the answer is not that of a node, so something between the browser and the node has replaced it";

/** Sends a request, and returns its response if the status is a success. `bearer` replaces the session's token. */
export async function send(method, route, { query, headers, body, signal, bearer = token } = {}) {
  const authorization = bearer ? { Authorization: `Bearer ${bearer}` } : {};
  const response = await fetch(`v1/${route}${queryString(query)}`, {
    method,
    headers: { ...authorization, ...headers },
    body,
    signal,
    cache: "no-store",
  }).catch(() => Promise.reject(noAnswer(method)));
  if (response.ok) return response;

  const { status } = response;
  const answer = await response.json().catch(() => null);
  const error = answer?.error?.message
    ? new ApiError(status, answer.error)
    : noAnswer(method, status, `the server answered ${status}`);
  if (response.status === 401 && bearer === token) onUnauthorized(error);
  throw error;
}

/** Sends a request, and returns its parsed answer. */
export async function call(method, route, options = {}) {
  const { timeoutMs = TIMEOUT_MS, parse = JSON.parse, signal, ...rest } = options;
  const signals = [AbortSignal.timeout(timeoutMs), signal].filter(Boolean);
  const response = await send(method, route, { ...rest, signal: AbortSignal.any(signals) });
  const text = await response.text().catch(() => Promise.reject(noAnswer(method)));
  try {
    return parse(text);
  } catch {
    throw noAnswer(method, 0, FOREIGN);
  }
}

/**
 * A GET that ends when its page is left, unless `signal` is null. It then never completes, so that
 * the page reports no failure and sends nothing more.
 */
function get(route, query, { signal = pageSignal, ...options } = {}) {
  const unlessLeft = (error) => (signal?.aborted ? new Promise(() => {}) : Promise.reject(error));
  return call("GET", route, { query, signal, ...options }).catch(unlessLeft);
}

/** Why the node is not ready, or "" if it is or does not say. This needs no token. */
export async function whyNotReady() {
  try {
    const response = await fetch("readyz", { cache: "no-store", signal: AbortSignal.timeout(5000) });
    // A reverse proxy answers with a page of its own.
    const isText = response.headers.get("Content-Type")?.startsWith("text/plain");
    return response.status === 503 && isText ? cut((await response.text()).trim(), 1000) : "";
  } catch {
    return "";
  }
}

let warningListener = () => {};

/** Sets what is done with each warning in the answer to a change, so that no page can drop one. */
export function onWarning(listener) {
  warningListener = listener;
}

function withJson(method, route, value = {}, query = {}) {
  const headers = { "Content-Type": "application/json" };
  return call(method, route, { query, headers, body: JSON.stringify(value) });
}

function change(method) {
  return async (...request) => {
    const answer = await withJson(method, ...request);
    answer.warnings?.forEach((warning) => warningListener(warning));
    return answer;
  };
}

/** The query of a change that may lose events, if the user has seen a forecast with such losses. */
export const consent = (hasSeenLosses) => (hasSeenLosses ? { accept_losses: true } : {});

export const api = {
  get,
  post: change("POST"),
  put: change("PUT"),
  patch: change("PATCH"),
  delete: change("DELETE"),
  /** A POST that changes nothing. Its warnings are the caller's to show. */
  check: (route, body) => withJson("POST", route, body),
  /** The leader's forecast of a request, which changes nothing. */
  async dryRun(method, route, body = {}) {
    const answer = await withJson(method, route, { ...body, dry_run: true });
    // Otherwise a missing list would read as "nothing is lost".
    if (!Array.isArray(answer?.losses)) throw noAnswer("GET", 0, FOREIGN);
    return answer;
  },
};
