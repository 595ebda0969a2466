import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Client, GiveUp, Retry } from "aqueduct-client";
import { access, api, block, events, gate, nightly, order, runProgram, setUp, until, WITH_CLIENT } from "./cluster.js";
import { forward, problem, reply, serve } from "./servers.js";

const settlements = (front) =>
  front.requests.filter(({ url }) => url.endsWith("/settle")).map(({ body }) => JSON.parse(body));

test("while acks are slow, a worker holds twice its concurrency and renews those leases", async (context) => {
  const { client, channel } = await setUp();
  await client.publishBatch(channel, events(Array(20).keys()));
  const [leader] = (await order("urls")).split(",");
  const acks = gate();
  const front = await serve(context, async (request, response) => {
    // A pull that carried the acks would be as slow as they are.
    if (request.body.includes('"settle"')) return reply(response, 400, { error: problem("bad_request") });
    if (request.body.includes('"ack"')) await acks.opened;
    forward(leader, request, response);
  });
  const got = [];
  const slow = new Client(front.url, { ...access, log: () => {} });
  const working = slow.work(channel, "p", ({ data }) => got.push(data), { concurrency: 3, untilEmpty: true });
  await until(() => settlements(front).filter(({ touch }) => touch?.length === 6).length >= 2);
  const heldBack = got.length;
  acks.open();
  await working;
  assert.deepEqual([heldBack, got], [6, [...Array(20).keys()]]);
});

test("settlements share a request only if their action, delay and reason agree", async (context) => {
  const { client, channel } = await setUp();
  await client.publishBatch(channel, events(Array(10).keys()));
  const [leader] = (await order("urls")).split(",");
  const front = await serve(context, (request, response) => forward(leader, request, response));
  const stop = new AbortController();
  const all = gate();
  const handle = async ({ data }) => {
    if (data === 9) all.open(stop.abort());
    await all.opened;
    if (data % 5 > 0) throw [new Retry(60_000), new Retry(70_000), new GiveUp("a"), new GiveUp("b")][(data % 5) - 1];
  };
  await new Client(front.url, { ...access, log: () => {} }).work(channel, "p", handle, {
    concurrency: 10,
    signal: stop.signal,
  });
  const sent = settlements(front).filter(({ touch }) => !touch);
  const summary = sent.map(
    ({ ack, nack, give_up, delay_ms, reason }) => `${(ack ?? nack ?? give_up).length} ${delay_ms ?? reason ?? "ack"}`,
  );
  assert.deepEqual(summary.sort(), ["2 60000", "2 70000", "2 a", "2 ack", "2 b"]);
});

const lastJob = gate();

for (const [when, handle] of Object.entries({
  "at once": () => block(450),
  "before they wait": ({ seq }) => {
    if (seq <= 3) block(1100);
    return seq === 8 ? lastJob.open() : lastJob.opened;
  },
  "after a timer": () => setTimeout(100).then(() => block(450)),
})) {
  test(
    `short jobs keep their leases although they block the event loop ${when}`,
    nightly(when !== "at once"),
    async () => {
      const { client, channel, logged } = await setUp();
      // An event whose lease ends becomes a dead letter. The first renewal of an exclusive worker needs a new connection.
      await client.ensureProxy(channel, "q", { qos: { ack_wait: "2s", max_deliveries: 1, exclusive_consumer: true } });
      await client.publishBatch(channel, events(Array(8).keys()));
      await client.work(channel, "q", handle, { concurrency: 8, untilEmpty: true });
      const { acked, dead_lettered } = await api("GET", `${channel}/proxies/q`);
      assert.deepEqual([acked, dead_lettered, logged], [8, 0, []]);
    },
  );
}

test("a job that blocks the event loop for several lease times keeps its lease", async () => {
  const { client, channel, logged } = await setUp();
  await client.ensureProxy(channel, "p", { qos: { max_deliveries: 1 }, update: true });
  await client.publish(channel, 1);
  await client.work(channel, "p", () => block(5000), { untilEmpty: true });
  const { acked, dead_lettered } = await api("GET", `${channel}/proxies/p`);
  assert.deepEqual([acked, dead_lettered, logged], [1, 0, []]);
});

test("a job that blocks the event loop for ever loses its lease after its time limit", async (context) => {
  const { client, channel } = await setUp();
  await client.ensureProxy(channel, "p", { qos: { max_deliveries: 1 }, update: true });
  await client.publish(channel, 1);
  const hang = "() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0)";
  const source = `${WITH_CLIENT} await client.work("${channel}", "p", ${hang}, { jobTimeoutMs: 2000 });`;
  const { child } = runProgram(context, source);
  await until(async () => (await api("GET", `${channel}/proxies/p`)).dead_lettered === 1);
  assert.equal(child.exitCode, null);
});

test("a job that exceeds its time limit fails, frees its slot and is told", async () => {
  const { client, channel, logged } = await setUp();
  await client.ensureProxy(channel, "p", { qos: { redelivery_delay: "10ms" }, update: true });
  await client.publish(channel, 1);
  const signals = [];
  const end = gate();
  const handle = ({ signal }) => signals.push(signal) === 1 && end.opened.then(() => signal.throwIfAborted());
  await client.work(channel, "p", handle, { jobTimeoutMs: 200, untilEmpty: true });
  assert.deepEqual(
    signals.map((signal) => signal.reason?.name),
    ["TimeoutError", undefined],
  );
  assert.match(logged.join(), /delivery 1 of event 1 .* still runs/);
  end.open();
  await until(() => /has thrown after its time limit/.test(logged.join()));
});

test("a worker pulls no more while 100 handlers run beyond their time limit", nightly(), async () => {
  const { client, channel, logged } = await setUp();
  await client.ensureProxy(channel, "p", { qos: { max_deliveries: 1 }, update: true });
  await client.publishBatch(channel, events(Array(101).keys()));
  const end = gate();
  let started = 0;
  const working = client.work(channel, "p", () => ++started <= 100 && end.opened, {
    jobTimeoutMs: 1,
    untilEmpty: true,
  });
  await until(async () => (await api("GET", `${channel}/proxies/p`)).dead_lettered === 100);
  const backlog = await client.backlog(channel, "p");
  end.open();
  await working;
  assert.deepEqual([backlog, started], [{ ready: 1, leased: 0, delayed: 0 }, 101]);
  assert.match(logged.join(), /pulls no more/);
});

test("untilEmpty waits for delayed events, retries and the leases of others", async () => {
  const { client, channel } = await setUp();
  await client.publishBatch(channel, [
    { data: "leased" },
    { data: "retried" },
    { data: "later", at: new Date(Date.now() + 500) },
  ]);
  await api("POST", `${channel}/proxies/p/pull`, '{"max": 1, "wait_ms": 20000, "lease_ms": 1000}');
  const done = [];
  const handle = ({ data, delivery }) =>
    data === "retried" && delivery === 1 ? Promise.reject(new Retry(300)) : done.push(data);
  await client.work(channel, "p", handle, { untilEmpty: true });
  assert.deepEqual(done.sort(), ["later", "leased", "retried"]);
});

test("a handler that returns a generator ends the worker, and its job is released", async () => {
  const { client, channel } = await setUp();
  await client.ensureProxy(channel, "p", { qos: { ack_wait: "1m", max_deliveries: 1 }, update: true });
  await client.publishBatch(channel, events([1, 2]));
  await assert.rejects(
    client.work(channel, "p", () => (function* () {})()),
    /generator/,
  );
  assert.deepEqual(await client.backlog(channel, "p"), { ready: 2, leased: 0, delayed: 0 });
  const compiled = { next() {}, throw() {}, [Symbol.asyncIterator]() {} };
  await assert.rejects(
    client.work(channel, "p", () => compiled, { untilEmpty: true }),
    /generator/,
  );
  assert.deepEqual(await client.backlog(channel, "p"), { ready: 2, leased: 0, delayed: 0 });
});

for (const [how, log] of Object.entries({ throws: () => assert.fail(), rejects: async () => assert.fail() })) {
  test(`a log that ${how} changes no verdict, and the console gets the message`, async (context) => {
    const warn = context.mock.method(console, "warn", () => {});
    const { client, channel } = await setUp({ log });
    await client.publishBatch(channel, events([1, 2]));
    await client.work(channel, "p", ({ data }) => data === 1 && Promise.reject(new GiveUp("why")), {
      untilEmpty: true,
    });
    const { acked, dead_lettered } = await api("GET", `${channel}/proxies/p`);
    assert.deepEqual([acked, dead_lettered], [1, 1]);
    assert.ok(warn.mock.calls.some((call) => /given up/.test(call.arguments[1])));
  });
}

test("many workers and streams cause no warning, and the program's own signal handler still runs", async (context) => {
  const { channel } = await setUp();
  const program = runProgram(
    context,
    `${WITH_CLIENT}
    const stop = new AbortController();
    const { signal } = stop;
    process.on("SIGTERM", () => stop.abort());
    const work = (options) => client.work("${channel}", "p", () => {}, options);
    await Promise.all(Array.from({ length: 12 }, () => [work(), work({ signal }), client.stream("${channel}", { signal }).next()]).flat());
    console.log(process.listenerCount("SIGTERM"), process.listenerCount("SIGINT"));`,
  );
  await until(async () => (await api("GET", `${channel}/proxies/p`)).clients >= 24);
  program.child.kill("SIGTERM");
  assert.deepEqual([await program.ended, program.output], [[0, null], "1 0\n"]);
});
