// Runs the steps in its argument with one TypeScript client, and prints a line of JSON for each.

import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "aqueduct-client";

const RESULT_WAIT_MS = 30_000;
const HOLD_CHECK_MS = 20;
const VALUES = {
  object: { a: [1, 2.5], b: "é" },
  text: "grüß <dich>",
  digits: "42",
  empty: "",
  number: 42,
  long: 9007199254740993n,
  truth: true,
  null: null,
  bytes: Uint8Array.of(0x00, 0xff, 0x0a),
};

const client = new Client(process.env.URLS, { token: process.env.TOKEN, timeoutMs: 1_000 * process.env.TIMEOUT });
const queues = new Map();
let input;
let lines;

function queueOf(name) {
  if (!queues.has(name)) queues.set(name, client.queue(name, { keepResults: "1h" }));
  return queues.get(name);
}

function say(line) {
  console.log(JSON.stringify(line));
}

function show(value) {
  if (value instanceof Uint8Array) return `bytes:${Buffer.from(value).toString("hex")}`;
  return `json:${typeof value === "bigint" ? value : JSON.stringify(value)}`;
}

const STEPS = {
  async enqueue({ queue, id, kind }) {
    const job = await queueOf(queue).enqueue(VALUES[kind], { id });
    return { enqueued: job.id };
  },

  async work({ queue, concurrency, until_empty: untilEmpty, hold }) {
    async function handle({ id, data }) {
      say({ ran: id, value: show(data) });
      while (hold && existsSync(hold)) await sleep(HOLD_CHECK_MS);
      return data;
    }
    await queueOf(queue).work(handle, { concurrency, untilEmpty });
    return { worked: true };
  },

  async result({ queue, id, deadline }) {
    const signal = deadline ? globalThis.AbortSignal.timeout(Math.round(1_000 * deadline)) : undefined;
    return { value: show(await queueOf(queue).result(id, { waitMs: RESULT_WAIT_MS, signal })) };
  },

  async status({ queue, id }) {
    return { phase: (await queueOf(queue).status(id)).phase };
  },

  async cancel({ queue, id }) {
    return { was: await queueOf(queue).cancel(id) };
  },

  async await() {
    input ??= createInterface({ input: process.stdin });
    lines ??= input[Symbol.asyncIterator]();
    await lines.next();
    return { awaited: true };
  },
};

for (const step of JSON.parse(process.argv[2])) {
  try {
    say(await STEPS[step.do](step));
  } catch (error) {
    say({ error: [error, error.hint].filter(Boolean).join("; ") });
  }
}
// An open standard input would keep the process alive.
if (input) process.stdin.destroy();
