// The ways in which calls and workers are told to stop.

import { after, now } from "./timers.js";

/** Tells one attempt that nobody awaits it any more. An `AbortSignal` for each event would cost too much. */
export class Cancellation {
  isCancelled = false;
  /** Whether the program's own signal has cancelled it. */
  isByCaller = false;
  /** Whether the attempt's answer has begun with a heartbeat. From then on, it has no time limit but that on silence. */
  hasHeartbeats = false;
  /** Set by whatever the attempt is waiting for. */
  onCancel?: () => void;

  cancel(isByCaller = false): void {
    this.isCancelled = true;
    this.isByCaller = isByCaller;
    this.onCancel?.();
  }
}

const actionsBySignal = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls `action` at the abort, and returns what cancels that. A signal gets one listener, since Node.js warns of many. */
export function onAbort(signal: AbortSignal | undefined, action: () => void): () => void {
  if (!signal) return () => {};
  if (typeof signal.addEventListener !== "function")
    throw new TypeError("signal must be an AbortSignal, such as an AbortController's signal");
  const actions = actionsBySignal.get(signal) ?? new Set();
  if (!actionsBySignal.has(signal)) {
    actionsBySignal.set(signal, actions);
    signal.addEventListener("abort", () => actions.forEach((each) => each()), { once: true });
  }
  actions.add(action);
  if (signal.aborted) action();
  return () => actions.delete(action);
}

/** Measures a worker's stop. */
export class StopClock {
  #stoppedAt?: number;

  constructor(stop: AbortSignal) {
    onAbort(stop, () => (this.#stoppedAt = now()));
  }

  /** For how long the worker has been stopping since a job ended. So one that ends late still gets its attempts. */
  stoppingMs(endedAt: number): number | undefined {
    return this.#stoppedAt === undefined ? undefined : now() - Math.max(this.#stoppedAt, endedAt);
  }
}

/** Resolves after a time, or at the abort. */
export async function pause(ms: number, signal?: AbortSignal): Promise<void> {
  const cancels: (() => void)[] = [];
  await new Promise<void>((resolve) => cancels.push(after(ms, resolve), onAbort(signal, resolve)));
  cancels.forEach((cancel) => cancel());
}

const terminationActions = new Set<() => void>();

/** Calls `action` at the first SIGTERM or SIGINT, and returns what cancels that. The next one has its usual effect. */
export function onTermination(action: () => void): () => void {
  if (terminationActions.size === 0) process.on("SIGTERM", terminate).on("SIGINT", terminate);
  terminationActions.add(action);
  return () => forget(action);
}

function terminate(): void {
  for (const action of terminationActions) {
    action();
    // Some libraries end the process if they find theirs to be the only listener of this signal.
    void Promise.resolve(action).then(forget);
  }
}

function forget(action: () => void): void {
  terminationActions.delete(action);
  if (terminationActions.size === 0) process.off("SIGTERM", terminate).off("SIGINT", terminate);
}
