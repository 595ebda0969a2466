// Asks the cluster about one job of a queue, and cancels it.

import { channelPath, proxyPath } from "./addresses.js";
import { poll } from "./calls.js";
import { readEvent, type Listed } from "./cloud-events.js";
import { AqueductError, JobFailed } from "./errors.js";
import { mayLackSubject, type Handle } from "./handles.js";
import type { Nodes, Send } from "./nodes.js";
import { noResult, progress, result, runningId, timedOut } from "./results.js";
import { QUEUE } from "./rules.js";
import { now } from "./timers.js";

/** Where a job stands. An expired or discarded job has `failed`, and a purged or replaced one is `cancelled`. Later nodes may add words. */
export type JobPhase =
  "waiting" | "delayed" | "running" | "retrying" | "succeeded" | "failed" | "cancelled" | "unknown";

/** An attempt in the history of a job. */
export interface JobAttempt {
  /** Its number, from 1. */
  attempt: number;
  proxy: string;
  started?: Date;
  ended?: Date;
  worker?: string;
  /** The attempt that has succeeded has none. */
  error?: string;
  /** False if its note was lost, so that only its number and its proxy are known. */
  recorded: boolean;
}

/** What the cluster knows of a job. */
export interface JobStatus<Result = unknown> {
  /** The id of the job that was found. For a duplicate by subject, it is that of the earlier job. */
  id: string;
  phase: JobPhase;
  /** Its position in the channel, which a replay changes. */
  seq?: number;
  /** The attempts that have begun, if that is still known. */
  attempts?: number;
  /** The last error of a pending job, or why it has failed, was cancelled or is unknown. */
  reason?: string;
  /** The last value that its handler has given to `progress`. */
  progress?: unknown;
  /** What its handler has returned, if it has succeeded, and its result is kept and may be read. */
  result?: Result;
  /** With `job_history`, its failed attempts and the one that has then succeeded, oldest first. */
  history: JobAttempt[];
  /** Why `history` is empty although the channel has one, as while its index is being built. */
  historyError?: string;
}

/** An attempt, as a node writes it. */
export interface ReportedAttempt extends Pick<JobAttempt, "attempt" | "proxy" | "recorded"> {
  started: string | null;
  ended: string | null;
  worker: string | null;
  error: string | null;
}

/** A node's answer. */
export interface Reported {
  id: string | null;
  phase: JobPhase;
  seq: number | null;
  attempts: number | null;
  reason: string | null;
  progress: Listed | null;
  result: Listed | null;
  history?: ReportedAttempt[];
  history_error?: string;
}

/** The state in which a cancellation has found its job. */
export type Was = "waiting" | "running" | "ended";

interface Cancelled {
  jobs: { was: Was }[];
  /** Where the search for an id goes on. */
  next?: number;
}

/** After these refusals the channel of results may still tell: it needs no right on the queue. */
const ONLY_OF_STATUS = ["not_allowed", "unknown_proxy"];

function readAttempt({ attempt, proxy, started, ended, worker, error, recorded }: ReportedAttempt): JobAttempt {
  return {
    attempt,
    proxy,
    started: started ? new Date(started) : undefined,
    ended: ended ? new Date(ended) : undefined,
    worker: worker ?? undefined,
    error: error ?? undefined,
    recorded,
  };
}

/** The jobs of one queue. */
export class QueueJobs {
  readonly #path: string;

  constructor(
    private readonly nodes: Nodes,
    private readonly send: Send,
    private readonly channel: string,
  ) {
    this.#path = `${proxyPath(channel, QUEUE.proxy)}/jobs`;
  }

  async status<T>(job: Handle): Promise<JobStatus<T>> {
    const id = mayLackSubject(job) ? await runningId(this.send, job, this.channel) : job.id;
    const answer = await this.#ask({ ...job, id });
    return {
      id: answer.id ?? id,
      phase: answer.phase,
      seq: answer.seq ?? undefined,
      attempts: answer.attempts ?? undefined,
      reason: answer.reason ?? undefined,
      progress: answer.progress ? readEvent(answer.progress).data : undefined,
      result: answer.result ? readEvent<T>(answer.result).data : undefined,
      history: (answer.history ?? []).map(readAttempt),
      ...(answer.history_error && { historyError: answer.history_error }),
    };
  }

  async result<T>(
    job: Handle,
    results: string,
    wait: { waitMs: number; end: number },
    signal?: AbortSignal,
  ): Promise<T> {
    const { waitMs, end } = wait;
    for (;;) {
      const answer = await this.#askForValues(job, results, end, signal);
      if (!answer) {
        const options = { waitMs, signal, channel: this.channel, proxy: QUEUE.proxy };
        return await result<T>(this.nodes, this.send, results, job, options, end);
      }
      const { phase, reason } = answer;
      const id = answer.id ?? job.id;
      if (answer.result) return readEvent<T>(answer.result).data;
      if (phase === "succeeded") throw noResult(id);
      if (phase === "failed" || phase === "cancelled") throw new JobFailed(id, reason ?? phase);
      if (now() >= end) throw timedOut(id, waitMs, `, and its phase is ${phase}`);
    }
  }

  async progress<T>(job: Handle, results: string): Promise<T | undefined> {
    const answer = await this.#askForValues(job, results);
    if (!answer) return await progress<T>(this.nodes, this.send, channelPath(results), job, this.channel);
    return answer.progress ? readEvent<T>(answer.progress).data : undefined;
  }

  async cancel(job: Handle): Promise<Was> {
    const { id, seq, subject } = job;
    const choice = mayLackSubject(job) ? { seqs: [seq] } : { id, seq, subject };
    const request = { method: "POST", path: `${this.#path}/cancel`, expects: "jobs" };
    let from: number | undefined;
    do {
      const { jobs, next } = await this.send<Cancelled>({ ...request, body: JSON.stringify({ ...choice, from }) });
      if (jobs.length > 0) return (jobs.find(({ was }) => was !== "ended") ?? jobs[0]).was;
      from = next;
    } while (from);
    return "ended";
  }

  /** Resolves without an answer if the channel of results has to be read instead. */
  async #askForValues(job: Handle, results: string, end = 0, signal?: AbortSignal): Promise<Reported | undefined> {
    if (mayLackSubject(job)) return undefined;
    try {
      return await this.#ask(job, results, end, signal);
    } catch (error) {
      if (!(error instanceof AqueductError && ONLY_OF_STATUS.includes(error.code))) throw error;
    }
  }

  /** With `results`, a caller that may not read that channel is refused. Otherwise it gets no values. */
  async #ask({ id, seq, subject }: Handle, results?: string, end = 0, signal?: AbortSignal): Promise<Reported> {
    const query = new URLSearchParams({ id });
    for (const [name, value] of Object.entries({ seq, subject, results })) {
      if (value) query.set(name, String(value));
    }
    const request = { method: "GET", path: `${this.#path}/status?${query}`, expects: "phase" };
    for (;;) {
      const answer = await poll<Reported>(this.nodes, this.send, request, end, signal);
      if (answer) return answer;
    }
  }
}
