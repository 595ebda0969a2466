// One attempt at a job, from its handler to its settlement.

import { AsyncResource } from "node:async_hooks";
import { openJob, readDelivery } from "./cloud-events.js";
import { AqueductError, asReason, describe, GiveUp, Retry, Snooze } from "./errors.js";
import type { Job } from "./events.js";
import { GeneratorError } from "./handlers.js";
import type { ToJson } from "./json.js";
import type { Verdict } from "./leases.js";
import type { JobFields, Log } from "./log.js";
import { isFull } from "./outcomes.js";
import type { ResultWriter } from "./results.js";
import { inSentryScope, reportToSentry } from "./sentry.js";
import type { Task } from "./source.js";
import { after } from "./timers.js";
import { failSpan, inJobSpan } from "./tracing.js";
import type { Steps } from "./transactions.js";

/** What the attempts of one worker share. */
export interface Shared {
  log: Log;
  steps: Steps;
  results?: ResultWriter;
  jobTimeoutMs?: number;
  toJson?: ToJson;
  /** Called when a handler has ended, or its time is up. */
  freeSlot(): void;
  /** Called with the end of a handler that runs beyond its time limit. */
  noteOverdue(ended: Promise<void>): void;
}

/** How a handler has ended. */
type Ending = { returned: unknown } | { thrown: unknown };

const BACKOFF_MS_MAX = 60_000;
/** The limit of the API. */
const DELAY_MS_MAX = 7 * 86_400_000;

/** Runs a job in a context of its own, in which its failure is logged and reported. */
export class Attempt {
  readonly #job: Job;
  readonly #close: () => string[];
  readonly #fields: JobFields;
  readonly #name: string;

  constructor(
    private readonly shared: Shared,
    private readonly task: Task,
  ) {
    const { job, close } = openJob(readDelivery(task.pulled), shared.toJson, shared.log);
    const { channel, proxy } = task.source;
    this.#job = job;
    this.#close = close;
    this.#fields = {
      channel: String(channel),
      proxy: String(proxy),
      type: job.type,
      id: job.id,
      attempt: job.delivery,
      seq: job.seq,
    };
    this.#name = `delivery ${job.delivery} of event ${job.seq}`;
  }

  /** Resolves with false if the event is not settled, and has to be released. */
  run(): Promise<boolean> {
    const traced = () => inJobSpan(this.#job, this.#fields, () => this.#process());
    return new AsyncResource("AqueductJob").runInAsyncScope(() => inSentryScope(this.#fields, traced));
  }

  async #process(): Promise<boolean> {
    const { source, pulled } = this.task;
    const { channel, proxy } = this.#fields;
    let verdict = await this.#handle().finally(this.shared.freeSlot);
    const events = this.#close();
    if (verdict.action === "ack" && events.length > 0) {
      source.leases.expectEnd(pulled);
      const refusal = await this.shared.steps.commit(pulled.seq, { channel, proxy, token: pulled.token }, events);
      if (!refusal) {
        source.leases.end(pulled);
        return true;
      }
      if (isFull(refusal)) {
        // The worker stops, and the job is not to blame.
        this.#log(`event ${pulled.seq} is given back: ${refusal.problem.message}`);
        return false;
      }
      verdict = this.#verdictFor(new AqueductError(refusal.problem, refusal.status));
    }
    const isSettled = await source.leases.settle(pulled, verdict);
    const mayBeDead =
      verdict.action === "give_up" || (verdict.action !== "ack" && pulled.delivery >= source.maxDeliveries);
    if (isSettled && mayBeDead) await this.shared.results?.publishFailure(this.#fields);
    return true;
  }

  async #handle(): Promise<Verdict> {
    const { jobTimeoutMs, results } = this.shared;
    const ending = await (jobTimeoutMs === undefined ? this.#invoke() : this.#invokeWithin(jobTimeoutMs));
    if (!ending) return this.#backOff(`the job took more than ${jobTimeoutMs} ms`);
    if ("thrown" in ending) return this.#verdictFor(ending.thrown);
    try {
      results?.add(this.#job, ending.returned);
      return { action: "ack" };
    } catch (cause) {
      return this.#verdictFor(new TypeError("the handler's value cannot be kept as a result", { cause }));
    }
  }

  async #invoke(): Promise<Ending> {
    try {
      return { returned: await this.task.source.handler(this.#job) };
    } catch (thrown) {
      return { thrown };
    }
  }

  /** Resolves without an ending if the time is up. */
  async #invokeWithin(ms: number): Promise<Ending | undefined> {
    const limit = new AbortController();
    let endTimer = () => {};
    const timeIsUp = new Promise<undefined>((resolve) => (endTimer = after(ms, () => resolve(undefined))));
    this.#job.signal = limit.signal;
    const handled = this.#invoke();
    const ending = await Promise.race([handled, timeIsUp]);
    endTimer();
    if (ending) return ending;
    const timeout = new DOMException(`the job took more than ${ms} ms`, "TimeoutError");
    this.#log(`${this.#name} has failed, because it took more than ${ms} ms; its handler still runs`);
    this.#report(timeout);
    limit.abort(timeout);
    const ended = handled.then((late) => {
      if ("thrown" in late) this.#log(`the handler of ${this.#name} has thrown after its time limit`, late.thrown);
    });
    this.shared.noteOverdue(ended);
  }

  #verdictFor(thrown: unknown): Verdict {
    const { seq } = this.#fields;
    if (thrown instanceof GeneratorError) throw thrown;
    if (thrown instanceof GiveUp) {
      this.#log(`event ${seq} is given up: ${JSON.stringify(thrown.message)}`);
      this.#report(thrown);
      return { action: "give_up", reason: asReason(thrown.message) || undefined };
    }
    if (thrown instanceof Retry || thrown instanceof Snooze) {
      const afterMs = Number(thrown.afterMs) || 1;
      if (afterMs > DELAY_MS_MAX) this.#log(`event ${seq} comes again in seven days, the longest delay`);
      const delay_ms = Math.round(Math.min(Math.max(afterMs, 1), DELAY_MS_MAX));
      if (thrown instanceof Snooze) return { action: "snooze", delay_ms };
      failSpan(thrown);
      return { action: "nack", delay_ms, reason: "the handler asked for a retry" };
    }
    this.#log(`${this.#name} has failed`, thrown);
    this.#report(thrown);
    return this.#backOff(describe(thrown));
  }

  #backOff(reason: string): Verdict {
    // The leader chooses the delay. An older one takes ours, or without one the proxy's `redelivery_delay`.
    const delay_ms = this.task.source.hasDelays ? 0 : Math.min(1_000 * 2 ** (this.#fields.attempt - 1), BACKOFF_MS_MAX);
    return { action: "nack", delay_ms, reason, back_off: true };
  }

  #log(message: string, cause?: unknown): void {
    // Some loggers add to the object that they get.
    this.shared.log.write(message, cause, { ...this.#fields });
  }

  #report(thrown: unknown): void {
    try {
      failSpan(thrown);
      reportToSentry(thrown, this.#fields, this.shared.log);
    } catch (error) {
      this.#log(`the failure of ${this.#name} could not be reported`, error);
    }
  }
}
