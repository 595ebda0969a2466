// The errors that the client throws, and those that a handler throws to it.

/** An error as a node writes it. */
export interface Problem {
  code: string;
  message: string;
  hint: string;
}

/** A request was refused, or could not be completed. */
export class AqueductError extends Error {
  override name = "AqueductError";
  /** A stable name of the cause, such as `unknown_channel`. */
  readonly code: string;
  /** What to do about it. May be empty. */
  readonly hint: string;

  constructor(
    { code, message, hint }: Problem,
    /** The HTTP status, if a node answered. */
    readonly status?: number,
    /** The outcome of each event of a batch that was taken in part. */
    readonly results: unknown[] = [],
  ) {
    super(message);
    this.code = code;
    this.hint = hint;
  }
}

/** A request may or may not have taken effect. `code` and `hint` are those of its last attempt. */
export class OutcomeUnknown extends AqueductError {
  override name = "OutcomeUnknown";
  /** The ids of the events of a publish. Publish them again under these. */
  ids: string[] = [];

  constructor({ code, message, hint, status, results }: AqueductError) {
    super({ code, message: `the outcome is unknown: ${message}`, hint }, status, results);
  }
}

/** Thrown by a handler: the event becomes a dead letter, with this error's message. */
export class GiveUp extends Error {
  override name = "GiveUp";
}

/** Thrown by a handler: the attempt has failed, and the next follows `afterMs` later. */
export class Retry extends Error {
  override name = "Retry";

  constructor(readonly afterMs: number) {
    super(`try again in ${afterMs} ms`);
  }
}

/** Thrown by a handler: the job comes again `afterMs` later, and no attempt has failed. */
export class Snooze extends Error {
  override name = "Snooze";

  constructor(readonly afterMs: number) {
    super(`come again in ${afterMs} ms`);
  }
}
