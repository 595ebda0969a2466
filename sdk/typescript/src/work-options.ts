// The options of a worker, and their checks.

import { checkType, given } from "./arguments.js";
import type { Handlers, Middleware } from "./handlers.js";
import { JOB_TIMEOUT_MS } from "./rules.js";

/** A proxy of `workMany`, with one handler or one for each type. */
export type WorkSource = readonly [channel: string, proxy: string, handler: Handlers[string] | Handlers];

/** How a worker runs. */
export interface WorkOptions {
  /** The most handlers that run at once: 1. */
  concurrency?: number;
  /** Stops the worker. Without it, SIGTERM and SIGINT do. */
  signal?: AbortSignal;
  /**
   * A job that takes longer has failed, and frees its slot: 30 minutes, which `Infinity` lifts.
   * Its handler runs on, unless it heeds the delivery's `signal`.
   */
  jobTimeoutMs?: number;
  /** Also aborts a job's `signal` when the job is cancelled, given up or has lost its lease: false. */
  interrupt?: boolean;
  /** A stop waits so long for jobs. Then it aborts their `signal`, and gives them back without a failed attempt. */
  stopTimeoutMs?: number;
  /** Also stops the worker when the proxy has no event that is ready, leased or delayed. */
  untilEmpty?: boolean;
  /** Wraps every job. The first is the outermost. */
  middleware?: readonly Middleware[];
  /** A channel with `keep_last`, which gets what each handler returns, for `result`. */
  results?: string;
}

/** The names of the options, except `results`, which a queue sets itself. */
export const WORK_OPTIONS = [
  "concurrency",
  "signal",
  "jobTimeoutMs",
  "interrupt",
  "stopTimeoutMs",
  "untilEmpty",
  "middleware",
] as const;
const CONCURRENCY_MAX = 10_000;

/** The options with their defaults. */
export type ReadWorkOptions = WorkOptions & { concurrency: number; jobTimeoutMs: number };

/** Adds the defaults, and refuses a wrong option. */
export function readWorkOptions(options?: WorkOptions): ReadWorkOptions {
  const read = { concurrency: 1, jobTimeoutMs: JOB_TIMEOUT_MS, ...given(options, [...WORK_OPTIONS, "results"]) };
  const { concurrency, jobTimeoutMs, stopTimeoutMs } = read;
  if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > CONCURRENCY_MAX) {
    throw new RangeError(`concurrency must be from 1 to ${CONCURRENCY_MAX}, not ${concurrency}`);
  }
  checkType("untilEmpty", read.untilEmpty, "boolean");
  checkType("interrupt", read.interrupt, "boolean");
  checkType("jobTimeoutMs", jobTimeoutMs, "number");
  checkType("stopTimeoutMs", stopTimeoutMs, "number");
  checkType("results", read.results, "string");
  if (!(jobTimeoutMs > 0)) {
    throw new RangeError(`jobTimeoutMs must be above 0, not ${jobTimeoutMs}`);
  }
  if (stopTimeoutMs !== undefined && !(stopTimeoutMs >= 0)) {
    throw new RangeError(`stopTimeoutMs must be 0 or more, not ${stopTimeoutMs}`);
  }
  return read;
}
