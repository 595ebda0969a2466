// Stores the results, the failures and the progress of a worker's jobs. A job waits only for its result.

import { channelPath } from "./addresses.js";
import { Background } from "./background.js";
import { call } from "./calls.js";
import { encode, encodeFor, EVENTS_MAX, REQUEST_BYTES_MAX } from "./cloud-events.js";
import { AqueductError, asReason, describe } from "./errors.js";
import type { EventOptions } from "./events.js";
import type { ToJson } from "./json.js";
import type { JobFields } from "./log.js";
import type { Nodes } from "./nodes.js";
import { isBadEvent, type Failure } from "./outcomes.js";
import { Progress } from "./progress.js";
import type { Publisher } from "./publisher.js";
import { explainRequest, failureOf, type Explained } from "./results.js";
import { checkPublish } from "./rights.js";
import { FAILURE, PROGRESS, progressSubject, RESULT, resultSubject } from "./rules.js";
import { propertiesOf, reportRequest } from "./settings.js";
import { pause } from "./signals.js";
import { Slots } from "./slots.js";
import { now } from "./timers.js";
import type { Refusal } from "./transactions.js";

const SETTLING_PAUSE_MS = 50;
/** The questions about failed jobs that are under way. */
const EXPLAINS_MAX = 16;

/** A job with its key, by which an erasure finds its results after it has left the history. No log shows the key. */
export type KeyedJob = JobFields & { key?: string };

function optionsOf(type: string, { id, channel, seq, key }: KeyedJob): EventOptions {
  return {
    type,
    subject: type === PROGRESS ? progressSubject(id) : resultSubject(id),
    key: key === "" ? undefined : key,
    attributes: { aqueductjob: `${channel}/${seq}` },
  };
}

function logged({ channel, proxy, type, id, attempt, seq }: KeyedJob): JobFields {
  return { channel, proxy, type, id, attempt, seq };
}

function isRemoved(refusal?: Refusal): boolean {
  return refusal?.isOfResult === true && refusal.problem.code === "unknown_channel";
}

/** Writes to the channel of results of one worker. */
export class ResultWriter {
  readonly #background = new Background();
  readonly #explains = new Slots(EXPLAINS_MAX);

  constructor(
    private readonly nodes: Nodes,
    private readonly publisher: Publisher,
    private readonly channel: string,
    private readonly toJson?: ToJson,
    /** Is set if the program has asked for results. It tries to create their channel again. */
    private readonly restore?: () => Promise<void>,
  ) {}

  /** Refuses a user who may not store them, and a channel that would not keep them. */
  async check(stop: AbortSignal): Promise<void> {
    try {
      await checkPublish(this.nodes, this.channel, stop);
      const request = reportRequest(`${channelPath(this.channel)}/qos`);
      if (propertiesOf(await call(this.nodes, request, { signal: stop, isEndless: true })).keep_last) return;
    } catch (error) {
      if (stop.aborted) return;
      throw error;
    }
    const message = `channel '${this.channel}' cannot keep results, because it lacks keep_last`;
    throw new AqueductError({ code: "bad_request", message, hint: "give it the qos { keep_last: true }" });
  }

  /**
   * Has `commit` acknowledge a job with its value, or else with a failure that says why no run could store that.
   * It has neither only if the channel refuses that failure too, or was only found and has been removed.
   * Resolves with any other refusal. Throws if a channel that the program has asked for stays removed.
   */
  async commit(
    job: KeyedJob,
    value: unknown,
    followUps: string[],
    commit: (result?: string) => Promise<Refusal | undefined>,
  ): Promise<Failure | undefined> {
    if (followUps.length === EVENTS_MAX) {
      const message = `a job with a result can publish at most ${EVENTS_MAX - 1} events`;
      return { problem: { code: "bad_request", message, hint: "split it" }, isFinal: true, mayHaveEffect: false };
    }
    let refusal = await this.#store(this.#encodeResult(job, value, followUps), commit);
    if (refusal?.isOfResult && isBadEvent(refusal)) {
      const failure = this.#encodeUnstorable(job, new AqueductError(refusal.problem, refusal.status));
      refusal = await this.#store(failure, commit);
    }
    if (!refusal?.isOfResult || !(isBadEvent(refusal) || isRemoved(refusal))) return refusal;
    this.nodes.log.warn({ message: `jobs end without a result in '${this.channel}'`, hint: refusal.problem.message });
    return await commit();
  }

  async #store(event: string, commit: (result: string) => Promise<Refusal | undefined>): Promise<Refusal | undefined> {
    let refusal = await commit(event);
    if (!this.restore || !isRemoved(refusal)) return refusal;
    await this.restore();
    refusal = await commit(event);
    if (!isRemoved(refusal)) return refusal;
    const message = `the channel of results '${this.channel}' was removed`;
    const hint = "create it again with keep_last, or run the worker without results";
    throw new AqueductError({ code: "unknown_channel", message, hint }, 404);
  }

  #encodeResult(job: KeyedJob, value: unknown, followUps: string[]): string {
    try {
      const { json } = encodeFor(
        { channel: this.channel, data: value ?? null, ...optionsOf(RESULT, job) },
        this.toJson,
      );
      const bytes = followUps.reduce((sum, event) => sum + Buffer.byteLength(event), Buffer.byteLength(json));
      if (bytes > REQUEST_BYTES_MAX) throw new RangeError("a job's result and events can have at most 16 MiB");
      return json;
    } catch (error) {
      return this.#encodeUnstorable(job, error);
    }
  }

  #encodeUnstorable(job: KeyedJob, error: unknown): string {
    this.nodes.log.write(`event ${job.seq} is done, but its result could not be stored`, error, logged(job));
    const reason = asReason(`the result could not be stored: ${describe(error)}`);
    return encodeFor({ channel: this.channel, data: { reason }, ...optionsOf(FAILURE, job) }).json;
  }

  /** What sends the progress of a job. */
  progressOf(job: KeyedJob): Progress {
    return new Progress(
      (value) => encode(value ?? null, optionsOf(PROGRESS, job), this.toJson),
      (event, signal) => this.publisher.offer(channelPath(this.channel), event, signal),
      this.#background,
      this.nodes.log,
    );
  }

  /** Stores the job's failure in the background, if it has become a dead letter. */
  storeFailure(job: KeyedJob): void {
    this.#background.start(
      async (signal) => {
        const reason = await this.#explains.run(() => this.#reasonOf(job, signal));
        if (reason !== undefined)
          await this.publisher.offer(channelPath(this.channel), encode({ reason }, optionsOf(FAILURE, job)), signal);
      },
      (error) =>
        this.nodes.log.write(`the failure of event ${job.seq} could not be kept as its result`, error, logged(job)),
    );
  }

  /** Only the cluster knows whether a job has failed for good, since a snooze is a delivery too. */
  async #reasonOf(job: KeyedJob, signal: AbortSignal): Promise<string | undefined> {
    const request = explainRequest(job.channel, { seq: String(job.seq) }, job.proxy);
    const end = now() + this.nodes.timeoutMs;
    for (;;) {
      const { proxies } = await call<Explained>(this.nodes, request, { signal, outlastsToken: true });
      if (!proxies.some(({ cause }) => cause === "settling" || cause === "changed") || now() >= end)
        return failureOf(proxies);
      await pause(SETTLING_PAUSE_MS, signal);
    }
  }

  /** Waits briefly for the failures and the progress that are not yet stored. */
  async close(): Promise<void> {
    await this.#background.close();
  }
}
