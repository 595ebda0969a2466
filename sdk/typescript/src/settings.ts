// Creating channels, proxies and schedules, changing their settings, and reading a proxy's report.

import { checkType, given, givenEntries, typeList } from "./arguments.js";
import { encode } from "./cloud-events.js";
import { AqueductError } from "./errors.js";
import type { EventOptions } from "./events.js";
import { JsonText, stringify, type ToJson } from "./json.js";
import type { Request, Send } from "./nodes.js";

/** Properties of quality of service by name, such as `{ ack_wait: "30s" }`. */
export type Qos = Record<string, string | number | boolean>;

/** The settings of a channel. */
export interface ChannelOptions {
  qos?: Qos;
  /** If it exists with other settings, changes those that this call gives. The others stay. */
  update?: boolean;
}

/** The settings of a durable consumer. */
export interface ProxyOptions extends ChannelOptions {
  /** Where a new proxy starts: by default `new`. A number is a sequence. */
  start?: "new" | "all" | number;
  /** By default all, as with an empty list. */
  types?: string | readonly string[];
  /** By default none, as with an empty text. */
  filter?: string;
}

/** The settings of a schedule and of its event, to which it gives an id and a time. */
export interface ScheduleOptions extends Omit<EventOptions, "id" | "delayMs" | "at"> {
  /** The time zone of a cron expression, such as `Europe/Berlin`: UTC. */
  zone?: string;
  /** Skips a time while the last event is pending. */
  noOverlap?: boolean;
}

/** The events that a proxy has yet to settle. */
export interface Backlog {
  /** They wait for a worker, or for an earlier event of their key. */
  ready: number;
  /** A worker has them. */
  leased: number;
  /** They wait for their start time, or for a retry. */
  delayed: number;
}

/** What a node says of a proxy. */
export interface ProxyReport {
  properties: { property: string; effective: unknown }[];
  types: string[];
  pending: number;
  in_flight: number;
  backlog?: Backlog;
}

/** Creates the channel at `path`, or updates it if asked to. */
export async function ensureChannel(send: Send, path: string, options?: ChannelOptions): Promise<void> {
  const { qos, update } = given(options, ["qos", "update"]);
  const properties = givenEntries("qos", qos);
  if (await differs(send, path, { qos: properties }, update)) await changeQos(send, path, properties);
}

/** Creates the proxy at `path`, or updates it if asked to. */
export async function ensureProxy(send: Send, path: string, options?: ProxyOptions): Promise<void> {
  const { qos, start, types, filter, update } = given(options, ["qos", "start", "types", "filter", "update"]);
  checkType("filter", filter, "string");
  const properties = givenEntries("qos", qos);
  const add = typeList(types);
  const isOther = await differs(send, path, { qos: properties, from: start, types: add, filter: filter || undefined }, update);
  // A node does not compare what the request leaves empty.
  const clears = filter === "" || (types !== undefined && add.length === 0);
  if (!isOther && !(update && clears)) return;
  await changeQos(send, path, properties);
  if (types !== undefined) {
    // A node removes before it adds, in one step.
    const { types: remove } = await send<ProxyReport>(reportRequest(path));
    await send(change("PATCH", `${path}/types`, { add, remove }));
  }
  if (filter !== undefined) await send(filter ? change("PUT", `${path}/filter`, { filter }) : change("DELETE", `${path}/filter`));
}

/** Creates or replaces the schedule at `path`. */
export async function ensureSchedule(send: Send, path: string, schedule: string, data: unknown, options?: ScheduleOptions, toJson?: ToJson): Promise<void> {
  const { zone, noOverlap, ...fields } = given(options, [
    "zone", "noOverlap", "type", "source", "subject", "key", "priority", "expiresInMs", "contentType", "attributes",
  ]);
  const event = new JsonText(encode(data, { ...fields, id: "template" }, toJson).json);
  await send({ ...change("PUT", path, { schedule, zone, no_overlap: noOverlap, event }), feature: "schedules" });
}

/** Removes the schedule at `path` if it exists. */
export async function removeSchedule(send: Send, path: string): Promise<void> {
  try {
    await send({ ...change("DELETE", path), feature: "schedules" });
  } catch (error) {
    if (!(error instanceof AqueductError && error.code === "unknown_schedule")) throw error;
  }
}

/** Creates what is missing. Returns whether it exists with other settings, which without `update` is an error. */
async function differs(send: Send, path: string, settings: object, update?: boolean): Promise<boolean> {
  checkType("update", update, "boolean");
  try {
    await send(change("PUT", path, settings));
    return false;
  } catch (error) {
    if (update && error instanceof AqueductError && error.code.endsWith("_exists")) return true;
    throw error;
  }
}

async function changeQos(send: Send, path: string, qos: Qos): Promise<void> {
  if (Object.keys(qos).length > 0) await send(change("PATCH", `${path}/qos`, qos));
}

function change(method: string, path: string, body?: object): Request {
  return { method, path, body: body && stringify(body), expects: "answered_by" };
}

/** Asks for the report of the proxy at `path`. */
export function reportRequest(path: string): Request {
  return { method: "GET", path, expects: "properties" };
}

/** The backlog in a report. An older leader does not tell delayed events from ready ones. */
export function backlogOf({ backlog, pending, in_flight }: ProxyReport): Backlog {
  const { ready, leased, delayed } = backlog ?? { ready: pending - in_flight, leased: in_flight, delayed: 0 };
  return { ready, leased, delayed };
}
