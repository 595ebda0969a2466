// The tests need three nodes with TLS, which `tests/cluster/client_packages.rs` starts.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { request } from "node:https";
import { connect } from "node:net";
import { basename } from "node:path";
import { json, text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "aqueduct-client";

const SOON_MS = 60_000;
export const access = { token: process.env.TOKEN, ca: process.env.CA_FILE };

// Each file runs in a process of its own, so its name decides in which share its slow tests begin.
let slowIndex = createHash("sha256")
  .update(basename(process.argv[1] ?? ""))
  .digest()[0];

/** The options of a test that, if `isSlow`, runs only in its share, as with `AQUEDUCT_SLOW_TESTS=3/8`. */
export function nightly(isSlow = true) {
  const [share, shares = 1] = (process.env.AQUEDUCT_SLOW_TESTS ?? "0").split("/").map(Number);
  const isSkipped = isSlow && (slowIndex++ % shares) + 1 !== share;
  return { skip: isSkipped && "slow: scripts/slow-tests runs it" };
}

/** Has the harness do something to the nodes, and returns its answer. */
export async function order(command) {
  const control = connect(Number(process.env.CONTROL_PORT), "127.0.0.1");
  control.write(`${command}\n`);
  return (await text(control)).trim();
}

/** A request of the administrator. A `path` without a leading slash begins with a channel. */
export async function api(method, path, body, status = 200) {
  const [leader] = (await order("urls")).split(",");
  const headers = { authorization: `Bearer ${access.token}`, "content-type": "application/json" };
  const options = { method, headers, ca: readFileSync(access.ca), agent: false };
  const response = await new Promise((resolve, reject) => {
    request(new URL(path, `${leader}/v1/channels/`), options, resolve)
      .on("error", reject)
      .end(body);
  });
  assert.equal(response.statusCode, status);
  return json(response);
}

export async function until(condition) {
  for (const deadline = Date.now() + SOON_MS; !(await condition()); await sleep(20)) assert.ok(Date.now() < deadline);
}

/** A client that begins at the leader, and a new channel with the proxy `p`, whose leases last two seconds. */
export async function setUp(options = {}) {
  const logged = [];
  const client = new Client(await order("urls"), { ...access, log: (message) => logged.push(message), ...options });
  const channel = `c${randomUUID()}`;
  await client.ensureChannel(channel);
  await client.ensureProxy(channel, "p", { qos: { ack_wait: "2s" } });
  return { client, channel, logged };
}

export const events = (values) => [...values].map((data) => ({ data }));

export async function take(stream, count) {
  const items = [];
  while (items.length < count) items.push((await stream.next()).value);
  return items;
}

/** Runs an ES module in a process that ends with the test at the latest. `output` has what it has printed. */
export function runProgram(context, source, { flags = [], ...options } = {}) {
  const child = spawn(process.execPath, [...flags, "--input-type=module", "-e", source], options);
  const program = { child, output: "", ended: once(child, "close") };
  for (const pipe of [child.stdout, child.stderr]) pipe.on("data", (part) => (program.output += part));
  context.after(() => child.kill("SIGKILL"));
  return program;
}

/** The start of a program that has a `client` of the cluster. */
export const WITH_CLIENT = `
import { Client } from "aqueduct-client";
const client = new Client(process.env.NODE_URLS, { token: process.env.TOKEN, ca: process.env.CA_FILE });
`;

/** Holds the event loop, as a computation does. */
export function block(ms) {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** A promise with the function that resolves it. */
export function gate() {
  let open;
  const opened = new Promise((resolve) => (open = resolve));
  return { open, opened };
}
