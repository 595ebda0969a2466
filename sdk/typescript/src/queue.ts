// A job queue: a channel with one proxy, and defaults that suit jobs. It only forwards calls.

import { proxyPath } from "./addresses.js";
import { distinctText, given } from "./arguments.js";
import { call } from "./calls.js";
import { describe, Snooze } from "./errors.js";
import type { Accepted, EventOptions, Job, NewEvent, QueueJob } from "./events.js";
import { handleOf, type Handle } from "./handles.js";
import type { Nodes, Send } from "./nodes.js";
import { QueueJobs, type JobStatus } from "./queue-jobs.js";
import { isMissing, Presence } from "./queue-presence.js";
import { QueueSetup } from "./queue-setup.js";
import { endOfWait, type ResultOptions } from "./results.js";
import { QUEUE, unknownTypeSnoozeMs } from "./rules.js";
import { backlogOf, reportRequest, type Backlog, type Qos } from "./settings.js";
import { WORK_OPTIONS, type WorkOptions, type WorkSource } from "./work-options.js";
import type { QueueHooks } from "./worker.js";

/** The settings of a queue. */
export interface QueueOptions {
  /** Keeps results and progress for so long, in the channel `NAME.results`: a duration such as `1d`, or milliseconds. */
  keepResults?: string | number;
  /** Properties of the proxy `workers`. By default a job has 25 attempts, with delays that double up to an hour. */
  qos?: Qos;
  /** Properties of the channel. */
  channelQos?: Qos;
  /**
   * Changes a property for which somebody has chosen another value. Otherwise `work` then throws, and other calls log
   * the difference. A property without a chosen value is always set.
   */
  update?: boolean;
  /** Lets a change lose events. Otherwise such a change is refused. */
  acceptLosses?: boolean;
}

/** How a queue's worker runs. It has `interrupt` and a `stopTimeoutMs` of 25 s. `Infinity` lifts a limit. */
export type QueueWorkOptions = Omit<WorkOptions, "results">;

/** What it returns is the job's result. Throwing fails the attempt; see also `Retry`, `Snooze` and `GiveUp`. */
export type QueueHandler<Data = unknown, Result = unknown> = (job: QueueJob<Data>) => Result | PromiseLike<Result>;

/** A handler for each type of job. */
// A method's parameter is compared in both directions, so each handler may declare its own type of data.
export type QueueHandlers<Data = unknown, Result = unknown> = Readonly<
  Record<string, { handle(job: QueueJob<Data>): Result | PromiseLike<Result> }["handle"]>
>;

/** A job queue. `Data` and `Result` are what you expect; nothing checks them. A job is given as what `enqueue` has returned, or as its id. */
export interface Queue<Data = unknown, Result = unknown> {
  /** Also the name of its channel, to which a handler publishes a follow-up. */
  readonly name: string;
  /** Creates what is missing. The first of the other calls does so too. */
  ensure(): Promise<void>;
  /** Adds a job, as `publish` does. */
  enqueue(data: Data, options?: EventOptions): Promise<Accepted>;
  /** Adds up to 1,000 jobs, as `publishBatch` does. */
  enqueueBatch(jobs: Iterable<EventOptions & { data: Data }>): Promise<Accepted[]>;
  /** Runs jobs until it is stopped. With handlers by type, a job of another type is snoozed for ten minutes before it fails. */
  work(handler: QueueHandler<Data, Result> | QueueHandlers<Data, Result>, options?: QueueWorkOptions): Promise<void>;
  /** Where the job stands, with its progress and its result. */
  status(job: Accepted | string): Promise<JobStatus<Result>>;
  /**
   * What the job's handler has returned. Throws `JobFailed` if the job has failed for good or is cancelled, an
   * `AqueductError` with the code `not_found` if it is done and has no stored result, and a `TimeoutError` after `waitMs`.
   */
  result(job: Accepted | string, options?: Pick<ResultOptions, "waitMs" | "signal">): Promise<Result>;
  /** The last value that the job's handler has given to `progress`, if any. */
  progress<T = unknown>(job: Accepted | string): Promise<T | undefined>;
  /** Cancels a job, and returns the state that it was in. An id that no pending job has counts as `ended`. */
  cancel(job: Accepted | string): Promise<"waiting" | "running" | "ended">;
  /** Counts the jobs that have not ended. */
  backlog(): Promise<Backlog>;
}

/** Runs a request once its channel exists. */
export type Guard = <T>(request: () => Promise<T>) => Promise<T>;

/** The parts of a client that a queue uses. */
export interface Backend {
  nodes: Nodes;
  send: Send;
  publish(data: unknown, options: EventOptions | undefined, guard: Guard): Promise<Accepted>;
  publishBatch(events: Iterable<NewEvent>, guard: Guard): Promise<Accepted[]>;
  work(source: WorkSource, options: WorkOptions, hooks: QueueHooks): Promise<void>;
}

/** The queue of a client. `Queue` has the descriptions of its calls. */
export class ClientQueue<Data, Result> implements Queue<Data, Result> {
  readonly name: string;
  readonly #backend: Backend;
  readonly #setup: QueueSetup;
  readonly #jobs: QueueJobs;
  #ensured?: Promise<void>;
  readonly #presence: Presence;

  constructor(backend: Backend, name: string, options?: QueueOptions) {
    this.name = distinctText("the queue's name", name);
    if (this.name === "") throw new TypeError("the queue's name must not be empty");
    this.#backend = backend;
    this.#setup = new QueueSetup(this.name, options, backend.nodes.log);
    this.#presence = new Presence(this.name);
    this.#jobs = new QueueJobs(backend.nodes, backend.send, this.name);
  }

  ensure(): Promise<void> {
    this.#ensured = this.#ensureUntil().catch((error: unknown) => {
      this.#ensured = undefined;
      throw error;
    });
    return this.#ensured;
  }

  enqueue(data: Data, options?: EventOptions): Promise<Accepted> {
    return this.#backend.publish(data, options, this.#guardJobs);
  }

  enqueueBatch(jobs: Iterable<EventOptions & { data: Data }>): Promise<Accepted[]> {
    return this.#backend.publishBatch(jobs, this.#guardJobs);
  }

  async work(
    handler: QueueHandler<Data, Result> | QueueHandlers<Data, Result>,
    options?: QueueWorkOptions,
  ): Promise<void> {
    const { stopTimeoutMs } = QUEUE;
    try {
      await this.#backend.work(
        [this.name, QUEUE.proxy, handler as WorkSource[2]],
        { interrupt: true, stopTimeoutMs, ...given(options, WORK_OPTIONS), results: this.#setup.results },
        {
          prepare: (stop) => this.#prepare(stop),
          restoreResults: (stop) => this.#restoreResults(stop),
          onUnknownType: (job) => this.#snoozeUnknown(job),
        },
      );
    } catch (error) {
      if (isMissing(error)) await this.#presence.look(this.#backend.send);
      throw error;
    }
  }

  async status(job: Accepted | string): Promise<JobStatus<Result>> {
    const handle = this.#handleOf(job);
    return await this.#guard(() => this.#jobs.status<Result>(handle));
  }

  async result(job: Accepted | string, options?: Pick<ResultOptions, "waitMs" | "signal">): Promise<Result> {
    const results = this.#results();
    const handle = this.#handleOf(job);
    const { waitMs = 0, signal } = given(options, ["waitMs", "signal"]);
    const wait = { waitMs, end: endOfWait(waitMs) };
    return await this.#guard(() => this.#jobs.result<Result>(handle, results, wait, signal), signal);
  }

  async progress<T = unknown>(job: Accepted | string): Promise<T | undefined> {
    const results = this.#results();
    const handle = this.#handleOf(job);
    return await this.#guard(() => this.#jobs.progress<T>(handle, results));
  }

  async cancel(job: Accepted | string): Promise<"waiting" | "running" | "ended"> {
    const handle = this.#handleOf(job);
    return await this.#guard(() => this.#jobs.cancel(handle));
  }

  async backlog(): Promise<Backlog> {
    return backlogOf(await this.#guard(() => this.#backend.send(reportRequest(proxyPath(this.name, QUEUE.proxy)))));
  }

  async #ensureUntil(signal?: AbortSignal): Promise<void> {
    await this.#setup.ensure((request) => this.#backend.send(request, signal));
    this.#presence.noteSeen();
  }

  /** Creates the queue at its first use. Later it creates only the channel of results again. */
  readonly #guard = async <T>(request: () => Promise<T>, signal?: AbortSignal): Promise<T> => {
    // A call with a signal shares no attempt, because the signal must end this call and no other.
    if (!signal) await (this.#ensured ?? (this.#presence.isSeen || this.ensure()));
    else if (!this.#presence.isSeen) await this.#ensureUntil(signal);
    try {
      return await request();
    } catch (error) {
      if (!isMissing(error)) throw error;
      const send: Send = (request) => this.#backend.send(request, signal);
      await this.#presence.look(send);
      await this.#setup.ensureResults(send);
      return await request();
    }
  };

  /** The guard of a call that adds jobs. */
  readonly #guardJobs: Guard = (request) =>
    this.#guard(async () => {
      await this.#presence.lookIfDue(this.#backend.send);
      return await request();
    });

  /** A worker waits for the cluster for as long as it takes. */
  async #prepare(stop: AbortSignal): Promise<void> {
    const send: Send = (request) => call(this.#backend.nodes, request, { signal: stop, isEndless: true });
    try {
      await this.#presence.look(send);
      await this.#setup.ensure(send, true);
      this.#presence.noteSeen();
    } catch (error) {
      if (!stop.aborted) throw error;
    }
  }

  async #restoreResults(stop: AbortSignal): Promise<void> {
    const { nodes } = this.#backend;
    const channel = this.#results();
    nodes.log.warn({
      message: `the channel of results '${channel}' was removed`,
      hint: "creating it again, because of keepResults",
    });
    // A stopping worker still tries, for as long as any other call.
    const send: Send = (request) => call(nodes, request, stop.aborted ? {} : { signal: stop, isEndless: true });
    try {
      await this.#setup.ensureResults(send);
    } catch (error) {
      nodes.log.warn({ message: `'${channel}' cannot be created`, hint: describe(error) });
    }
  }

  /** During a deploy, a newer worker may have the handler. */
  #snoozeUnknown({ type, delivery }: Job): void {
    const ms = unknownTypeSnoozeMs(delivery);
    if (ms === undefined) return;
    const message = `this worker of queue '${this.name}' has no handler for the type '${type}'`;
    this.#backend.nodes.log.warn({ message, hint: "such a job waits ten minutes for another worker, and then fails" });
    throw new Snooze(ms);
  }

  /** Refuses the job of another queue, whose sequence means nothing here. */
  #handleOf(job: Accepted | string): Handle {
    const handle = handleOf(job);
    if (handle.channel !== undefined && handle.channel !== this.name)
      throw new TypeError(`this job is of '${handle.channel}', and not of the queue '${this.name}'`);
    return handle;
  }

  #results(): string {
    if (this.#setup.results) return this.#setup.results;
    throw new TypeError(`queue '${this.name}' keeps no results or progress; give it keepResults, such as "1d"`);
  }
}
