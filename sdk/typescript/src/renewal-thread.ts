// Renews leases from a second thread while a handler blocks the event loop.
//
// A worker writes its tokens into shared memory, so a job costs no message. The thread reads them only when the
// worker's own renewals have stopped. If it reads during a write, a node refuses the broken token, and nothing else.
// The client's own token comes the same way, unless the thread can read it from its file.

import { Worker } from "node:worker_threads";
import type { Nodes } from "./nodes.js";
import { FILE_PADDING, TOKEN } from "./token-source.js";

/** The places of the shared numbers. The first two count the worker's timer ticks and its finished renewals. */
const TICKS = 0;
const RENEWALS = 1;
const LEASE_MS = 2;
const LENGTH = 3;
/** Room for about 20,000 tokens. A page of it takes memory only once it is written. */
const TOKEN_BYTES_MAX = 2 << 20;
/** The limit of the API. */
export const TOKENS_MAX = 10_000;

// It is text, because no bundler would bring a second file along.
const THREAD = `
const { parentPort } = require("node:worker_threads");
const timers = new Map();

// Returns what gives the header with the latest token: that of the file, or else that of the event loop.
function follow({ shared, file }) {
  let token;
  let lastShared;
  const take = (text) => ${String(TOKEN)}.test(text) && (token = text);
  return () => {
    const text = Buffer.from(shared.slice(0, shared.indexOf(0))).toString("latin1");
    if (text !== lastShared) take((lastShared = text));
    try {
      if (file) take(require("node:fs").readFileSync(file, "latin1").replace(${String(FILE_PADDING)}, "").trim());
    } catch {
      // The file is being replaced.
    }
    return { authorization: "Bearer " + token };
  };
}

function post({ options, prefix }, path, credentials, body) {
  const headers = { ...options.headers, ...credentials };
  return new Promise((resolve) => {
    const request = require(options.protocol === "https:" ? "node:https" : "node:http").request(
      { ...options, headers, method: "POST", path: prefix + path, agent: false, signal: AbortSignal.timeout(5000) },
      (response) => resolve(response.on("error", () => {}).resume().statusCode === 200),
    );
    request.on("error", () => resolve(false)).end(JSON.stringify(body));
  });
}

function watch({ id, numbers, bytes, source, nodes, path, consumer, periodMs, blockedMsMax }) {
  const credentials = source && follow(source);
  const changed = [TICKS, RENEWALS].map(() => ({ value: -1, at: 0 }));
  const ageOf = (place) => {
    const value = Atomics.load(numbers, place);
    if (value !== changed[place].value) changed[place] = { value, at: performance.now() };
    return performance.now() - changed[place].at;
  };
  let turn = 0;
  let renewedAt = -Infinity;
  const check = async () => {
    const [blockedMs, unrenewedMs, leaseMs] = [ageOf(TICKS), ageOf(RENEWALS), Atomics.load(numbers, LEASE_MS)];
    const began = performance.now();
    if (Math.min(unrenewedMs, began - renewedAt) < leaseMs / 3 || blockedMs > blockedMsMax) return;
    const tokens = Buffer.from(bytes.slice(0, Atomics.load(numbers, LENGTH))).toString().split(" ").slice(0, -1);
    // While an answer is missing, the next check asks the next node.
    const asked = turn++;
    while (tokens.length > 0) {
      const body = { touch: tokens.splice(0, ${TOKENS_MAX}), lease_ms: leaseMs, consumer };
      if (!(await post(nodes[asked % nodes.length], path, credentials?.(), body))) return;
      renewedAt = Math.max(renewedAt, began);
    }
    turn = asked;
  };
  void check();
  timers.set(id, setInterval(check, Math.min(periodMs / 3, 1000)));
}

const [TICKS, RENEWALS, LEASE_MS, LENGTH] = [${[TICKS, RENEWALS, LEASE_MS, LENGTH].join()}];
parentPort.on("message", (message) => {
  clearInterval(timers.get(message.id));
  timers.delete(message.id);
  if (message.numbers) watch(message);
});
`;

/** All workers of the process share it, while there are any. */
let thread: Worker | undefined;
const watched = new Set<RenewalThread>();
let lastId = 0;

/** What the thread knows of one worker's leases at one proxy. */
export class RenewalThread {
  readonly #id = ++lastId;
  readonly #numbers = new Int32Array(new SharedArrayBuffer(16));
  readonly #bytes = new Uint8Array(new SharedArrayBuffer(TOKEN_BYTES_MAX));
  readonly #text = Buffer.from(this.#bytes.buffer);
  /** The number of tokens in `#bytes`, of which some may be settled. */
  #count = 0;
  /** The thread's settings, as they were last sent. */
  #sent = "";

  constructor(
    private readonly nodes: Nodes,
    private readonly path: string,
    private readonly consumer: string,
    private readonly held: ReadonlyMap<string, unknown>,
  ) {}

  /** Starts the watch, or changes it. Renewals end once the event loop has been blocked for `blockedMsMax`. */
  watch(leaseMs: number, periodMs: number, blockedMsMax: number): void {
    Atomics.store(this.#numbers, LEASE_MS, leaseMs);
    const { path, consumer } = this;
    const nodes = this.nodes.addresses.map(({ target, headers, prefix, ca }) => ({
      options: { ...target, headers: { ...headers, "content-type": "application/json" }, ca: ca?.pem() },
      prefix,
    }));
    const settings = { id: this.#id, nodes, path, consumer, periodMs, blockedMsMax };
    const text = JSON.stringify(settings);
    if (text === this.#sent) return;
    this.#sent = text;
    watched.add(this);
    thread ??= this.#start();
    const { tokenSource } = this.nodes;
    const source = tokenSource && { shared: tokenSource.shared, file: tokenSource.file };
    thread?.postMessage({ ...settings, numbers: this.#numbers, bytes: this.#bytes, source });
  }

  /** Notes that the event loop runs. */
  tick(): void {
    Atomics.add(this.#numbers, TICKS, 1);
  }

  /** Notes that the worker has renewed its leases, or has none. */
  renewed(): void {
    Atomics.add(this.#numbers, RENEWALS, 1);
  }

  /** Lists a token that has just been added to those that are held. */
  add(token: string): void {
    if (this.#count <= 2 * (this.held.size - 1)) return this.#append(token);
    this.#count = 0;
    Atomics.store(this.#numbers, LENGTH, 0);
    for (const held of this.held.keys()) this.#append(held);
  }

  /** Ends the watch. */
  close(): void {
    if (!watched.delete(this)) return;
    if (watched.size > 0) return thread?.postMessage({ id: this.#id });
    void thread?.terminate();
    thread = undefined;
  }

  #append(token: string): void {
    const length = this.#numbers[LENGTH];
    Atomics.store(this.#numbers, LENGTH, length + this.#text.write(`${token} `, length));
    this.#count++;
  }

  #start(): Worker | undefined {
    const warn = ({ message }: Error) =>
      this.nodes.log.warn({
        message: `the thread for renewals has failed: ${message}`,
        hint: "a handler that blocks the event loop can lose its lease",
      });
    try {
      // It needs none of the modules that the program preloads.
      const started = new Worker(THREAD, { eval: true, execArgv: [], env: { ...process.env, NODE_OPTIONS: "" } });
      started.on("error", warn).unref();
      return started;
    } catch (error) {
      warn(error as Error);
    }
  }
}
