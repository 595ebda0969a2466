// Reads the results and the progress of jobs. Each is the last event of a subject, in a channel with `keep_last`.

import { channelPath } from "./addresses.js";
import { checkType, distinctText, given } from "./arguments.js";
import type { Listed } from "./cloud-events.js";
import { AqueductError, JobFailed } from "./errors.js";
import type { Accepted, Event } from "./events.js";
import type { Nodes, Request, Send } from "./nodes.js";
import { countsAsResult, FAILURE, isOfEarlierJob, PROGRESS } from "./rules.js";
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
  state: string;
  cause: string;
  reason: string;
  dead_letter?: { reason: string };
  replay_state?: string;
}

/** The answer of `explain`. */
export type Explained = { seq: number; proxies: Fate[] };

const FAILED_STATES = ["dead_lettered", "expired", "discarded", "skipped"];
/** A caller that waits asks at this interval whether the job has failed without a worker's word. */
const EXPLAIN_MS = 1_000;
/** The caller of a queue asks sooner for the first time, because the job may have ended long ago. */
const FIRST_EXPLAIN_MS = 100;

const channels = new WeakMap<Accepted, string>();

/** Remembers the channel of an event, for `result`. */
export function acceptedIn(channel: string, accepted: Accepted): Accepted {
  channels.set(accepted, channel);
  return accepted;
}

/** Asks what has become of an event. */
export function explainRequest(channel: string, event: { seq: string } | { id: string }, proxy?: string): Request {
  return {
    method: "GET",
    path: `${channelPath(channel)}/explain?${new URLSearchParams({ ...event, ...(proxy && { proxy }) })}`,
    expects: "proxies",
  };
}

/** Why a job has failed, if it has, and no proxy may still run it. */
export function failureOf(fates: Fate[]): string | undefined {
  const isIn = (states: string[], fate: Fate) => states.includes(fate.replay_state ?? fate.state);
  if (fates.some((fate) => isIn(["waiting", "in_flight"], fate) || fate.cause === "changed")) return undefined;
  const failed = fates.find((fate) => isIn(FAILED_STATES, fate));
  return failed?.dead_letter?.reason ?? failed?.reason;
}

function isAcknowledged(fate: Fate): boolean {
  return (fate.replay_state ?? fate.state) === "acked" || fate.cause === "acked_or_filtered";
}

/** The subject of a job's progress. */
export function progressSubject(id: string): string {
  return `${id}.progress`;
}

/** The id of a job, and its sequence if the caller has given the answer of `publish`. */
export function identify(job: Accepted | string): { id: string; seq?: number; accepted?: Accepted } {
  const accepted = typeof job === "object" && job !== null && "id" in job ? job : undefined;
  return { id: distinctText("the job's id", accepted?.id ?? job), seq: accepted?.seq ?? undefined, accepted };
}

/** Refuses the job of another queue, whose sequence would name a wrong job here. */
export function checkOwn(job: Accepted | string, queue: string): void {
  const channel = typeof job === "object" ? channels.get(job) : undefined;
  if (channel !== undefined && channel !== queue)
    throw new TypeError(`this job is of '${channel}', and not of the queue '${queue}'`);
}

/** The answer or the refusal: the caller may lack the right to read the job, and the channel may retain it no more. */
async function ask<A>(send: Send, request: Request, signal?: AbortSignal): Promise<A | AqueductError> {
  try {
    return await send<A>(request, signal);
  } catch (error) {
    if (error instanceof AqueductError && [400, 403, 404, 410].includes(error.status ?? 0)) return error;
    throw error;
  }
}

/** The id under which a job runs. Under `keep_first`, a duplicate stands for an earlier job with another id. */
async function runningId(send: Send, job: Accepted | string, channel?: string, signal?: AbortSignal): Promise<string> {
  const { id, seq, accepted } = identify(job);
  if (!accepted?.duplicate || !channel || !seq) return id;
  const answer = await ask<Listed>(
    send,
    { method: "GET", path: `${channelPath(channel)}/events/${seq}`, expects: "event" },
    signal,
  );
  return answer instanceof AqueductError ? id : answer.event.id;
}

/** The last progress of a job of `channel`, in the channel of results at `path`. */
export async function progress<T>(
  nodes: Nodes,
  send: Send,
  path: string,
  job: Accepted | string,
  channel: string,
): Promise<T | undefined> {
  const event = await last<T>(nodes, send, path, progressSubject(await runningId(send, job, channel)));
  const isOwn =
    event?.type === PROGRESS && !isOfEarlierJob(event.attributes.aqueductjob, { channel, seq: identify(job).seq });
  return isOwn ? event.data : undefined;
}

/**
 * The result of a job in the channel at `path`, as soon as it has one.
 * In a queue no other worker can store one, so the wait ends once the job is acknowledged.
 */
export async function result<T>(
  nodes: Nodes,
  send: Send,
  path: string,
  job: Accepted | string,
  options?: ResultOptions,
  isOfQueue = false,
): Promise<T> {
  const { accepted, seq } = identify(job);
  const {
    waitMs = 0,
    channel = accepted && channels.get(accepted),
    proxy,
    signal,
  } = given(options, ["waitMs", "channel", "proxy", "signal"]);
  checkType("waitMs", waitMs, "number");
  const end = now() + waitMs;
  const id = await runningId(send, job, channel, signal);
  let explainedSeq = seq;
  let refusal: AqueductError | undefined;
  /** The sequence of the last event that was not the job's result. */
  let after = 0;

  async function stored(waitMs: number): Promise<Event | undefined> {
    const event = await last(nodes, send, path, id, { waitMs, after, signal });
    if (!event || countsAsResult(event.type, event.attributes.aqueductjob, { channel, seq })) return event;
    after = event.seq;
  }

  async function explain(): Promise<Fate[]> {
    if (!channel || refusal?.status === 403) return [];
    const request = explainRequest(channel, explainedSeq ? { seq: String(explainedSeq) } : { id }, proxy);
    const answer = await ask<Explained>(send, request, signal);
    refusal = answer instanceof AqueductError ? answer : undefined;
    if (answer instanceof AqueductError) return [];
    explainedSeq = answer.seq;
    return answer.proxies;
  }

  let explainMs = isOfQueue ? FIRST_EXPLAIN_MS : EXPLAIN_MS;
  do {
    let event = await stored(Math.min(end - now(), explainMs));
    const fates = event ? [] : await explain();
    const reason = failureOf(fates);
    const isDone = isOfQueue && fates.some(isAcknowledged);
    // A worker may have finished the job meanwhile.
    if (reason !== undefined || isDone) event = await stored(0);
    if (event?.type === FAILURE) throw new JobFailed(id, String(Object(event.data).reason));
    if (event) return event.data as T;
    if (reason !== undefined) throw new JobFailed(id, reason);
    if (isDone) {
      const hint =
        "the result is older than keepResults, the channel of results was full, or the job's worker keeps no results";
      throw new AqueductError({
        code: "not_found",
        message: `the job '${id}' is done, but has no stored result`,
        hint,
      });
    }
    explainMs = EXPLAIN_MS;
  } while (now() < end);
  const unknown = refusal ? `, and whether it has failed is unknown: ${refusal.message}` : "";
  throw new DOMException(`the job '${id}' has no result after ${waitMs} ms${unknown}`, "TimeoutError");
}
