// Setting, listing, pausing and running schedules.

import { isDeepStrictEqual } from "node:util";
import { checkType, given } from "./arguments.js";
import { DEFAULT_SOURCE, encode } from "./cloud-events.js";
import { AqueductError } from "./errors.js";
import type { EventOptions } from "./events.js";
import { JsonText, parse, type ToJson } from "./json.js";
import type { Send } from "./nodes.js";
import { change } from "./settings.js";

/** The settings of a schedule and of its event, to which it gives an id and a time. */
export interface ScheduleOptions extends Omit<EventOptions, "id" | "delayMs" | "at"> {
  /** The time zone of a cron expression, such as `Europe/Berlin`: UTC. */
  zone?: string;
  /** Skips a time while the last event is pending. */
  noOverlap?: boolean;
  /** A time that would fire more than this late is missed. At least 1,000; by default there is no limit. */
  deadlineMs?: number;
}

/** A schedule of a channel. */
export interface Schedule {
  name: string;
  /** A cron expression or an interval. */
  schedule: string;
  zone: string;
  noOverlap: boolean;
  deadlineMs?: number;
  paused: boolean;
  /** Its next times. It has none while it is paused. */
  next: Date[];
  /** How many times have fired, were missed, and were skipped under `noOverlap`. */
  fired: number;
  missed: number;
  overlapped: number;
  /** The sequence of the event of the last time that has fired. */
  lastSeq: number | null;
}

/** A schedule as it is sent. A node shows the event only to a user with the right `consume`. */
interface Definition {
  schedule: string;
  zone?: string;
  no_overlap?: boolean;
  deadline_ms?: number | null;
  event?: Record<string, unknown>;
}

type Report = Definition &
  Pick<Schedule, "name" | "zone" | "paused" | "fired" | "missed" | "overlapped"> & {
    next: string[];
    last_seq: number | null;
  };

/** The names in `ScheduleOptions`. */
export const SCHEDULE_OPTIONS = [
  "zone",
  "noOverlap",
  "deadlineMs",
  "type",
  "source",
  "subject",
  "key",
  "priority",
  "expiresInMs",
  "contentType",
  "attributes",
] as const;

/** Creates or replaces the schedule at `path`. A caller who may not do so succeeds if it exists as described. */
export async function ensureSchedule(
  send: Send,
  path: string,
  schedule: string,
  data: unknown,
  options?: ScheduleOptions,
  toJson?: ToJson,
): Promise<void> {
  const { zone, noOverlap, deadlineMs, ...fields } = given(options, SCHEDULE_OPTIONS);
  checkType("deadlineMs", deadlineMs, "number");
  // The events of the years to come are no part of the caller's trace.
  const { json } = encode(data, { ...fields, id: "template" }, toJson, false);
  const settings = { schedule, zone, no_overlap: noOverlap, deadline_ms: deadlineMs && Math.round(deadlineMs) };
  try {
    await send(change("PUT", path, { ...settings, event: new JsonText(json) }));
  } catch (error) {
    const found = await readIfRefused(send, path, error);
    if (!found || !isDeepStrictEqual(comparable(found), comparable({ ...settings, event: found.event && parse(json) })))
      throw error;
  }
}

/** The schedule at `path`, if `error` says that the caller may not change it, and the caller may read it. */
async function readIfRefused(send: Send, path: string, error: unknown): Promise<Definition | undefined> {
  if (!(error instanceof AqueductError && error.status === 403)) return undefined;
  try {
    return await send<Definition>({ method: "GET", path, expects: "answered_by" });
  } catch (second) {
    if (!(second instanceof AqueductError && (second.status === 403 || second.status === 404))) throw second;
  }
}

/** Removes the differences that a node makes when it stores and shows a schedule. */
function comparable({ schedule, zone, no_overlap, deadline_ms, event = {} }: Definition): unknown[] {
  const words = schedule.trim().split(/\s+/);
  const prefix = /^(?:CRON_)?TZ=(.*)/.exec(words[0]);
  const source =
    event.source === DEFAULT_SOURCE || String(event.source).startsWith("/clusters/") ? undefined : event.source;
  const fields = {
    ...event,
    id: "",
    time: "",
    source,
    aqpriority: Number(event.aqpriority ?? 0),
    aqtimeoutms: Number(event.aqtimeoutms ?? 0),
  };
  return [
    words.slice(prefix ? 1 : 0),
    (zone ?? prefix?.[1] ?? "UTC").toLowerCase(),
    no_overlap ?? false,
    deadline_ms ?? null,
    fields,
  ];
}

/** Removes the schedule at `path` if it exists. */
export async function removeSchedule(send: Send, path: string): Promise<void> {
  try {
    await send(change("DELETE", path));
  } catch (error) {
    if (!(error instanceof AqueductError && error.code === "unknown_schedule")) throw error;
  }
}

/** The schedules of the channel at `path`. */
export async function schedules(send: Send, path: string): Promise<Schedule[]> {
  const answer = await send<{ schedules: Report[] }>({
    method: "GET",
    path: `${path}/schedules`,
    expects: "schedules",
  });
  return answer.schedules.map((report) => {
    const {
      name,
      schedule,
      zone,
      no_overlap: noOverlap = false,
      paused,
      fired,
      missed,
      overlapped,
      last_seq: lastSeq,
    } = report;
    const next = report.next.map((time) => new Date(time));
    return {
      name,
      schedule,
      zone,
      noOverlap,
      deadlineMs: report.deadline_ms ?? undefined,
      paused,
      next,
      fired,
      missed,
      overlapped,
      lastSeq,
    };
  });
}

/** Pauses or resumes the schedule at `path`. */
export async function switchSchedule(send: Send, path: string, action: "pause" | "resume"): Promise<void> {
  await send(change("POST", `${path}/${action}`));
}

/** Publishes the event of the schedule at `path`, and returns its sequence. */
export async function runSchedule(send: Send, path: string): Promise<number> {
  // The run is not repeated, so a request that can be finds a node that answers.
  await send({ method: "GET", path, expects: "answered_by" });
  const request = { ...change("POST", `${path}/run`), isUnrepeatable: true };
  return (await send<{ last_run_seq: number }>(request)).last_run_seq;
}
