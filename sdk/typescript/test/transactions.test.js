// A handler's events are accepted with its acknowledgement, or not at all.

import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { Client, GiveUp, makeDelivery } from "aqueduct-client";
import { access, api, events, gate, nightly, order, setUp, until } from "./cluster.js";
import { forward, problem, reply, serve } from "./servers.js";

const range = (count) => [...Array(count).keys()];
const stored = async (channel) =>
  (await api("GET", `${channel}/events?max=1000`)).events.map(({ event }) => event.data).sort((a, b) => a - b);
const deadLetters = async (channel) => JSON.stringify(await api("GET", `${channel}.dead/events`));
const isTransaction = (request) => request.url === "/v1/transactions";

/** Like `setUp`, with jobs, and a second channel without deduplication. */
async function setUpJobs(count, qos, options) {
  const made = await setUp(options);
  const out = `${made.channel}-out`;
  await made.client.ensureChannel(out, { qos: { dedup_window: 0, ...qos } });
  await made.client.ensureProxy(out, "p");
  await made.client.publishBatch(made.channel, events(range(count)));
  const [leader] = (await order("urls")).split(",");
  return { ...made, out, leader };
}

for (const fault of ["kill", "pause"]) {
  const options = { timeout: 30_000, ...nightly(fault === "pause") };
  test(`each job has one result after a ${fault} of the leader`, options, async (context) => {
    const { client, channel, out } = await setUpJobs(100, { keep_last: true }, { timeoutMs: 12_000 });
    const caller = new Client(await order("urls"), { ...access, timeoutMs: 12_000, log() {} });
    const { signal } = context;
    context.after(() => order("resume"));
    const handle = async ({ data, delivery, publish }) => {
      publish(out, data, { subject: `job-${data}` });
      if (data === 30 && delivery === 1) await order(fault);
    };
    const [result] = await Promise.all([
      caller.last(out, "job-30", { waitMs: Infinity, signal }),
      client.work(channel, "p", handle, { concurrency: 8, untilEmpty: true, signal }),
    ]);
    await order("resume");
    assert.equal(result.data, 30);
    assert.deepEqual(await stored(out), range(100));
  });
}

test("jobs share transactions, and a lost answer is repeated under its id", async (context) => {
  const { channel, out, leader } = await setUpJobs(64);
  const { url, requests } = await serve(context, (request, response) => {
    const lost = Object.assign(new PassThrough(), { writeHead: () => response.destroy() && lost });
    forward(leader, request, request === requests.find(isTransaction) ? lost : response);
  });
  const logged = [];
  const client = new Client(url, {
    token: access.token,
    toJson: (set) => [...set][0],
    log: (message) => logged.push(message),
  });
  await client.work(channel, "p", (job) => job.publish(out, new Set([job.data])), {
    concurrency: 64,
    untilEmpty: true,
  });
  const [first, second, ...others] = requests.filter(isTransaction);
  assert.equal(first.body, second.body);
  assert.ok(others.length < 16);
  assert.deepEqual(await stored(out), range(64));
  assert.doesNotMatch(logged.join(), /no longer/);
});

test("a job that fails, times out or is refused publishes nothing, and fails alone", async () => {
  const { client, channel, out } = await setUpJobs(6);
  await client.ensureProxy(channel, "p", { qos: { max_deliveries: 1 }, update: true });
  let ended;
  const handle = (job) => {
    ended = job;
    job.publish(out, job.data);
    if (job.data === 1) return new Promise(() => {});
    if (job.data === 2) throw new GiveUp();
    if (job.data === 4) job.publish("missing", 0);
  };
  await client.work(channel, "p", handle, { concurrency: 6, untilEmpty: true, jobTimeoutMs: 50 });
  assert.deepEqual(await stored(out), [0, 3, 5]);
  assert.deepEqual(await stored(`${channel}.dead`), [1, 2, 4]);
  assert.match(await deadLetters(channel), /publish\[1\]: /);
  assert.throws(() => ended.publish(out, 0), /has ended/);
});

test("the later of two workers publishes nothing, and does not fail", async () => {
  const { client, channel, out, logged } = await setUpJobs(1);
  const [{ token }] = (await api("POST", `${channel}/proxies/p/pull`, '{"lease_ms": 200, "wait_ms": 5000}')).deliveries;
  const handle = async (job) => {
    job.publish(out, "later");
    await client.transact([{ channel: out, data: "first" }], { ack: [{ channel, proxy: "p", token }] });
  };
  await client.work(channel, "p", handle, { untilEmpty: true });
  assert.deepEqual(await stored(out), ["first"]);
  assert.match(logged.join(), /no longer this worker's/);
  assert.doesNotMatch(logged.join(), /failed/);
});

test("two deliveries of one event to one worker have one result", async (context) => {
  const { client, channel, out, leader } = await setUpJobs(1);
  await client.ensureProxy(channel, "p", { qos: { ack_wait: "300ms" }, update: true });
  const { url, requests } = await serve(context, (request, response) =>
    request.body.includes('"touch"') ? reply(response, 502, {}) : forward(leader, request, response),
  );
  const repeated = gate();
  const handle = (job) => {
    job.publish(out, 0);
    if (job.delivery > 1) repeated.open();
    return repeated.opened;
  };
  await new Client(url, { token: access.token, log() {} }).work(channel, "p", handle, {
    concurrency: 2,
    untilEmpty: true,
  });
  assert.deepEqual(await stored(out), [0]);
  assert.ok(requests.filter(isTransaction).every(({ body }) => JSON.parse(body).ack.length === 1));
});

test("a job keeps its lease while a channel is full, and delays no other", nightly(), async (context) => {
  const { client, channel, out, leader, logged } = await setUpJobs(2, { max_queue_length: 1 });
  await client.ensureProxy(channel, "p", { qos: { max_deliveries: 1 }, update: true });
  await client.publish(out, 1);
  const { url, requests } = await serve(context, (request, response) => forward(leader, request, response));
  const attempts = [];
  const handle = (job) => {
    attempts.push(job.delivery);
    job.publish(job.data === 0 ? out : "default", 2);
  };
  const stop = new AbortController();
  context.after(() => stop.abort());
  const first = new Client(url, { token: access.token, timeoutMs: 2_000, log() {} }).work(channel, "p", handle, {
    concurrency: 2,
    signal: stop.signal,
  });
  await until(() => requests.filter(({ body }) => body.includes('"touch"')).length > 4);
  assert.deepEqual(await client.backlog(channel, "p"), { ready: 0, leased: 1, delayed: 0 });
  stop.abort();
  await first;
  assert.deepEqual(await client.backlog(channel, "p"), { ready: 1, leased: 0, delayed: 0 });

  const second = client.work(channel, "p", handle, { untilEmpty: true, signal: context.signal });
  await until(() => logged.join().includes("trying again"));
  await Promise.all([second, client.work(out, "p", () => {}, { untilEmpty: true })]);
  assert.deepEqual(await stored(out), [1, 2]);
  assert.deepEqual(attempts, [1, 1, 2]);
});

test("a job that is given back does not go to the cancelled pull", nightly(), async (context) => {
  const { client, channel, out, leader } = await setUpJobs(1, { max_queue_length: 1 });
  await client.ensureProxy(channel, "p", { qos: { ack_wait: "1m" }, update: true });
  await client.publish(out, 1);
  const { url, requests } = await serve(context, (request, response) =>
    forward(leader, request, response, { passesClose: false }),
  );
  const stop = new AbortController();
  context.after(() => stop.abort());
  const own = new Client(url, { token: access.token, timeoutMs: 4_000, log() {} });
  const worker = own.work(channel, "p", (job) => job.publish(out, 2), { concurrency: 2, signal: stop.signal });
  await until(() => requests.filter((request) => request.url.endsWith("/pull")).length > 3);
  stop.abort();
  await worker;
  assert.deepEqual(await client.backlog(channel, "p"), { ready: 1, leased: 0, delayed: 0 });
});

test("a batch is accepted whole and once", async () => {
  const { client, channel, out } = await setUpJobs(1);
  const batch = [
    { channel, data: 1 },
    { channel: out, data: 2, id: "b" },
  ];
  await assert.rejects(client.transact([...batch, { channel: "missing", data: 3 }]), {
    code: "unknown_channel",
    message: /publish\[2\]/,
  });
  assert.deepEqual(await stored(out), []);
  assert.deepEqual(await client.transact([], { ack: null, id: null }), []);
  await assert.rejects(client.transact([{ channel }]), /publish\[0\]/);
  const first = await client.transact(batch, { id: channel });
  assert.deepEqual([first[0].duplicate, first[1].id], [false, "b"]);
  assert.deepEqual(
    await client.transact(batch, { id: channel }),
    first.map((one) => ({ ...one, duplicate: true })),
  );
  assert.deepEqual([await stored(channel), await stored(out)], [[0, 1], [2]]);
});

test("a repeat reports the stored id, or none", async () => {
  const { client, channel } = await setUp();
  await client.ensureChannel(channel, { qos: { history_events: 0 }, update: true });
  const idOf = async (id) => (await client.transact([{ channel, data: 1, id }], { id: channel }))[0].id;
  assert.deepEqual([await idOf("first"), await idOf("second")], ["first", "first"]);
  await client.work(channel, "p", () => {}, { untilEmpty: true });
  assert.equal(await idOf("second"), "");
});

test("a duplicate of another job is logged, and one within a job fails it", async () => {
  const { client, channel, out, logged } = await setUpJobs(3, { dedup_window: "2m" });
  await client.ensureProxy(channel, "p", { qos: { max_deliveries: 1 }, update: true });
  const handle = (job) => {
    job.publish(out, 0, { id: "same" });
    if (job.data === 2) job.publish(out, -2, { id: "same" });
  };
  await client.work(channel, "p", handle, { concurrency: 3, untilEmpty: true });
  assert.equal((await stored(out)).length, 1);
  assert.ok(logged.join().includes(`'same' to '${out}', where it is left out as a duplicate of event 1`));
  assert.deepEqual(await stored(`${channel}.dead`), [2]);
});

test("two users with one transaction id both publish", async () => {
  const { client, channel, leader } = await setUpJobs(1);
  const { token } = await api(
    "POST",
    "../users",
    JSON.stringify({ name: "second-typescript", publish: [channel] }),
    201,
  );
  const other = new Client(leader, { ...access, token });
  for (const each of [client, other, other]) await each.transact([{ channel, data: 1 }], { id: channel });
  assert.deepEqual(await stored(channel), [0, 1, 1]);
});

test("a refused transaction fails the job", async (context) => {
  const { client, channel, out, leader } = await setUpJobs(1);
  await client.ensureProxy(channel, "p", { qos: { max_deliveries: 1 }, update: true });
  const { url } = await serve(context, (request, response) => {
    if (!request.url.endsWith("/transactions")) return forward(leader, request, response);
    reply(response, 400, { error: { ...problem("bad_request"), message: "it is refused" } });
  });
  const own = new Client(url, { token: access.token, log() {} });
  await own.work(channel, "p", (job) => job.publish(out, 0), { untilEmpty: true });
  assert.deepEqual(await stored(out), []);
  assert.match(await deadLetters(channel), /it is refused/);
});

test("a delivery for a test shows what was published", () => {
  const delivery = makeDelivery(1);
  delivery.publish("out", { n: 2 }, { id: "a", subject: null });
  assert.deepEqual(delivery.published, [{ channel: "out", data: { n: 2 }, id: "a" }]);
  assert.equal(globalThis.structuredClone(delivery).data, 1);
  assert.throws(() => delivery.publish("out", Promise.resolve(1)), /await/);
  range(999).forEach((number) => delivery.publish("out", number));
  assert.throws(() => delivery.publish("out", 0), /1,000 events/);
});
