// Runs a handler for the events of a proxy.

import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { inspect, types } from "node:util";
import { proxyPath } from "./addresses.js";
import { checkType, given, typeName } from "./arguments.js";
import { call, within } from "./calls.js";
import { openJob, readDelivery, type Pulled } from "./cloud-events.js";
import { AqueductError, GiveUp, Retry, Snooze } from "./errors.js";
import type { Delivery, Job } from "./events.js";
import type { ToJson } from "./json.js";
import { LEASE_MS_MAX, Leases, type Verdict } from "./leases.js";
import type { Nodes, Request } from "./nodes.js";
import { isFull } from "./outcomes.js";
import { Pin } from "./pin.js";
import { backlogOf, reportRequest, type ProxyReport } from "./settings.js";
import { onAbort, onTermination } from "./signals.js";
import { after, nextTurn, now } from "./timers.js";
import { Steps } from "./transactions.js";

/** Returning acknowledges the event. Throwing fails the attempt; see also `Retry`, `Snooze` and `GiveUp`. */
export type Handler<T = unknown> = (delivery: Delivery<T>) => unknown;

/** A `Handler` that may publish. */
export type JobHandler<T = unknown> = {
  (delivery: Job<T>): unknown;
  // With a property, TypeScript compares this type in both directions as a method's parameter.
  // So a subclass or a fake of `Client` may declare `work` with a `Handler`.
  readonly name?: string;
};

/** How a worker runs. */
export interface WorkOptions {
  /** The most handlers that run at once: 1. */
  concurrency?: number;
  /** Stops the worker. Without it, SIGTERM and SIGINT do. */
  signal?: AbortSignal;
  /** A job that takes longer has failed, and frees its slot. Its handler runs on, unless it heeds the delivery's `signal`. */
  jobTimeoutMs?: number;
  /** Also stops the worker when the proxy has no event that is ready, leased or delayed. */
  untilEmpty?: boolean;
}

/** How a handler has ended. */
type Ending = { returned: unknown } | { thrown: unknown };

/** A node that hangs is noticed only when its answer to a pull is overdue, so pulls are short. */
const PULL_WAIT_MS = 2_000;
const PULL_SILENCE_MS = 3_000;
const LEAVE_MS = 2_000;
/** With `untilEmpty`, the backlog is read at this interval while no event comes. */
const EMPTY_WAIT_MS = 250;
/** A pull that is younger than this may be bringing events, so a stop waits for it. */
const PULL_GRACE_MS = 250;
/** Handlers that take this long to start are blocking the event loop. */
const BLOCKING_MS = 10;
const BACKOFF_MS_MAX = 60_000;
/** With so many handlers running beyond their time limit, the worker pulls no more. */
const OVERDUE_MAX = 100;
const CONCURRENCY_MAX = 10_000;
/** The limits of the API. */
const PULL_MAX = 1_000;
const DELAY_MS_MAX = 7 * 86_400_000;
const REASON_MAX = 1_024;
const NO_GENERATOR = "a handler must not be or return a generator, because nothing would run its body";

/** Also true for the generators that a compiler writes for older JavaScript. */
function isGenerator(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  return (Symbol.iterator in value || Symbol.asyncIterator in value) && "next" in value && "throw" in value;
}

/** A worker's name: its machine, its process, and a part that no other worker has. */
function newName(): string {
  const host = hostname().match(/[A-Za-z0-9]+/g)?.join("-").slice(0, 64) ?? "worker";
  return `${host}-${process.pid}-${randomUUID().slice(0, 8)}`;
}

/** Cuts a text to the API's limit. The Buffer replaces half of a surrogate pair, which is not text. */
function asReason(text: string): string {
  return Buffer.from(text.slice(0, REASON_MAX)).toString();
}

/** The type and the message of an error with those of its cause, or any other value as the console would show it. */
function describe(thrown: unknown): string {
  const isError = (value: unknown) => value instanceof Error || types.isNativeError(value);
  try {
    if (!isError(thrown)) return asReason(inspect(thrown, { breakLength: Infinity }));
    return asReason([thrown, thrown.cause].filter(isError).join(", caused by "));
  } catch {
    return "an error that cannot be read";
  }
}

/** Pulls no more events than it can start at once. */
export class Worker<T> {
  readonly #name = newName();
  readonly #options: WorkOptions & { concurrency: number };
  readonly #path: string;
  readonly #pin: Pin;
  readonly #steps: Steps;
  readonly #stop = new AbortController();
  /** The handlers that have a slot. */
  #running = 0;
  /** The events that are pulled and not yet settled. */
  #jobs = 0;
  /** Jobs that never ran. They are released after the last pull, which would otherwise take them again. */
  readonly #unprocessed: Pulled[] = [];
  #overdue = 0;
  #hasDelays = false;
  /** A failure of the worker itself, which ends it. */
  #fault?: { error: unknown };
  #onChange = () => {};

  constructor(
    private readonly nodes: Nodes,
    private readonly channel: string,
    private readonly proxy: string,
    private readonly handler: JobHandler<T>,
    options?: WorkOptions,
    private readonly toJson?: ToJson,
  ) {
    this.#path = proxyPath(channel, proxy);
    this.#steps = new Steps(nodes, this.#stop.signal);
    this.#options = { concurrency: 1, ...given(options, ["concurrency", "signal", "jobTimeoutMs", "untilEmpty"]) };
    this.#pin = new Pin(nodes.addresses.length);
    const { concurrency, jobTimeoutMs = Infinity, untilEmpty } = this.#options;
    if (typeof handler !== "function") throw new TypeError(`the handler must be a function, not of type ${typeName(handler)}`);
    if (typeName(handler).endsWith("GeneratorFunction")) throw new TypeError(NO_GENERATOR);
    if (/^class[\s{]/.test(Function.prototype.toString.call(handler))) throw new TypeError("the handler must be a function, not a class");
    if (!Number.isInteger(concurrency) || concurrency < 1 || concurrency > CONCURRENCY_MAX) {
      throw new RangeError(`concurrency must be from 1 to ${CONCURRENCY_MAX}, not ${concurrency}`);
    }
    checkType("untilEmpty", untilEmpty, "boolean");
    checkType("jobTimeoutMs", jobTimeoutMs, "number");
    if (!(jobTimeoutMs > 0)) throw new RangeError(`jobTimeoutMs must be above 0, not ${jobTimeoutMs}`);
  }

  /** Resolves after the stop, when the running handlers have ended and are settled. */
  async run(): Promise<void> {
    const { signal } = this.#options;
    const stop = () => {
      this.#stop.abort();
      this.#onChange();
    };
    const endListening = signal ? onAbort(signal, stop) : onTermination(stop);
    let leases: Leases | undefined;
    try {
      const proxy = await this.#call<ProxyReport>(reportRequest(this.#path));
      if (!proxy) return;
      const values = new Map(proxy.properties.map((of) => [of.property, of.effective]));
      this.#hasDelays = values.get("redelivery_delay") !== "0";
      leases = new Leases(this.nodes, this.#path, this.#name, this.#pin, Math.min(Number(values.get("ack_wait")), LEASE_MS_MAX));
      await this.#pullUntilStopped(leases);
    } finally {
      this.#stop.abort();
      if (leases) await this.#finishJobs(leases);
      leases?.close();
      await this.#leave();
      this.#pin.close();
      endListening();
    }
    if (this.#fault) throw this.#fault.error;
  }

  async #pullUntilStopped(leases: Leases): Promise<void> {
    const { concurrency, untilEmpty } = this.#options;
    let waitMs = untilEmpty ? 0 : PULL_WAIT_MS;
    while (!this.#stop.signal.aborted) {
      // A pull does not await the last acks, so that both can share a commit.
      const max = Math.min(concurrency - this.#running, 2 * concurrency - this.#jobs, PULL_MAX);
      if (max <= 0 || this.#overdue >= OVERDUE_MAX) {
        await this.#change();
        // Jobs that end together free their slots for one pull.
        await nextTurn();
        continue;
      }
      const deliveries = await this.#pull(max, waitMs, leases.leaseMs);
      deliveries.forEach((pulled) => leases.hold(pulled));
      await (deliveries[0]?.suspect ? this.#runAlone(deliveries, leases) : this.#start(deliveries, leases));
      if (!untilEmpty) continue;
      if (deliveries.length === 0 && this.#jobs === 0 && (await this.#isEmpty())) return;
      waitMs = deliveries.length === 0 ? EMPTY_WAIT_MS : 0;
    }
  }

  /** Runs a job that may have killed its earlier workers, while no other is unsettled. */
  async #runAlone(deliveries: Pulled[], leases: Leases): Promise<void> {
    const waits = `event ${deliveries[0]?.seq} may have killed a worker, so it waits for this worker's other jobs`;
    const endTimer = after(leases.leaseMs, () => this.nodes.log.write(`${waits}, and no more are pulled; jobTimeoutMs ends a job that hangs`));
    while (this.#jobs > 0 && !this.#stop.signal.aborted) await this.#change();
    endTimer();
    if (this.#stop.signal.aborted) return void this.#unprocessed.push(...deliveries);
    await this.#start(deliveries, leases);
    while (this.#jobs > 0) await this.#change();
  }

  /** Waits for the running jobs, and releases the others. */
  async #finishJobs(leases: Leases): Promise<void> {
    while (this.#jobs > 0 || this.#unprocessed.length > 0) {
      const releases = this.#unprocessed.splice(0).map((pulled) => leases.settle(pulled, { action: "release" }));
      await (releases.length > 0 ? Promise.all(releases) : this.#change());
    }
  }

  /** Resolves when a handler has ended, a job is settled, or the worker is stopped. */
  #change(): Promise<void> {
    return new Promise((resolve) => (this.#onChange = resolve));
  }

  async #pull(max: number, waitMs: number, leaseMs: number): Promise<Pulled[]> {
    const options = { max, wait_ms: waitMs, lease_ms: leaseMs, commit_lease: true, consumer: this.#name, body_base64: true };
    const answer = await this.#call<{ deliveries: Pulled[] }>({
      method: "POST",
      path: `${this.#path}/pull`,
      headers: { prefer: "body-once" },
      body: JSON.stringify({ id: randomUUID(), ...options }),
      newerFields: ["id"],
      expects: "deliveries",
      waitMs,
      silenceMs: PULL_SILENCE_MS,
      pin: this.#pin,
    });
    return answer?.deliveries ?? [];
  }

  /** Gives up an exclusive proxy, which a node would keep for a lease's time. */
  async #leave(): Promise<void> {
    if (!this.#pin.target()) return;
    const body = JSON.stringify({ consumer: this.#name, leave: true });
    const request = { method: "POST", path: `${this.#path}/pull`, body, expects: "deliveries", pin: this.#pin };
    await within(LEAVE_MS, (cancellation) => this.nodes.attempt(request, cancellation));
  }

  async #isEmpty(): Promise<boolean> {
    const proxy = await this.#call<ProxyReport>(reportRequest(this.#path));
    return proxy !== undefined && Object.values(backlogOf(proxy)).every((count) => count === 0);
  }

  /** Repeats a request while the cluster is away, until the stop. A node releases a cancelled pull's events. */
  async #call<A>(request: Request): Promise<A | undefined> {
    if (this.#stop.signal.aborted) return undefined;
    const cancel = new AbortController();
    const graceEnd = now() + PULL_GRACE_MS;
    let endGrace = () => {};
    const endListening = onAbort(this.#stop.signal, () => (endGrace = after(graceEnd - now(), () => cancel.abort())));
    try {
      return await call<A>(this.nodes, request, { signal: cancel.signal, isEndless: true });
    } catch (error) {
      if (!cancel.signal.aborted) throw error;
    } finally {
      endListening();
      endGrace();
    }
  }

  /** Starts the handlers one by one, with room for renewals between those that block. */
  async #start(deliveries: Pulled[], leases: Leases): Promise<void> {
    this.#running += deliveries.length;
    this.#jobs += deliveries.length;
    // These resolve in one turn, each after the promises of the previous handler. So quick jobs share one ack request.
    const turns = deliveries.map(nextTurn);
    const began = now();
    for (const [index, pulled] of deliveries.entries()) {
      await turns[index];
      if (now() - began > BLOCKING_MS) await nextTurn().then(() => leases.catchUp());
      void this.#process(pulled, leases);
    }
    // The slots of quick handlers are free before the next pull is sized.
    await nextTurn();
  }

  async #process(pulled: Pulled, leases: Leases): Promise<void> {
    try {
      const { job, close } = openJob(readDelivery<T>(pulled), this.toJson);
      const verdict = await this.#handle(pulled, job).finally(() => {
        this.#running--;
        this.#onChange();
      });
      const events = close();
      await (verdict.action === "ack" && events.length > 0 ? this.#commit(pulled, events, leases) : leases.settle(pulled, verdict));
    } catch (error) {
      // The job is not to blame, so no attempt is counted.
      this.#unprocessed.push(pulled);
      this.#fault ??= { error };
      this.#stop.abort();
    }
    this.#jobs--;
    this.#onChange();
  }

  /** Acknowledges a job together with its events. Its lease is renewed until then. */
  async #commit(pulled: Pulled, events: string[], leases: Leases): Promise<void> {
    leases.expectEnd(pulled);
    const ack = { channel: String(this.channel), proxy: String(this.proxy), token: pulled.token };
    const refusal = await this.#steps.commit(pulled.seq, ack, events);
    if (!refusal) return leases.end(pulled);
    if (!isFull(refusal)) return leases.settle(pulled, this.#verdictFor(pulled, new AqueductError(refusal.problem, refusal.status)));
    // The worker stops, and the job is not to blame.
    this.nodes.log.write(`event ${pulled.seq} is given back: ${refusal.problem.message}`);
    this.#unprocessed.push(pulled);
  }

  async #handle(pulled: Pulled, delivery: Job<T>): Promise<Verdict> {
    const { jobTimeoutMs } = this.#options;
    const ending = await (jobTimeoutMs === undefined ? this.#invoke(delivery) : this.#invokeWithin(jobTimeoutMs, delivery));
    if (!ending) return this.#backOff(pulled, `the job took more than ${jobTimeoutMs} ms`);
    if ("thrown" in ending) return this.#verdictFor(pulled, ending.thrown);
    if (isGenerator(ending.returned)) throw new TypeError(NO_GENERATOR);
    return { action: "ack" };
  }

  async #invoke(delivery: Job<T>): Promise<Ending> {
    const { handler } = this;
    try {
      return { returned: await handler(delivery) };
    } catch (thrown) {
      return { thrown };
    }
  }

  /** Resolves without an ending if the time is up. */
  async #invokeWithin(ms: number, delivery: Job<T>): Promise<Ending | undefined> {
    const job = `delivery ${delivery.delivery} of event ${delivery.seq}`;
    const limit = new AbortController();
    let endTimer = () => {};
    const timeIsUp = new Promise<undefined>((resolve) => (endTimer = after(ms, () => resolve(undefined))));
    const handled = this.#invoke(Object.assign(delivery, { signal: limit.signal }));
    const ending = await Promise.race([handled, timeIsUp]);
    endTimer();
    if (ending) return ending;
    this.nodes.log.write(`${job} has failed, because it took more than ${ms} ms; its handler still runs`);
    if (++this.#overdue === OVERDUE_MAX) {
      this.nodes.log.write(`${OVERDUE_MAX} handlers still run beyond their time limit; the worker pulls no more until one ends`);
    }
    limit.abort(new DOMException(`the job took more than ${ms} ms`, "TimeoutError"));
    void handled.then((late) => {
      if ("thrown" in late) this.nodes.log.write(`the handler of ${job} has thrown after its time limit`, late.thrown);
      this.#overdue--;
      this.#onChange();
    });
  }

  #verdictFor(pulled: Pulled, thrown: unknown): Verdict {
    const { seq, delivery } = pulled;
    if (thrown instanceof GiveUp) {
      this.nodes.log.write(`event ${seq} is given up: ${JSON.stringify(thrown.message)}`);
      return { action: "give_up", reason: asReason(thrown.message) || undefined };
    }
    if (thrown instanceof Retry || thrown instanceof Snooze) {
      const afterMs = Number(thrown.afterMs) || 1;
      if (afterMs > DELAY_MS_MAX) this.nodes.log.write(`event ${seq} comes again in seven days, the longest delay`);
      const delay_ms = Math.round(Math.min(Math.max(afterMs, 1), DELAY_MS_MAX));
      return thrown instanceof Snooze ? { action: "snooze", delay_ms } : { action: "nack", delay_ms, reason: "the handler asked for a retry" };
    }
    this.nodes.log.write(`delivery ${delivery} of event ${seq} has failed`, thrown);
    return this.#backOff(pulled, describe(thrown));
  }

  #backOff({ delivery }: Pulled, reason: string): Verdict {
    // The leader chooses the delay. An older one takes ours, or without one the proxy's `redelivery_delay`.
    return { action: "nack", delay_ms: this.#hasDelays ? 0 : Math.min(1_000 * 2 ** (delivery - 1), BACKOFF_MS_MAX), reason, back_off: true };
  }
}
