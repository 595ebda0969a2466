// What only MemoryClient does. See also both.test.js.

import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryClient } from "aqueduct-client/testing";

const HOUR_MS = 3_600_000;
const fail = () => Promise.reject(new Error("down"));

async function withProxy(qos) {
  const client = new MemoryClient({ log: () => {} });
  await client.ensureProxy("default", "p", { qos });
  return client;
}

test("untilEmpty skips delays and retries, and each attempt gets the data as it was published", async () => {
  const client = await withProxy({ max_deliveries: 3, redelivery_delay: "1d" });
  await client.publish("default", [1], { delayMs: HOUR_MS });
  const seen = [];
  await client.work("default", "p", ({ data }) => seen.push(data.pop()) && fail(), { untilEmpty: true });
  const [event] = client.events("default");
  assert.deepEqual([seen, event.data], [[1, 1, 1], [1]]);
  assert.deepEqual(client.deadLetters("default"), [
    { event, proxy: "p", reason: "max deliveries (3) reached: Error: down" },
  ]);
});

test("advance ends a back-off that doubles up to its limit", async () => {
  const client = await withProxy({ redelivery_delay: "1h", redelivery_delay_max: "3h" });
  await client.publish("default", 1);
  for (const hours of [1, 2, 3, 3]) {
    const stop = new AbortController();
    await client.work("default", "p", () => fail(stop.abort()), { signal: stop.signal });
    client.advance((hours - 0.25) * HOUR_MS);
    assert.equal((await client.backlog("default", "p")).delayed, 1);
    client.advance(0.25 * HOUR_MS);
    assert.equal((await client.backlog("default", "p")).ready, 1);
  }
});

test("a job has 25 attempts by default", async () => {
  const client = await withProxy();
  await client.publish("default", 1);
  await client.work("default", "p", fail, { untilEmpty: true });
  assert.match(client.deadLetters("default")[0].reason, /^max deliveries \(25\)/);
});

test("a job that fails for ever ends the worker with its reason", async () => {
  const client = await withProxy({ order_by_key: true });
  await client.publish("default", 1);
  await assert.rejects(client.work("default", "p", fail, { untilEmpty: true }), /over 100 times \(Error: down\)/);
});

test("MemoryClient refuses what it lacks", async () => {
  const client = await withProxy();
  for (const call of [
    () => client.ensureProxy("default", "q", { filter: "data.n > 1" }),
    () => client.ensureProxy("default", "q", { qos: { rate_limit: 1 } }),
    () => client.ensureProxy("default.dead", "q"),
    () => client.ensureSchedule("default", "s", "@daily"),
    () => client.cancel("default", "s"),
    () => client.subjects("default").next(),
    () => client.stream("default").next(),
    () => client.transact([], { id: "t" }),
  ]) {
    await assert.rejects(call, /MemoryClient does not support/, String(call));
  }
});

test("wrong handlers, sources and middleware are refused at the call", async () => {
  const client = await withProxy();
  const source = ["default", "p", fail];
  await assert.rejects(client.work("default", "p", { mail: undefined }), /handler of 'mail' must be a function/);
  await assert.rejects(client.work(...source, { middleware: fail }), /must be an array/);
  await assert.rejects(client.work(...source, { results: "default" }), /a channel of their own/);
  await assert.rejects(client.workMany(source), /each as \[channel, proxy, handler\]/);
  await assert.rejects(client.workMany([source, source]), /listed twice/);
});

test("a proxy starts at a time or with the last events", async () => {
  const client = new MemoryClient();
  for (const data of "abc") {
    client.advance(HOUR_MS);
    await client.publish("default", data);
  }
  for (const [start, expected] of [
    ["-90m", "bc"],
    ["last:1", "c"],
    ["last:9", "abc"],
    ["last:0", ""],
  ]) {
    let got = "";
    const name = "p" + start.replace(":", "");
    await client.ensureProxy("default", name, { start });
    await client.work("default", name, ({ data }) => void (got += data), { untilEmpty: true });
    assert.equal(got, expected);
  }
  const [first, second] = client.events("default");
  assert.equal(Math.round((second.acceptedAt - first.acceptedAt) / HOUR_MS), 1);
});
