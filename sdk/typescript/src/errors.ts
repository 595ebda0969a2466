// The errors that the client throws, and those that a handler throws to it.

import { StringDecoder } from "node:string_decoder";
import { inspect, types } from "node:util";

/** The limits of the API. */
const REASON_MAX = 1_024;
const STACK_TRACE_BYTES_MAX = 4_096;

/** An error as a node writes it. */
export interface Problem {
  code: string;
  message: string;
  hint: string;
  /** With `version_conflict`: the version that the key has. */
  version?: number;
  quota?: string;
}

/** A request was refused, or could not be completed. */
export class AqueductError extends Error {
  override name = "AqueductError";
  /** A stable name of the cause, such as `unknown_channel`. */
  readonly code: string;
  /** What to do about it. May be empty. */
  readonly hint: string;
  /** The name of the quota that has refused the request, if one has. */
  readonly quota?: string;

  constructor(
    { code, message, hint, quota }: Problem,
    /** The HTTP status, if a node answered. */
    readonly status?: number,
    /** The outcome of each event of a batch that was taken in part. */
    readonly results: unknown[] = [],
  ) {
    super(message);
    this.code = code;
    this.hint = hint;
    this.quota = quota;
  }
}

/** A request may or may not have taken effect. `code` and `hint` are those of its last attempt. */
export class OutcomeUnknown extends AqueductError {
  override name = "OutcomeUnknown";
  /** The ids of the events of a publish. Publish them again under these. */
  ids: string[] = [];

  constructor({ code, message, hint, quota, status, results }: AqueductError) {
    super({ code, message: `the outcome is unknown: ${message}`, hint, quota }, status, results);
  }
}

/** A key has another version than `expect`. Nothing was published. */
export class VersionConflict extends AqueductError {
  override name = "VersionConflict";

  constructor(
    problem: Problem,
    /** The version that the key has. */
    readonly version: number,
  ) {
    super(problem, 409);
  }
}

/** The list of a key's events may lack some. It is thrown after the others were listed. */
export class EventsMissing extends AqueductError {
  override name = "EventsMissing";

  constructor(
    /** The gaps in the channel's sequences. */
    readonly ranges: { first: number; last: number }[],
  ) {
    const more = ranges.length > 1 ? " and later ones" : "";
    super({
      code: "events_missing",
      message: `the key may lack events: the channel is missing events ${ranges[0]?.first} to ${ranges[0]?.last}${more}`,
      hint: "they were given up as lost, or have left the history",
    });
  }
}

/** Thrown by `result`: the job has ended without a result. */
export class JobFailed extends Error {
  override name = "JobFailed";

  constructor(
    readonly id: string,
    readonly reason: string,
  ) {
    super(`the job '${id}' has failed: ${reason}`);
  }
}

/** Thrown by a handler: the event becomes a dead letter, with this error's message. */
export class GiveUp extends Error {
  override name = "GiveUp";
}

/** Thrown by a handler: the attempt has failed, and the next follows `afterMs` later. A `cause` is the attempt's error. */
export class Retry extends Error {
  override name = "Retry";

  constructor(
    readonly afterMs: number,
    options?: { cause?: unknown },
  ) {
    super(`try again in ${afterMs} ms`, options);
  }
}

/** Thrown by a handler: the job comes again `afterMs` later, and no attempt has failed. */
export class Snooze extends Error {
  override name = "Snooze";

  constructor(readonly afterMs: number) {
    super(`come again in ${afterMs} ms`);
  }
}

/** Also true for an error of another realm. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || types.isNativeError(value);
}

/** Cuts a text between characters, and ends it with "…". The Buffer replaces half of a surrogate pair. */
function shorten(text: string, bytesMax: number): string {
  const bytes = Buffer.from(text.slice(0, bytesMax + 1));
  if (bytes.length <= bytesMax) return bytes.toString();
  // The decoder holds back an incomplete character.
  return `${new StringDecoder().write(bytes.subarray(0, bytesMax - Buffer.byteLength("…")))}…`;
}

/** Cuts a text to the API's limit. */
export function asReason(text: string): string {
  return shorten(text, REASON_MAX);
}

/** The type and the message of an error with those of its cause, or any other value as the console would show it. */
export function describe(thrown: unknown): string {
  try {
    if (!isError(thrown)) return asReason(inspect(thrown, { breakLength: Infinity }));
    return asReason([thrown, thrown.cause].filter(isError).join(", caused by "));
  } catch {
    return "an error that cannot be read";
  }
}

/**
 * Where an error and its cause were made. It has no messages, because those can quote a job's data, and a trace
 * outlasts its job.
 */
export function stackTrace(thrown: unknown): string | undefined {
  function lines({ name, message, stack = "" }: Error): string[] {
    const afterMessage = stack.slice(stack.indexOf(message) + message.length);
    return [name, ...afterMessage.split("\n").filter((line) => line.startsWith("    at "))];
  }
  try {
    if (!isError(thrown)) return undefined;
    const traces = [thrown, thrown.cause].filter(isError).map((error) => lines(error).join("\n"));
    return shorten(traces.join("\nCaused by "), STACK_TRACE_BYTES_MAX);
  } catch {
    return undefined;
  }
}
