// Timers that do not blame a node for a blocked event loop.

import { performance } from "node:perf_hooks";
import * as timers from "node:timers";
import { runInNewContext } from "node:vm";

// Copied at load, because a program's tests may replace both the global timers and those of the module.
const { clearImmediate, clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } = timers;

/** The longest time that a timer of Node.js can have. */
export const TIMER_MS_MAX = 2 ** 31 - 1;
const TICKS = 8;

/** Milliseconds on a clock that never jumps. */
export function now(): number {
  return performance.now();
}

/** Milliseconds since 1970. It comes from a context of its own, which no fake clock of a test reaches. */
export const wallClock = runInNewContext("Date.now") as () => number;

/** Resolves when the event loop has read the input that is waiting. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Calls `action` after a time, and after the input that has arrived by then. Returns what cancels that. */
export function after(ms: number, action: () => void): () => void {
  if (ms > TIMER_MS_MAX) return () => {};
  let immediate: NodeJS.Immediate | undefined;
  const timer = setTimeout(() => (immediate = setImmediate(action)), Math.max(1, Math.ceil(ms)));
  return () => {
    clearTimeout(timer);
    clearImmediate(immediate);
  };
}

/** Calls `action` at an interval. Returns what ends that. */
export function every(ms: number, action: () => void): () => void {
  const timer = setInterval(action, ms);
  return () => clearInterval(timer);
}

/** Watches the time without progress. It counts ticks, so a blocked event loop costs one tick however long it lasts. */
export class Silence {
  /** The longest time between two signs of progress. */
  longestMs = 0;
  readonly #tickMs: number;
  readonly #timer: NodeJS.Timeout;
  #ticks = 0;
  #since = now();

  constructor(limitMs: number, onLimit: () => void) {
    this.#tickMs = Math.ceil(limitMs / TICKS);
    this.#timer = setInterval(() => ++this.#ticks === TICKS && onLimit(), this.#tickMs);
  }

  /** Notes progress. */
  readonly reset = (): void => {
    const time = now();
    this.longestMs = Math.max(this.longestMs, Math.min(time - this.#since, (this.#ticks + 1) * this.#tickMs));
    this.#since = time;
    this.#ticks = 0;
    this.#timer.refresh();
  };

  /** Stops watching. */
  end(): void {
    clearInterval(this.#timer);
  }
}
