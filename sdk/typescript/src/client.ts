// The client's calls.

import { addresses, channelPath, proxyPath, schedulePath } from "./addresses.js";
import { checkType, given } from "./arguments.js";
import { repeat, TOO_LATE } from "./calls.js";
import { encode } from "./cloud-events.js";
import type { Accepted, AddressedEvent, Event, EventOptions, Gap, NewEvent } from "./events.js";
import { Log } from "./log.js";
import { Nodes, type Request } from "./nodes.js";
import { Publisher } from "./publisher.js";
import { backlogOf, ensureChannel, ensureProxy, ensureSchedule, removeSchedule, reportRequest } from "./settings.js";
import type { Backlog, ChannelOptions, ProxyOptions, ScheduleOptions } from "./settings.js";
import { Slots } from "./slots.js";
import { stream, type StreamOptions } from "./stream.js";
import { cancel, last, subjects, type Cancellation, type CancelOptions, type LastOptions, type SubjectsOptions } from "./subjects.js";
import { transact, type TransactionOptions } from "./transactions.js";
import { Worker, type JobHandler, type WorkOptions } from "./worker.js";

/** How to reach a cluster. */
export interface ClientOptions {
  /** A user's token. It replaces credentials in the URLs. */
  token?: string;
  /** The certificate of a private authority: its PEM text, or the path of its file. */
  ca?: string | Uint8Array;
  /** How long a request is repeated across the nodes: 60,000. Keep it below the channels' `dedup_window`. */
  timeoutMs?: number;
  /** Gets warnings, and the errors of handlers. By default `console.warn`. */
  log?: (message: string, cause?: unknown) => void;
  /**
   * Gets each instance of a class in published data that has no `toJSON`, such as a `Map`.
   * Returns what is published in its place, or `undefined` to leave it as it is.
   */
  toJson?: (value: object) => unknown;
}

/** The connections for publishes and other short calls. Workers and streams have their own. */
const CONNECTIONS_MAX = 64;

/** A client of one cluster. It needs no closing: idle connections do not keep a process alive. */
export class Client {
  readonly #slots = new Slots(CONNECTIONS_MAX);
  readonly #nodes: Nodes;
  readonly #publisher: Publisher;
  readonly #toJson: ClientOptions["toJson"];

  /** `urls` are the `http` addresses of the nodes, as a list or with commas. */
  constructor(urls: string | readonly string[], options: ClientOptions = {}) {
    const { token, ca, timeoutMs: timeout = 60_000, log, toJson } = given(options, ["token", "ca", "timeoutMs", "log", "toJson"]);
    checkType("token", token || undefined, "string");
    checkType("log", log, "function");
    checkType("toJson", toJson, "function");
    const timeoutMs = Number(timeout); // it may come from the environment
    if (!(timeoutMs >= 0)) throw new RangeError(`timeoutMs must be 0 or more, not ${timeout}`);
    this.#nodes = new Nodes(addresses(urls, token || "", ca), timeoutMs, new Log(log));
    this.#publisher = new Publisher(this.#nodes, this.#slots);
    this.#toJson = toJson;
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
  async ensureSchedule(channel: string, name: string, schedule: string, data?: unknown, options: ScheduleOptions = {}): Promise<void> {
    await ensureSchedule(this.#send, schedulePath(channel, name), schedule, data, options, this.#toJson);
  }

  /** Removes a schedule if it exists. */
  async removeSchedule(channel: string, name: string): Promise<void> {
    await removeSchedule(this.#send, schedulePath(channel, name));
  }

  /** Counts the events that a proxy has yet to settle. */
  async backlog(channel: string, proxy: string): Promise<Backlog> {
    return backlogOf(await this.#send(reportRequest(proxyPath(channel, proxy))));
  }

  /**
   * Resolves when a majority has the event. Throws `AqueductError` if it is refused, and `OutcomeUnknown` when the time is up.
   * Concurrent calls share requests, and each has its own outcome.
   */
  async publish(channel: string, data: unknown, options: EventOptions = {}): Promise<Accepted> {
    return await this.#publisher.publish(channelPath(channel), encode(data, options, this.#toJson));
  }

  /** Publishes up to 1,000 events in their order, in one request. It is no transaction. */
  async publishBatch(channel: string, events: Iterable<NewEvent>): Promise<Accepted[]> {
    const batch = [...events].map((event, index) => {
      if (!("data" in Object(event))) throw new TypeError(`event ${index + 1} of the batch has no field 'data'`);
      return encode(event.data, event, this.#toJson);
    });
    return await this.#publisher.publishBatch(channelPath(channel), batch, this.#send);
  }

  /** Publishes all of up to 1,000 events, for any channels, or none. */
  async transact(events: Iterable<AddressedEvent>, options: TransactionOptions = {}): Promise<Accepted[]> {
    return await transact(this.#send, events, options, this.#toJson);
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

  /** Calls `handler` for each event of a proxy. It must not block for long, because the same event loop renews the leases. */
  async work<T = unknown>(channel: string, proxy: string, handler: JobHandler<T>, options: WorkOptions = {}): Promise<void> {
    await new Worker(this.#nodes, channel, proxy, handler, options, this.#toJson).run();
  }

  /** Reads a channel without consuming it. It connects at the first iteration, resumes by itself, and yields a `Gap` for what it missed. */
  stream<T = unknown>(channel: string, options: StreamOptions = {}): AsyncGenerator<Event<T> | Gap> {
    return stream<T>(this.#nodes, channelPath(channel), options);
  }

  /** Repeats a short request. Each attempt waits for one of the connections. */
  readonly #send = <T>(request: Request, signal?: AbortSignal): Promise<T> =>
    repeat<T>(
      this.#nodes,
      (cancellation) => this.#slots.run(async () => (cancellation.isCancelled ? TOO_LATE : this.#nodes.attempt<T>(request, cancellation))),
      { signal },
    );
}
