// Calls: attempts that are repeated until one succeeds, a node refuses, or the time is up.

import { AqueductError, OutcomeUnknown, VersionConflict } from "./errors.js";
import type { Nodes, Request, Send } from "./nodes.js";
import { isFull, lacksRoom, type Failure, type Outcome } from "./outcomes.js";
import { repeatsSettlement } from "./rules.js";
import { Cancellation, onAbort, pause } from "./signals.js";
import { after, now } from "./timers.js";

/** How long a call goes on. */
export interface Patience {
  /** Ends the call, which then throws the signal's reason. */
  signal?: AbortSignal;
  /** The signal is the program's, and not one by which a worker ends its own requests. */
  isCallers?: boolean;
  /** It outlasts any outage, as workers and streams do, and its caller does not care what failed attempts have done. */
  isEndless?: boolean;
  /** It settles a job, so only the time for which its worker has been stopping counts towards the timeout. */
  stoppingMs?: () => number | undefined;
}

/** One attempt of a call. */
export type Attempt<T> = (cancellation: Cancellation) => Promise<Outcome<T>>;

const ATTEMPT_MS_MIN = 100;
const PAUSE_MS_MAX = 1_000;
/** An address at which only something else has ever answered is taken to be wrong after this time. */
const WRONG_ADDRESS_MS = 3_000;
const ATTEMPTS_PER_WARNING = 40;
/** The outcome of an attempt that was cancelled. */
export const TOO_LATE: Failure = {
  problem: { code: "unreachable", message: "no answer in time", hint: "" },
  isFinal: false,
  mayHaveEffect: true,
};

/** Repeats a request across the nodes, and returns its answer. */
export function call<T>(nodes: Nodes, request: Request, patience?: Patience): Promise<T> {
  return repeat(nodes, (cancellation) => nodes.attempt<T>(request, cancellation), patience);
}

/** A node holds one `poll` for at most so long. Each costs the cluster a read. */
export const POLL_MS_MAX = 4_000;
/** Then it may be silent for so long. A node that hangs is noticed only after both. */
const POLL_SILENCE_MS = 2_000;

/** Repeats a caller's request that may wait at the node. Then it must not take a connection from those who publish. */
export function poll<T>(nodes: Nodes, send: Send, request: Request, signal?: AbortSignal): Promise<T> {
  if (!request.waitMs) return send<T>(request, signal);
  return call<T>(nodes, { ...request, silenceMs: POLL_SILENCE_MS }, { signal, isCallers: true });
}

/** How long the next `poll` of a wait until `end` is held. */
export function pollMs(nodes: Nodes, end: number): number {
  return Math.ceil(Math.max(Math.min(end - now(), POLL_MS_MAX, nodes.timeoutMs / 4), 0));
}

/** Repeats `attempt` until it has a value. Throws `AqueductError` for a certain refusal, and else `OutcomeUnknown`. */
export async function repeat<T>(nodes: Nodes, attempt: Attempt<T>, patience: Patience = {}): Promise<T> {
  const { signal, isEndless, stoppingMs } = patience;
  const began = now();
  const deadline = isEndless ? Infinity : began + nodes.timeoutMs;
  const leftMs = () => Math.max(stoppingMs ? nodes.timeoutMs - (stoppingMs() ?? 0) : deadline - now(), ATTEMPT_MS_MIN);
  const nodeCount = nodes.addresses.length;
  let untrusted: Set<string> | undefined;
  let mayHaveEffect = false;
  let lackedRoom = false;
  for (let attempts = 1; ; attempts++) {
    signal?.throwIfAborted();
    // An attempt at a full channel is not cut short, which would make its outcome unknown.
    const outcome: Outcome<T> = await within(lackedRoom ? Infinity : leftMs(), attempt, patience);
    if ("value" in outcome) return outcome.value;
    signal?.throwIfAborted();
    const { status = 0 } = outcome;
    const problem = (outcome.problem === TOO_LATE.problem && nodes.slowLookup()) || outcome.problem;
    // It is certain: an earlier attempt that had taken effect would have been recognized.
    if (problem.version !== undefined) throw new VersionConflict(problem, problem.version);
    mayHaveEffect ||= outcome.mayHaveEffect && !isEndless;
    lackedRoom = lacksRoom(outcome);
    const wasFull = isFull(outcome);
    // The message names the node. If the certificates were right once, they may be in the middle of a renewal.
    if (problem.code === "untrusted" && !nodes.hasAnswered) untrusted = (untrusted ?? new Set()).add(problem.message);
    const isForeign = problem.code === "bad_answer" && status < 500;
    const isWrongAddress =
      isForeign && !nodes.hasAnswered && attempts >= nodeCount && now() - began >= WRONG_ADDRESS_MS;
    const isFinal = outcome.isFinal || isWrongAddress || untrusted?.size === nodeCount;
    const isFirstRound = attempts < nodeCount && !wasFull;
    const pauseMs = isFirstRound ? 0 : Math.min(50 * attempts, PAUSE_MS_MAX) * (1 + Math.random());
    const goesOn = stoppingMs ? repeatsSettlement(stoppingMs(), nodes.timeoutMs) : now() + pauseMs < deadline;
    if (isFinal || !goesOn) {
      const error = new AqueductError(problem, outcome.status, outcome.results);
      throw (isFinal || wasFull || isForeign) && !mayHaveEffect ? error : new OutcomeUnknown(error);
    }
    if ((attempts - nodeCount - 1) % ATTEMPTS_PER_WARNING === 0)
      nodes.log.warn({ message: problem.message, hint: "trying again" });
    if (pauseMs > 0) await pause(Math.min(pauseMs, leftMs()), signal);
  }
}

/** Makes one attempt, and cancels it after a time or at the abort. */
export async function within<T>(
  ms: number,
  attempt: Attempt<T>,
  { signal, isCallers }: Pick<Patience, "signal" | "isCallers"> = {},
): Promise<Outcome<T>> {
  const cancellation = new Cancellation();
  let cancel = () => {};
  const outcome = new Promise<Outcome<T>>((resolve, reject) => {
    attempt(cancellation).then(resolve, reject);
    cancel = () => {
      resolve(TOO_LATE);
      cancellation.cancel(isCallers && signal?.aborted);
    };
  });
  const endTimer = after(ms, cancel);
  const endListening = onAbort(signal, cancel);
  try {
    return await outcome;
  } finally {
    endTimer();
    endListening();
  }
}
