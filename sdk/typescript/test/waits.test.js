// The requests of a wait for a result or a subject.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "aqueduct-client";
import { access, order, setUp } from "./cluster.js";
import { forward, serve } from "./servers.js";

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
