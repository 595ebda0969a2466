import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "aqueduct-client";
import { access, api, gate, order, setUp, until } from "./cluster.js";
import { accept, eventsOf, problem, reply, serve } from "./servers.js";

const numbers = (count) => Array.from({ length: count }, (_, n) => n);
const dataOf = (node) => node.requests.map((request) => eventsOf(request).map((event) => event.data));
const quiet = { log: () => {} };

test("concurrent publishes share requests, and each gets its own result", async (context) => {
  const node = await serve(context, accept);
  const client = new Client(node.url);
  const accepted = await Promise.all(numbers(2500).map((n) => client.publish("c", n)));
  assert.deepEqual(
    accepted.map((one) => one.seq),
    numbers(2500),
  );
  assert.deepEqual(
    dataOf(node)
      .map((data) => data.length)
      .sort((a, b) => a - b),
    [500, 1000, 1000],
  );
  await client.publish("c", 1);
  assert.equal(node.requests.at(-1).headers["content-type"], "application/cloudevents+json");
});

test("a joined request has at most 512 KiB of events", async (context) => {
  const node = await serve(context, accept);
  const client = new Client(node.url);
  await Promise.all(numbers(6).map(() => client.publish("c", "é".repeat(100_000))));
  assert.deepEqual(
    dataOf(node).map((data) => data.length),
    [2, 2, 2],
  );
});

test("short calls use 64 connections however many channels there are, and a worker does not wait for them", async (context) => {
  const release = gate();
  const node = await serve(context, async (request, response) => {
    if (request.method === "GET") return reply(response, 404, { error: problem("unknown_proxy") });
    await release.opened;
    accept(request, response);
  });
  const client = new Client(node.url);
  const publishing = numbers(300).map((n) =>
    n % 2 ? client.publish(`c${n}`, n) : client.publishBatch(`c${n}`, [{ data: n }]),
  );
  await until(() => node.requests.length === 64);
  await assert.rejects(
    client.work("c", "p", () => {}),
    { code: "unknown_proxy" },
  );
  release.open();
  await Promise.all(publishing);
  assert.equal(node.connections, 64 + 1);
});

test("a refused or oversized event neither fails nor repeats its neighbours", async () => {
  const { client, channel } = await setUp();
  const faults = {
    7: [1, { priority: "high" }],
    20: [1, { subject: "x".repeat(70_000) }],
    33: ["x".repeat(2 ** 20 + 1)],
  };
  const results = await Promise.allSettled(numbers(50).map((n) => client.publish(channel, ...(faults[n] ?? [n]))));
  const refused = results.flatMap(({ reason }, n) => (reason ? [[n, reason.name, reason.status]] : []));
  assert.deepEqual(refused, [
    [7, "AqueductError", 400],
    [20, "AqueductError", 413],
    [33, "AqueductError", 413],
  ]);
  assert.ok(results.every(({ value }) => !value?.duplicate));
  assert.equal((await api("GET", channel)).accepted, 47);
});

test("after a partial answer, each event has its own outcome", async (context) => {
  const node = await serve(context, (request, response) => {
    const results = [{ seq: 1, duplicate: false }, { error: problem("unknown") }, { error: problem("bad_request") }];
    if (node.requests.length === 1) reply(response, 504, { error: problem("unknown"), results });
    else reply(response, 400, { error: problem("bad_request") });
  });
  const client = new Client(node.url, quiet);
  const [taken, unknown, refused] = await Promise.allSettled(
    numbers(3).map((n) => client.publish("c", n, { id: `id${n}` })),
  );
  assert.equal(taken.value.seq, 1);
  assert.deepEqual([unknown.reason.name, unknown.reason.ids], ["OutcomeUnknown", ["id1"]]);
  assert.deepEqual([refused.reason.name, refused.reason.code], ["AqueductError", "bad_request"]);
  assert.deepEqual(dataOf(node), [[0, 1, 2], [2], [1]]);
});

test("a gateway's limit on size fails only the event that exceeds it", async (context) => {
  const node = await serve(context, (request, response) => {
    if (request.body.length > 1000) response.writeHead(413).end("too large");
    else accept(request, response);
  });
  const client = new Client(node.url);
  const results = await Promise.allSettled([...numbers(20), "x".repeat(1000)].map((data) => client.publish("c", data)));
  assert.equal(results.pop().reason.status, 413);
  assert.deepEqual(
    results.map(({ value }) => value.seq),
    numbers(20),
  );
});

test("a caller whose time is up does not fail a later one in the same request", async (context) => {
  const holds = [gate(), gate()];
  // Progress keeps each request alive until its gate opens.
  const node = await serve(context, async (request, response) => {
    let isOpen = false;
    void holds[node.requests.length <= 2 ? 0 : 1].opened.then(() => (isOpen = true));
    await until(() => !response.write(" ") || isOpen);
    response.end(JSON.stringify({ accepted: eventsOf(request).map(({ data }) => ({ seq: data })) }));
  });
  const client = new Client(node.url, { timeoutMs: 3000 });
  const ahead = [];
  for (const n of [1, 2]) {
    ahead.push(client.publish("c", n));
    await until(() => node.requests.length === n);
  }
  const early = client.publish("c", 3);
  const halfTime = Date.now() + 1500;
  await until(() => Date.now() > halfTime);
  const late = client.publish("c", 4);
  holds[0].open();
  await Promise.all(ahead);
  await assert.rejects(early, { name: "OutcomeUnknown" });
  holds[1].open();
  assert.equal((await late).seq, 4);
  assert.deepEqual(dataOf(node), [[1], [2], [3, 4]]);
});

test("no event is lost or stored twice when the leader hangs at full rate", async () => {
  const { channel } = await setUp();
  const [leader, ...followers] = (await order("urls")).split(",");
  // The second client keeps the channel busy while the first waits for the leader.
  const clients = [
    [leader, ...followers],
    [...followers, leader],
  ].map((urls) => new Client(urls, { ...access, ...quiet }));
  const counts = [0, 0];
  let isDone = false;
  const publishing = numbers(512).map(async (n) => {
    while (!isDone) {
      await clients[n % 2].publish(channel, n);
      counts[n % 2]++;
    }
  });
  try {
    await until(() => counts.every((count) => count > 5000));
    assert.equal(await order("pause"), "done");
    const before = counts[0];
    await until(() => counts[0] > before + 5000);
  } finally {
    isDone = true;
    await Promise.all(publishing).finally(() => order("resume"));
  }
  assert.equal((await api("GET", channel)).accepted, counts[0] + counts[1]);
});
