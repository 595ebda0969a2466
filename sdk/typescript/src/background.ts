// Work that no job waits for.

import { pause } from "./signals.js";

const TASKS_MAX = 10_000;
/** How long a worker that stops waits for the tasks. */
const CLOSE_MS = 3_000;

/** Runs a limited number of tasks. */
export class Background {
  readonly #tasks = new Set<Promise<void>>();
  readonly #closed = new AbortController();

  /** Starts a task that ends at the signal. `onError` also learns that there was no room for it. */
  start(task: (signal: AbortSignal) => Promise<void>, onError: (error: unknown) => void): void {
    if (this.#tasks.size >= TASKS_MAX) return onError(new Error(`${TASKS_MAX} others are waiting to be stored`));
    const running: Promise<void> = task(this.#closed.signal)
      .catch(onError)
      .finally(() => this.#tasks.delete(running));
    this.#tasks.add(running);
  }

  /** Waits briefly for the tasks, and ends those that are left. */
  async close(): Promise<void> {
    if (this.#tasks.size === 0) return;
    const ended = new AbortController();
    const all = Promise.all(this.#tasks).then(() => ended.abort());
    await pause(CLOSE_MS, ended.signal);
    this.#closed.abort(new Error("the worker has stopped"));
    await all;
  }
}
