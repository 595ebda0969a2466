// The requests of a wait for a result or a subject.

import assert from "node:assert/strict";
import { test } from "node:test";
import { clearInterval, setInterval } from "node:timers";
import { Client, JobFailed } from "aqueduct-client";
import { access, order, setUp } from "./cluster.js";
import { forward, problem, reply, serve } from "./servers.js";

test("waits leave a node that hangs after six seconds", async (context) => {
  const { client, channel } = await setUp();
  const name = `${channel}q`;
  const options = { keepResults: "1d" };
  const job = await client.queue(name, options).enqueue(7);
  await client.queue(name, options).work(({ data }) => data, { untilEmpty: true });
  const [leader] = (await order("urls")).split(",");
  const hung = await serve(context, (request, response) => {
    if (!request.url.includes("wait_ms")) forward(leader, request, response);
  });
  const atHung = () => new Client([hung.url, leader], { ...access, log() {} });
  const began = Date.now();
  const [result, event] = await Promise.all([
    atHung().queue(name, options).result(job, { waitMs: 60_000 }),
    atHung().last(`${name}.results`, job.id, { waitMs: 60_000 }),
  ]);
  assert.ok(Date.now() - began < 7_500);
  assert.deepEqual([result, event.data], [7, 7]);
  assert.equal(hung.requests.filter(({ url }) => url.includes("wait_ms")).length, 2);
});

const EVENT = { seq: 1, accepted_us: 1, event: { specversion: "1.0", id: "a", source: "s", type: "t", data: 7 } };
const quiet = { log() {} };

function beat(response) {
  if (!response.headersSent) response.writeHead(200, { "preference-applied": "keep-waiting=60000" });
  response.write("\n");
  return response;
}

test("heartbeats keep a wait alive beyond the client's timeout", async (context) => {
  const node = await serve(context, (_, response) => {
    let left = 10;
    const timer = setInterval(() => (--left > 0 ? beat(response) : response.end(JSON.stringify(EVENT))), 500);
    response.on("close", () => clearInterval(timer));
  });
  const client = new Client([node.url], { ...quiet, timeoutMs: 4_000 });
  assert.equal((await client.last("c", "a", { waitMs: Infinity })).data, 7);
  assert.deepEqual(
    node.requests.map(({ headers }) => headers.prefer),
    ["keep-waiting=60000"],
  );
});

test("a wait leaves a node six seconds after its last heartbeat", async (context) => {
  const hung = await serve(context, (_, response) => beat(response));
  const healthy = await serve(context, (_, response) => reply(response, 200, EVENT));
  const began = Date.now();
  assert.equal((await new Client([hung.url, healthy.url], quiet).last("c", "a", { waitMs: 60_000 })).data, 7);
  assert.ok(Date.now() - began < 7_500);
});

test("a wait asks the same node again after null, or after an answer without heartbeats", async (context) => {
  const answers = [
    (response) => beat(response).end("null\n"),
    (response) => reply(response, 404, { error: problem("not_found") }),
    (response) => reply(response, 200, EVENT),
  ];
  const node = await serve(context, (_, response) => answers.shift()(response));
  const other = await serve(context, (_, response) => reply(response, 200, EVENT));
  assert.equal((await new Client([node.url, other.url], quiet).last("c", "a", { waitMs: 60_000 })).data, 7);
  assert.deepEqual(answers, []);
});

test("a wait on the status ends with a result that another has stored", async (context) => {
  const { client, channel } = await setUp();
  const name = `${channel}q`;
  const job = await client.queue(name, { keepResults: "1d" }).enqueue(7);
  const [leader] = (await order("urls")).split(",");
  const gateway = await serve(context, async (request, response) => {
    forward(leader, request, response);
    if (!request.url.includes("/jobs/status")) return;
    await client.publish(`${name}.results`, 8, { type: "aqueduct.result", subject: job.id });
  });
  const began = Date.now();
  const options = { waitMs: 60_000, channel: name };
  assert.equal(await new Client([gateway.url], access).result(`${name}.results`, job, options), 8);
  assert.ok(Date.now() - began < 30_000);
});

test("a wait for a result learns of a cancellation from the job's status", async (context) => {
  const { client, channel } = await setUp();
  const name = `${channel}q`;
  const queue = client.queue(name, { keepResults: "1d" });
  const job = await queue.enqueue(7);
  const [leader] = (await order("urls")).split(",");
  const gateway = await serve(context, async (request, response) => {
    forward(leader, request, response);
    if (request.url.includes("/jobs/status")) await queue.cancel(job);
  });
  const waiting = new Client([gateway.url], access).result(`${name}.results`, job, { waitMs: 60_000, channel: name });
  await assert.rejects(waiting, JobFailed);
});
