// What the answer of a publish says about its job, beyond what a program sees of it.

import { distinctText } from "./arguments.js";
import type { Accepted } from "./events.js";

/** What names a job. */
export interface Handle {
  id: string;
  seq?: number;
  isDuplicate: boolean;
  /** It is unknown for an id, and for a copy of an answer. */
  channel?: string;
  /** That of a duplicate. Under `keep_first`, it stands for an earlier job with this subject and another id. */
  subject?: string;
}

const origins = new WeakMap<Accepted, Pick<Handle, "channel" | "subject">>();

/** Remembers where an event was published. */
export function acceptedIn(channel: string, accepted: Accepted, subject?: string): Accepted {
  origins.set(accepted, { channel, subject: accepted.duplicate && accepted.seq ? (subject ?? undefined) : undefined });
  return accepted;
}

/** Reads the answer of a publish, or an id. */
export function handleOf(job: Accepted | string): Handle {
  const accepted = typeof job === "object" && job !== null && "id" in job ? job : undefined;
  return {
    id: distinctText("the job's id", accepted?.id ?? job),
    seq: accepted?.seq || undefined,
    isDuplicate: Boolean(accepted?.duplicate && accepted.seq),
    ...(accepted && origins.get(accepted)),
  };
}

/** Whether it is the copy of a duplicate's answer, which may have lost its subject. Only its sequence names its job. */
export function mayLackSubject({ isDuplicate, channel }: Handle): boolean {
  return isDuplicate && channel === undefined;
}
