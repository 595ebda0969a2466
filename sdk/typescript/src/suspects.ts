// When a worker runs a suspect: an event that may have killed its earlier workers.

import type { Log } from "./log.js";
import type { Task } from "./source.js";
import { now } from "./timers.js";

/** Keeps suspects apart from other jobs. */
export class Suspects {
  constructor(private readonly log: Log) {}

  /** The suspect that is to start now, or else whether other jobs may start. */
  decide(held: Task[], started: Task[], time = now()): Task | "wait" | "go on" {
    if (started.some((task) => task.pulled.suspect)) return "wait";
    const suspect = held.find((task) => task.pulled.suspect);
    if (!suspect) return "go on";
    if (started.length === 0) return suspect;
    const message = `event ${suspect.pulled.seq} may have killed a worker, so it waits for this worker's other jobs`;
    if (time - suspect.since >= suspect.source.leases.leaseMs) this.log.warn({ message, hint: "jobTimeoutMs ends a job that hangs" });
    return "wait";
  }
}
