// Tells a handler to end, and decides how long its worker waits for that.

import type { Interruption, Job } from "./events.js";
import { INTERRUPTION_GRACE_MS } from "./rules.js";
import { onAbort } from "./signals.js";
import { after } from "./timers.js";

/** An event whose job can be interrupted, also before it starts. */
export interface Interruptible {
  interruption?: Interruption;
  /** Set while its handler runs. */
  onInterruption?: () => void;
}

const MESSAGES = {
  cancelled: "the job is cancelled",
  lease_lost: "the job has lost its lease",
  stop: "the worker stops",
};

/** Interrupts a job, unless it is interrupted already. */
export function interrupt(target: Interruptible, cause: Interruption): void {
  target.interruption ??= cause;
  target.onInterruption?.();
}

/** The signal and the time limit of one job. */
export class Watch {
  readonly #controller = new AbortController();
  readonly #endTimer: () => void;
  #isTimeUp = false;
  #endWait = () => {};

  constructor(
    private readonly target: Interruptible,
    private readonly job: Job,
    private readonly timeoutMs = Infinity,
  ) {
    // A signal is costly to make, and the controller does so only when it is asked for it.
    let replacement: AbortSignal | undefined;
    const get = () => replacement ?? this.#controller.signal;
    const set = (signal: AbortSignal) => (replacement = signal);
    Object.defineProperty(job, "signal", { get, set, enumerable: true, configurable: true });
    this.#endTimer = after(timeoutMs, () => {
      this.#isTimeUp = true;
      interrupt(target, "timeout");
      this.#endWait();
    });
  }

  /** Resolves with the handler's outcome, or without one at an interruption. */
  untilInterrupted<T>(handled: Promise<T>): Promise<T | undefined> {
    return new Promise((resolve) => {
      this.target.onInterruption = () => resolve(undefined);
      void handled.then(resolve);
    });
  }

  /** Tells the handler of the interruption, and returns the signal's reason. */
  tell(cause: Interruption): DOMException {
    const reason =
      cause === "timeout"
        ? new DOMException(`the job took more than ${this.timeoutMs} ms`, "TimeoutError")
        : new DOMException(MESSAGES[cause], "AbortError");
    this.job.interruption = cause;
    this.#controller.abort(reason);
    return reason;
  }

  /** Resolves with whether an interrupted handler ends within its time limit, and soon after the worker's stop. */
  async endsInTime(handled: Promise<unknown>, stop: AbortSignal): Promise<boolean> {
    if (this.#isTimeUp) return false;
    const cancels: (() => void)[] = [];
    const hasEnded = await new Promise<boolean>((resolve) => {
      this.#endWait = () => resolve(false);
      cancels.push(onAbort(stop, () => cancels.push(after(INTERRUPTION_GRACE_MS, this.#endWait))));
      void handled.then(() => resolve(true));
    });
    cancels.forEach((cancel) => cancel());
    return hasEnded;
  }

  /** Ends the timer. */
  end(): void {
    this.#endTimer();
  }
}
