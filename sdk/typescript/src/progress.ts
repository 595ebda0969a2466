// The progress of one job, on its way to a channel of results.

import type { Background } from "./background.js";
import type { Encoded } from "./cloud-events.js";
import { describe } from "./errors.js";
import type { Log } from "./log.js";
import { pause } from "./signals.js";
import { now } from "./timers.js";

const INTERVAL_MS = 1_000;

/** Sends the latest value, one at a time and at most once a second. */
export class Progress {
  #unsent?: Encoded;
  #isSending = false;
  #sentAt = -Infinity;

  constructor(
    private readonly encode: (value: unknown) => Encoded,
    private readonly publish: (event: Encoded, signal: AbortSignal) => Promise<void>,
    private readonly background: Background,
    private readonly log: Log,
  ) {}

  /** Takes a value as it is now, because the handler may go on to change it. */
  note(value: unknown): void {
    try {
      this.#unsent = this.encode(value);
    } catch (error) {
      return this.#warn(error);
    }
    if (!this.#isSending) this.background.start((signal) => this.#sendAll(signal), this.#warn);
  }

  async #sendAll(signal: AbortSignal): Promise<void> {
    this.#isSending = true;
    while (this.#unsent) {
      const waitMs = this.#sentAt + INTERVAL_MS - now();
      if (waitMs > 0) await pause(waitMs, signal);
      const event = this.#unsent;
      this.#unsent = undefined;
      this.#sentAt = now();
      await this.publish(event, signal).catch(this.#warn);
    }
    this.#isSending = false;
  }

  readonly #warn = (error: unknown): void => {
    this.log.warn({ message: "the progress of a job is dropped", hint: describe(error) }, "progress");
  };
}
