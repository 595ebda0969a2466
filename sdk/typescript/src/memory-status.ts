// The status of a job of `MemoryClient`, as a node reports it.

import type { Entry, MemoryChannel, Stored } from "./memory-channel.js";
import type { JobPhase, Reported } from "./queue-jobs.js";
import { FAILURE, isOfEarlierJob, PROGRESS, progressSubject, RESULT, resultSubject } from "./rules.js";

const PHASES = {
  in_flight: "running",
  acked: "succeeded",
  dead_lettered: "failed",
  expired: "failed",
  skipped: "cancelled",
} as const;
const REASONS: Record<string, string | undefined> = {
  expired: "the job expired before a worker had finished it",
  skipped: "the job was cancelled",
};

const UNKNOWN = "the channel has no job with this id";

function phaseOf({ state, deliveries, dueAt }: Entry, time: number): JobPhase {
  if (state !== "waiting") return PHASES[state];
  if (deliveries > 0) return "retrying";
  return dueAt > time ? "delayed" : "waiting";
}

/** Reports a job of `channel`, or that none has the id. */
export function statusOf(
  id: string,
  job: Entry | undefined,
  channel: MemoryChannel,
  results?: MemoryChannel,
): Reported {
  if (!job) return { id, phase: "unknown", seq: null, attempts: null, reason: UNKNOWN, progress: null, result: null };
  const { seq, state } = job;
  const attempts = ["acked", "expired", "skipped"].includes(state) ? null : job.attempts;
  const reason = REASONS[state] ?? (job.reason || null);

  function last(subject: string, type: string): Pick<Stored, "seq" | "event"> | null {
    const stored = results?.qos.keep_last ? results.last(subject, 0) : undefined;
    const isOwn =
      stored?.event.type === type && !isOfEarlierJob(stored.event.aqueductjob, { channel: channel.name, seq });
    return isOwn ? { seq: stored.seq, event: stored.event } : null;
  }

  const phase = phaseOf(job, channel.clock());
  const progress = last(progressSubject(id), PROGRESS);
  const status = { id, phase, seq, attempts, reason, progress, result: null, history: job.history };
  if (phase !== "succeeded") return status;
  const failure = last(resultSubject(id), FAILURE);
  // A later job with the id may have failed.
  return failure?.event.aqueductjob === `${channel.name}/${seq}`
    ? { ...status, phase: "failed", reason: String(Object(failure.event.data).reason) }
    : { ...status, result: last(resultSubject(id), RESULT) };
}
