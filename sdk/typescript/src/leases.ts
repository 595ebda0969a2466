// A worker's leases: they are renewed until they are settled.

import type { Address } from "./addresses.js";
import { repeat, type Attempt } from "./calls.js";
import type { Pulled } from "./cloud-events.js";
import { AqueductError, type Problem } from "./errors.js";
import { interrupt, type Interruptible } from "./interruptions.js";
import { Joiner, type Part } from "./joiner.js";
import type { Nodes, Request } from "./nodes.js";
import type { Outcome } from "./outcomes.js";
import type { Pin } from "./pin.js";
import { RenewalThread, TOKENS_MAX } from "./renewal-thread.js";
import { afterRenewal, renewalIntervalMs } from "./rules.js";
import { onAbort, pause, StopClock, type Cancellation } from "./signals.js";
import { Slots } from "./slots.js";
import { every, now, wallClock } from "./timers.js";

/** What is to become of an event. */
export type Verdict =
  | { action: "ack" | "release" }
  | { action: "nack"; delay_ms?: number; reason: string; back_off?: true; stack_trace?: string }
  | { action: "snooze"; delay_ms: number }
  | { action: "give_up"; reason?: string; stack_trace?: string };

/** An event whose lease is renewed. */
export interface Lease extends Interruptible {
  pulled: Pulled;
  /** The number of freezes before the request that has last given or renewed it. */
  freezes: number;
  /** Set when a renewal is refused. */
  loss?: "cancelled" | "lease_lost";
}

interface Settled {
  results: { token: string; error?: Problem & { retryable: boolean } }[];
}

/** The answer to a pull. It has results if the pull has carried a settlement. */
export interface PullAnswer extends Partial<Settled> {
  deliveries: Pulled[];
  /** The settlement is carried out, and the pull has failed. */
  pull_error?: Problem;
  /** The answer to the preference `results-after`. */
  queue?: { keeps_results: boolean; last_seq: number };
}

/** The limit of the API. */
export const LEASE_MS_MAX = 43_200_000;
/** Each delay and each reason needs a request of its own. */
const SETTLEMENTS_MAX = 16;
/** A renewal without an answer is followed by another after this time. After an outage, a new leader waits only five seconds for one. */
const RENEWAL_REPEAT_MS = 1_000;
/** A shorter time without a look at the clocks is no freeze, however short the leases are. */
const FREEZE_MS_MIN = 2_000;
const ACK_KEY = JSON.stringify({ action: "ack" });

function finishEach(parts: Part<void>[], results: Settled["results"]): void {
  parts.forEach((part, index) => {
    const { error } = results[index];
    if (!error || error.code === "already_settled") part.finish({ value: undefined });
    else part.finish({ problem: error, isFinal: !error.retryable, mayHaveEffect: error.retryable });
  });
}

/** The leases that a worker holds at one proxy. */
export class Leases {
  /** By token. */
  readonly #held = new Map<string, Lease>();
  /** The tokens whose handlers have ended. */
  readonly #settling = new Set<string>();
  readonly #joiner = new Joiner<void>(new Slots(SETTLEMENTS_MAX), (...request) => this.#send(...request));
  readonly #closed = new AbortController();
  readonly #stopClock: StopClock;
  readonly #thread?: RenewalThread;
  #leaseMs = 0;
  #periodMs = Infinity;
  #endRenewals = () => {};
  #renewal?: Promise<void>;
  #awaitedRenewal?: Promise<void>;
  #checkedAt = now();
  #freezes = 0;
  #awakeAt = now();
  #awakeAtWall = wallClock();
  /** The node that has got the latest renewal. */
  #asked?: Address;

  constructor(
    private readonly nodes: Nodes,
    private readonly path: string,
    private readonly worker: string,
    private readonly pin: Pin,
    private readonly stop: AbortSignal,
    /** Whether a refused renewal interrupts its job. */
    private readonly interrupts: boolean,
    private readonly jobTimeoutMs: number,
  ) {
    this.#stopClock = new StopClock(stop);
    // A client without a cluster has no address.
    if (!nodes.skipDelay) this.#thread = new RenewalThread(nodes, `${path}/settle`, worker, this.#held);
  }

  /** The length of the next leases and renewals. */
  get leaseMs(): number {
    return this.#leaseMs;
  }

  set leaseMs(ms: number) {
    this.#leaseMs = ms;
    // Renewals never get rarer, because leases of the former length may be held or on their way.
    const periodMs = renewalIntervalMs(ms, this.interrupts);
    this.#thread?.watch(ms, Math.min(periodMs, this.#periodMs), this.jobTimeoutMs);
    if (periodMs >= this.#periodMs) return;
    this.#periodMs = periodMs;
    this.#endRenewals();
    this.#endRenewals = every(this.#periodMs, () => this.#renewUnlessRenewing());
  }

  /**
   * How often the event loop has stood still for so long that a lease may have ended.
   * The renewals call this too, so only a freeze leaves a long time between two calls.
   */
  freezes(): number {
    const time = now();
    // Only the wall clock goes on while a machine is suspended.
    const wallTime = wallClock();
    const stillMs = Math.max(time - this.#awakeAt, wallTime - this.#awakeAtWall);
    this.#awakeAt = time;
    this.#awakeAtWall = wallTime;
    // A lease also ends early, when its job is cancelled or retried.
    const limitMs = Math.min(this.#leaseMs / 2, this.#periodMs + FREEZE_MS_MIN);
    if (stillMs > Math.max(limitMs, FREEZE_MS_MIN)) this.#freezes++;
    return this.#freezes;
  }

  /** Whether a job's start awaits a renewal, as it does after a freeze. It interrupts a job that must not start. */
  delaysStart(lease: Lease): boolean {
    if (lease.loss) interrupt(lease, lease.loss);
    if (lease.interruption || lease.freezes === this.freezes()) return false;
    if (this.stop.aborted) interrupt(lease, "stop");
    else this.#renewUnlessRenewing();
    return !lease.interruption;
  }

  /** Begins to renew an event's lease. */
  hold(lease: Lease): void {
    this.#held.set(lease.pulled.token, lease);
    this.#thread?.add(lease.pulled.token);
  }

  /** Settles an event, and logs a failure. Resolves with whether it is settled. */
  async settle(pulled: Pulled, verdict: Verdict): Promise<boolean> {
    const key = verdict.action === "ack" ? ACK_KEY : JSON.stringify(verdict);
    const endedAt = now();
    const patience = { stoppingMs: () => this.#stopClock.stoppingMs(endedAt) };
    this.expectEnd(pulled);
    try {
      await repeat(this.nodes, (cancellation) => this.#joiner.attempt(key, pulled.token, cancellation), patience);
      return true;
    } catch (error) {
      this.nodes.log.write(`event ${pulled.seq} could not be settled: ${(error as Error).message}`);
      return false;
    } finally {
      this.end(pulled);
    }
  }

  /**
   * Lets one attempt at a pull carry the acks that are about to be sent. After a failure, they go by themselves.
   * It carries no other verdict, because a stop cuts a pull short, and a node refuses a repeated nack.
   * Resolves without an outcome if a plain pull is to follow at once.
   */
  async settleWith(
    pull: (settlement: object) => Promise<Outcome<PullAnswer>>,
  ): Promise<Outcome<PullAnswer> | undefined> {
    const parts = this.#joiner.takeWaiting(ACK_KEY);
    if (parts.length === 0) return undefined;
    const outcome = await pull({ ack: parts.map((part) => part.text) }).catch((error) => {
      this.#joiner.putBack(ACK_KEY, parts);
      throw error;
    });
    if ("value" in outcome && outcome.value.results?.length === parts.length) {
      finishEach(parts, outcome.value.results);
      return outcome.value.pull_error ? undefined : outcome;
    }
    this.#joiner.putBack(ACK_KEY, parts);
    // After a refusal, separate requests show which part it is meant for.
    return "value" in outcome || !outcome.isFinal ? outcome : undefined;
  }

  /** Notes that the event is being settled, after which a renewal is refused. */
  expectEnd({ token }: Pulled): void {
    this.#settling.add(token);
  }

  /** Renews an event's lease no more. */
  end({ token }: Pulled): void {
    this.#held.delete(token);
    this.#settling.delete(token);
  }

  /** Lets a renewal that is due get through, before the next handler blocks the event loop. */
  async catchUp(): Promise<void> {
    if (now() - this.#checkedAt >= this.#periodMs) this.#renewUnlessRenewing();
    // While the cluster is away, one renewal must not hold up every handler.
    if (!this.#renewal || this.#renewal === this.#awaitedRenewal) return;
    this.#awaitedRenewal = this.#renewal;
    const renewed = new AbortController();
    void this.#renewal.then(() => renewed.abort());
    await pause(this.#periodMs, renewed.signal);
  }

  /** Ends the renewals. */
  close(): void {
    this.#thread?.close();
    this.#endRenewals();
    this.#closed.abort();
  }

  #renewUnlessRenewing(): void {
    this.#checkedAt = now();
    this.freezes();
    this.#thread?.tick();
    if (this.#held.size === 0) return this.#thread?.renewed();
    this.#renewal ??= this.#renewUntilAnswered().finally(() => {
      this.#renewal = undefined;
      this.#thread?.renewed();
    });
  }

  /** Earlier renewals stay open beside the next, because the cluster may only be slow. */
  async #renewUntilAnswered(): Promise<void> {
    const ended = new AbortController();
    const endListening = onAbort(this.#closed.signal, () => ended.abort());
    while (!ended.signal.aborted && this.#held.size > 0) {
      void this.#renew(ended.signal).then((isAnswered) => isAnswered && ended.abort());
      await pause(RENEWAL_REPEAT_MS, ended.signal);
      if (!ended.signal.aborted && this.#asked) this.nodes.leave(this.#asked);
    }
    ended.abort();
    endListening();
  }

  /** Resolves with whether each lease is now renewed or known to be lost. */
  async #renew(signal: AbortSignal): Promise<boolean> {
    const freezes = this.freezes();
    const tokens = [...this.#held.keys()];
    let isComplete = true;
    while (tokens.length > 0) {
      const touch = tokens.splice(0, TOKENS_MAX);
      // A renewal takes effect also if its answer is not awaited.
      const request = {
        ...this.#request({ touch, lease_ms: this.leaseMs, consumer: this.worker }),
        pin: this.pin,
        isImpatient: true,
      };
      try {
        const answer = await repeat(this.nodes, this.#attempts(request), { signal, isEndless: true });
        if (!answer) return false;
        for (const { token, error } of answer.results) {
          const decision = afterRenewal(error);
          const lease = this.#held.get(token);
          if (decision === "repeat") isComplete = false;
          else if (decision !== "keep") this.#lose(token, decision, error as Problem);
          else if (lease) lease.freezes = freezes;
        }
      } catch (error) {
        if (signal.aborted) return false;
        if (error instanceof AqueductError && error.code !== "bad_answer")
          touch.forEach((token) => this.#lose(token, "lease_lost", error));
        else return this.#warnUnrenewed(error as Error);
      }
    }
    return isComplete;
  }

  /** The attempts of a renewal. They end without a value once the next renewal has taken over. */
  #attempts(renewal: Request): Attempt<Settled | false> {
    const until = now() + RENEWAL_REPEAT_MS;
    return async (cancellation) => {
      this.#asked = this.nodes.current;
      const outcome = await this.nodes.attempt<Settled>(renewal, cancellation);
      const isOver = "problem" in outcome && !outcome.isFinal && !cancellation.isCancelled && now() > until;
      return isOver ? { value: this.#warnUnrenewed(outcome.problem) } : outcome;
    };
  }

  #warnUnrenewed({ message }: { message: string }): false {
    this.nodes.log.warn({ message: `leases could not be renewed: ${message}`, hint: "trying again" });
    return false;
  }

  #lose(token: string, cause: "cancelled" | "lease_lost", { message }: Problem): void {
    const lease = this.#held.get(token);
    // A renewal that arrives after the settlement is refused too.
    if (!lease || this.#settling.has(token)) return;
    this.#held.delete(token);
    lease.loss = cause;
    const what = this.interrupts && cause === "cancelled" ? "is cancelled" : "has lost its lease, and may run twice";
    this.nodes.log.write(`event ${lease.pulled.seq} ${what}: ${message}`);
    if (this.interrupts) interrupt(lease, cause);
  }

  async #send(key: string, parts: Part<void>[], cancellation: Cancellation): Promise<void> {
    const { action, ...options } = JSON.parse(key) as Verdict;
    const request = this.#request({ [action]: parts.map((part) => part.text), ...options });
    const outcome = await this.nodes.attempt<Settled>(request, cancellation);
    if ("value" in outcome) finishEach(parts, outcome.value.results);
    else parts.forEach((part) => part.finish(outcome));
  }

  #request(body: object): Request {
    // A load balancer may pick a node that hangs several times before the lease ends.
    const silenceMs = Math.max(this.#periodMs / 2, 500);
    return {
      method: "POST",
      path: `${this.path}/settle`,
      body: JSON.stringify(body),
      expects: "results",
      silenceMs,
    };
  }
}
