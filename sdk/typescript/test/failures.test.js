// Lost and endless answers, the reasons of failures, and suspects.

import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, Retry, Snooze } from "aqueduct-client";
import { access, api, events, gate, order, setUp, until } from "./cluster.js";
import { forward, problem, reply, serve } from "./servers.js";

const clientOf = ({ url }) => new Client(url, { token: access.token, log: () => {} });
const bodies = ({ requests }, end) =>
  requests.filter(({ url }) => url.endsWith(end)).map(({ body }) => JSON.parse(body));

test("a lost answer costs no attempt", async (context) => {
  const { client, channel } = await setUp();
  await client.ensureProxy(channel, "q", { qos: { ack_wait: "1h", max_deliveries: 1 } });
  await client.publish(channel, 1);
  const [, follower] = (await order("urls")).split(",");
  let lost;
  const gateway = await serve(context, async (request, response) => {
    if (lost || !request.url.endsWith("/pull")) return forward(follower, request, response);
    [lost] = (await api("POST", `${channel}/proxies/q/pull`, request.body)).deliveries;
    response.destroy();
  });
  const stop = new AbortController();
  void sleep(60_000, undefined, { ref: false }).then(() => stop.abort());
  await clientOf(gateway).work(channel, "q", () => stop.abort(), { signal: stop.signal });
  assert.deepEqual(bodies(gateway, "/settle"), [{ ack: [lost.token] }]);
  assert.ok(bodies(gateway, "/pull")[0].consumer.includes(`-${process.pid}-`));
});

test("each dead letter has its own error", async () => {
  const { client, channel } = await setUp();
  await client.ensureProxy(channel, "q", { qos: { max_deliveries: 1 } });
  const errors = [
    [new RangeError(`no \ud800 mailbox${"x".repeat(2e6)}`), /RangeError: no . mailbox/],
    [new TypeError("fetch failed", { cause: new Error("refused") }), /fetch failed, caused by Error: refused/],
    [{ status: 503 }, /status: 503/],
    [Object.assign(new Error(), { toString: assert.fail }), /cannot be read/],
  ];
  await client.publishBatch(channel, events(errors.keys()));
  await client.work(channel, "q", ({ data }) => Promise.reject(errors[data][0]), { concurrency: 4, untilEmpty: true });
  const letters = (await api("GET", `${channel}.dead/events?from=all`)).events;
  assert.equal(letters.length, errors.length);
  for (const { event, dead_letter } of letters) assert.match(dead_letter.reason, errors[event.data][1]);
});

test("a long reason and a long stack trace are cut between characters, with a mark", async (context) => {
  const { client, channel } = await setUp();
  await client.ensureProxy(channel, "q", { qos: { max_deliveries: 1 } });
  await client.publish(channel, 1);
  const [, follower] = (await order("urls")).split(",");
  const gateway = await serve(context, (request, response) => forward(follower, request, response));
  const error = Object.assign(new Error(), { name: "🦀".repeat(2_000) });
  await clientOf(gateway).work(channel, "q", () => Promise.reject(error), { untilEmpty: true });
  const { reason, stack_trace } = bodies(gateway, "/settle").find((body) => body.reason);
  assert.deepEqual([reason, stack_trace], [`${"🦀".repeat(255)}…`, `${"🦀".repeat(1_023)}…`]);
});

for (const isStopped of [false, true]) {
  test(isStopped ? "a stop releases a suspect that waits" : "a suspect runs alone", async (context) => {
    const waiting = ["before", "suspect", "after"];
    const node = await serve(context, ({ url, body }, response) => {
      if (url.endsWith("/settle"))
        return reply(response, 200, { results: Object.values(JSON.parse(body))[0].map((token) => ({ token })) });
      if (!url.endsWith("/pull"))
        return reply(response, 200, { answered_by: 1, properties: [{ property: "ack_wait", effective: 400 }] });
      if (JSON.parse(body).wait_ms === 0) return reply(response, 200, { deliveries: [] });
      const token = waiting.shift();
      if (token)
        reply(response, 200, {
          deliveries: [{ token, event: { data: token }, body_base64: "", suspect: token === "suspect" }],
        });
    });
    const hasSent = (action, token) => bodies(node, "/settle").some((body) => body[action]?.includes(token));
    const steps = [];
    const first = gate();
    const stop = new AbortController();
    context.after(() => stop.abort());
    async function handle({ data }) {
      steps.push(data);
      await (data === "before" ? first.opened : sleep(100));
      steps.push(data);
      if (data === "after") stop.abort();
    }
    const logged = [];
    const client = new Client(node.url, { token: access.token, log: (message) => logged.push(message) });
    const worker = client.work("c", "p", handle, { concurrency: 8, signal: stop.signal });
    await until(() => hasSent("touch", "suspect") && logged.some((message) => message.includes("jobTimeoutMs")));
    if (isStopped) {
      stop.abort();
      await until(() => hasSent("release", "suspect"));
    }
    first.open();
    await worker;
    assert.deepEqual(
      steps,
      isStopped ? ["before", "before"] : ["before", "before", "suspect", "suspect", "after", "after"],
    );
  });
}

test("the error of a handler decides the delay", async (context) => {
  const { client, channel } = await setUp();
  await client.publishBatch(channel, events([0, 1, 2]));
  const [leader] = (await order("urls")).split(",");
  const gateway = await serve(context, (request, response) => forward(leader, request, response));
  const stop = new AbortController();
  await clientOf(gateway).work(
    channel,
    "p",
    ({ data }) => {
      if (data === 2) stop.abort();
      throw [new Snooze(900_000), new Retry(604_800_000), new Error()][data];
    },
    { signal: stop.signal },
  );
  const delays = bodies(gateway, "/settle")
    .filter(({ nack, snooze }) => nack ?? snooze)
    .map(({ nack, delay_ms, back_off }) => `${nack ? "nack" : "snooze"} ${delay_ms} ${back_off}`);
  assert.deepEqual(
    new Set(delays),
    new Set(["snooze 900000 undefined", "nack 604800000 undefined", "nack undefined true"]),
  );
});

test("a job that asks for too long a pause is given up", async () => {
  const { client, channel } = await setUp();
  const queue = client.queue(`${channel}.jobs`, { keepResults: "1h" });
  const jobs = await queue.enqueueBatch(events([0, 1]));
  const thrown = [new Retry(604_800_001), new Snooze(Infinity)];
  await queue.work(({ data }) => Promise.reject(thrown[data]), { untilEmpty: true });
  for (const job of jobs) {
    await assert.rejects(queue.result(job), { name: "JobFailed", reason: /at most seven days/ });
    assert.equal((await queue.status(job)).attempts, 1);
  }
});

test("an endless answer fails its attempt", async (context) => {
  const part = Buffer.alloc(1 << 20);
  let parts = 0;
  const endless = new Readable({ read: () => endless.push(++parts < 400 ? part : null) });
  const node = await serve(context, (_, response) => {
    if (node.requests.length === 1) endless.pipe(response);
    else reply(response, 200, { accepted: [{ seq: 1, duplicate: false }] });
  });
  assert.equal((await clientOf(node).publish("c", 1)).seq, 1);
  assert.ok(parts > 256 && parts < 400, `${parts} MiB were read`);
});

test("the timeout does not cut the repeat of a partly accepted batch", async () => {
  const { repeat } = await import(new URL("calls.js", import.meta.resolve("aqueduct-client")));
  const nodes = { timeoutMs: 300, addresses: ["a", "b"], slowLookup() {} };
  const results = [{ seq: 1 }, { error: problem("channel_full") }];
  const outcome = { problem: problem("partly_accepted"), status: 504, results, mayHaveEffect: true };
  const latencies = [0];
  const call = repeat(nodes, () => sleep(latencies.pop() ?? 2 * nodes.timeoutMs, outcome));
  await assert.rejects(call, { code: "partly_accepted", results });
});
