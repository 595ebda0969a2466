// Shares a worker's slots among the events of its proxies.

import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { Attempt, type Shared } from "./attempt.js";
import type { Job } from "./events.js";
import { compose } from "./handlers.js";
import { interrupt } from "./interruptions.js";
import type { ToJson } from "./json.js";
import { runningWorkers } from "./mistakes.js";
import type { Nodes } from "./nodes.js";
import type { Publisher } from "./publisher.js";
import { ResultWriter } from "./result-writer.js";
import { GIVE_BACK_MS, limitReached } from "./rules.js";
import { onAbort, onTermination } from "./signals.js";
import { Source, type Task } from "./source.js";
import { Suspects } from "./suspects.js";
import { after, nextTurn, now } from "./timers.js";
import { Steps } from "./transactions.js";
import { readWorkOptions, type ReadWorkOptions, type WorkOptions, type WorkSource } from "./work-options.js";

/** What the worker of a queue does besides. */
export interface QueueHooks {
  /** Runs before the first request. */
  prepare(stop: AbortSignal): Promise<void>;
  /** Tries to create the channel of results again. */
  restoreResults(stop: AbortSignal): Promise<void>;
  /** Gets a job that has no handler. Unless it throws, the attempt fails. */
  onUnknownType(job: Job): void;
}

/** A node that hangs is noticed only when its answer to a pull is overdue, so pulls are short. */
const PULL_WAIT_MS = 2_000;
/** With `untilEmpty`, the backlog is read at this interval while no event comes. */
const EMPTY_WAIT_MS = 250;
/** A worker that waits looks at this interval whether the time has changed what it has to do. */
const TICK_MS = 250;
/** An event that has found no slot is released after this time. */
const HELD_MS = 1_000;
const SOURCES_MAX = 100;
/** Handlers that take this long to start are blocking the event loop. */
const BLOCKING_MS = 10;
/** With so many handlers running beyond their time limit, the worker pulls no more. */
const OVERDUE_MAX = 100;
/** The limit of the API. */
const PULL_MAX = 1_000;

/** A worker's name: its machine, its process, and a part that no other worker has. */
function newName(): string {
  const host =
    hostname()
      .match(/[A-Za-z0-9]+/g)
      ?.join("-")
      .slice(0, 64) ?? "worker";
  return `${host}-${process.pid}-${randomUUID().slice(0, 8)}`;
}

async function release(tasks: Task[]): Promise<void> {
  await Promise.all(tasks.map(({ source, pulled }) => source.leases.settle(pulled, { action: "release" })));
}

/** Gives each free slot to the first source that has an event. */
export class Worker {
  readonly #options: ReadWorkOptions;
  readonly #sources: Source[];
  readonly #shared: Shared;
  readonly #suspects: Suspects;
  readonly #stop = new AbortController();
  /** The handlers that have a slot. */
  #running = 0;
  /** The jobs that are started and not yet settled. */
  readonly #jobs = new Set<Task>();
  /** The events that are pulled and not yet started. */
  #held: Task[] = [];
  /** With several sources, the pull that waits at each empty one. */
  readonly #watches = new Map<Source, Promise<void>>();
  #overdue = 0;
  #stoppedAt?: number;
  /** A failure of the worker itself, which ends it. */
  #fault?: { error: unknown };
  #onChange = () => {};

  constructor(
    private readonly nodes: Nodes,
    private readonly publisher: Publisher,
    sources: Iterable<WorkSource>,
    options?: WorkOptions,
    toJson?: ToJson,
    private readonly hooks?: QueueHooks,
  ) {
    this.#options = readWorkOptions(options);
    const { middleware, results } = this.#options;
    const name = newName();
    const listed = [...sources];
    if (listed.length === 0 || listed.length > SOURCES_MAX || !listed.every(Array.isArray)) {
      throw new TypeError(`give 1 to ${SOURCES_MAX} sources, each as [channel, proxy, handler]`);
    }
    this.#sources = listed.map(
      ([channel, proxy, handler]) =>
        new Source(
          nodes,
          channel,
          proxy,
          compose(handler, middleware, hooks?.onUnknownType),
          name,
          this.#stop.signal,
          this.#options,
        ),
    );
    if (new Set(this.#sources.map((source) => source.path)).size < listed.length) {
      throw new TypeError("a proxy is listed twice; list it once, with a handler for each type");
    }
    if (listed.some(([channel]) => channel === results))
      throw new TypeError("results need a channel of their own, or each would be taken for a job");
    if (results !== undefined) {
      const restore = async () => await hooks?.restoreResults(this.#stop.signal);
      const writer = new ResultWriter(nodes, publisher, results, toJson, restore);
      this.#sources.forEach((source) => (source.results = writer));
    }
    this.#suspects = new Suspects(nodes.log);
    this.#shared = {
      log: nodes.log,
      steps: new Steps(nodes, this.#stop.signal),
      options: this.#options,
      stop: this.#stop.signal,
      toJson,
      freeSlot: () => {
        this.#running--;
        this.#onChange();
      },
      noteOverdue: (ended) => void this.#countOverdue(ended),
    };
  }

  /** Resolves after the stop, when the running handlers have ended and are settled. */
  async run(): Promise<void> {
    const { signal } = this.#options;
    const stop = () => {
      this.#stop.abort();
      this.#onChange();
    };
    const endListening = signal ? onAbort(signal, stop) : onTermination(stop);
    let endStopTimer = () => {};
    onAbort(this.#stop.signal, () => (endStopTimer = this.#startStopTimer()));
    runningWorkers.add(this);
    try {
      await this.hooks?.prepare(this.#stop.signal);
      for (const source of this.#sources) await source.open();
      await this.#sources[0].results?.check(this.#stop.signal);
      await this.#pullUntilStopped();
    } finally {
      this.#stop.abort();
      await this.#finishJobs();
      endStopTimer();
      await Promise.all([...new Set(this.#sources.map(({ results }) => results))].map((results) => results?.close()));
      await Promise.all(this.#sources.map((source) => source.close()));
      runningWorkers.delete(this);
      endListening();
    }
    if (this.#fault) throw this.#fault.error;
  }

  /** Interrupts the jobs that outlast `stopTimeoutMs`. Returns what cancels that. */
  #startStopTimer(): () => void {
    const { stopTimeoutMs = Infinity } = this.#options;
    this.#stoppedAt = now();
    return after(stopTimeoutMs, () => {
      // A timer can be early by a fraction of a millisecond.
      this.#stoppedAt = -Infinity;
      this.#jobs.forEach((task) => this.#checkLimits(task));
    });
  }

  #checkLimits(task: Task): void {
    if (this.#stoppedAt === undefined) return;
    const limit = limitReached(now() - task.since, now() - this.#stoppedAt, this.#options);
    if (limit) interrupt(task, limit);
  }

  async #pullUntilStopped(): Promise<void> {
    const { untilEmpty } = this.#options;
    let waitMs = untilEmpty ? 0 : PULL_WAIT_MS;
    while (!this.#stop.signal.aborted) {
      const { step, mayPull, suspect } = this.#suspects.decide(this.#held, this.#jobs);
      const stale = this.#take(({ pulled, since }) => !pulled.suspect && now() - since >= HELD_MS);
      if (stale.length > 0) {
        await release(stale);
      } else if (suspect && step === "give_back") {
        await this.#giveBack(suspect);
      } else if (suspect && step === "start" && this.#freeSlots() > 0) {
        await this.#startSuspect(suspect);
      } else if (!mayPull || this.#freeSlots() <= 0) {
        await this.#change();
        // Jobs that end together free their slots for one pull, which comes in time to carry their settlement.
        await nextTurn();
      } else {
        const tasks = await (this.#sources.length === 1
          ? this.#sources[0].pull(this.#freeSlots(), waitMs)
          : this.#pullFirst(waitMs));
        if (tasks[0]?.pulled.suspect) this.#held.push(...tasks);
        else await this.#start(tasks);
        if (!untilEmpty) continue;
        waitMs = tasks.length === 0 ? EMPTY_WAIT_MS : 0;
        if (tasks.length > 0 || this.#jobs.size > 0) continue;
        if ((await Promise.all(this.#sources.map((source) => source.isEmpty()))).every(Boolean)) return;
        if (this.nodes.skipDelay?.(this.#sources.map((source) => source.path))) waitMs = 0;
      }
    }
  }

  /** Begins to store results in the channel that a pull has found. If it cannot, the pull's jobs go back. */
  async #keepResults(source: Source, tasks: Task[]): Promise<void> {
    const channel = `${source.channel}.results`;
    const results = new ResultWriter(this.nodes, this.publisher, channel, this.#shared.toJson);
    try {
      await results.check(this.#stop.signal);
    } catch (error) {
      this.#held.push(...tasks);
      throw error;
    }
    source.results = results;
  }

  #freeSlots(): number {
    const { concurrency } = this.#options;
    // A pull does not await the last acks, so that it can carry them or share their commit.
    return this.#overdue >= OVERDUE_MAX
      ? 0
      : Math.min(concurrency - this.#running, 2 * concurrency - this.#jobs.size, PULL_MAX);
  }

  /** The events of the first source that has any. If none has, it waits for a change unless `waitMs` is 0. */
  async #pullFirst(waitMs: number): Promise<Task[]> {
    let hasChanged = false;
    this.#onChange = () => (hasChanged = true);
    const max = this.#freeSlots();
    for (const source of this.#sources) {
      if (this.#watches.has(source) || this.#stop.signal.aborted) continue;
      const held = this.#take((task) => task.source === source && !task.pulled.suspect);
      const tasks = held.length > 0 ? held : await source.pull(max, 0);
      if (tasks.length > 0) return tasks;
      if (!this.#options.untilEmpty) this.#watches.set(source, this.#watch(source));
    }
    if (waitMs > 0 && !hasChanged) await this.#change();
    return [];
  }

  /** Waits for one event of an empty source. By then, another source may have taken the slot. */
  async #watch(source: Source): Promise<void> {
    await source.pull(1, PULL_WAIT_MS).then(
      (tasks) => this.#held.push(...tasks),
      (error) => this.#fail(error),
    );
    this.#watches.delete(source);
    this.#onChange();
  }

  /** Removes some of the held events, and returns them. */
  #take(isWanted: (task: Task) => boolean): Task[] {
    if (this.#held.length === 0) return [];
    const taken = new Set(this.#held.filter(isWanted));
    this.#held = this.#held.filter((task) => !taken.has(task));
    return [...taken];
  }

  /** Snoozes a suspect, which costs no attempt. */
  async #giveBack(suspect: Task): Promise<void> {
    this.#take((task) => task === suspect);
    await suspect.source.leases.settle(suspect.pulled, { action: "snooze", delay_ms: GIVE_BACK_MS });
  }

  /** Releases the other held events first, because a crash would cost each an attempt. */
  async #startSuspect(suspect: Task): Promise<void> {
    await Promise.all(this.#watches.values());
    await release(this.#take((task) => task !== suspect));
    if (!this.#stop.signal.aborted) await this.#start(this.#held.splice(0));
  }

  /** Waits for the running jobs. The others are released after the last pull, which would otherwise take them again. */
  async #finishJobs(): Promise<void> {
    await Promise.all(this.#watches.values());
    while (this.#jobs.size > 0 || this.#held.length > 0) {
      const due = this.#take(({ source }) => now() >= source.pullOpenUntil);
      await (due.length > 0 ? release(due) : this.#change());
    }
  }

  /** Resolves when a handler or a waiting pull has ended, a job is settled, the worker is stopped, or a tick has passed. */
  async #change(): Promise<void> {
    const endTimer = after(TICK_MS, () => this.#onChange());
    await new Promise<void>((resolve) => (this.#onChange = resolve));
    endTimer();
  }

  /** Starts the handlers one by one, with room for renewals between those that block. */
  async #start(tasks: Task[]): Promise<void> {
    const source = tasks.at(0)?.source;
    if (source?.hasFoundResults && !source.results) await this.#keepResults(source, tasks);
    this.#running += tasks.length;
    // These resolve in one turn, each after the promises of the previous handler. So quick jobs share one ack request.
    const turns = tasks.map(nextTurn);
    const began = now();
    let ended: Promise<void> | undefined;
    for (const [index, task] of tasks.entries()) {
      await turns[index];
      if (now() - began > BLOCKING_MS) {
        await nextTurn().then(() => Promise.all(this.#sources.map((source) => source.leases.catchUp())));
        ended = undefined;
      }
      // This comes before the turn in which the jobs' settlement would leave, so the next pull can carry it.
      ended ??= nextTurn();
      void this.#process(task);
    }
    // The slots of quick handlers are free before the next pull is sized.
    await (ended ?? nextTurn());
  }

  async #process(task: Task): Promise<void> {
    task.since = now();
    this.#jobs.add(task);
    this.#suspects.noteStart(task);
    // A pull may bring an event after the stop.
    this.#checkLimits(task);
    try {
      if (!(await new Attempt(this.#shared, task).run())) this.#held.push(task);
    } catch (error) {
      // The job is not to blame, so no attempt is counted.
      this.#held.push(task);
      this.#fail(error);
    }
    this.#jobs.delete(task);
    this.#suspects.noteEnd(task);
    this.#onChange();
  }

  async #countOverdue(ended: Promise<void>): Promise<void> {
    if (++this.#overdue === OVERDUE_MAX) {
      this.nodes.log.write(
        `${OVERDUE_MAX} handlers still run beyond their time limit; the worker pulls no more until one ends`,
      );
    }
    await ended;
    this.#overdue--;
    this.#onChange();
  }

  #fail(error: unknown): void {
    this.#fault ??= { error };
    this.#stop.abort();
  }
}
