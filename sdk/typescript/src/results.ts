// Reads the results and the progress of jobs. Each is the last event of a subject, in a channel with `keep_last`.

import { channelPath, proxyPath } from "./addresses.js";
import { checkType, given } from "./arguments.js";
import { KEEP_WAITING_MS_MAX, poll, POLL_MS_MAX } from "./calls.js";
import type { Listed } from "./cloud-events.js";
import { AqueductError, JobFailed } from "./errors.js";
import type { Event } from "./events.js";
import type { Handle } from "./handles.js";
import type { Nodes, Request, Send } from "./nodes.js";
import { countsAsResult, FAILURE, isOfEarlierJob, PROGRESS, progressSubject, resultSubject } from "./rules.js";
import { last } from "./subjects.js";
import { now } from "./timers.js";

/** How to wait for a result. */
export interface ResultOptions {
  /** How long to wait: 0. */
  waitMs?: number;
  /** The channel of a job that is given by its id. Without it, only a failure that a worker has seen is noticed. */
  channel?: string;
  /** The proxy whose failure counts, if the job's channel has several. */
  proxy?: string;
  /** Ends the call, which then throws the signal's reason. */
  signal?: AbortSignal;
}

/** What has become of an event at one proxy. */
interface Fate {
  /** The proxy's name. */
  name?: string;
  state: string;
  cause: string;
  reason: string;
  dead_letter?: { reason: string };
  replay_state?: string;
}

/** The answer of `explain`. */
export type Explained = { seq: number; proxies: Fate[] };

const FAILED_STATES = ["dead_lettered", "expired", "discarded", "skipped"];
const PENDING_STATES = ["waiting", "in_flight"];
/** The phases at which a wait on a job's status ends. */
const LAST_PHASES = ["succeeded", "failed", "cancelled", "unknown"];
/** A caller waits so long for a result before it asks whether the job has failed without a worker's word. */
const FIRST_WAIT_MS = 1_000;
/** The caller of a queue asks sooner for the first time, because the job may have ended long ago. */
const FIRST_QUEUE_WAIT_MS = 100;

/** Asks what has become of an event. */
export function explainRequest(channel: string, event: { seq: string } | { id: string }, proxy?: string): Request {
  return {
    method: "GET",
    path: `${channelPath(channel)}/explain?${new URLSearchParams({ ...event, ...(proxy && { proxy }) })}`,
    expects: "proxies",
  };
}

function isIn(states: string[], fate: Fate): boolean {
  return states.includes(fate.replay_state ?? fate.state);
}

/** The proxy at which a job is pending, if there is just one. */
function onlyPending(fates: Fate[]): string | undefined {
  const pending = fates.filter((fate) => isIn(PENDING_STATES, fate));
  return pending.length === 1 && PENDING_STATES.includes(pending[0].state) ? pending[0].name : undefined;
}

/** Why a job has failed, if it has, and no proxy may still run it. */
export function failureOf(fates: Fate[]): string | undefined {
  if (fates.some((fate) => isIn(PENDING_STATES, fate) || fate.cause === "changed")) return undefined;
  const failed = fates.find((fate) => isIn(FAILED_STATES, fate));
  return failed?.dead_letter?.reason ?? failed?.reason;
}

function isAcknowledged(fate: Fate): boolean {
  return (fate.replay_state ?? fate.state) === "acked" || fate.cause === "acked_or_filtered";
}

/** The error for a job that has succeeded without a result. */
export function noResult(id: string): AqueductError {
  const hint = "the result is older than keepResults, or the job ran before the queue kept results";
  return new AqueductError({ code: "not_found", message: `the job '${id}' is done, but has no stored result`, hint });
}

/** The error for a wait that has ended before its job. `detail` continues the sentence. */
export function timedOut(id: string, waitMs: number, detail: string): DOMException {
  return new DOMException(`the job '${id}' has no result after ${waitMs} ms${detail}`, "TimeoutError");
}

/** Checks the option `waitMs`, and returns when that wait ends. */
export function endOfWait(waitMs: number): number {
  checkType("waitMs", waitMs, "number");
  if (Number.isNaN(waitMs)) throw new RangeError("waitMs must not be NaN");
  return now() + waitMs;
}

/** The answer or the refusal: the caller may lack the right to read the job, and the channel may retain it no more. */
async function orRefusal<A>(answer: Promise<A>): Promise<A | AqueductError> {
  try {
    return await answer;
  } catch (error) {
    if (error instanceof AqueductError && [400, 403, 404, 410].includes(error.status ?? 0)) return error;
    throw error;
  }
}

/** The id under which a job runs. Under `keep_first`, a duplicate stands for an earlier job with another id. */
export async function runningId(send: Send, job: Handle, channel?: string, signal?: AbortSignal): Promise<string> {
  const { id, seq, isDuplicate } = job;
  if (!isDuplicate || !channel) return id;
  const answer = await orRefusal(
    send<Listed>({ method: "GET", path: `${channelPath(channel)}/events/${seq}`, expects: "event" }, signal),
  );
  return answer instanceof AqueductError ? id : answer.event.id;
}

/** The last progress of a job of `channel`, in the channel of results at `path`. */
export async function progress<T>(
  nodes: Nodes,
  send: Send,
  path: string,
  job: Handle,
  channel: string,
): Promise<T | undefined> {
  const event = await last<T>(nodes, send, path, progressSubject(await runningId(send, job, channel)));
  const isOwn = event?.type === PROGRESS && !isOfEarlierJob(event.attributes.aqueductjob, { channel, seq: job.seq });
  return isOwn ? event.data : undefined;
}

/**
 * The result of a job in the channel at `path`, as soon as it has one.
 * A queue gives the end of the wait that it has begun. No other worker can store its result, so an acknowledgement ends it too.
 */
export async function result<T>(
  nodes: Nodes,
  send: Send,
  results: string,
  job: Handle,
  options?: ResultOptions,
  queueEnd?: number,
): Promise<T> {
  const path = channelPath(results);
  const { seq } = job;
  const { waitMs = 0, channel = job.channel, proxy, signal } = given(options, ["waitMs", "channel", "proxy", "signal"]);
  const isOfQueue = queueEnd !== undefined;
  const end = queueEnd ?? endOfWait(waitMs);
  const id = await runningId(send, job, channel, signal);
  let explainedSeq = seq;
  let refusal: AqueductError | undefined;
  /** The sequence of the last event that was not the job's result. */
  let after = 0;
  // With a named proxy, an explanation leaves out the others, which may store the result.
  let trustsStatus = !proxy;

  async function stored(waitMs: number): Promise<Event | undefined> {
    const event = await last(nodes, send, path, resultSubject(id), { waitMs, after, signal });
    if (!event || countsAsResult(event.type, event.attributes.aqueductjob, { channel, seq })) return event;
    after = event.seq;
  }

  async function explain(): Promise<Fate[]> {
    if (!channel || refusal?.status === 403) return [];
    const request = explainRequest(channel, explainedSeq ? { seq: String(explainedSeq) } : { id }, proxy);
    const answer = await orRefusal(send<Explained>(request, signal));
    refusal = answer instanceof AqueductError ? answer : undefined;
    if (answer instanceof AqueductError) return [];
    explainedSeq = answer.seq;
    return answer.proxies;
  }

  /** Waits for any kind of end of the job, or for a result. Resolves with whether it could. */
  async function awaitEnd(pendingAt?: string): Promise<boolean> {
    if (!channel || !pendingAt || !trustsStatus) return false;
    const query = new URLSearchParams({ id, seq: String(explainedSeq), results });
    const request = { method: "GET", path: `${proxyPath(channel, pendingAt)}/jobs/status?${query}`, expects: "phase" };
    const answer = await orRefusal(poll<{ phase: string }>(nodes, send, request, end, signal, `until-result=${after}`));
    // If the explanation disagrees, another such wait would end at once.
    if (answer instanceof AqueductError || LAST_PHASES.includes(answer?.phase ?? "")) trustsStatus = false;
    return true;
  }

  let explainMs = isOfQueue ? FIRST_QUEUE_WAIT_MS : FIRST_WAIT_MS;
  for (;;) {
    let event = await stored(Math.min(end - now(), explainMs));
    const fates = event ? [] : await explain();
    const reason = failureOf(fates);
    const isDone = isOfQueue && fates.some(isAcknowledged);
    // A worker may have finished the job meanwhile.
    if (reason !== undefined || isDone) event = await stored(0);
    if (event?.type === FAILURE) throw new JobFailed(id, String(Object(event.data).reason));
    if (event) return event.data as T;
    if (reason !== undefined) throw new JobFailed(id, reason);
    if (isDone) throw noResult(id);
    if (now() >= end) break;
    if (await awaitEnd(onlyPending(fates))) explainMs = 0;
    else explainMs = channel && refusal?.status !== 403 ? POLL_MS_MAX : KEEP_WAITING_MS_MAX;
  }
  const unknown = refusal ? `, and whether it has failed is unknown: ${refusal.message}` : "";
  throw timedOut(id, waitMs, unknown);
}
