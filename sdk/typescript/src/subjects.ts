// Reading, listing and cancelling the last event of a subject.

import { checkType, given, typeList } from "./arguments.js";
import { poll } from "./calls.js";
import { EVENTS_MAX, readEvent, type Listed } from "./cloud-events.js";
import { AqueductError } from "./errors.js";
import type { Event } from "./events.js";
import type { Nodes, Send } from "./nodes.js";
import type { StreamOptions } from "./stream.js";
import { now } from "./timers.js";

/** What `cancel` has found. It finds nothing if a failover made it repeat its request. */
export interface Cancellation {
  /** The sequence of the event that was cancelled, or of the newest of several. */
  cancelled: number | null;
  /** The sequence of the event that is no longer the subject's last. */
  forgotten: number | null;
  /** Whether a consumer may have got the cancelled event all the same. */
  mayHaveBeenDelivered: boolean;
  /** The sequences of the subject's events that are still pending, if there are any. */
  pending?: number[];
}

/** What to cancel. */
export interface CancelOptions {
  /** Also cancels events that are due or wait for a retry: false. */
  pending?: boolean;
}

/** How to read a subject. */
export interface LastOptions {
  /** How long to wait for an event: 0. */
  waitMs?: number;
  /** Only an event with a higher sequence counts. */
  after?: number;
  /** Ends the call, which then throws the signal's reason. */
  signal?: AbortSignal;
}

/** Which subjects to list. */
export type SubjectsOptions = Pick<StreamOptions, "types" | "filter">;

interface Page {
  events: Listed[];
  next: number;
  end: number;
  unreadable?: number[];
  filter_errors?: object;
}

function subjectPath(path: string, subject: string): string {
  if (!Number.isInteger(subject)) checkType("a subject", subject ?? null, "string");
  if (["", ".", ".."].includes(subject))
    throw new TypeError(`the subject '${subject}' cannot be part of a URL; choose another`);
  return `${path}/subjects/${encodeURIComponent(subject)}`;
}

/** Cancels a subject's delayed event in the channel at `path`, and forgets its last one. */
export async function cancel(
  send: Send,
  path: string,
  subject: string,
  options?: CancelOptions,
): Promise<Cancellation> {
  const { pending } = given(options, ["pending"]);
  checkType("pending", pending, "boolean");
  const body = pending ? { body: JSON.stringify({ pending }) } : {};
  const request = { method: "DELETE", path: subjectPath(path, subject), expects: "cancelled", ...body };
  const answer = await send<Omit<Cancellation, "mayHaveBeenDelivered"> & { may_have_been_delivered: boolean }>(request);
  const left = answer.pending?.length ? { pending: answer.pending } : {};
  return {
    cancelled: answer.cancelled,
    forgotten: answer.forgotten,
    mayHaveBeenDelivered: answer.may_have_been_delivered,
    ...left,
  };
}

/** A subject's last event in the channel at `path`, as soon as it has one. */
export async function last<T>(
  nodes: Nodes,
  send: Send,
  path: string,
  subject: string,
  options?: LastOptions,
): Promise<Event<T> | undefined> {
  const { waitMs: totalMs = 0, after = 0, signal } = given(options, ["waitMs", "after", "signal"]);
  checkType("waitMs", totalMs, "number");
  checkType("after", after, "number");
  if (Number.isNaN(totalMs)) throw new RangeError("waitMs must not be NaN");
  const end = now() + totalMs;
  const request = { method: "GET", path: `${subjectPath(path, subject)}?after=${after}`, expects: "event" };
  do {
    try {
      const answer = await poll<Listed>(nodes, send, request, end, signal);
      if (answer) return readEvent<T>(answer);
    } catch (error) {
      if (!(error instanceof AqueductError && error.code === "not_found")) throw error;
    }
  } while (now() < end);
}

/** The last event of each subject in the channel at `path`. */
export async function* subjects<T>(
  nodes: Nodes,
  send: Send,
  path: string,
  options?: SubjectsOptions,
): AsyncGenerator<Event<T>> {
  const { types, filter = "" } = given(options, ["types", "filter"]);
  const query = new URLSearchParams({ max: String(EVENTS_MAX), filter });
  typeList(types).forEach((type) => query.append("type", type));
  for (;;) {
    const page = await send<Page>({ method: "GET", path: `${path}/subjects?${query}`, expects: "events" });
    if (page.unreadable?.length) {
      throw new AqueductError({
        code: "storage_failed",
        message: `event ${page.unreadable[0]} is damaged`,
        hint: "try again after its repair",
      });
    }
    if (page.filter_errors)
      nodes.log.warn({ message: "the filter has failed for some subjects", hint: "they are not listed" });
    yield* page.events.map(readEvent<T>);
    if (page.next >= page.end) return;
    query.set("from", String(page.next));
  }
}
