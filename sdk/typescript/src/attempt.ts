// One attempt at a job, from its handler to its settlement.

import { AsyncResource } from "node:async_hooks";
import { equip, openJob, readDelivery } from "./cloud-events.js";
import { AqueductError, asReason, describe, GiveUp, Retry, Snooze, stackTrace } from "./errors.js";
import type { Job } from "./events.js";
import { GeneratorError } from "./handlers.js";
import { Watch } from "./interruptions.js";
import type { ToJson } from "./json.js";
import type { Verdict } from "./leases.js";
import type { JobFields, Log } from "./log.js";
import { isFull, type Failure } from "./outcomes.js";
import type { Progress } from "./progress.js";
import type { KeyedJob } from "./result-writer.js";
import { conflictPauseMs, verdictFor, type Ending } from "./rules.js";
import { inSentryScope, reportToSentry } from "./sentry.js";
import { pause } from "./signals.js";
import type { Task } from "./source.js";
import { failSpan, inJobSpan } from "./tracing.js";
import type { Steps } from "./transactions.js";
import type { WorkOptions } from "./work-options.js";

/** What the attempts of one worker share. */
export interface Shared {
  log: Log;
  steps: Steps;
  options: WorkOptions;
  stop: AbortSignal;
  toJson?: ToJson;
  /** Called when a handler has ended, or is no longer awaited. */
  freeSlot(): void;
  /** Called with the end of a handler that runs beyond its time limit. */
  noteOverdue(ended: Promise<void>): void;
}

/** How a handler has ended, with what it has returned or thrown. */
interface Handled {
  ending: Ending;
  value?: unknown;
}

/** The limit of the API. */
const DELAY_MS_MAX = 7 * 86_400_000;

/** A job whose start awaits a renewal looks for that at this interval. */
const RENEWAL_CHECK_MS = 100;

const NO_RESULTS = {
  message: "the progress of jobs is not kept",
  hint: "give the queue keepResults, or the worker results",
};

function ofThrown(value: unknown): Handled {
  if (value instanceof GiveUp) return { ending: "give_up", value };
  if (!(value instanceof Retry || value instanceof Snooze)) return { ending: "error", value };
  if (value.afterMs > DELAY_MS_MAX) {
    // Any other verdict would run the job too early.
    const reason = "a pause can last at most seven days; publish a job with a delay instead";
    return { ending: "give_up", value: new GiveUp(reason, { cause: value }) };
  }
  return { ending: value instanceof Retry ? "retry" : "snooze", value };
}

function delayMs({ afterMs }: Retry | Snooze): number {
  return Math.round(Math.max(Number(afterMs) || 1, 1));
}

/** Runs a job in a context of its own, in which its failure is logged and reported. */
export class Attempt {
  readonly #job: Job;
  readonly #close: () => string[];
  readonly #fields: JobFields;
  readonly #keyed: KeyedJob;
  readonly #name: string;
  #progress?: Progress;
  #isOver = false;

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
    this.#keyed = { ...this.#fields, key: job.key };
    this.#name = `delivery ${job.delivery} of event ${job.seq}`;
    equip(job, "progress", (value) => this.#noteProgress(value));
  }

  /** Resolves with false if the event is not settled, and has to be released. */
  run(): Promise<boolean> {
    const traced = () => inJobSpan(this.#job, this.#fields, () => this.#process());
    return new AsyncResource("AqueductJob").runInAsyncScope(() => inSentryScope(this.#fields, traced));
  }

  async #process(): Promise<boolean> {
    const { source, pulled } = this.task;
    // `finally` lets the worker ask for its next turn before the settlement does, so that the next pull can carry it.
    const { verdict: first, value } = await this.#decide().finally(this.shared.freeSlot);
    let verdict = first;
    const events = this.#close();
    if (!verdict) {
      source.leases.end(pulled);
      return true;
    }
    if (verdict.action === "release") return false;
    if (verdict.action === "ack" && (events.length > 0 || source.results)) {
      const refusal = await this.#commit(events, value);
      if (!refusal) {
        source.leases.end(pulled);
        return true;
      }
      if (isFull(refusal)) {
        // The worker stops, and the job is not to blame.
        this.#log(`event ${pulled.seq} is given back: ${refusal.problem.message}`);
        return false;
      }
      const error = new AqueductError(refusal.problem, refusal.status);
      if (error.code === "version_conflict") verdict = this.#retryAfterConflict(error);
      // Retries would run the job until the id is forgotten, and then publish a second event.
      else verdict = error.code === "id_conflict" ? this.#giveUp(error) : this.#fail(error);
    }
    const isSettled = await source.leases.settle(pulled, verdict);
    const mayBeDead =
      verdict.action === "give_up" || (verdict.action !== "ack" && pulled.delivery >= source.maxDeliveries);
    if (isSettled && mayBeDead) source.results?.storeFailure(this.#keyed);
    return true;
  }

  /** Runs the handler, unless the job was interrupted while it waited. Without a verdict, nothing is sent. */
  async #decide(): Promise<{ verdict?: Verdict; value?: unknown }> {
    while (this.task.source.leases.delaysStart(this.task)) await pause(RENEWAL_CHECK_MS);
    const handled = this.task.interruption ? undefined : await this.#handle();
    this.#isOver = true;
    return handled
      ? { verdict: this.#verdictFor(handled), value: handled.value }
      : { verdict: this.#verdictForInterruption() };
  }

  /** Acknowledges the job together with its follow-ups and its result. */
  #commit(events: string[], value: unknown): Promise<Failure | undefined> {
    const { source, pulled } = this.task;
    const { steps } = this.shared;
    const { results } = source;
    const ack = { channel: this.#fields.channel, proxy: this.#fields.proxy, token: pulled.token };
    const expectsVersion = this.#job.published.some(({ expect }) => typeof expect === "number");
    const commit = (result?: string) => steps.commit(pulled.seq, ack, events, expectsVersion, result);
    source.leases.expectEnd(pulled);
    return results ? results.commit(this.#keyed, value, events, commit) : commit();
  }

  /** Resolves without a value if the job is interrupted. */
  async #handle(): Promise<Handled | undefined> {
    const { jobTimeoutMs, stopTimeoutMs, interrupt } = this.shared.options;
    if (jobTimeoutMs === Infinity && stopTimeoutMs === undefined && !interrupt) return await this.#invoke();
    const watch = new Watch(this.task, this.#job, jobTimeoutMs);
    const invoked = this.#invoke();
    const handled = await watch.untilInterrupted(invoked);
    if (!handled) await this.#interrupt(watch, invoked);
    watch.end();
    return handled;
  }

  async #invoke(): Promise<Handled> {
    try {
      return { ending: "success", value: await this.task.source.handler(this.#job) };
    } catch (thrown) {
      return ofThrown(thrown);
    }
  }

  async #interrupt(watch: Watch, invoked: Promise<Handled>): Promise<void> {
    const { interruption = "timeout" } = this.task;
    const reason = watch.tell(interruption);
    if (interruption === "timeout") {
      const { jobTimeoutMs } = this.shared.options;
      this.#log(`${this.#name} has failed, because it took more than ${jobTimeoutMs} ms; its handler still runs`);
      this.#report(reason);
    } else {
      if (interruption === "stop") this.#log(`${this.#name} is interrupted and given back, because the worker stops`);
      if (await watch.endsInTime(invoked, this.shared.stop)) return;
      this.#log(`the handler of ${this.#name} still runs after its interruption, and is no longer awaited`);
    }
    const ended = invoked.then(({ ending, value }) => {
      if (ending !== "success" && interruption === "timeout")
        this.#log(`the handler of ${this.#name} has thrown after its time limit`, value);
    });
    this.shared.noteOverdue(ended);
  }

  #noteProgress(value: unknown): void {
    const { results } = this.task.source;
    if (!results) return this.shared.log.warnOnce(NO_RESULTS);
    // A handler that runs on must not overwrite the progress of the next attempt.
    if (this.#isOver || this.task.interruption) return;
    this.#progress ??= results.progressOf(this.#keyed);
    this.#progress.note(value);
  }

  #verdictForInterruption(): Verdict | undefined {
    const action = verdictFor("error", this.task.interruption);
    if (action === "back_off") return this.#backOff(`the job took more than ${this.shared.options.jobTimeoutMs} ms`);
    return action === "release" ? { action } : undefined;
  }

  #verdictFor({ ending, value }: Handled): Verdict {
    if (value instanceof GeneratorError && ending === "error") throw value;
    switch (verdictFor(ending)) {
      case "ack":
        return { action: "ack" };
      case "give_up":
        return this.#giveUp(value as GiveUp);
      case "snooze":
        return { action: "snooze", delay_ms: delayMs(value as Snooze) };
      case "retry":
        return this.#retry(value as Retry);
      default:
        return this.#fail(value);
    }
  }

  #retry(thrown: Retry): Verdict {
    failSpan(thrown);
    const reason = thrown.cause === undefined ? "the handler asked for a retry" : asReason(describe(thrown.cause));
    return { action: "nack", delay_ms: delayMs(thrown), reason };
  }

  #giveUp(thrown: GiveUp): Verdict {
    this.#log(`event ${this.#fields.seq} is given up: ${JSON.stringify(thrown.message)}`);
    this.#report(thrown);
    return { action: "give_up", reason: asReason(thrown.message) || undefined, stack_trace: stackTrace(thrown) };
  }

  #fail(thrown: unknown): Verdict {
    this.#log(`${this.#name} has failed`, thrown);
    this.#report(thrown);
    return this.#backOff(describe(thrown), stackTrace(thrown));
  }

  /** A lost race is no error of the program, and needs no time to recover from. */
  #retryAfterConflict({ message }: AqueductError): Verdict {
    const delay_ms = Math.round(conflictPauseMs(this.#fields.attempt, Math.random()));
    return { action: "nack", delay_ms, reason: asReason(`version conflict: ${message}`) };
  }

  #backOff(reason: string, stack_trace?: string): Verdict {
    // The leader chooses the delay.
    return { action: "nack", reason, back_off: true, stack_trace };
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
