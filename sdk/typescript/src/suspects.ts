// When a worker runs a suspect: an event that may have killed its earlier workers.

import type { Log } from "./log.js";
import type { Task } from "./source.js";
import { now } from "./timers.js";

/** Once a job is this old, a suspect that waits for it holds up no others. */
const LONG_MS = 5_000;
/** A running suspect holds up others only for so long, because it may hang itself. */
const ALONE_MS = 10_000;
/** A suspect that no other worker has taken for so long runs beside jobs that are at least as old. */
const HUNG_MS = 60_000;
/** It does not run beside a suspect that is younger than this, whose last attempt it could take. */
const HUNG_SUSPECT_MS = 300_000;
const REMEMBERED_MAX = 1_024;

const keyOf = ({ source, pulled }: Task) => `${source.path}/${pulled.seq}`;

/** Keeps suspects apart from other jobs, without letting a job that hangs stop either. */
export class Suspects {
  /** When the worker first went on without each suspect. */
  readonly #passedOver = new Map<string, number>();

  constructor(private readonly log: Log) {}

  /** The suspect that is to start now, or else whether other jobs may start. */
  decide(held: Task[], started: Task[], time = now()): Task | "wait" | "go on" {
    const age = (task: Task) => time - task.since;
    const hasSuspectWithin = (ms: number) => started.some((task) => task.pulled.suspect && age(task) < ms);
    if (hasSuspectWithin(ALONE_MS)) return "wait";
    const suspects = held.filter((task) => task.pulled.suspect);
    if (suspects.length === 0) return "go on";
    if (started.length === 0) return suspects[0];
    const due = suspects.find((task) => time - (this.#passedOver.get(keyOf(task)) ?? time) >= HUNG_MS);
    if (due && !hasSuspectWithin(HUNG_SUSPECT_MS)) return started.every((task) => age(task) >= HUNG_MS) ? due : "wait";
    const hasLongJob = started.some((task) => age(task) >= LONG_MS);
    const awaited = started.filter((task) => task.pulled.suspect).pop() ?? started[0];
    const warn = ({ pulled }: Task) => {
      const message = `event ${pulled.seq} may have killed a worker, so it is put off while the job of event ${awaited.pulled.seq} runs`;
      this.log.warn({ message, hint: "jobTimeoutMs ends a job that hangs" });
    };
    if (!hasLongJob) {
      if (age(suspects[0]) >= suspects[0].source.leases.leaseMs) warn(suspects[0]);
      return "wait";
    }
    for (const suspect of suspects.filter((task) => !this.#passedOver.has(keyOf(task)))) {
      warn(suspect);
      const [oldest] = this.#passedOver.keys();
      if (this.#passedOver.size === REMEMBERED_MAX) this.#passedOver.delete(oldest);
      this.#passedOver.set(keyOf(suspect), time);
    }
    return "go on";
  }
}
