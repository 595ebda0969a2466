// Keeps the worker of an exclusive proxy at one node, also behind a load balancer. At any other node it
// would stand by for itself.

import type { Address } from "./addresses.js";
import type { Pool } from "./pool.js";

/** Where a pinned request goes, and the run of a node that is to take it. */
export interface Target {
  address: Address;
  pool: Pool;
  instance: string;
}

/** After so many answers of other nodes in a row, the node is taken to be gone. */
const MISSES_MAX = 64;

/** The node that has answered a worker's pulls, if it has named its instance. */
export class Pin {
  /** Its own, so that a connection which has found the node stays with the requests that need it. */
  readonly #pools = new Map<Address, Pool>();
  readonly #failuresMax: number;
  #place?: { address: Address; instance: string };
  #misses = 0;
  #failures = 0;

  constructor(urlCount: number) {
    // Behind a single URL, the node that has failed may be another one.
    this.#failuresMax = urlCount === 1 ? 2 : 1;
  }

  /** Where the next request goes, unless any node will do. */
  target(): Target | undefined {
    if (!this.#place) return undefined;
    const { address, instance } = this.#place;
    const pool = this.#pools.get(address) ?? address.newPool();
    this.#pools.set(address, pool);
    return { address, pool, instance };
  }

  /** Notes a success at `address`. */
  noteAnswer(address: Address, instance: string | undefined): void {
    if (instance === undefined) return;
    this.#place = { address, instance };
    this.#misses = 0;
    this.#failures = 0;
  }

  /** Notes that another node has got the request. */
  noteMiss({ address, instance }: Target, next: Address): void {
    if (instance !== this.#place?.instance) return;
    if (address === this.#place.address) this.#place.address = next;
    if (++this.#misses >= MISSES_MAX) this.#place = undefined;
  }

  /** Notes a failed attempt. */
  noteFailure({ instance }: Target): void {
    if (instance === this.#place?.instance && ++this.#failures >= this.#failuresMax) this.#place = undefined;
  }

  /** Closes its connections. */
  close(): void {
    this.#pools.forEach((pool) => pool.close());
  }
}
