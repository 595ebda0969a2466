// Events to and from the JSON format of CloudEvents.

import { randomUUID } from "node:crypto";
import { types } from "node:util";
import { checkType, distinctText, given, givenEntries } from "./arguments.js";
import type { AddressedEvent, Delivery, Event, Job, NewEvent, QueueJob } from "./events.js";
import { JsonText, parse, stringify, type ToJson } from "./json.js";
import type { Log } from "./log.js";
import { checkForOptionsAsData, refuseUnsentPublish } from "./mistakes.js";
import { wallClock } from "./timers.js";
import { traceAttributes } from "./tracing.js";

/** An event that is ready to be sent. */
export interface Encoded {
  id: string;
  json: string;
}

/** An event in a node's answer. */
export interface Listed {
  seq: number;
  accepted_us?: number;
  event: { id: string; source: string; type: string; subject?: string; partitionkey?: string } & {
    data?: unknown;
    data_base64?: string;
  };
}

/** An event in the answer to a pull. */
export interface Pulled extends Listed {
  token: string;
  delivery: number;
  maybe_redelivered: boolean;
  /** The event may have killed its earlier workers. It is alone in its answer. */
  suspect?: boolean;
  fencing?: number;
  body_base64: string;
  /** How to read the data from the body. Without it, as from `MemoryClient`, `event` has the data. */
  data_format?: "json" | "text" | "binary" | "none";
}

/** The names of an event's data and options. */
export const FIELDS = [
  "data",
  "type",
  "id",
  "source",
  "subject",
  "key",
  "priority",
  "delayMs",
  "at",
  "expiresInMs",
  "contentType",
  "attributes",
] as const;
/** The limits of the API on a request. */
export const EVENTS_MAX = 1_000;
export const REQUEST_BYTES_MAX = 16 << 20;
/** What an event has unless it says otherwise. */
export const DEFAULT_SOURCE = "aqueduct-client";
export const DEFAULT_TYPE = "event";
/** A delay of 31 years is a Unix time that was given by mistake. */
const DELAY_MS_LIMIT = 31 * 365 * 86_400_000;

/** Writes an event as a CloudEvent with an id and the caller's trace context. Throws for what would lose or change it. */
export function encode(
  data: unknown,
  options: Partial<NewEvent> | undefined,
  toJson?: ToJson,
  isTraced = true,
): Encoded {
  const event = given(options, FIELDS);
  const id = distinctText("id", event.id ?? randomUUID());
  if (id === "") throw new TypeError("id must not be empty");
  const members = {
    specversion: "1.0",
    id,
    source: event.source ?? DEFAULT_SOURCE,
    type: event.type ?? DEFAULT_TYPE,
    subject: event.subject,
    partitionkey: event.key === undefined ? undefined : keyText(event.key),
    aqpriority: event.priority,
    ...times(event),
    ...body(data, event.contentType),
  };
  const trace = isTraced && !event.attributes?.traceparent ? traceAttributes() : undefined;
  if (event.attributes === undefined && !trace) return { id, json: stringify(members, toJson) };
  const attributes = givenEntries("attributes", event.attributes);
  const taken = Object.entries(members).find(([name, value]) => value !== undefined && name in attributes);
  if (taken) throw new TypeError(`'${taken[0]}' cannot be in attributes, because an option sets it`);
  return { id, json: stringify({ ...members, ...attributes, ...trace }, toJson) };
}

/** Writes an event with its channel, as a transaction lists it. */
export function encodeFor({ channel, expect, ...event }: AddressedEvent, toJson?: ToJson): Encoded {
  const { id, json } = encode(event.data, event, toJson);
  const name = JSON.stringify(distinctText("the channel's name", channel));
  if (expect === undefined || expect === null) return { id, json: `{"channel":${name},"event":${json}}` };
  if (!Number.isSafeInteger(expect) || expect < 0)
    throw new TypeError("expect must be a version, which is 0 or a sequence");
  return { id, json: `{"channel":${name},"event":${json},"expect":${expect}}` };
}

/** The text of an ordering key. */
export function keyText(key: unknown): string {
  return typeof key === "boolean" ? String(key) : distinctText("key", key);
}

function times(event: Partial<NewEvent>): { aqstartms?: string; aqtimeoutms?: number } {
  const now = wallClock();
  const start = startTime(event, now);
  const aqstartms = start === undefined ? undefined : String(Math.max(1, Math.round(start)));
  if (event.expiresInMs === undefined) return { aqstartms };
  const expiresInMs = Number(event.expiresInMs);
  const earliestMs = Math.max(0, (start ?? now) - now);
  if (typeof event.expiresInMs === "boolean" || !Number.isFinite(expiresInMs) || expiresInMs <= earliestMs) {
    throw new RangeError(
      `expiresInMs must be a number above ${earliestMs}, or the event expires before it can be delivered`,
    );
  }
  return { aqstartms, aqtimeoutms: Math.max(1, Math.round(expiresInMs)) };
}

function startTime({ at, delayMs }: Partial<NewEvent>, now: number): number | undefined {
  if (at !== undefined) {
    if (delayMs !== undefined) throw new TypeError("give either at or delayMs");
    if (!types.isDate(at) || Number.isNaN(at.getTime())) throw new TypeError("at must be a valid Date");
    return at.getTime();
  }
  // `isLater && 1000` gives false.
  if (delayMs === undefined || delayMs === 0 || (delayMs as unknown) === false) return undefined;
  checkType("delayMs", delayMs, "number");
  if (!Number.isFinite(delayMs) || delayMs >= DELAY_MS_LIMIT) {
    throw new RangeError(`delayMs must be less than 31 years, not ${delayMs}; give a point in time as at`);
  }
  return now + delayMs;
}

function body(data: unknown, contentType: string | undefined): Record<string, unknown> {
  const bytes = bytesOf(data);
  if (bytes) return { datacontenttype: contentType, data_base64: bytes.toString("base64") };
  if (typeof data !== "string") return { datacontenttype: contentType ?? "application/json", data };
  return {
    datacontenttype: contentType ?? "text/plain; charset=utf-8",
    data: isJsonType(contentType) ? new JsonText(data) : data,
  };
}

/** Whether a content type is one of JSON. */
export function isJsonType(contentType = ""): boolean {
  return /^[^;]*[/+]json\s*(;|$)/i.test(contentType);
}

function bytesOf(data: unknown): Buffer | undefined {
  if (ArrayBuffer.isView(data)) return Buffer.from(data.buffer, data.byteOffset, data.byteLength);
  return types.isAnyArrayBuffer(data) ? Buffer.from(data) : undefined;
}

/** Reads an event of a stream or of a subject. */
export function readEvent<T>({ seq, event, accepted_us: acceptedUs }: Listed): Event<T> {
  const { data, data_base64: binary, ...attributes } = event;
  const { id, source, type, subject, partitionkey: key } = attributes;
  const value = binary === undefined ? data : Buffer.from(binary, "base64");
  const read: Event<T> = { kind: "event", seq, id, source, type, subject, key, data: value as T, attributes };
  if (acceptedUs !== undefined) read.acceptedAt = new Date(Number(acceptedUs) / 1_000);
  return read;
}

/** Reads an event of a pull. */
export function readDelivery<T>(pulled: Pulled): Delivery<T> {
  const { delivery, maybe_redelivered: maybeRedelivered, fencing, data_format: format } = pulled;
  const body = Buffer.from(pulled.body_base64, "base64");
  const event = readEvent<unknown>(pulled);
  if (format === "json") event.data = parse(body.toString());
  if (format === "text") event.data = body.toString();
  if (format === "binary") event.data = Buffer.from(body);
  return Object.assign(event as Event<T>, { body, delivery, maybeRedelivered, fencing });
}

/**
 * Lets a delivery publish. `close` refuses further events, and returns the others as a transaction lists them.
 * `log` is that of the worker, so a hand-made delivery has none.
 */
export function openJob<T>(delivery: Delivery<T>, toJson?: ToJson, log?: Log): { job: Job<T>; close: () => string[] } {
  const published: AddressedEvent[] = [];
  const encoded: string[] = [];
  let bytes = 0;
  let isOpen = true;
  const publish: Job["publish"] = (channel, data, options) => {
    if (!isOpen) throw new Error("the job has ended; publish within the handler");
    if (log) checkForOptionsAsData(log, data, options, FIELDS);
    else refuseUnsentPublish(channel);
    const event = { ...given<Partial<AddressedEvent>>(options, [...FIELDS, "expect"]), channel, data };
    const { json } = encodeFor(event, toJson);
    const total = bytes + Buffer.byteLength(json);
    if (encoded.length === EVENTS_MAX || total > REQUEST_BYTES_MAX)
      throw new RangeError("a job can publish at most 1,000 events and 16 MiB; split it");
    bytes = total;
    published.push(event);
    encoded.push(json);
  };
  const close = () => {
    isOpen = false;
    return encoded;
  };
  // They are not enumerable, so that a delivery can be cloned for a worker thread.
  equip(delivery as Job, "publish", publish);
  Object.defineProperty(delivery, "published", { value: published });
  return { job: delivery as Job<T>, close };
}

/** Gives a job a property that is not enumerable, as `publish` is not, and that a test can replace. */
export function equip<Name extends keyof Job>(job: Job, name: Name, value: Job[Name]): void {
  Object.defineProperty(job, name, { value, writable: true, configurable: true });
}

/**
 * Makes a delivery for the test of a handler. Its `data` is as it would arrive after a publish, so a `Date` is text.
 * `fields` replace the defaults, which are those of a first delivery. With an `interruption`, its `signal` is aborted.
 * Its `progress` goes nowhere.
 */
export function makeDelivery<T = unknown>(
  data: T,
  fields?: Partial<Omit<Delivery, "kind" | "data" | "body">>,
): QueueJob<T> {
  const { id, source, type, subject, key, attributes, ...rest } = given(fields, [
    "id",
    "source",
    "type",
    "subject",
    "key",
    "attributes",
    "seq",
    "delivery",
    "maybeRedelivered",
    "fencing",
    "signal",
    "interruption",
    "acceptedAt",
  ]);
  const event = parse<Listed["event"]>(
    encode(data, { id, source, type, subject, key, attributes }, undefined, false).json,
  );
  const delivery = {
    ...readEvent<T>({ seq: 1, event }),
    body: storedBody(data),
    delivery: 1,
    maybeRedelivered: false,
    ...rest,
  };
  // It has no client, so it publishes any type that a `toJson` could convert.
  const { job } = openJob(delivery, String);
  equip(job, "progress", () => {});
  if (!job.signal) equip(job, "signal", job.interruption ? AbortSignal.abort() : new AbortController().signal);
  return job as QueueJob<T>;
}

function storedBody(data: unknown = ""): Buffer {
  return Buffer.from(bytesOf(data) ?? (typeof data === "string" ? data : stringify(data)));
}
