// The client's calls.

import { addresses, channelPath, proxyPath, schedulePath } from "./addresses.js";
import { checkType, given } from "./arguments.js";
import { repeat, TOO_LATE } from "./calls.js";
import { DEFAULT_TYPE, encode, FIELDS } from "./cloud-events.js";
import { erase, type Erased, type EraseOptions } from "./erasure.js";
import type { Accepted, AddressedEvent, Event, EventOptions, Gap, NewEvent, PublishOptions } from "./events.js";
import type { Handler, Handlers } from "./handlers.js";
import { acceptedIn, handleOf } from "./handles.js";
import { keyEvents, keyVersion, type KeyEventsOptions } from "./keys.js";
import { Log, type JobFields } from "./log.js";
import { checkForOptionsAsData } from "./mistakes.js";
import { Nodes, type Request } from "./nodes.js";
import { Publisher } from "./publisher.js";
import { ClientQueue, type Backend, type Guard, type Queue, type QueueOptions } from "./queue.js";
import { result, type ResultOptions } from "./results.js";
import {
  ensureSchedule,
  removeSchedule,
  runSchedule,
  SCHEDULE_OPTIONS,
  schedules,
  switchSchedule,
} from "./schedules.js";
import type { Schedule, ScheduleOptions } from "./schedules.js";
import { backlogOf, ensureChannel, ensureProxy, reportRequest } from "./settings.js";
import type { Backlog, ChannelOptions, ProxyOptions } from "./settings.js";
import { Slots } from "./slots.js";
import { stream, type StreamOptions } from "./stream.js";
import {
  cancel,
  last,
  subjects,
  type Cancellation,
  type CancelOptions,
  type LastOptions,
  type SubjectsOptions,
} from "./subjects.js";
import { sourceOf, type TokenFunction } from "./token-source.js";
import { eventAttributes, inSendSpan } from "./tracing.js";
import { transact, type TransactionOptions } from "./transactions.js";
import type { WorkOptions, WorkSource } from "./work-options.js";
import { Worker } from "./worker.js";

/** How to reach a cluster. */
export interface ClientOptions {
  /**
   * A user's token, or a function that returns the current one. It replaces credentials in the URLs.
   * The function is called at most once a second, and after a node has refused its token.
   */
  token?: string | TokenFunction;
  /** The path of a file with the current token, in place of `token`. It is read as often as that function. */
  tokenFile?: string;
  /** The certificate of a private authority: its PEM text, or the path of its file. */
  ca?: string | Uint8Array;
  /** How long a request is repeated across the nodes: 60,000. Keep it below the channels' `dedup_window`. */
  timeoutMs?: number;
  /** Gets warnings, and the errors of handlers with the fields of their job. By default `console.warn`. */
  log?: (message: string, cause?: unknown, job?: JobFields) => void;
  /**
   * Gets each instance of a class in published data that has no `toJSON`, such as a `Map`.
   * Returns what is published in its place, or `undefined` to leave it as it is.
   */
  toJson?: (value: object) => unknown;
}

/** The connections for publishes and other short calls. Workers and streams have their own. */
const CONNECTIONS_MAX = 64;

const unguarded: Guard = (request) => request();

/** What answers in place of a cluster, by the options of its client. It is no part of the package's interface. */
export const standIns = new WeakMap<ClientOptions, Nodes>();

/** A client of one cluster. It needs no closing: idle connections do not keep a process alive. */
export class Client {
  readonly #slots = new Slots(CONNECTIONS_MAX);
  readonly #nodes: Nodes;
  readonly #publisher: Publisher;
  readonly #toJson: ClientOptions["toJson"];

  /** `urls` are the `http` addresses of the nodes, as a list or with commas. */
  constructor(urls: string | readonly string[], options: ClientOptions = {}) {
    const {
      token,
      tokenFile,
      ca,
      timeoutMs: timeout = 60_000,
      log,
      toJson,
    } = given(options, ["token", "tokenFile", "ca", "timeoutMs", "log", "toJson"]);
    const fixedToken = typeof token === "function" ? "" : token || "";
    checkType("token", fixedToken, "string");
    checkType("tokenFile", tokenFile, "string");
    checkType("log", log, "function");
    checkType("toJson", toJson, "function");
    const timeoutMs = Number(timeout); // it may come from the environment
    if (!(timeoutMs >= 0)) throw new RangeError(`timeoutMs must be 0 or more, not ${timeout}`);
    const ownLog = new Log(log);
    const source = sourceOf(token, tokenFile, timeoutMs, ownLog);
    this.#nodes =
      standIns.get(options) ?? new Nodes(addresses(urls, fixedToken, ca, !!source), timeoutMs, ownLog, source);
    this.#publisher = new Publisher(this.#nodes, this.#slots);
    this.#toJson = toJson;
  }

  /** A job queue, with defaults that suit jobs. This makes no request: the queue is created at its first use. */
  queue<Data = unknown, Result = unknown>(name: string, options: QueueOptions = {}): Queue<Data, Result> {
    const backend: Backend = {
      nodes: this.#nodes,
      send: this.#send,
      publish: (data, options, guard) => this.#publish(name, data, options, guard),
      publishBatch: (events, guard) => this.#publishBatch(name, events, guard),
      work: (source, options, hooks) =>
        new Worker(this.#nodes, this.#publisher, [source], options, this.#toJson, hooks).run(),
    };
    return new ClientQueue(backend, name, options);
  }

  /** Creates a channel unless it exists. One with other properties is an error, or with `update` is changed. */
  async ensureChannel(channel: string, options: ChannelOptions = {}): Promise<void> {
    await ensureChannel(this.#send, channelPath(channel), options);
  }

  /** Creates a durable consumer unless it exists. One with other settings is an error, or with `update` is changed. */
  async ensureProxy(channel: string, proxy: string, options: ProxyOptions = {}): Promise<void> {
    await ensureProxy(this.#send, proxyPath(channel, proxy), options);
  }

  /** Creates or replaces a schedule. `schedule` is a cron expression, or an interval such as `@every 10s`. */
  async ensureSchedule(
    channel: string,
    name: string,
    schedule: string,
    data?: unknown,
    options: ScheduleOptions = {},
  ): Promise<void> {
    checkForOptionsAsData(this.#nodes.log, data, options, SCHEDULE_OPTIONS);
    await ensureSchedule(this.#send, schedulePath(channel, name), schedule, data, options, this.#toJson);
  }

  /** Removes a schedule if it exists. */
  async removeSchedule(channel: string, name: string): Promise<void> {
    await removeSchedule(this.#send, schedulePath(channel, name));
  }

  /** Lists the schedules of a channel. */
  async schedules(channel: string): Promise<Schedule[]> {
    return await schedules(this.#send, channelPath(channel));
  }

  /** Keeps a schedule from firing until it is resumed. */
  async pauseSchedule(channel: string, name: string): Promise<void> {
    await switchSchedule(this.#send, schedulePath(channel, name), "pause");
  }

  /** Lets a paused schedule fire again. */
  async resumeSchedule(channel: string, name: string): Promise<void> {
    await switchSchedule(this.#send, schedulePath(channel, name), "resume");
  }

  /** Publishes a schedule's event now, also while it is paused, and returns its sequence. A lost answer is an `OutcomeUnknown`. */
  async runSchedule(channel: string, name: string): Promise<number> {
    return await runSchedule(this.#send, schedulePath(channel, name));
  }

  /** Counts the events that a proxy has yet to settle. */
  async backlog(channel: string, proxy: string): Promise<Backlog> {
    return backlogOf(await this.#send(reportRequest(proxyPath(channel, proxy))));
  }

  /**
   * Resolves when a majority has the event. Throws `AqueductError` if it is refused, and `OutcomeUnknown` when the time is up.
   * Concurrent calls share requests, and each has its own outcome.
   */
  async publish(channel: string, data: unknown, options: PublishOptions = {}): Promise<Accepted> {
    if (options && Object.hasOwn(options, "expect")) {
      const { expect, ...others } = options;
      if (expect === undefined || expect === null) return await this.#publish(channel, data, others, unguarded);
      return (await this.transact([{ ...options, channel, data }]))[0];
    }
    return await this.#publish(channel, data, options, unguarded);
  }

  /** Encodes the data before `guard` waits, because the program may go on to change it. */
  async #publish(channel: string, data: unknown, options: EventOptions | undefined, guard: Guard): Promise<Accepted> {
    const path = channelPath(channel);
    const subject = options?.subject;
    checkForOptionsAsData(this.#nodes.log, data, options, FIELDS);
    const accepted = await inSendSpan(channel, (span) => {
      const event = encode(data, options, this.#toJson);
      span?.setAttributes(eventAttributes(event.id, options?.type ?? DEFAULT_TYPE));
      return guard(() => this.#publisher.publish(path, event));
    });
    return acceptedIn(channel, accepted, subject);
  }

  /** Publishes up to 1,000 events in their order, in one request. It is no transaction. */
  async publishBatch(channel: string, events: Iterable<NewEvent>): Promise<Accepted[]> {
    return await this.#publishBatch(channel, events, unguarded);
  }

  async #publishBatch(channel: string, events: Iterable<NewEvent>, guard: Guard): Promise<Accepted[]> {
    const subjects: (string | undefined)[] = [];
    const accepted = await inSendSpan(channel, (span) => {
      const batch = [...events].map((event, index) => {
        if (!("data" in Object(event))) throw new TypeError(`event ${index + 1} of the batch has no field 'data'`);
        subjects.push(event.subject);
        return encode(event.data, event, this.#toJson);
      });
      span?.setAttributes({ "messaging.batch.message_count": batch.length });
      return guard(() => this.#publisher.publishBatch(channelPath(channel), batch, this.#send));
    });
    return accepted.map((each, index) => acceptedIn(channel, each, subjects[index]));
  }

  /** Publishes all of up to 1,000 events, for any channels, or none. */
  async transact(events: Iterable<AddressedEvent>, options: TransactionOptions = {}): Promise<Accepted[]> {
    const listed = [...events];
    const accepted = await inSendSpan(undefined, (span) => {
      span?.setAttributes({ "messaging.batch.message_count": listed.length });
      return transact(this.#send, listed, options, this.#toJson);
    });
    return accepted.map((each, index) => acceptedIn(listed[index].channel, each, listed[index].subject));
  }

  /** Cancels a subject's delayed event, and forgets its last one. */
  async cancel(channel: string, subject: string, options: CancelOptions = {}): Promise<Cancellation> {
    return await cancel(this.#send, channelPath(channel), subject, options);
  }

  /** The last event of a subject, if it has one. The channel needs `keep_last`. */
  async last<T = unknown>(channel: string, subject: string, options: LastOptions = {}): Promise<Event<T> | undefined> {
    return await last<T>(this.#nodes, this.#send, channelPath(channel), subject, options);
  }

  /** Lists the last event of each subject. One that changes meanwhile comes again. */
  subjects<T = unknown>(channel: string, options: SubjectsOptions = {}): AsyncGenerator<Event<T>> {
    return subjects<T>(this.#nodes, this.#send, channelPath(channel), options);
  }

  /** The sequence of a key's last event, or 0. The channel needs `index_keys`. */
  async keyVersion(channel: string, key: string): Promise<number> {
    return await keyVersion(this.#send, channelPath(channel), key);
  }

  /** Lists the events of a key, oldest first. The `seq` of the last one is the key's version. */
  keyEvents<T = unknown>(channel: string, key: string, options: KeyEventsOptions = {}): AsyncGenerator<Event<T>> {
    return keyEvents<T>(this.#send, channelPath(channel), key, options);
  }

  /**
   * Erases the events of a `key`, or those that pass a `filter`, with their copies, for good.
   * It resolves when all are erased, and throws if one that may match is left.
   */
  async erase(channel: string, options: EraseOptions): Promise<Erased> {
    return await erase(this.#send, channelPath(channel), options);
  }

  /**
   * Calls `handler` for each event of a proxy. With an object of handlers by type, an event of any other type fails.
   * A handler must not block for long, because the same event loop renews the leases.
   */
  async work<T = unknown>(
    channel: string,
    proxy: string,
    handler: Handler<T> | Handlers,
    options: WorkOptions = {},
  ): Promise<void> {
    await new Worker(
      this.#nodes,
      this.#publisher,
      [[channel, proxy, handler as WorkSource[2]]],
      options,
      this.#toJson,
    ).run();
  }

  /** Works on several proxies, which share `concurrency`. A free slot goes to the first that has an event. */
  async workMany(sources: Iterable<WorkSource>, options: WorkOptions = {}): Promise<void> {
    await new Worker(this.#nodes, this.#publisher, sources, options, this.#toJson).run();
  }

  /**
   * What the handler of a job has returned, in a worker with the option `results`. `job` is the answer of `publish`, or its id.
   * Throws `JobFailed` if the job has failed for good, and an error with the name `TimeoutError` if it has no result in time.
   */
  async result<T = unknown>(results: string, job: Accepted | string, options: ResultOptions = {}): Promise<T> {
    return await result<T>(this.#nodes, this.#send, results, handleOf(job), options);
  }

  /** Reads a channel without consuming it. It connects at the first iteration, resumes by itself, and yields a `Gap` for what it missed. */
  stream<T = unknown>(channel: string, options: StreamOptions = {}): AsyncGenerator<Event<T> | Gap> {
    return stream<T>(this.#nodes, channelPath(channel), options);
  }

  /** Repeats a short request. Each attempt waits for one of the connections. */
  readonly #send = <T>(request: Request, signal?: AbortSignal): Promise<T> =>
    repeat<T>(
      this.#nodes,
      (cancellation) =>
        this.#slots.run(async () =>
          cancellation.isCancelled ? TOO_LATE : this.#nodes.attempt<T>(request, cancellation),
        ),
      { signal, isCallers: true },
    );
}
