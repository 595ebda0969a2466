// Events as a program sees them.

/** What an event has besides its data. */
export interface EventOptions {
  /** By default `event`. */
  type?: string;
  /** With `source`, it decides what is a repeat. By default random; give your own if you may publish again. */
  id?: string;
  source?: string;
  subject?: string;
  /** The key, which groups events for order, fairness and lookups. */
  key?: string;
  priority?: number;
  /** It is not delivered for so long, by this machine's clock. */
  delayMs?: number;
  /** It is not delivered before this time. Give this or `delayMs`. */
  at?: Date;
  /** It expires so long after the channel has accepted it, which must be after its start. */
  expiresInMs?: number;
  contentType?: string;
  /** Further attributes for filters. Names have lower-case letters and digits. */
  attributes?: Record<string, string | number | boolean>;
}

/** What `publish` takes besides the data. */
export interface PublishOptions extends EventOptions {
  /** The version that the event's key must have, or else `VersionConflict` is thrown. The channel needs `index_keys`. */
  expect?: number;
}

/** An event to publish. Its `data` goes as it is if it is bytes or text, and else as JSON. */
export interface NewEvent extends EventOptions {
  data: unknown;
}

/** An event to publish, with its channel. */
export interface AddressedEvent extends NewEvent, PublishOptions {
  channel: string;
}

/** An event that is on the synced disks of a majority of the nodes. */
export interface Accepted {
  /** For a repeated transaction the stored id, or empty if the event is not retained. */
  id: string;
  /** Its position in the channel, unless a failover has made that unknown. */
  seq: number | null;
  /** Whether the channel had the id already, possibly from an earlier attempt of this call. */
  duplicate: boolean;
}

/** A place in a channel: a sequence, a time such as `-2h`, `2027-01-31T12:00:00Z` or a `Date`, or the newest events, as in `last:100`. */
export type Position =
  | "new"
  | "all"
  | number
  | Date
  | `-${string}`
  | `${number}-${number}-${string}`
  | `last:${number}`
  | `seq:${number}`
  | `time:${string}`;

/** An event of a channel. `T` is what you expect as its data; nothing checks it. */
export interface Event<T = unknown> {
  kind: "event";
  seq: number;
  id: string;
  source: string;
  type: string;
  subject?: string;
  key?: string;
  /** A JSON value, text or bytes, as its content type says. `undefined` if the event has no body. */
  data: T;
  /** All of its CloudEvents attributes. */
  attributes: Record<string, string | number | boolean>;
  /** When the cluster accepted it. */
  acceptedAt?: Date;
}

/** Why a handler is told to end. `cancelled` also stands for a job that an operator has given up. */
export type Interruption = "cancelled" | "lease_lost" | "timeout" | "stop";

/** An event that is leased to a handler. */
export interface Delivery<T = unknown> extends Event<T> {
  /** The exact bytes that were published. */
  body: Uint8Array;
  /** The number of this delivery of the event, from 1. */
  delivery: number;
  maybeRedelivered: boolean;
  /** The fencing token of an exclusive proxy. It rises with each new holder. */
  fencing?: number;
  /** Aborted at an interruption. Present if the worker has `jobTimeoutMs`, `interrupt` or `stopTimeoutMs`. */
  signal?: AbortSignal;
  /** Why `signal` is aborted, once it is. */
  interruption?: Interruption;
}

/** A delivery as `work` and `makeDelivery` give it, which can also publish. */
export interface Job<T = unknown> extends Delivery<T> {
  /**
   * Adds an event that is accepted together with this job's acknowledgement, or not at all. It is sent after the handler has returned.
   * If its key then has another version than `expect`, the attempt fails, and the job soon runs again.
   */
  publish(channel: string, data: unknown, options?: PublishOptions): void;
  /** The arguments of each call of `publish`, for the test of a handler. */
  readonly published: readonly AddressedEvent[];
  /** See `QueueJob`. Every job of a worker has it. It is optional here, because a test may build a job by hand. */
  progress?(value: unknown): void;
}

/** A job as a queue's `work` and `makeDelivery` give it. */
export interface QueueJob<T = unknown> extends Job<T> {
  /** Aborted at an interruption, after which the job is not acknowledged and publishes nothing. */
  signal: AbortSignal;
  /** Tells callers how far the job is. It never waits or throws. The latest value is sent, at most once a second. */
  progress(value: unknown): void;
}

/**
 * Events that a stream has missed: `first` to `last`, or the end of a removed channel.
 * With neither, events from the time in `start` on may no longer be retained.
 */
export interface Gap {
  kind: "gap";
  first?: number;
  last?: number;
  /** The channel was removed and made again. A stream without `until` goes on at the start of the new one. */
  channelRemade: boolean;
}
