// What an answer, or the lack of one, says about a request.

import { quotaOf } from "./causes.js";
import type { Problem } from "./errors.js";
import type { Answer, Broken } from "./exchange.js";
import { parse } from "./json.js";
import type { RequestEnding } from "./rules.js";

/** An attempt that has not succeeded. */
export interface Failure {
  problem: Problem;
  status?: number;
  /** The outcome of each event of a batch. */
  results?: unknown[];
  /** The item of a transaction that is refused. */
  at?: { publish?: number };
  /** Whether a repeat would be refused as well. */
  isFinal: boolean;
  mayHaveEffect: boolean;
  /** The token is refused, but its source has worked before. Only workers and streams wait for a new one. */
  awaitsToken?: boolean;
}

/** The result of one attempt. */
export type Outcome<T> = { value: T } | Failure;

const WRONG_PORT = "check that this is a node's http port, and whether it needs http:// or https://";
const NO_PORT = "the address has no port; a node's http port is 7403 by default";
const UNTRUSTED = /CERT|^UNABLE_TO_VERIFY/;
const GARBLED = /^(HPE_|ERR_SSL_|EPROTO|ECONNRESET|TOO_LONG)/;

/** The failure of a request that `node` has not answered. */
export function ofBroken(node: string, { code, message, wasSent }: Broken): Failure {
  const lacksPort = !wasSent && URL.canParse(node) && !new URL(node).port;
  const hint = GARBLED.test(code) ? WRONG_PORT : lacksPort ? NO_PORT : "";
  const problem = UNTRUSTED.test(code)
    ? { code: "untrusted", message: `${node}: ${message}`, hint: "give its CA's file as `ca`" }
    : { code: "unreachable", message: `${node}: ${message}`, hint };
  return { problem, isFinal: false, mayHaveEffect: wasSent };
}

/** Reads the answer from `url`. A success counts only if it has the field `expects`, since a gateway may answer in JSON too. */
export function ofAnswer<T>(url: string, answer: Answer, expects?: string): Outcome<T> {
  const { status, text, stream, repeated } = answer;
  if (stream) return { value: stream as T };
  const json = parseIfJson(text);
  if (answer.hasHeartbeats && !json) return { value: {} as T };
  const isSuccess = status >= 200 && status < 300;
  if (isSuccess && expects && json?.[expects] !== undefined)
    return { value: (repeated ? { ...json, repeated } : json) as T };
  if (!isSuccess && isProblem(json?.error)) {
    const isFinal = status < 500 && ![408, 421, 429].includes(status);
    const results = Array.isArray(json.results) ? json.results : undefined;
    return {
      problem: { ...json.error, quota: quotaOf(json.error) },
      status,
      results,
      at: json.at as Failure["at"],
      isFinal,
      mayHaveEffect: status >= 500 && status !== 503,
    };
  }
  const hint = status === 413 ? "a gateway limits the size of requests" : WRONG_PORT;
  const problem = { code: "bad_answer", message: `${url} answered ${status}, and not as a node does`, hint };
  return { problem, status, isFinal: status === 413, mayHaveEffect: isSuccess || status >= 500 };
}

/** Whether the node has said that there is no room for the request now. */
export function isFull({ status, problem }: Failure): boolean {
  return status === 429 && problem.code !== "bad_answer";
}

/** Whether the node has had no room for the request, or for a part of its events. */
export function lacksRoom(failure: Failure): boolean {
  return isFull(failure) || failure.problem.code === "partly_accepted";
}

/** How an attempt has ended that was not cancelled. */
export function endingOf(failure: Failure): RequestEnding {
  if (lacksRoom(failure)) return "full";
  return failure.isFinal || failure.awaitsToken ? "refused" : "unavailable";
}

function parseIfJson(text: string): Record<string, unknown> | undefined {
  try {
    return parse(text);
  } catch {
    return undefined;
  }
}

function isProblem(error: unknown): error is Problem {
  return (["code", "message", "hint"] as const).every(
    (field) => typeof (error as Problem | undefined)?.[field] === "string",
  );
}

/** Whether the node has refused an event for what it contains. */
export function isBadEvent({ status }: Failure): boolean {
  return status === 400 || status === 413;
}
