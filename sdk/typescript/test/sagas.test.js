// Jobs that expect a version, and erasure.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { Client, GiveUp } from "aqueduct-client";
import { MemoryClient } from "aqueduct-client/testing";
import { access, events, gate, order, setUp } from "./cluster.js";
import { forward, serve } from "./servers.js";

async function indexed(client) {
  const channel = `c${randomUUID()}`;
  await client.ensureChannel(channel, { qos: { index_keys: true, retention: "forever" } });
  return channel;
}

async function dataOf(client, channel, key) {
  const found = [];
  for await (const event of client.keyEvents(channel, key)) found.push(event.data);
  return found;
}

/** A client behind a gateway that loses the answer to the first request that `loses` chooses. */
async function behindGateway(context, loses) {
  const [leader] = (await order("urls")).split(",");
  let hasLost = false;
  const gateway = await serve(context, (request, response) => {
    if (!hasLost && loses(request)) {
      hasLost = true;
      response.writeHead = () => response.destroy();
    }
    forward(leader, request, response);
  });
  return { gateway, far: new Client(gateway.url, { token: access.token, log() {} }) };
}

const CLIENTS = {
  "at a cluster": async () => (await setUp()).client,
  "in memory": async () => new MemoryClient({ log() {} }),
};

for (const [where, connect] of Object.entries(CLIENTS)) {
  test(`of jobs that end together with one version only one appends, ${where}`, async () => {
    const client = await connect();
    const accounts = await indexed(client);
    const queue = client.queue(`${accounts}-jobs`);
    await queue.enqueueBatch(events([0, 1, 2, 3, 4, 5]));
    const allHaveRead = gate();
    let reads = 0;
    const append = async (job) => {
      const version = await client.keyVersion(accounts, "ada");
      job.publish(accounts, version, { key: "ada", expect: version });
      if (++reads === 6) allHaveRead.open();
      await allHaveRead.opened;
    };
    await queue.work(append, { concurrency: 6, untilEmpty: true });
    assert.deepEqual(await dataOf(client, accounts, "ada"), [0, 1, 2, 3, 4, 5]);
  });

  test(`a job that always conflicts publishes nothing and says why, ${where}`, async () => {
    const client = await connect();
    const accounts = await indexed(client);
    const qos = { max_deliveries: 3, redelivery_delay: "1h" };
    const queue = client.queue(`${accounts}-jobs`, { qos, keepResults: "1h" });
    const enqueued = await queue.enqueue(1);
    const deliveries = [];
    const append = (job) => {
      deliveries.push(job.delivery);
      job.publish(accounts, "plain", { key: "bob" });
      job.publish(accounts, "late", { key: "ada", expect: 7 });
    };
    await queue.work(append, { untilEmpty: true });
    assert.deepEqual(deliveries, [1, 2, 3]);
    const reason = /version conflict: publish.1.: the key has version 0/;
    await assert.rejects(queue.result(enqueued, { waitMs: 60_000 }), { name: "JobFailed", reason });
    assert.equal(await client.keyVersion(accounts, "bob"), 0);
  });

  test(`a publish expects a version, and its repeat is a duplicate, ${where}`, async () => {
    const client = await connect();
    const accounts = await indexed(client);
    const open = (id) => client.publish(accounts, 1, { key: "ada", expect: 0, id });
    assert.deepEqual([(await open("a")).duplicate, (await open("a")).duplicate], [false, true]);
    await assert.rejects(open("b"), { name: "VersionConflict", version: 1 });
    const twice = [1, 2].map((data) => ({ channel: accounts, data, key: "ada", expect: 1 }));
    await assert.rejects(client.transact(twice), { code: "bad_request" });
    await assert.rejects(client.publish("default", 1, { key: "ada", expect: 0 }), /index.*keys/);
  });

  test(`a key is erased with its dead letters and results, ${where}`, async () => {
    const client = await connect();
    const orders = await indexed(client);
    const queue = client.queue(orders, { keepResults: "1h" });
    for (const key of ["ada", "bob", "ada"]) await queue.enqueue(key, { key });
    const handle = (job) => {
      if (job.seq === 1) throw new GiveUp("no stock");
      return job.data;
    };
    await queue.work(handle, { untilEmpty: true });
    const counts = ({ dryRun, erased, deadLetters, results }) => [dryRun, erased, deadLetters, results];
    assert.deepEqual(counts(await client.erase(orders, { key: "ada", dryRun: true })), [true, 2, 1, 2]);
    assert.equal(await client.keyVersion(orders, "ada"), 3);
    assert.deepEqual(counts(await client.erase(orders, { key: "ada" })), [false, 2, 1, 2]);
    assert.deepEqual([await dataOf(client, orders, "ada"), await dataOf(client, orders, "bob")], [[], ["bob"]]);
    assert.deepEqual(counts(await client.erase(orders, { key: "ada" })), [false, 0, 0, 0]);
    await assert.rejects(client.erase(orders, {}), TypeError);
  });

  test(`a job stores nothing after its erasure, ${where}`, async () => {
    const client = await connect();
    const orders = await indexed(client);
    const queue = client.queue(orders, { keepResults: "1h" });
    await queue.enqueue("ada", { key: "ada" });
    const handle = async (job) => {
      await client.erase(orders, { key: "ada" });
      job.progress("ada");
      throw new GiveUp("ada has no mailbox");
    };
    await queue.work(handle, { untilEmpty: true });
    const { erased, results } = await client.erase(orders, { key: "ada", dryRun: true });
    assert.deepEqual([erased, results], [0, 0]);
  });
}

test("a commit whose answer is lost does not conflict with itself", async (context) => {
  const { client, channel } = await setUp();
  const accounts = await indexed(client);
  await client.publish(channel, 1);
  const isCommit = ({ url }) => url === "/v1/transactions";
  const { gateway, far } = await behindGateway(context, isCommit);
  await far.work(channel, "p", (job) => job.publish(accounts, "paid", { key: "ada", expect: 0 }), { untilEmpty: true });
  assert.equal(gateway.requests.filter(isCommit).length, 2);
  assert.ok(!gateway.requests.some(({ body }) => body.includes("conflict")));
  assert.deepEqual(await dataOf(client, accounts, "ada"), ["paid"]);
});

test("an erasure by filter fails for what it may have left", async () => {
  const { client, channel } = await setUp();
  await client.publishBatch(channel, events([{ n: 1 }, { n: 2 }, { n: "x" }]));
  await assert.rejects(client.erase(channel, { filter: "data.m = 1" }), /data.m/);
  assert.equal((await client.erase(channel, { filter: "data.m = 1", ifAny: true })).erased, 0);
  await assert.rejects(client.erase(channel, { filter: "data.n + 1 = 2" }), /the filter fails.*1 other events/);
});

test("an erasure that has removed its filter's names survives a lost answer", async (context) => {
  const { client, channel } = await setUp();
  await client.publishBatch(channel, events([{ customer: "ada" }, { other: 1 }]));
  const { far } = await behindGateway(context, ({ body }) => body.includes("resume"));
  const filter = "data.customer = 'ada'";
  await far.erase(channel, { filter });
  assert.equal((await client.erase(channel, { filter, ifAny: true, dryRun: true })).erased, 0);
});
