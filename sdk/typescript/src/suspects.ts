// What a worker remembers of suspects: events that may have killed their earlier workers.

import type { Log } from "./log.js";
import { turn, type Turn } from "./rules.js";
import type { Task } from "./source.js";
import { now } from "./timers.js";

const REMEMBERED_MAX = 1_024;

const keyOf = ({ source, pulled }: Task) => `${source.path}/${pulled.seq}`;

/** Applies the rule for suspects to a worker's events, and says in the log why one is put off. */
export class Suspects {
  /** When the worker first gave each suspect back. */
  readonly #givenBack = new Map<string, number>();
  /** The suspects that are started and not yet settled. */
  readonly #running = new Set<Task>();

  constructor(private readonly log: Log) {}

  /** Notes that a job has started. */
  noteStart(task: Task): void {
    if (task.pulled.suspect) this.#running.add(task);
  }

  /** Notes that a job is settled. */
  noteEnd(task: Task): void {
    this.#running.delete(task);
  }

  /** The worker's next turn, with the suspect that its step is for: the one that was given back first. */
  decide(held: Task[], started: Iterable<Task>, time = now()): Turn & { suspect?: Task } {
    const aged = (tasks: Iterable<Task>) =>
      Array.from(tasks, (task) => ({ ageMs: time - task.since, isSuspect: task.pulled.suspect === true }));
    const givenBackMs = (task: Task) => time - (this.#givenBack.get(keyOf(task)) ?? time);
    const [suspect] = held.filter((task) => task.pulled.suspect).sort((a, b) => givenBackMs(b) - givenBackMs(a));
    // The other jobs, which may be thousands, count only for a suspect that waits.
    if (!suspect) return turn(aged(this.#running));
    const next = turn(aged(started), { givenBackMs: givenBackMs(suspect) });
    if (next.step !== "start" && !this.#givenBack.has(keyOf(suspect))) {
      if (next.step === "give_back") this.#remember(suspect, time);
      if (next.step === "give_back" || time - suspect.since >= suspect.source.leases.leaseMs)
        this.#warn(suspect, [...started]);
    }
    return { ...next, suspect };
  }

  #remember(suspect: Task, time: number): void {
    const [oldest] = this.#givenBack.keys();
    if (this.#givenBack.size === REMEMBERED_MAX) this.#givenBack.delete(oldest);
    this.#givenBack.set(keyOf(suspect), time);
  }

  #warn({ pulled }: Task, started: Task[]): void {
    const awaited = started.findLast((task) => task.pulled.suspect) ?? started[0];
    const message = `event ${pulled.seq} may have killed a worker, so it is put off while the job of event ${awaited.pulled.seq} runs`;
    this.log.warn({ message, hint: "jobTimeoutMs ends a job that hangs" });
  }
}
