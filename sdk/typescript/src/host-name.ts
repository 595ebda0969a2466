// Looks up host names in the background, so that a slow name server holds up only the first use.

import dns from "node:dns";
import { isIP, type LookupFunction } from "node:net";
import { after } from "./timers.js";

/** How long a new connection waits for a lookup before it takes the previous answer. */
const FRESH_MS = 200;

/** A host's name or IP address. One lookup runs at a time, because Node.js has few threads for them. */
export class HostName {
  static readonly #all = new Map<string, HostName>();
  #found: dns.LookupAddress[] = [];
  #error?: NodeJS.ErrnoException;
  #hasBegun = false;
  /** Resolves when the running lookup has ended, or has taken so long that the previous answer counts. */
  #running?: Promise<void>;

  private constructor(private readonly host: string) {}

  /** All clients share it. */
  static of(host: string): HostName {
    const name = HostName.#all.get(host) ?? new HostName(host);
    HostName.#all.set(host, name);
    return name;
  }

  /** Says so if new connections are waiting for the name server. */
  get delay(): string | undefined {
    return this.#running && this.#found.length === 0
      ? `the DNS lookup of ${this.host} has not ended in time`
      : undefined;
  }

  /** Begins the first lookup, so that a failover to this host need not wait for one. */
  prepare(): void {
    if (!this.#hasBegun && !isIP(this.host)) void this.#begin();
  }

  /** Takes the place of `dns.lookup` for a socket. */
  readonly lookup: LookupFunction = (_, { all }, answer) => {
    void this.#begin().then(() => {
      const [first] = this.#found;
      if (!first)
        answer(
          Object.assign(new Error(`the DNS lookup of ${this.host} has failed: ${this.#error?.message}`), {
            code: this.#error?.code,
          }),
          "",
        );
      else if (all) answer(null, this.#found);
      else answer(null, first.address, first.family);
    });
  };

  #begin(): Promise<void> {
    this.#hasBegun = true;
    if (this.#running) return this.#running;
    let end = () => {};
    const running = new Promise<void>((resolve) => (end = resolve));
    const endTimer = this.#found.length > 0 ? after(FRESH_MS, end) : undefined;
    this.#running = running;
    dns.lookup(this.host, { all: true, hints: process.platform === "win32" ? 0 : dns.ADDRCONFIG }, (error, found) => {
      this.#error = error ?? undefined;
      // The address of a name that is gone may pass to a stranger.
      if (error?.code !== "EAI_AGAIN") this.#found = error ? [] : found;
      this.#running = undefined;
      endTimer?.();
      end();
    });
    return running;
  }
}
