// A worker's requests to one of its proxies.

import { randomUUID } from "node:crypto";
import { proxyPath, type Address } from "./addresses.js";
import { repeat, TOO_LATE, within, type Attempt } from "./calls.js";
import type { Pulled } from "./cloud-events.js";
import { AqueductError } from "./errors.js";
import type { Handler } from "./handlers.js";
import { LEASE_MS_MAX, Leases, type Lease, type PullAnswer } from "./leases.js";
import type { Nodes, Request } from "./nodes.js";
import { Pin } from "./pin.js";
import type { ResultWriter } from "./result-writer.js";
import { LAST_PULL_MS, QUEUE } from "./rules.js";
import { backlogOf, propertiesOf, reportRequest, type ProxyReport } from "./settings.js";
import { onAbort, type Cancellation } from "./signals.js";
import { after, now } from "./timers.js";

/** An event that is leased to the worker. */
export interface Task extends Lease {
  source: Source;
  /** When it was started, or until then when it was pulled. */
  since: number;
}

const PULL_SILENCE_MS = 3_000;
/** It leaves time to ask several nodes for the events of the last pull. */
const LAST_PULL_SILENCE_MS = 1_500;
const LEAVE_MS = 2_000;
/** A pull that is younger than this may be bringing events, so a stop waits for it. */
const PULL_GRACE_MS = 250;
/** The time that a pull may take to reach the leader. */
const PULL_TRANSIT_MS = 500;
/** A pull has the proxy's settings read again if they are older than this. */
const SETTINGS_MS = 10_000;

/** A proxy with its handler. */
export class Source {
  readonly path: string;
  /** Set by `open`, as is the next. */
  leases!: Leases;
  maxDeliveries = Infinity;
  /** Until then, a pull that was cancelled and not repeated may take events: the leader learns of a closed connection late or never. */
  pullOpenUntil = -Infinity;
  /** Where its jobs' results go. The worker sets it. */
  results?: ResultWriter;
  /** Whether a pull has found that the queue keeps results, although the worker was given no channel for them. */
  hasFoundResults = false;
  /** The queue kept no results when this was its newest job. */
  #noResultsThrough = 0;
  readonly #pin: Pin;
  /** Ends the calls after the stop. They share it, because a signal is costly to make. */
  readonly #cancel = new AbortController();
  #readAt = now();

  constructor(
    private readonly nodes: Nodes,
    readonly channel: string,
    readonly proxy: string,
    readonly handler: Handler,
    private readonly worker: string,
    private readonly stop: AbortSignal,
    private readonly options: { interrupt?: boolean; jobTimeoutMs: number },
  ) {
    this.path = proxyPath(channel, proxy);
    this.#pin = new Pin(nodes.addresses.length);
  }

  /** Reads the proxy's settings, unless the worker stops first. */
  async open(): Promise<void> {
    const proxy = await this.#call(this.#report);
    if (!proxy) return;
    const { interrupt = false, jobTimeoutMs } = this.options;
    this.leases = new Leases(this.nodes, this.path, this.worker, this.#pin, this.stop, interrupt, jobTimeoutMs);
    this.#adopt(proxy);
  }

  readonly #report = (cancellation: Cancellation) =>
    this.nodes.attempt<ProxyReport>(reportRequest(this.path), cancellation);

  #adopt(proxy: ProxyReport): void {
    const values = propertiesOf(proxy);
    this.#noResultsThrough = 0;
    this.maxDeliveries = Number(values.max_deliveries) || Infinity;
    this.leases.leaseMs = Math.min(Number(values.ack_wait), LEASE_MS_MAX);
  }

  /** If it fails, the settings stay until the next time. The pulls report what is wrong. */
  async #readAgain(): Promise<void> {
    this.#readAt = now();
    const outcome = await within(SETTINGS_MS, this.#report, { signal: this.stop });
    if ("value" in outcome && !this.stop.aborted) this.#adopt(outcome.value);
  }

  /** Pulls events, and begins to renew their leases. If jobs have just succeeded, it acks them too, and does not wait. */
  async pull(max: number, waitMs: number): Promise<Task[]> {
    if (now() - this.#readAt >= SETTINGS_MS)
      this.#readAgain().catch((error) => this.nodes.log.write("the proxy's settings could not be read", error));
    const freezes = this.leases.freezes();
    const id = randomUUID();
    let attempts = 0;
    /** The attempts that may have taken events. */
    let open = 0;
    let asked = this.nodes.current;
    const answer = await this.#call(async (cancellation) => {
      const attempt = async (settle?: object) => {
        const request = this.#pullRequest(id, max, settle ? 0 : waitMs, settle);
        open++;
        asked = this.nodes.current;
        const outcome = await this.nodes.attempt<PullAnswer>(request, cancellation);
        if ("problem" in outcome && !outcome.mayHaveEffect && outcome.status !== 503) open--;
        return outcome;
      };
      const joined = attempts++ === 0 ? await this.leases.settleWith(attempt) : undefined;
      return joined ?? (cancellation.isCancelled ? TOO_LATE : await attempt());
    });
    if (!answer && open > 0) await this.#giveBackLast(id, max, waitMs, asked);
    if (answer?.queue && this.#seeksResults) {
      this.#noResultsThrough = answer.queue.last_seq;
      this.hasFoundResults = answer.queue.keeps_results;
    }
    const since = now();
    const tasks = (answer?.deliveries ?? []).map((pulled) => ({ source: this, pulled, since, freezes }));
    tasks.forEach((task) => this.leases.hold(task));
    return tasks;
  }

  /** Gives back the events of the pull that the stop has cancelled. If its node hangs, they would lose an attempt. */
  async #giveBackLast(id: string, max: number, waitMs: number, asked: Address): Promise<void> {
    this.pullOpenUntil = now() + waitMs + PULL_TRANSIT_MS;
    // Only its own node can serve the worker of an exclusive proxy.
    const deliveries = this.#pin.target() ? undefined : await this.#repeatLast(id, max, asked);
    if (!deliveries) return;
    // The repeat has ended the pull.
    this.pullOpenUntil = -Infinity;
    if (deliveries.length > 0) this.nodes.leave(asked);
    await Promise.all(deliveries.map((pulled) => this.leases.settle(pulled, { action: "release" })));
  }

  /** Asks one node after another. The client keeps to its own node, which may well be healthy. */
  async #repeatLast(id: string, max: number, asked: Address): Promise<Pulled[] | undefined> {
    const request = { ...this.#pullRequest(id, max, 0), silenceMs: LAST_PULL_SILENCE_MS };
    let to = asked;
    const attempt: Attempt<PullAnswer> = (cancellation) => {
      to = this.nodes.after(to);
      return this.nodes.attempt({ ...request, to, isImpatient: true }, cancellation);
    };
    const late = new AbortController();
    const endTimer = after(LAST_PULL_MS, () => late.abort());
    try {
      return (await repeat(this.nodes, attempt, { signal: late.signal })).deliveries;
    } catch (error) {
      if (!late.signal.aborted && !(error instanceof AqueductError)) throw error;
    } finally {
      endTimer();
    }
  }

  get #seeksResults(): boolean {
    return this.proxy === QUEUE.proxy && !this.results && !this.hasFoundResults;
  }

  #pullRequest(id: string, max: number, waitMs: number, settle?: object): Request {
    const body = {
      id,
      max,
      wait_ms: waitMs,
      lease_ms: this.leases.leaseMs,
      commit_lease: true,
      consumer: this.worker,
      body_base64: true,
      settle,
    };
    return {
      method: "POST",
      path: `${this.path}/pull`,
      headers: {
        prefer: this.#seeksResults ? `body-once, results-after=${this.#noResultsThrough}` : "body-once",
      },
      body: JSON.stringify(body),
      expects: "deliveries",
      waitMs,
      silenceMs: PULL_SILENCE_MS,
      pin: this.#pin,
    };
  }

  /** Ends the renewals and closes the connections, also if `open` has failed. */
  async close(): Promise<void> {
    this.leases?.close();
    await this.#leave();
    this.#pin.close();
  }

  /** Gives up an exclusive proxy, which a node would keep for a lease's time. */
  async #leave(): Promise<void> {
    if (!this.#pin.target()) return;
    const body = JSON.stringify({ consumer: this.worker, leave: true });
    const request = { method: "POST", path: `${this.path}/pull`, body, expects: "deliveries", pin: this.#pin };
    await within(LEAVE_MS, (cancellation) => this.nodes.attempt(request, cancellation));
  }

  /** Whether no event is ready, leased or delayed. */
  async isEmpty(): Promise<boolean> {
    const proxy = await this.#call(this.#report);
    return proxy !== undefined && Object.values(backlogOf(proxy)).every((count) => count === 0);
  }

  /** Repeats a request while the cluster is away, until the stop. */
  async #call<A>(attempt: Attempt<A>): Promise<A | undefined> {
    if (this.stop.aborted) return undefined;
    const cancel = this.#cancel;
    const graceEnd = now() + PULL_GRACE_MS;
    let endGrace = () => {};
    const endListening = onAbort(this.stop, () => (endGrace = after(graceEnd - now(), () => cancel.abort())));
    try {
      return await repeat(this.nodes, attempt, { signal: cancel.signal, isEndless: true });
    } catch (error) {
      if (!cancel.signal.aborted) throw error;
    } finally {
      endListening();
      endGrace();
    }
  }
}
