// The latest token of a file or a function.

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { isError } from "./errors.js";
import type { Log } from "./log.js";
import { pause, type Cancellation } from "./signals.js";
import { now } from "./timers.js";

/** Returns the current token. */
export type TokenFunction = () => string | Promise<string>;

/** In a file that is read as Latin-1: a byte order mark, and the empty halves of UTF-16. */
export const FILE_PADDING = /^(\xef\xbb\xbf|\xff\xfe|\xfe\xff)|\0/g;
const TOKEN_BYTES_MAX = 64 << 10;
/** What a source may give, once it is trimmed. */
export const TOKEN = new RegExp(`^[ -~]{1,${TOKEN_BYTES_MAX}}$`);

/** The least time between two reads, and the same after a node has refused the token. */
const READ_PAUSE_MS = 1_000;
const REFUSED_READ_PAUSE_MS = 250;
/** How long the request that begins a read waits for it, before it takes the former token. */
const FRESH_WAIT_MS = 100;
/** After this time a read counts as failed. */
const READ_MS_MAX = 10_000;
const TOO_SLOW = "has not answered in time";

/** The source that a client's options name, if they name one. */
export function sourceOf(
  token: string | TokenFunction | undefined,
  file: string | undefined,
  timeoutMs: number,
  log: Log,
): TokenSource | undefined {
  if (token && file) throw new TypeError("give either token or tokenFile");
  // An attempt must end with the source's problem before its call runs out of time.
  const waitMs = Math.min(Math.max(timeoutMs / 2, FRESH_WAIT_MS / 2), READ_MS_MAX);
  if (typeof token === "function") return new TokenSource("the token function", () => token(), waitMs, log);
  if (!file) return undefined;
  const path = resolve(file);
  // A token that is given in place of its file must not be shown.
  const name = /^(aqu_|eyJ)/.test(file) ? "the token file" : `the token file '${file}'`;
  return new TokenSource(name, () => readFileSync(path, "latin1").replace(FILE_PADDING, ""), waitMs, log, path);
}

/** A request that has a usable token waits only briefly for a read, so a function that hangs holds up no renewal. */
export class TokenSource {
  /** Whether a node has ever accepted one of its tokens. */
  wasAccepted = false;
  /** The token and then a zero, for the thread that renews leases. */
  readonly shared = new Uint8Array(new SharedArrayBuffer(TOKEN_BYTES_MAX + 1));
  #token = "";
  #problem = TOO_SLOW;
  /** When the latest read began, and whether it still runs. */
  #began = -Infinity;
  #isRunning = false;
  /** What wakes the requests that wait for a read. */
  readonly #waiters = new Set<AbortController>();

  constructor(
    private readonly name: string,
    private readonly read: TokenFunction,
    /** How long a request without a usable token waits for a read. */
    private readonly waitMs: number,
    private readonly log: Log,
    /** The absolute path, if the source is a file. */
    readonly file?: string,
  ) {}

  /** Why there is no token. */
  get problem(): string {
    return `${this.name} ${this.#problem}`;
  }

  /** The token for a request. It is empty if the source has never given one. */
  async current(cancellation: Cancellation): Promise<string> {
    const hasBegun = this.#begin(READ_PAUSE_MS);
    if (this.#isRunning && (hasBegun || !this.#token))
      await this.#wait(this.#token ? FRESH_WAIT_MS : this.waitMs, cancellation);
    return this.#token;
  }

  /** Another token than `refused`, or that one if the source still gives it. */
  async afterRefusal(refused: string, cancellation: Cancellation): Promise<string> {
    const since = now();
    const end = since + this.waitMs;
    const isDecided = () => this.#token !== refused || (this.#began >= since && !this.#isRunning);
    while (!isDecided() && !cancellation.isCancelled && now() < end) {
      this.#begin(REFUSED_READ_PAUSE_MS);
      await this.#wait(Math.min(this.#dueAt(REFUSED_READ_PAUSE_MS), end) - now(), cancellation);
    }
    return this.#token;
  }

  #dueAt(pauseMs: number): number {
    return this.#began + (this.#isRunning ? READ_MS_MAX : pauseMs);
  }

  /** Begins a read if one is due, and returns whether it has. */
  #begin(pauseMs: number): boolean {
    if (now() < this.#dueAt(pauseMs)) return false;
    if (this.#isRunning) this.#fail(TOO_SLOW);
    this.#began = now();
    this.#isRunning = true;
    void this.#run(this.#began);
    return true;
  }

  async #run(began: number): Promise<void> {
    const read = async (): Promise<unknown> => this.read();
    const result = await read().then(
      (given) => ({ given }),
      (error: unknown) => ({ error }),
    );
    if (began !== this.#began) return;
    if ("error" in result) this.#fail(`${this.file ? "cannot be read" : "has failed"}: ${kindOf(result.error)}`);
    else this.#take(result.given);
    this.#isRunning = false;
    this.#waiters.forEach((waiter) => waiter.abort());
  }

  #take(given: unknown): void {
    const token = typeof given === "string" ? given.trim() : "";
    if (!token) return this.#fail("has given no token");
    if (!TOKEN.test(token))
      return this.#fail("has given no valid token: it is too long, or has a line break or a character beyond ASCII");
    if (token !== this.#token) Buffer.from(this.shared.buffer).write(`${token}\0`, "latin1");
    this.#token = token;
  }

  #fail(problem: string): void {
    this.#problem = problem;
    if (this.#token) this.log.warn({ message: `${this.name} ${problem}`, hint: "using the former token" });
  }

  /** Resolves at the end of a read, after a time, or at the cancellation. */
  async #wait(ms: number, cancellation: Cancellation): Promise<void> {
    const waiter = new AbortController();
    this.#waiters.add(waiter);
    cancellation.onCancel = () => waiter.abort();
    await pause(ms, waiter.signal);
    cancellation.onCancel = undefined;
    this.#waiters.delete(waiter);
  }
}

/** Names an error without its message, which may quote a token. */
function kindOf(error: unknown): string {
  if (!isError(error)) return "it has thrown what is no Error";
  const { code } = error as NodeJS.ErrnoException;
  return /^[A-Z][A-Z_]{2,40}$/.test(String(code)) ? String(code) : error.name;
}
