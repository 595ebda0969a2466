// Calls: attempts that are repeated until one succeeds, a node refuses, or the time is up.

import { AqueductError, OutcomeUnknown, VersionConflict } from "./errors.js";
import { KEEP_WAITING } from "./exchange.js";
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
  /** It goes on while a refused token awaits renewal, as endless calls and settlements always do. */
  outlastsToken?: boolean;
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

/** A `poll` gets an answer or a heartbeat after at most so long. */
export const POLL_MS_MAX = 4_000;
/** Then the node may be silent for so long. One that hangs is noticed only after both. */
const POLL_SILENCE_MS = 2_000;
/** A node that sends heartbeats holds a `poll` for at most so long. */
export const KEEP_WAITING_MS_MAX = 60_000;

/**
 * Makes one request of a caller's wait until `end`. Its path must have a query.
 * Resolves without an answer if only heartbeats came, so that the caller asks again.
 */
export async function poll<T>(
  nodes: Nodes,
  send: Send,
  request: Request & { expects: string },
  end: number,
  signal?: AbortSignal,
  preference?: string,
): Promise<T | undefined> {
  const leftMs = Math.ceil(Math.min(end - now(), KEEP_WAITING_MS_MAX));
  const waitMs = Math.ceil(Math.min(leftMs, POLL_MS_MAX, nodes.timeoutMs / 4));
  // Only a request that does not wait may take a connection from those who publish.
  if (waitMs <= 0) return await send<T>(request, signal);
  const held = { ...request, path: `${request.path}&wait_ms=${waitMs}`, waitMs, silenceMs: POLL_SILENCE_MS };
  const prefer = [leftMs > waitMs && `${KEEP_WAITING}=${leftMs}`, preference].filter(Boolean).join(", ");
  let headers = prefer ? { prefer } : undefined;
  const attempt: Attempt<object> = async (cancellation) => {
    const outcome = await nodes.attempt<object>({ ...held, headers }, cancellation);
    // A gateway may hold heartbeats back.
    headers = undefined;
    // After heartbeats, the time for repeats begins anew.
    return "problem" in outcome && cancellation.hasHeartbeats ? { value: {} } : outcome;
  };
  const answer = await repeat(nodes, attempt, { signal, isCallers: true });
  return request.expects in answer ? (answer as T) : undefined;
}

/** Repeats `attempt` until it has a value. Throws `AqueductError` for a certain refusal, and else `OutcomeUnknown`. */
export async function repeat<T>(nodes: Nodes, attempt: Attempt<T>, patience: Patience = {}): Promise<T> {
  const { signal, isEndless, stoppingMs, outlastsToken = isEndless || !!stoppingMs } = patience;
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
    const isRefused = outcome.isFinal || (outcome.awaitsToken && !outlastsToken);
    const isFinal = isRefused || isWrongAddress || untrusted?.size === nodeCount;
    const isFirstRound = attempts < nodeCount && !wasFull;
    const pauseMs = isFirstRound ? 0 : Math.min(50 * attempts, PAUSE_MS_MAX) * (1 + Math.random());
    const goesOn = stoppingMs ? repeatsSettlement(stoppingMs(), nodes.timeoutMs) : now() + pauseMs < deadline;
    if (isFinal || !goesOn) {
      const error = new AqueductError(problem, outcome.status, outcome.results);
      throw (isFinal || wasFull || isForeign || outcome.awaitsToken) && !mayHaveEffect
        ? error
        : new OutcomeUnknown(error);
    }
    if ((attempts - nodeCount - 1) % ATTEMPTS_PER_WARNING === 0)
      nodes.log.warn({ message: problem.message, hint: "trying again" });
    if (pauseMs > 0) await pause(Math.min(pauseMs, leftMs()), signal);
  }
}

/** Makes one attempt, and cancels it at the abort, or after a time unless it has heartbeats. */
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
  const endTimer = after(ms, () => {
    if (!cancellation.hasHeartbeats) cancel();
  });
  const endListening = onAbort(signal, cancel);
  try {
    return await outcome;
  } finally {
    endTimer();
    endListening();
  }
}
