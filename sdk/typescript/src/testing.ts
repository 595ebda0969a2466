// A client for unit tests, which needs no cluster.

import { addresses } from "./addresses.js";
import { given } from "./arguments.js";
import { Client, standIns, type ClientOptions } from "./client.js";
import { readEvent, type Listed } from "./cloud-events.js";
import type { Accepted, AddressedEvent, Event } from "./events.js";
import { parse, stringify } from "./json.js";
import { Log } from "./log.js";
import { MemoryNodes } from "./memory-nodes.js";
import { lack } from "./memory-rules.js";
import type { TransactionOptions } from "./transactions.js";

/** An event that a proxy has given up. */
export interface DeadLetter<T = unknown> {
  event: Event<T>;
  proxy: string;
  reason: string;
}

/** A client needs an address. Nothing connects to this one. */
const URL = "http://memory.invalid";
const TIMEOUT_MS = 60_000;

function copyOf<T>({ seq, event, accepted_us }: Listed): Event<T> {
  return readEvent<T>({ seq, accepted_us, event: parse(stringify(event)) });
}

/**
 * Publishes, works, retries and keeps results in the process, and throws for what it lacks.
 * A worker with `untilEmpty` moves the client's clock over delays, so a test does not wait for them.
 */
export class MemoryClient extends Client {
  readonly #nodes: MemoryNodes;

  constructor(options?: Pick<ClientOptions, "log" | "toJson">) {
    const own = given(options, ["log", "toJson"]);
    const nodes = new MemoryNodes(addresses(URL), TIMEOUT_MS, new Log(own.log));
    standIns.set(own, nodes);
    super(URL, own);
    this.#nodes = nodes;
  }

  /** Moves this client's clock forward, so that delayed events become due and others expire. */
  advance(ms: number): void {
    if (!Number.isFinite(ms) || ms < 0) throw new RangeError(`ms must be 0 or more, not ${ms}`);
    this.#nodes.aheadMs += ms;
  }

  /** All events that a channel has accepted, also the settled ones, unless they are erased. */
  events<T = unknown>(channel: string): Event<T>[] {
    return this.#nodes.channel(channel).retained.map(copyOf<T>);
  }

  /** The events of a channel that have failed for good. */
  deadLetters<T = unknown>(channel: string): DeadLetter<T>[] {
    return this.#nodes
      .channel(channel)
      .deadLetters.map((letter) => ({ event: copyOf<T>(letter), proxy: letter.proxy, reason: letter.reason }));
  }

  override async transact(events: Iterable<AddressedEvent>, options?: TransactionOptions): Promise<Accepted[]> {
    const { id, ack } = given(options, ["ack", "id"]);
    if (id !== undefined || ack?.length) lack("the options of transact");
    return await super.transact(events);
  }
}
