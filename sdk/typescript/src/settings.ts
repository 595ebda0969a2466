// Creating channels and proxies, changing their settings, and reading a proxy's report.

import { checkType, given, givenEntries, typeList } from "./arguments.js";
import { AqueductError } from "./errors.js";
import type { Position } from "./events.js";
import { stringify } from "./json.js";
import type { Request, Send } from "./nodes.js";

/** Properties of quality of service by name, such as `{ ack_wait: "30s" }`. */
export type Qos = Record<string, string | number | boolean>;

/** The settings of a channel. */
export interface ChannelOptions {
  qos?: Qos;
  /** If it exists with other settings, changes those that this call gives. The others stay. */
  update?: boolean;
  /** Lets a change lose events. Otherwise such a change is refused. */
  acceptLosses?: boolean;
}

/** The settings of a durable consumer. */
export interface ProxyOptions extends ChannelOptions {
  /** Where a new proxy starts. By default a channel's first one gets the events that have waited, and others `new` ones. */
  start?: Position;
  /** By default all, as with an empty list. */
  types?: string | readonly string[];
  /** By default none, as with an empty text. */
  filter?: string;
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
  properties: { property: string; effective: unknown; own: unknown }[];
  types: string[];
  filter?: string | null;
  backlog: Backlog;
}

/** The settings of a channel or a proxy, as they are sent. */
interface Described {
  qos: Qos;
  from?: ProxyOptions["start"];
  types?: string[];
  filter?: string;
}

/** Creates the channel at `path`, or updates it if asked to. */
export async function ensureChannel(send: Send, path: string, options?: ChannelOptions): Promise<void> {
  const { qos, update, acceptLosses } = given(options, ["qos", "update", "acceptLosses"]);
  const query = consent(acceptLosses);
  const properties = givenEntries("qos", qos);
  if (await differs(send, path, { qos: properties }, update)) await changeQos(send, `${path}/qos${query}`, properties);
}

/** Creates the proxy at `path`, or updates it if asked to. */
export async function ensureProxy(send: Send, path: string, options?: ProxyOptions): Promise<void> {
  const { qos, start, types, filter, update, acceptLosses } = given(options, [
    "qos",
    "start",
    "types",
    "filter",
    "update",
    "acceptLosses",
  ]);
  const query = consent(acceptLosses);
  checkType("filter", filter, "string");
  const properties = givenEntries("qos", qos);
  const add = typeList(types);
  const isOther = await differs(
    send,
    path,
    { qos: properties, from: start, types: add, filter: filter || undefined },
    update,
  );
  // A node does not compare what the request leaves empty.
  const clears = filter === "" || (types !== undefined && add.length === 0);
  if (!isOther && !(update && clears)) return;
  const current = await send<ProxyReport>(reportRequest(path));
  // A change needs the right `manage` even if it changes nothing.
  if (
    !isOther &&
    !(filter === "" && current.filter) &&
    !(types !== undefined && add.length === 0 && current.types.length > 0)
  )
    return;
  await changeQos(send, `${path}/qos${query}`, properties);
  // A node removes before it adds, in one step.
  if (types !== undefined) await send(change("PATCH", `${path}/types${query}`, { add, remove: current.types }));
  if (filter !== undefined)
    await send(filter ? change("PUT", `${path}/filter${query}`, { filter }) : change("DELETE", `${path}/filter`));
}

/** Creates what is missing. Returns whether it exists with other settings, which without `update` is an error. */
async function differs(send: Send, path: string, settings: Described, update?: boolean): Promise<boolean> {
  checkType("update", update, "boolean");
  try {
    await send(change("PUT", path, settings));
    return false;
  } catch (error) {
    if (update && error instanceof AqueductError && error.code.endsWith("_exists")) return true;
    throw error;
  }
}

/** The query of a change. A node of release 0.6.0 would refuse the parameter. */
function consent(acceptLosses?: boolean): string {
  checkType("acceptLosses", acceptLosses, "boolean");
  return acceptLosses ? "?accept_losses=true" : "";
}

async function changeQos(send: Send, path: string, qos: Qos): Promise<void> {
  if (Object.keys(qos).length > 0) await send(change("PATCH", path, qos));
}

/** A request that changes settings. */
export function change(method: string, path: string, body?: object): Request {
  return { method, path, body: body && stringify(body), expects: "answered_by" };
}

/** Asks for the report of the proxy at `path`. */
export function reportRequest(path: string): Request {
  return { method: "GET", path, expects: "properties" };
}

/** The effective value of each property in a report. */
export function propertiesOf({ properties }: Pick<ProxyReport, "properties">): Record<string, unknown> {
  return Object.fromEntries(properties.map(({ property, effective }) => [property, effective]));
}

/** The backlog in a report, without its other counts. */
export function backlogOf({ backlog: { ready, leased, delayed } }: ProxyReport): Backlog {
  return { ready, leased, delayed };
}
