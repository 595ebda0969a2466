// The decisions of a worker, as pure functions. `sdk/cases/workers.json` has their cases, which all languages share.

import type { Interruption } from "./events.js";

/** Once a job is this old, a suspect that waits for it holds up no others. */
const LONG_MS = 5_000;
/** A running suspect holds up others only for so long, because it may hang itself. */
const ALONE_MS = 10_000;
/** A suspect that no other worker has taken for so long runs beside jobs that are at least as old. */
const HUNG_MS = 60_000;
/** It does not run beside a suspect that is younger than this, whose last attempt it could take. */
const HUNG_SUSPECT_MS = 300_000;
/** A suspect is given back for so long, because after a release the next pull would bring it again. */
export const GIVE_BACK_MS = 5_000;
/** A handler learns of a cancellation from a renewal. */
const INTERRUPT_RENEWAL_MS = 3_000;
/** How long a worker that stops waits for an interrupted handler. */
export const INTERRUPTION_GRACE_MS = 3_000;
/** How long a worker that stops asks for the events of a pull that has had no answer. */
export const LAST_PULL_MS = 5_000;
const UNKNOWN_TYPE_SNOOZE_MS = 10_000;
const UNKNOWN_TYPE_SNOOZES = 60;

/** The types of the events in a channel of results. */
/** The limits of the pauses after a job's first conflict of versions, and after any. */
const CONFLICT_PAUSE_MS = 50;
const CONFLICT_PAUSE_MS_MAX = 30_000;

export const RESULT = "aqueduct.result";
export const FAILURE = "aqueduct.failure";
export const PROGRESS = "aqueduct.progress";

/** The default of a worker's `jobTimeoutMs`. */
export const JOB_TIMEOUT_MS = 1_800_000;

/** The defaults of a queue. */
export const QUEUE = {
  proxy: "workers",
  qos: { max_deliveries: 25, redelivery_delay_max: "1h" },
  stopTimeoutMs: 25_000,
};

/** A job that is started, and whose verdict is not yet confirmed. */
export interface Running {
  ageMs: number;
  isSuspect: boolean;
}

/** What becomes of the suspect that waits, if one does, and whether other events may be pulled. */
export interface Turn {
  step?: "start" | "wait" | "give_back";
  mayPull: boolean;
}

/** Keeps suspects apart from other jobs, without letting a job that hangs stop either. */
export function turn(running: Running[], suspect?: { givenBackMs?: number }): Turn {
  const hasSuspectWithin = (ms: number) => running.some((job) => job.isSuspect && job.ageMs < ms);
  const mayPull = !hasSuspectWithin(ALONE_MS);
  if (!suspect) return { mayPull };
  if (running.length === 0) return { step: "start", mayPull: false };
  if ((suspect.givenBackMs ?? 0) >= HUNG_MS && !hasSuspectWithin(HUNG_SUSPECT_MS)) {
    return { step: running.every((job) => job.ageMs >= HUNG_MS) ? "start" : "wait", mayPull: false };
  }
  return running.some((job) => job.ageMs >= LONG_MS)
    ? { step: "give_back", mayPull }
    : { step: "wait", mayPull: false };
}

/** The time between the renewals of a lease. */
export function renewalIntervalMs(leaseMs: number, interrupt: boolean): number {
  return Math.min(leaseMs / 4, interrupt ? INTERRUPT_RENEWAL_MS : Infinity);
}

/** What follows from the answer to a renewal. */
export function afterRenewal(error?: {
  code: string;
  retryable: boolean;
}): "keep" | "repeat" | "cancelled" | "lease_lost" {
  if (!error) return "keep";
  if (error.retryable) return "repeat";
  return error.code === "already_settled" ? "cancelled" : "lease_lost";
}

/** The time limit that a job has reached. `stoppingMs` is the time since the worker was told to stop. */
export function limitReached(
  ageMs: number,
  stoppingMs: number | undefined,
  { jobTimeoutMs = Infinity, stopTimeoutMs = Infinity }: { jobTimeoutMs?: number; stopTimeoutMs?: number },
): "timeout" | "stop" | undefined {
  if (ageMs >= jobTimeoutMs) return "timeout";
  return stoppingMs !== undefined && stoppingMs >= stopTimeoutMs ? "stop" : undefined;
}

const VERDICTS = { success: "ack", error: "back_off", retry: "retry", snooze: "snooze", give_up: "give_up" } as const;

/** How a handler has ended. */
export type Ending = keyof typeof VERDICTS;

/** What is sent for a job, if anything. An interrupted handler may simply return, so its ending does not count. */
export function verdictFor(
  ending: Ending,
  interruption?: Interruption,
): (typeof VERDICTS)[Ending] | "release" | undefined {
  if (!interruption) return VERDICTS[ending];
  if (interruption === "timeout") return "back_off";
  return interruption === "stop" ? "release" : undefined;
}

/** Whether an unanswered settlement is repeated. Giving it up would run a finished job again. */
export function repeatsSettlement(stoppingMs: number | undefined, timeoutMs: number): boolean {
  return stoppingMs === undefined || stoppingMs < timeoutMs;
}

/** How a request has ended without a success. */
export type RequestEnding = "refused" | "full" | "unavailable" | "caller_deadline" | "unwanted";

/** Whether the next request goes to another node. A caller's deadline may always come before a silence is noticed. */
export function leavesNode(ending: RequestEnding): boolean {
  return ending === "unavailable" || ending === "caller_deadline";
}

/** For how long a queue snoozes a job that it has no handler for. Without a time, the attempt fails. */
export function unknownTypeSnoozeMs(delivery: number): number | undefined {
  return delivery <= UNKNOWN_TYPE_SNOOZES ? UNKNOWN_TYPE_SNOOZE_MS : undefined;
}

/** The pause of a job whose expected version was out of date. A random `chance` from 0 to 1 keeps the losers of a race apart. */
export function conflictPauseMs(delivery: number, chance: number): number {
  return (Math.min(CONFLICT_PAUSE_MS * 2 ** (delivery - 1), CONFLICT_PAUSE_MS_MAX) * (1 + chance)) / 2;
}

/** A job, as far as a caller knows it. */
export interface KnownJob {
  channel?: string;
  seq?: number | null;
}

/** Whether an event that is `of` a job, such as `mails/17`, is about an earlier job. A replay has a higher sequence. */
export function isOfEarlierJob(of: unknown, job: KnownJob): boolean {
  const [, channel, seq] = /^(.*)\/(\d+)$/.exec(String(of)) ?? [];
  return channel === job.channel && Number(seq) < (job.seq ?? 0);
}

/** Whether a stored event is the result or the failure of a job. */
export function countsAsResult(type: string, of: unknown, job: KnownJob): boolean {
  return (type === RESULT || type === FAILURE) && !isOfEarlierJob(of, job);
}

/** The subject of a job's result: its id with each `.progress` at its end doubled, which no progress has. */
export function resultSubject(id: string): string {
  let end = id.length;
  while (id.endsWith(".progress", end)) end -= ".progress".length;
  return id + id.slice(end);
}

/** The subject of a job's progress. */
export function progressSubject(id: string): string {
  return `${resultSubject(id)}.progress`;
}
