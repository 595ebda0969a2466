// Notices that a queue was removed. Creating it again would strand jobs after a move.

import { proxyPath } from "./addresses.js";
import { AqueductError, OutcomeUnknown } from "./errors.js";
import type { Send } from "./nodes.js";
import { QUEUE } from "./rules.js";
import { reportRequest } from "./settings.js";
import { now } from "./timers.js";

/** A channel accepts events without its proxy, so a producer looks for that after this time. */
const LOOK_INTERVAL_MS = 5_000;
const HINT = "if it has moved, connect to its new cluster; to create it again, start the program again";

/** Whether a call was refused for lack of a channel or a proxy. */
export function isMissing(error: unknown): error is AqueductError {
  const isRefusal = error instanceof AqueductError && !(error instanceof OutcomeUnknown);
  return isRefusal && ["unknown_channel", "unknown_proxy"].includes(error.code);
}

/** Whether a program has seen the channel and the proxy of a queue. */
export class Presence {
  isSeen = false;
  #nextLook = -Infinity;
  #looking?: Promise<void>;

  constructor(private readonly channel: string) {}

  noteSeen(): void {
    this.isSeen = true;
    this.#nextLook = now() + LOOK_INTERVAL_MS;
  }

  /** Concurrent calls share one look, so that they keep their order. */
  lookIfDue(send: Send): Promise<void> | undefined {
    if (this.isSeen && now() >= this.#nextLook)
      this.#looking ??= this.look(send).finally(() => (this.#looking = undefined));
    return this.#looking;
  }

  /** Throws if the queue was seen, and its channel or its proxy is gone. */
  async look(send: Send): Promise<void> {
    if (!this.isSeen) return;
    try {
      await send(reportRequest(proxyPath(this.channel, QUEUE.proxy)));
    } catch (error) {
      if (isMissing(error)) {
        this.#nextLook = -Infinity;
        const part = error.code === "unknown_channel" ? "channel" : `proxy '${QUEUE.proxy}'`;
        const message = `the ${part} of the queue '${this.channel}' was removed`;
        throw new AqueductError({ code: error.code, message, hint: HINT }, error.status);
      }
      // The user may still have the right for its own call.
      if (!(error instanceof AqueductError && error.status === 403)) throw error;
    }
    this.noteSeen();
  }
}
