// Single attempts at a cluster: which node gets one, and how long it may be silent.

import type { Address } from "./addresses.js";
import type { Problem } from "./errors.js";
import { CANCELLED, exchange, type Message } from "./exchange.js";
import type { Log, Warning } from "./log.js";
import { endingOf, ofAnswer, ofBroken, type Outcome } from "./outcomes.js";
import type { Pin } from "./pin.js";
import type { Pool } from "./pool.js";
import { leavesNode } from "./rules.js";
import type { Cancellation } from "./signals.js";
import { now } from "./timers.js";
import type { TokenSource } from "./token-source.js";

/** A request to any node. */
export interface Request extends Message {
  /** A field of the answer, by which it is known to be the cluster's. A stream has none. */
  expects?: string;
  /** The time for which a healthy node may hold the request. */
  waitMs?: number;
  /** Leaves a silent node sooner than the client otherwise does. */
  silenceMs?: number;
  /** Keeps to `silenceMs` also while the cluster is slow. */
  isImpatient?: boolean;
  /** Keeps the request at the node of an exclusive proxy's worker. */
  pin?: Pin;
  /** The node that gets it in place of the current one, unless it is pinned. */
  to?: Address;
  /** A repeat would take effect again, so none follows an attempt that may have. */
  isUnrepeatable?: boolean;
}

/** Repeats a short request, and returns its answer. */
export type Send = <T>(request: Request, signal?: AbortSignal) => Promise<T>;

const SILENCE_MS = 5_000;
const SILENCE_MS_MIN = 100;
const FLOOR_MS_MAX = 60_000;

/** The nodes of a cluster. Requests go to one of them until it fails. */
export class Nodes {
  /** Whether a node has ever answered, which shows that the URLs are right. */
  hasAnswered = false;
  #current: Address;
  /** The least silence that an attempt is allowed. It rises while the cluster or the link is slow. */
  #floorMs = 0;
  /** The limit after silence. Any answer ends it: behind a load balancer it shows that only one node is silent. */
  #raisedMs = 0;

  constructor(
    readonly addresses: Address[],
    /** How long a call is repeated. */
    readonly timeoutMs: number,
    readonly log: Log,
    readonly tokenSource?: TokenSource,
  ) {
    this.#current = addresses[0];
  }

  /** The node that gets the next request. */
  get current(): Address {
    return this.#current;
  }

  /** The node whose turn follows. */
  after(address: Address): Address {
    return this.addresses[(this.addresses.indexOf(address) + 1) % this.addresses.length];
  }

  /** How long a node may be silent now. */
  limitMs(silenceMs?: number): number {
    return Math.max(this.#usualLimitMs(silenceMs), this.#floorMs, this.#raisedMs);
  }

  /** The problem of a node whose name is still being looked up. */
  slowLookup(address = this.#current): Problem | undefined {
    const { delay } = address.pool.hostName;
    return delay ? { code: "unreachable", message: `${address.name}: ${delay}`, hint: "" } : undefined;
  }

  /** Moves on from a node that has failed, unless another request has done so. */
  leave(address: Address): void {
    if (address !== this.#current) return;
    address.pool.closeIdle();
    this.#current = this.after(address);
  }

  /** Leaves a node that was silent for `limitMs`, and allows more time, in case it is the cluster or the link that is slow. */
  noteSilence(address: Address, limitMs: number): void {
    this.#raisedMs = Math.min(Math.max(2 * limitMs, this.#raisedMs), FLOOR_MS_MAX);
    this.log.warn({
      message: this.slowLookup(address)?.message ?? `${address.name}: no answer in time`,
      hint: "trying again",
    });
    this.leave(address);
  }

  /** Sends a request until it has reached a node that may take it: once, unless it is pinned. */
  async attempt<T>(request: Request, cancellation: Cancellation): Promise<Outcome<T>> {
    const { pin } = request;
    for (;;) {
      const target = pin?.target();
      const address = target?.address ?? request.to ?? this.#current;
      const pinned = target && { ...request, headers: { ...request.headers, "aqueduct-instance": target.instance } };
      const send = (sent: Request) => this.#sendTo<T>(address, target?.pool ?? address.pool, sent, cancellation);
      const outcome = await (this.tokenSource
        ? sendWithToken(this.tokenSource, pinned ?? request, send, cancellation)
        : send(pinned ?? request));
      if ("value" in outcome) {
        const { warnings, instance } = outcome.value as { warnings?: Warning[]; instance?: string };
        if (Array.isArray(warnings)) warnings.forEach((warning) => this.log.warn(warning));
        pin?.noteAnswer(address, instance ?? target?.instance);
      } else if (cancellation.isCancelled) {
        return outcome;
      } else if (target && outcome.problem.code === "wrong_instance") {
        pin?.noteMiss(target, this.after(address));
        continue;
      } else if (leavesNode(endingOf(outcome))) {
        this.leave(address);
        if (target) pin?.noteFailure(target);
      }
      return request.isUnrepeatable && "problem" in outcome && outcome.mayHaveEffect
        ? { ...outcome, isFinal: true }
        : outcome;
    }
  }

  /** Only without a cluster: moves the clock to the next delayed event of these proxies, and returns whether one is due. */
  skipDelay?(paths: string[]): boolean;

  /** Sends a request, and learns from the time that it took. */
  async #sendTo<T>(address: Address, pool: Pool, request: Request, cancellation: Cancellation): Promise<Outcome<T>> {
    const { waitMs = 0, silenceMs } = request;
    const limitMs = request.isImpatient ? this.#usualLimitMs(silenceMs) : this.limitMs(silenceMs);
    const began = now();
    const answering = exchange(address, pool.agent, request, waitMs + limitMs, cancellation);
    for (const other of this.addresses) if (other !== address) other.pool.hostName.prepare();
    const answer = await answering;
    if ("code" in answer) {
      if (answer.code === "SILENT") this.noteSilence(address, limitMs);
      if (answer.code === "CANCELLED") {
        // Under a floor above the timeout, every call would end before it has left a node that hangs.
        const isOverdue = !cancellation.hasHeartbeats && now() - began > waitMs + this.#usualLimitMs(silenceMs);
        const cause = cancellation.isByCaller ? "caller_deadline" : "unwanted";
        if (leavesNode(isOverdue ? "unavailable" : cause)) this.leave(address);
      }
      const failure = ofBroken(address.name, answer);
      return { ...failure, problem: this.slowLookup(address) ?? failure.problem };
    }
    const outcome = ofAnswer<T>(address.name + request.path, answer, request.expects);
    if ("value" in outcome || outcome.problem.code !== "bad_answer") {
      this.hasAnswered = true;
      this.#raisedMs = 0;
      this.#floorMs = Math.min(Math.max(3 * (answer.silenceMs - waitMs), this.#floorMs / 2), FLOOR_MS_MAX);
    }
    return outcome;
  }

  #usualLimitMs(silenceMs = SILENCE_MS): number {
    return Math.max(Math.min(silenceMs, SILENCE_MS, this.timeoutMs / 4), SILENCE_MS_MIN);
  }
}

/** Sends a request with the source's token, and once more if that is refused and the source has another. */
async function sendWithToken<T>(
  source: TokenSource,
  request: Request,
  send: (request: Request) => Promise<Outcome<T>>,
  cancellation: Cancellation,
): Promise<Outcome<T>> {
  const sendWith = (token: string) =>
    send({ ...request, headers: { ...request.headers, authorization: `Bearer ${token}` } });
  const isRefused = (outcome: Outcome<T>) => "problem" in outcome && outcome.status === 401;
  const token = await source.current(cancellation);
  if (cancellation.isCancelled) return ofBroken("the client", { ...CANCELLED, wasSent: false });
  if (!token)
    return { problem: { code: "no_token", message: source.problem, hint: "" }, isFinal: true, mayHaveEffect: false };
  let outcome = await sendWith(token);
  if (isRefused(outcome)) {
    const next = await source.afterRefusal(token, cancellation);
    if (next !== token && !cancellation.isCancelled) outcome = await sendWith(next);
  }
  if ("value" in outcome) source.wasAccepted = true;
  else if (isRefused(outcome) && source.wasAccepted) return { ...outcome, isFinal: false, awaitsToken: true };
  return outcome;
}
