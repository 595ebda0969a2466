// Pulls that settle the last jobs, and that follow the proxy's settings.

import assert from "node:assert/strict";
import { performance } from "node:perf_hooks";
import { test } from "node:test";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { Client, Snooze } from "aqueduct-client";
import { access, api, events, gate, order, setUp, until } from "./cluster.js";
import { forward, problem, reply, serve } from "./servers.js";

const bodies = ({ requests }, end) =>
  requests.filter(({ url }) => url.endsWith(end)).map(({ body }) => JSON.parse(body));

test("a job costs one request", async (context) => {
  const { client, channel } = await setUp();
  await client.ensureProxy(channel, "q", { qos: { ack_wait: "1h" } });
  await client.publishBatch(channel, events(Array(30).keys()));
  const [leader] = (await order("urls")).split(",");
  const front = await serve(context, (request, response) => forward(leader, request, response));
  const got = [];
  await new Client(front.url, access).work(channel, "q", ({ data }) => got.push(data) % 2 && sleep(1), {
    untilEmpty: true,
  });
  assert.deepEqual([got, (await api("GET", `${channel}/proxies/q`)).acked], [[...Array(30).keys()], 30]);
  assert.equal(bodies(front, "/pull").filter(({ settle }) => settle).length, 30);
  // Beside the first pull, there is room for a few repeats.
  assert.ok(front.requests.filter(({ method }) => method === "POST").length <= 36);
});

/**
 * Starts a worker at a server with the events `tokens`, which holds a pull that waits in vain.
 * `onJoined` answers in its place to a pull that settles.
 */
async function start(context, tokens, handler, { onJoined, concurrency } = {}) {
  const node = await serve(context, ({ method, url, body }, response) => {
    if (method === "GET")
      return reply(response, 200, { properties: [{ property: "ack_wait", effective: node.ackWait }] });
    const resultsOf = (settlement) => Object.values(settlement)[0].map((token) => ({ token }));
    if (url.endsWith("/settle")) return reply(response, 200, { results: resultsOf(JSON.parse(body)) });
    const { max, settle, wait_ms } = JSON.parse(body);
    if (settle && onJoined) return onJoined(response);
    const deliveries = tokens.splice(0, max).map((token) => ({ token, event: { data: token }, body_base64: "" }));
    if (wait_ms === 0 || deliveries.length > 0)
      reply(response, 200, { deliveries, results: settle && resultsOf(settle) });
  });
  const stop = new AbortController();
  const logged = [];
  node.ackWait = 3_600_000;
  const working = new Client(node.url, { log: (message) => logged.push(message) }).work("c", "p", handler, {
    concurrency,
    signal: stop.signal,
  });
  context.after(() => stop.abort());
  node.stopAfter = async (pulls) => {
    await until(() => bodies(node, "/pull").length >= pulls);
    stop.abort();
    await working;
    assert.doesNotMatch(logged.join(), /could not/);
    return { pulls: bodies(node, "/pull").slice(0, pulls), settlements: bodies(node, "/settle") };
  };
  return node;
}

test("a pull carries an ack and no other verdict, and only a pull without one waits", async (context) => {
  const node = await start(context, ["a", "b"], ({ data }) => data === "b" && Promise.reject(new Snooze(5)));
  const { pulls, settlements } = await node.stopAfter(3);
  const expected = [
    [undefined, true],
    [{ ack: ["a"] }, false],
    [undefined, true],
  ];
  assert.deepEqual(
    [pulls.map(({ settle, wait_ms }) => [settle, wait_ms > 0]), settlements],
    [expected, [{ snooze: ["b"], delay_ms: 5 }]],
  );
});

test("jobs that end together are settled by one pull", async (context) => {
  const all = gate();
  let started = 0;
  const node = await start(context, ["a", "b", "c"], () => ++started && all.opened, { concurrency: 3 });
  await until(() => started === 3);
  await setImmediate().then(all.open);
  const { pulls, settlements } = await node.stopAfter(3);
  assert.deepEqual([pulls[1].max, pulls[1].settle, settlements], [3, { ack: ["a", "b", "c"] }, []]);
});

test("a job that ends while a pull waits is settled at once", async (context) => {
  const node = await start(context, ["a"], () => until(() => bodies(node, "/pull").length >= 2), { concurrency: 2 });
  await until(() => bodies(node, "/settle").length > 0);
  assert.equal(node.requests[2].socket.destroyed, false);
  assert.deepEqual((await node.stopAfter(2)).settlements, [{ ack: ["a"] }]);
});

for (const [fault, onJoined, expected = [{ ack: ["a"] }]] of [
  ["a lost answer", (response) => response.destroy()],
  ["a node that hangs", () => {}],
  ["a node without a leader", (response) => reply(response, 503, { error: problem("no_leader") })],
  [
    "a failure of the pull alone",
    (response) => reply(response, 200, { deliveries: [], results: [{}], pull_error: problem("overloaded") }),
    [],
  ],
]) {
  test(`a job is settled, and the pull is repeated under its id, after ${fault}`, async (context) => {
    const { pulls, settlements } = await (await start(context, ["a"], () => {}, { onJoined })).stopAfter(3);
    assert.deepEqual([pulls[2].id, pulls[2].settle, settlements], [pulls[1].id, undefined, expected]);
  });
}

test("a stop settles the job whose pull hangs", async (context) => {
  const node = await start(context, ["a"], () => {}, { onJoined: () => {} });
  assert.deepEqual((await node.stopAfter(2)).settlements, [{ ack: ["a"] }]);
});

test("a stop repeats a waiting pull once, under its id and without a wait", async (context) => {
  const node = await start(context, [], () => {});
  await node.stopAfter(1);
  const [{ id }, ...repeats] = bodies(node, "/pull");
  assert.deepEqual(
    repeats.map((pull) => [pull.id, pull.wait_ms]),
    [[id, 0]],
  );
});

test("the acks of a refused pull go by themselves", async (context) => {
  const node = await start(context, ["a", "b", "c"], () => {}, {
    onJoined: (response) => reply(response, 400, { error: problem("bad_request") }),
  });
  const { pulls, settlements } = await node.stopAfter(7);
  assert.deepEqual(
    [pulls.filter(({ settle }) => settle).length, settlements.flatMap(({ ack }) => ack).sort()],
    [3, ["a", "b", "c"]],
  );
});

test("a running worker follows a changed ack_wait", async (context) => {
  const clock = performance.now.bind(performance);
  let aheadMs = 0;
  context.mock.method(performance, "now", () => clock() + aheadMs);
  const node = await start(context, ["shorten", "run", "lengthen", "run"], ({ data }) => {
    if (data === "run") return until(() => bodies(node, "/settle").some(({ lease_ms }) => lease_ms === node.ackWait));
    node.ackWait = data === "shorten" ? 400 : 7_200_000;
    aheadMs += 60_000;
  });
  const { pulls } = await node.stopAfter(5);
  assert.deepEqual(
    [0, 2, 4].map((index) => pulls[index].lease_ms),
    [3_600_000, 400, 7_200_000],
  );
});
