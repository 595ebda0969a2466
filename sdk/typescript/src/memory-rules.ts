// What `MemoryClient` takes as settings and events. It refuses what a node would refuse, and what it cannot do itself.

import { isJsonType, type Listed } from "./cloud-events.js";
import { AqueductError } from "./errors.js";
import { stringify } from "./json.js";
import { matches } from "./rights.js";
import type { Qos } from "./settings.js";

/** A CloudEvent as the client has sent it. */
export type Sent = Listed["event"] & {
  datacontenttype?: string;
  aqueductjob?: string;
  aqpriority?: number;
  aqstartms?: string;
  aqtimeoutms?: number | string;
};

/** The properties that exist here, with their defaults. */
const DEFAULTS = {
  dedup_window: 120_000,
  keep_last: false,
  keep_last_age: 0,
  history_events: Number.MAX_SAFE_INTEGER,
  index_keys: false,
  job_history: false,
  retention: "",
  ack_wait: 30_000,
  max_deliveries: 25,
  redelivery_delay: "0",
  redelivery_delay_max: 3_600_000,
  order_policy: "any",
  order_by_key: false,
  rate_limit_per_key: "0",
};

export type Properties = typeof DEFAULTS;

const DAY_MS = 86_400_000;
const UNITS_MS: Record<string, number> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: DAY_MS };
const EVENT_BYTES_MAX = 1 << 20;
const ONLY_OF_CHANNELS = [
  "dedup_window",
  "keep_last",
  "keep_last_age",
  "history_events",
  "index_keys",
  "job_history",
  "retention",
];
/** The members that may differ between an event and its repeat, and those of its body. */
const UNCOMPARED = [
  "time",
  "traceparent",
  "tracestate",
  "aqpriority",
  "aqstartms",
  "aqtimeoutms",
  "datacontenttype",
  "data",
  "data_base64",
];
const TEXTS = ["id", "source", "type", "subject", "datacontenttype"];

/** Each gives `undefined` for a text that it does not take. */
const READERS: { [Name in keyof Properties]: (text: string) => Properties[Name] | undefined } = {
  dedup_window: (text) => readTime(text, UNITS_MS.h),
  keep_last: readBoolean,
  keep_last_age: (text) => readTime(text, 3_650 * DAY_MS),
  history_events: (text) => (text === "0" ? 0 : lack("a history_events other than 0")),
  index_keys: readBoolean,
  job_history: readBoolean,
  retention: (text) => (text === "forever" ? text : readTime(text, 3_650 * DAY_MS)?.toString()),
  ack_wait: (text) => readTime(text, DAY_MS) || undefined,
  max_deliveries: (text) => (/^\d+$/.test(text) && Number(text) <= 1_000_000 ? Number(text) : undefined),
  redelivery_delay: (text) => {
    const steps = text.split("/").map((step) => readTime(step, 7 * DAY_MS));
    return steps.length > 7 || steps.includes(undefined) ? undefined : steps.join("/");
  },
  redelivery_delay_max: (text) => readTime(text, 7 * DAY_MS),
  order_policy: (text) => (["any", "fifo", "priority"].includes(text) ? text : lack(`the order '${text}'`)),
  order_by_key: readBoolean,
  rate_limit_per_key: readKeyRate,
};

/** Refuses a request as a node would. */
export function refuse(status: number, code: string, message: string, hint = ""): never {
  throw new AqueductError({ code, message, hint }, status);
}

/** Refuses what only a node can do. It is no `AqueductError`, which the program under test might handle. */
export function lack(what: string): never {
  throw new Error(`MemoryClient does not support ${what}; test this against a node`);
}

function readBoolean(text: string): boolean | undefined {
  return text === "true" || text === "false" ? text === "true" : undefined;
}

/** Reads a duration, or gives `undefined`. */
export function readTime(text: string, maxMs: number): number | undefined {
  const [, count, unit = "ms"] = /^(\d+(?:\.\d+)?) ?(ms|s|m|h|d)?$/.exec(text) ?? [];
  const ms = Number(count) * UNITS_MS[unit];
  return ms <= maxMs ? ms : undefined;
}

function countAndPeriod(rate: string): [number, number] {
  const [, count, times, unit = "s"] =
    /^(\d+)(?:\/(\d*)(ms|s|m|h|d))?$/.exec(rate.replace(/min$/, "m")) ?? lack(`the rate '${rate}'`);
  return [Number(count), Number(times || 1) * UNITS_MS[unit]];
}

/** Gives a rate as a node reports it. */
function readKeyRate(text: string): string {
  if (text === "0" || text === "off") return "0";
  const [count, periodMs] = countAndPeriod(text);
  if (!(periodMs / count >= 10 && periodMs / count <= UNITS_MS.m))
    refuse(400, "invalid_qos", `rate_limit_per_key cannot be '${text}'; allowed: 0, or a rate between 1/m and 100/s`);
  const [unit, ms] = Object.entries(UNITS_MS).findLast(([, ms]) => periodMs % ms === 0) ?? ["ms", 1];
  return `${count}/${periodMs === ms ? "" : periodMs / ms}${unit}`;
}

/** The least time between two deliveries of a key. */
export function keyIntervalMs({ rate_limit_per_key }: Properties): number {
  const [count, periodMs] = countAndPeriod(rate_limit_per_key);
  return count && periodMs / count;
}

/** Reads the properties of a channel or a proxy. */
export function readQos(qos: Qos, level: "channel" | "proxy"): Partial<Properties> {
  const entries = Object.entries(qos).map(([name, value]) => {
    if (!Object.hasOwn(READERS, name)) lack(`the property '${name}'`);
    if (level === "proxy" && ONLY_OF_CHANNELS.includes(name))
      refuse(400, "invalid_qos", `${name} is not set on a proxy; set it on a channel`);
    return [
      name,
      READERS[name as keyof Properties](String(value)) ?? refuse(400, "invalid_qos", `${name} cannot be '${value}'`),
    ];
  });
  return Object.fromEntries(entries);
}

/** Refuses a name that no channel or proxy can have. */
export function checkName(name: string): void {
  if (!/^[\w.-]+$/.test(name))
    refuse(400, "bad_request", `the name '${name}' is not valid: use letters, digits, '.', '_' or '-'`);
}

/** The bytes of an event's data. */
export function bodyOf({ data, data_base64, datacontenttype }: Sent): Buffer {
  if (data === undefined) return Buffer.from(data_base64 ?? "", "base64");
  return Buffer.from(typeof data === "string" && !isJsonType(datacontenttype) ? data : stringify(data));
}

/** The properties in effect. Some defaults depend on other properties. */
export function withDefaults(qos: Partial<Properties>): Properties {
  return {
    ...DEFAULTS,
    ...(qos.order_by_key && { max_deliveries: 0 }),
    ...(qos.redelivery_delay !== undefined && { redelivery_delay_max: 0 }),
    ...qos,
  };
}

/** Refuses another event under the id of `first`, which has no sequence yet if it is of the same transaction. */
export function checkRepeat(event: Sent, first?: { event: Sent; seq?: number }): void {
  const attributes = (of: Sent) =>
    JSON.stringify(
      Object.entries(of)
        .filter(([name]) => !UNCOMPARED.includes(name))
        .sort(),
    );
  if (!first || (attributes(event) === attributes(first.event) && bodyOf(event).equals(bodyOf(first.event)))) return;
  const owner = first.seq ? `event ${first.seq}, which was accepted` : "an earlier event";
  refuse(409, "id_conflict", `the id belongs to ${owner} with other content`);
}

/** Refuses an event that a node with the default settings would not take. */
export function checkEvent(event: Sent): void {
  for (const [name, value] of Object.entries(event)) {
    if (["data", "data_base64", "aqtimeoutms"].includes(name)) continue;
    const demand = (holds: boolean, what: string) =>
      holds || refuse(400, "bad_request", `the attribute '${name}' must ${what}`);
    demand(/^[a-z\d]+$/.test(name), "have a name of lower-case letters and digits");
    demand(
      typeof value === "string" || typeof value === "boolean" || value === (Number(value) | 0),
      "be text, a boolean or a whole number of 32 bits",
    );
    demand(!TEXTS.includes(name) || (typeof value === "string" && value !== ""), "be text that is not empty");
    demand(name !== "aqpriority" || Math.abs(Number(value)) <= 32_767, "be a number up to 32767");
  }
  if (bodyOf(event).length > EVENT_BYTES_MAX)
    refuse(413, "event_too_large", `the event has more than ${EVENT_BYTES_MAX} bytes`);
}

/** Whether a type fits a pattern. Both may have a domain before `::`. */
export function matchesType(pattern: string, type: string): boolean {
  if (pattern === "%ALL") return true;
  return matches(pattern.includes("::") ? pattern : `*::${pattern}`, type.includes("::") ? type : `::${type}`);
}

/** The delay after so many failed attempts, without the part that a node leaves to chance. */
export function backOffMs({ redelivery_delay, redelivery_delay_max }: Properties, failures: number): number {
  const steps = redelivery_delay === "0" ? [] : redelivery_delay.split("/").map(Number);
  if (failures <= steps.length) return steps[failures - 1];
  const last = steps.at(-1) ?? 0;
  const maxMs = redelivery_delay_max || last;
  return Math.max(last, Math.min((last || 500) * 2 ** (failures - steps.length), maxMs));
}
