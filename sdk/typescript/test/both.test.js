// Each test runs against MemoryClient and against the cluster, so that the two stay alike.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Client, GiveUp, makeDelivery, Retry, Snooze } from "aqueduct-client";
import { MemoryClient } from "aqueduct-client/testing";
import { access, events, gate, until } from "./cluster.js";

const CLIENTS = {
  "in memory": (log) => new MemoryClient({ log }),
  "on a cluster": (log) => new Client(process.env.NODE_URLS, { ...access, log }),
};
const DAY_MS = 86_400_000;
const soon = { waitMs: 60_000 };

/** `queue` makes a channel with the proxy `p`, and `drain` works until that is empty. */
function testBoth(name, check) {
  for (const [where, connect] of Object.entries(CLIENTS)) {
    test(`${name}, ${where}`, async () => {
      const logged = [];
      const client = connect((message, cause, job) => logged.push({ message, cause, job }));
      async function queue(qos) {
        const channel = `c${randomUUID()}`;
        await client.ensureChannel(channel, { qos });
        await client.ensureProxy(channel, "p");
        return channel;
      }
      const drain = (channel, handler, options) => client.work(channel, "p", handler, { untilEmpty: true, ...options });
      await check({ client, logged, queue, drain });
    });
  }
}

testBoth("data and results keep their form", async ({ client, queue, drain }) => {
  const [channel, results] = [await queue(), await queue({ keep_last: true })];
  const sent = [{ n: 2n ** 70n }, "é", Buffer.from([255]), null, 0, ""];
  const jobs = await client.publishBatch(channel, events([...sent, undefined, [new Date(0)]]));
  await assert.rejects(client.result(results, jobs[0]), { name: "TimeoutError" });
  const waiting = client.result(results, jobs[1].id, soon);
  const bodies = [];
  await drain(channel, ({ data, body }) => bodies.push(body.length) && data, { results, concurrency: 8 });
  assert.deepEqual(await Promise.all(jobs.map((job) => client.result(results, job))), [
    ...sent,
    null,
    ["1970-01-01T00:00:00.000Z"],
  ]);
  assert.deepEqual([await waiting, bodies], ["é", [28, 2, 1, 4, 1, 0, 0, 28]]);
});

testBoth(
  "each type has its handler, and a caller learns of each kind of failure",
  async ({ client, queue, drain, logged }) => {
    const [channel, results] = [
      await queue({ max_deliveries: 2, redelivery_delay: "10ms" }),
      await queue({ keep_last: true }),
    ];
    const handlers = {
      flaky: ({ delivery, maybeRedelivered }) => (delivery === 1 ? Promise.reject(new Retry(1)) : maybeRedelivered),
      broken: () => Promise.reject(new RangeError("no card")),
      hopeless: () => Promise.reject(new GiveUp("no account")),
      odd: () => new Map(),
      stray: (job) => job.publish("no-such-channel", 1),
    };
    await client.publishBatch(
      channel,
      [...Object.keys(handlers), "toString"].map((type) => ({ data: 1, type, id: type })),
    );
    await drain(channel, handlers, { results, concurrency: 8 });
    assert.equal(await client.result(results, "flaky"), true);
    for (const [id, reason] of Object.entries({
      broken: "max deliveries (2) reached: RangeError: no card",
      hopeless: "terminated by consumer: no account",
      odd: /result could not be stored.*JSON has no Map/,
      stray: /no channel 'no-such-channel'/,
      toString: /no handler for the type 'toString'; this worker has 'flaky', 'broken'/,
    })) {
      await assert.rejects(client.result(results, id), { name: "JobFailed", id, reason });
    }
    const fields = logged.filter(({ cause }) => cause instanceof RangeError).map(({ job }) => job);
    assert.deepEqual(
      fields,
      [1, 2].map((attempt) => ({ channel, proxy: "p", type: "broken", id: "broken", attempt, seq: 2 })),
    );
  },
);

testBoth("a caller learns of a failure that no worker has written", async ({ client, queue, drain }) => {
  const [channel, results] = [await queue(), await queue({ keep_last: true })];
  const dead = await client.publish(channel, 1);
  await drain(channel, () => Promise.reject(new GiveUp("why")));
  await assert.rejects(client.result(results, dead), { reason: "terminated by consumer: why" });
  await assert.rejects(client.result(results, dead.id, { channel, proxy: "p" }), { name: "JobFailed" });
  await assert.rejects(client.result(results, await client.publish(channel, 2, { expiresInMs: 1 }), soon), {
    reason: /expired/,
  });
});

testBoth("a snooze is no failed attempt", async ({ client, queue, drain, logged }) => {
  const [channel, results] = [
    await queue({ max_deliveries: 2, redelivery_delay: "10ms" }),
    await queue({ keep_last: true }),
  ];
  const job = await client.publish(channel, 1);
  const thrown = [new Snooze(10), new Snooze(10), new Error()];
  await drain(channel, ({ delivery }) => (delivery <= 3 ? Promise.reject(thrown[delivery - 1]) : delivery), {
    results,
  });
  assert.equal(await client.result(results, job), 4);
  assert.deepEqual([(await client.backlog(results, "p")).ready, logged.filter(({ job }) => job).length], [1, 1]);
});

testBoth("a snooze, a retry and a back-off can last for days", async ({ client, queue, logged }) => {
  const channel = await queue({ redelivery_delay: "1d", redelivery_delay_max: "7d" });
  await client.publishBatch(channel, events([0, 1, 2]));
  const stop = new AbortController();
  await client.work(
    channel,
    "p",
    ({ data }) => {
      if (data === 2) stop.abort();
      throw [new Snooze(7 * DAY_MS), new Retry(7 * DAY_MS), new Error()][data];
    },
    { signal: stop.signal },
  );
  await until(async () => (await client.backlog(channel, "p")).delayed === 3);
  assert.deepEqual(
    logged.filter(({ message }) => message.includes("longest delay")),
    [],
  );
});

testBoth("a free slot goes to the first source that has an event", async ({ client, queue }) => {
  const [urgent, bulk] = [await queue(), await queue()];
  await client.publishBatch(bulk, events(["b1", "b2"]));
  await client.publishBatch(urgent, events(["u1", "u2"]));
  const done = [];
  const handle = ({ data }) => done.push(data) && data === "b1" && client.publish(urgent, "u3");
  await client.workMany(
    [
      [urgent, "p", handle],
      [bulk, "p", { event: handle }],
    ],
    { untilEmpty: true },
  );
  assert.deepEqual(done, ["u1", "u2", "b1", "u3", "b2"]);
});

testBoth("sources share the slots, and a stop releases what has not started", async ({ client, queue }) => {
  const channels = [await queue(), await queue()];
  const [started, end, stop] = [[], gate(), new AbortController()];
  const handle = ({ data }) => started.push(data) && end.opened;
  const working = client.workMany(
    channels.map((channel) => [channel, "p", handle]),
    { concurrency: 2, signal: stop.signal },
  );
  await client.publishBatch(channels[1], events([1, 2, 3]));
  await until(() => started.length === 2);
  await client.publish(channels[0], 4);
  stop.abort();
  end.open();
  await working;
  assert.deepEqual(started, [1, 2]);
  for (const channel of channels) await until(async () => (await client.backlog(channel, "p")).ready === 1);
});

testBoth("middleware wraps each job, which has a context of its own", async ({ client, queue, drain }) => {
  const [channel, results] = [await queue(), await queue({ keep_last: true })];
  const jobs = await client.publishBatch(channel, events("abc"));
  const store = new AsyncLocalStorage();
  async function outer(job, next) {
    const before = store.getStore();
    store.enterWith(job.data);
    return `${before} ${await next()}`;
  }
  const middleware = [outer, async (job, next) => `(${await next(job)})`];
  await store.run("worker", () =>
    drain(channel, () => setImmediate().then(() => store.getStore()), { results, middleware, concurrency: 2 }),
  );
  assert.deepEqual(await Promise.all(jobs.map((job) => client.result(results, job))), [
    "worker (a)",
    "worker (b)",
    "worker (c)",
  ]);
});

testBoth("a middleware that does not await the handler loses no failure", async ({ client, queue, drain }) => {
  const [channel, results] = [await queue(), await queue({ keep_last: true })];
  const job = await client.publish(channel, 1);
  await drain(channel, () => Promise.reject(new GiveUp("why")), {
    results,
    middleware: [(_, next) => next() && setImmediate()],
  });
  await assert.rejects(client.result(results, job), { reason: /why/ });
});

testBoth("a key waits for its rate and holds up no other", async ({ client }) => {
  const name = `c${randomUUID()}`;
  const queue = client.queue(name, { qos: { rate_limit_per_key: "120/min" } });
  for (const key of "aab") await queue.enqueue(key, { key });
  const done = [];
  await queue.work(({ data }) => void done.push(data), { untilEmpty: true });
  assert.deepEqual(done, ["a", "b", "a"]);
  await client.ensureProxy(name, "workers", { qos: { rate_limit_per_key: "120/m" } });
  const tooSlow = client.ensureProxy(name, "slow", { qos: { rate_limit_per_key: "10/h" } });
  await assert.rejects(tooSlow, /between 1\/m and 100\/s/);
});

testBoth("priorities and keys decide the order", async ({ client, queue }) => {
  const channel = await queue({ order_policy: "priority", order_by_key: true });
  await client.publishBatch(channel, [
    { data: "a1", key: "a", priority: 1 },
    { data: "a2", key: "a", priority: 9 },
    { data: "b", priority: 5 },
  ]);
  await client.publish(channel, "later", { key: "a", priority: 99, delayMs: DAY_MS });
  const [done, stop] = [[], new AbortController()];
  await client.work(
    channel,
    "p",
    ({ data }) => {
      if (done.push(data) === 1) throw new Retry(50);
      if (done.length === 4) stop.abort();
    },
    { signal: stop.signal },
  );
  assert.deepEqual([done[0], done.filter((data) => data !== "b")], ["a2", ["a2", "a2", "a1"]]);
});

testBoth(
  "a proxy gets the types from its start on, without duplicates and refused transactions",
  async ({ client, queue }) => {
    const channel = await queue({ dedup_window: "1h" });
    await client.publishBatch(
      channel,
      ["mail.a", "mail.b", "mailer", "shop::mail.c"].map((type) => ({ data: 1, type, id: type })),
    );
    const repeat = await client.publish(channel, 1, { id: "mail.b", type: "mail.b" });
    assert.deepEqual(repeat, { id: "mail.b", seq: 2, duplicate: true });
    await assert.rejects(
      client.transact([
        { channel, data: 1, type: "mail.d" },
        { channel: "no-such-channel", data: 1 },
      ]),
      { code: "unknown_channel" },
    );
    await client.transact([{ channel, data: 1, type: "mail.e" }]);
    await client.ensureProxy(channel, "q", { start: 2, types: "mail.*" });
    const done = [];
    await client.work(channel, "q", ({ type }) => done.push(type), { untilEmpty: true });
    assert.deepEqual(done, ["mail.b", "shop::mail.c", "mail.e"]);
  },
);

testBoth("wrong calls are refused", async ({ client, queue, drain }) => {
  const channel = await queue({ ack_wait: "1m" });
  await client.ensureChannel(channel, { qos: { ack_wait: "60s" } });
  await client.ensureProxy(channel, "p", { qos: { max_deliveries: 2 }, types: "a", update: true });
  for (const [code, call] of [
    ["channel_exists", () => client.ensureChannel(channel, { qos: { ack_wait: "2m" } })],
    ["proxy_exists", () => client.ensureProxy(channel, "p", { qos: { max_deliveries: 3 } })],
    ["proxy_exists", () => client.ensureProxy(channel, "p", { types: "b" })],
    ["invalid_qos", () => client.ensureProxy(channel, "q", { qos: { keep_last: true } })],
    ["invalid_qos", () => client.ensureProxy(channel, "q", { qos: { ack_wait: "soon" } })],
    [
      "unknown_proxy",
      () =>
        client.workMany([
          [channel, "p", () => {}],
          [channel, "q", () => {}],
        ]),
    ],
    ["unknown_channel", () => drain(channel, () => {}, { results: "no-such-channel" })],
    ["bad_request", () => drain(channel, () => {}, { results: "default" })],
    ["bad_request", () => client.result(channel, "id")],
    ["bad_request", () => client.ensureChannel("a b")],
    ["bad_request", () => client.publish(channel, 1, { attributes: { userId: 1 } })],
    ["bad_request", () => client.publish(channel, 1, { attributes: { n: 1.5 } })],
    ["bad_request", () => client.publish(channel, 1, { subject: "" })],
    ["bad_request", () => client.publish(channel, 1, { priority: 40_000 })],
    ["event_too_large", () => client.publish(channel, "x".repeat(2 ** 20 + 1))],
  ]) {
    await assert.rejects(call, { code }, String(call));
  }
});

testBoth(
  "options in place of data, and a publish on a hand-made delivery, are pointed out",
  async ({ client, queue, drain, logged }) => {
    const channel = await queue();
    for (const data of [{ delayMs: 5 }, { type: "a", data: 1 }, { id: 7, type: "book" }, { delayMs: 5, to: "a" }])
      await client.publish(channel, data);
    await assert.rejects(client.publish(channel, { data: 1, delayMs: 5 }), /like options \(data, delayMs\)/);
    const errors = new Set();
    await drain(channel, ({ data }) => {
      try {
        makeDelivery(data).publish("during", 1);
      } catch (error) {
        errors.add(error.message.split(",")[0]);
      }
    });
    assert.deepEqual([...errors], ["no worker would send the event for 'during'"]);
    makeDelivery(1).publish("after", 1);
    const warnings = logged.flatMap(({ message }) => /like options \(.*\)/.exec(message) ?? []);
    assert.deepEqual(warnings, ["like options (delayMs)", "like options (type, data)"]);
  },
);
