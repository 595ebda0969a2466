// A worker's requests to one of its proxies.

import { randomUUID } from "node:crypto";
import { proxyPath } from "./addresses.js";
import { call, within } from "./calls.js";
import type { Pulled } from "./cloud-events.js";
import type { JobHandler } from "./handlers.js";
import { LEASE_MS_MAX, Leases } from "./leases.js";
import type { Nodes, Request } from "./nodes.js";
import { Pin } from "./pin.js";
import { backlogOf, propertiesOf, reportRequest, type ProxyReport } from "./settings.js";
import { onAbort } from "./signals.js";
import { after, now } from "./timers.js";

/** An event that is leased to the worker. */
export interface Task {
  source: Source;
  pulled: Pulled;
  /** When it was started, or until then when it was pulled. */
  since: number;
}

const PULL_SILENCE_MS = 3_000;
const LEAVE_MS = 2_000;
/** A pull that is younger than this may be bringing events, so a stop waits for it. */
const PULL_GRACE_MS = 250;

/** A proxy with its handler. */
export class Source {
  readonly path: string;
  /** Set by `open`, as are the next two. */
  leases!: Leases;
  hasDelays = false;
  maxDeliveries = Infinity;
  readonly #pin: Pin;

  constructor(
    private readonly nodes: Nodes,
    readonly channel: string,
    readonly proxy: string,
    readonly handler: JobHandler,
    private readonly worker: string,
    private readonly stop: AbortSignal,
  ) {
    this.path = proxyPath(channel, proxy);
    this.#pin = new Pin(nodes.addresses.length);
  }

  /** Reads the proxy's settings, unless the worker stops first. */
  async open(): Promise<void> {
    const proxy = await this.#call<ProxyReport>(reportRequest(this.path));
    if (!proxy) return;
    const values = propertiesOf(proxy);
    this.hasDelays = values.redelivery_delay !== "0";
    this.maxDeliveries = Number(values.max_deliveries) || Infinity;
    this.leases = new Leases(this.nodes, this.path, this.worker, this.#pin, Math.min(Number(values.ack_wait), LEASE_MS_MAX));
  }

  /** Pulls events, and begins to renew their leases. */
  async pull(max: number, waitMs: number): Promise<Task[]> {
    const options = { max, wait_ms: waitMs, lease_ms: this.leases.leaseMs, commit_lease: true, consumer: this.worker, body_base64: true };
    const answer = await this.#call<{ deliveries: Pulled[] }>({
      method: "POST",
      path: `${this.path}/pull`,
      headers: { prefer: "body-once" },
      body: JSON.stringify({ id: randomUUID(), ...options }),
      newerFields: ["id"],
      expects: "deliveries",
      waitMs,
      silenceMs: PULL_SILENCE_MS,
      pin: this.#pin,
    });
    const deliveries = answer?.deliveries ?? [];
    deliveries.forEach((pulled) => this.leases.hold(pulled));
    return deliveries.map((pulled) => ({ source: this, pulled, since: now() }));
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
    const proxy = await this.#call<ProxyReport>(reportRequest(this.path));
    return proxy !== undefined && Object.values(backlogOf(proxy)).every((count) => count === 0);
  }

  /** Repeats a request while the cluster is away, until the stop. A node releases a cancelled pull's events. */
  async #call<A>(request: Request): Promise<A | undefined> {
    if (this.stop.aborted) return undefined;
    const cancel = new AbortController();
    const graceEnd = now() + PULL_GRACE_MS;
    let endGrace = () => {};
    const endListening = onAbort(this.stop, () => (endGrace = after(graceEnd - now(), () => cancel.abort())));
    try {
      return await call<A>(this.nodes, request, { signal: cancel.signal, isEndless: true });
    } catch (error) {
      if (!cancel.signal.aborted) throw error;
    } finally {
      endListening();
      endGrace();
    }
  }
}
