import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { test } from "node:test";
import { clearInterval, setInterval } from "node:timers";
import { inspect } from "node:util";
import { Client } from "aqueduct-client";
import { access, api, block, events, nightly, order, setUp, until } from "./cluster.js";
import { accept, forward, problem, reply, serve } from "./servers.js";

const quiet = { log: () => {} };
const nodeUrls = async () => (await order("urls")).split(",");

test("calls with a short timeout leave a node that hangs, and only that one", async (context) => {
  const nodes = [await serve(context, () => {}), await serve(context, accept), await serve(context, accept)];
  const client = new Client(
    nodes.map((node) => node.url),
    { timeoutMs: 2000, ...quiet },
  );
  await Promise.all(["a", "b", "c", "d", "e"].map((channel) => client.publish(channel, 1)));
  assert.deepEqual(
    nodes.map((node) => node.requests.length),
    [5, 5, 0],
  );
});

test("a node that is slower than the first limit gets more time", async (context) => {
  const node = await serve(context, async (request, response) => {
    const due = Date.now() + 1200;
    await until(() => Date.now() > due);
    accept(request, response);
  });
  const client = new Client(node.url, { timeoutMs: 2000, ...quiet });
  await assert.rejects(client.publish("c", 1), { name: "OutcomeUnknown" });
  const attempts = node.requests.length;
  await client.publish("c", 2);
  assert.equal(node.requests.length, attempts + 1);
});

test("a quick answer ends the longer limit after silence", nightly(), async (context) => {
  const hung = [1, 2, 4, 5];
  const front = await serve(context, (request, response) => {
    if (!hung.includes(front.requests.length)) accept(request, response);
  });
  // Each call has time for limits of 1.5 s and 3 s, and not for twice as much.
  const client = new Client(front.url, { timeoutMs: 6000, ...quiet });
  await client.publish("c", 1);
  await client.publish("c", 2);
  assert.equal(front.requests.length, 6);
});

test("a blocked event loop is not taken for a silent node", async (context) => {
  const { channel } = await setUp();
  const logged = [];
  const [leader] = await nodeUrls();
  const front = await serve(context, (request, response) => {
    block(1600);
    forward(leader, request, response);
  });
  await new Client(front.url, { ...access, timeoutMs: 3000, log: (message) => logged.push(message) }).publish(
    channel,
    1,
  );
  assert.deepEqual([front.requests.length, logged], [1, []]);
});

test("a worker stays with an answer that keeps arriving", async (context) => {
  const { client, channel } = await setUp();
  await client.publish(channel, "job");
  const [leader] = await nodeUrls();
  let wasLeft;
  const front = await serve(context, async (request, response) => {
    if (front.requests.length !== 2) return forward(leader, request, response);
    // Longer than the wait of a pull, the limit on silence and the timeout.
    const due = Date.now() + 3000;
    const trickle = setInterval(() => response.write(" "), 20);
    await until(() => Date.now() > due);
    const answer = await api("POST", `${channel}/proxies/p/pull`, request.body).finally(() => clearInterval(trickle));
    // Read it now, because later requests use this connection too, and may end it on a slow machine.
    wasLeft = request.socket.destroyed;
    response.end(JSON.stringify(answer));
  });
  const got = [];
  const slow = new Client(front.url, { ...access, timeoutMs: 1000, ...quiet });
  await slow.work(channel, "p", ({ data, delivery }) => got.push([data, delivery]), { untilEmpty: true });
  assert.deepEqual([got, wasLeft], [[["job", 1]], false]);
});

test("a stream leaves a node that hangs", async (context) => {
  const { client, channel } = await setUp();
  await client.publish(channel, 1);
  const [leader] = await nodeUrls();
  const hanging = await serve(context, (request, response) => {
    if (!request.url.includes("/events")) return forward(leader, request, response);
    response.writeHead(200, { "content-type": "text/event-stream" }).write(": keep-alive\n");
  });
  const stream = new Client([hanging.url, leader], { ...access, timeoutMs: 1000, ...quiet }).stream(channel, {
    start: "all",
  });
  const began = Date.now();
  assert.equal((await stream.next()).value.data, 1);
  assert.ok(Date.now() - began < 30_000);
  assert.equal(hanging.requests.filter((request) => request.url.includes("/events")).length, 1);
  await stream.return();
});

test("calls, workers and streams outlast a gateway's pages", async (context) => {
  const { channel } = await setUp();
  const [leader] = await nodeUrls();
  const pages = [
    [404, "no route"],
    [200, "{}"],
    [403, '{"error": {"code": "Denied", "message": "m"}}'],
    [302, ""],
    [502, "<html>"],
  ];
  // Every other request of each kind gets a page.
  const counts = new Map();
  let served = 0;
  const front = await serve(context, (request, response) => {
    const count = counts.get(request.url) ?? 0;
    counts.set(request.url, count + 1);
    if (count % 2) return forward(leader, request, response);
    const [status, page] = pages[served++ % pages.length];
    response.writeHead(status).end(page);
  });
  const client = new Client(front.url, { ...access, ...quiet });
  await client.ensureProxy(channel, "q");
  for (const n of [1, 2, 3, 4, 5]) await client.publish(channel, n);
  const got = [];
  await client.work(channel, "q", ({ data }) => got.push(data), { untilEmpty: true });
  assert.deepEqual(got, [1, 2, 3, 4, 5]);
  for await (const { data } of client.stream(channel, { start: "all" })) if (data === 5) break;
});

test("pages end a call early only if no node has ever answered", async (context) => {
  const wrong = await serve(context, (_, response) => response.writeHead(404).end("not found"));
  const front = await serve(context, (request, response) => {
    if (request.url.includes("/first/") || hasEnded) accept(request, response);
    else response.writeHead(404).end("no route");
  });
  let hasEnded = false;
  const known = new Client(front.url, quiet);
  await known.publish("first", 1);
  const publishing = known.publish("c", 2);
  const client = new Client(wrong.url, quiet);
  const calls = [client.publish("c", 1), client.work("c", "p", () => {}), client.stream("c").next()];
  await Promise.all(
    calls.map((call) => assert.rejects(call, { name: "AqueductError", code: "bad_answer", status: 404 })),
  );
  const seen = front.requests.length;
  await until(() => front.requests.length > seen);
  hasEnded = true;
  assert.equal((await publishing).seq, 2);
});

for (const status of [200, 503]) {
  test(`a gateway's ${status} leaves the outcome unknown`, async (context) => {
    const front = await serve(context, (_, response) => {
      if (front.requests.length === 1) response.writeHead(status).end("page");
      else reply(response, 404, { error: problem("unknown_channel") });
    });
    await assert.rejects(new Client(front.url, quiet).publish("c", 1), { name: "OutcomeUnknown" });
  });
}

/** Balancers that take the nodes in turn, for each request or for each connection. */
const balancers = {
  async HTTP(context, urls) {
    const front = await serve(context, (request, response) =>
      forward(urls[front.requests.length % urls.length], request, response),
    );
    return front.url;
  },
  async TCP(context, urls) {
    const sockets = [];
    const server = createServer((socket) => {
      const node = connect(new URL(urls[sockets.push(socket) % urls.length]).port, "127.0.0.1");
      for (const [from, to] of [
        [socket, node],
        [node, socket],
      ])
        from
          .on("error", () => {})
          .on("close", () => to.destroy())
          .pipe(to);
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    context.after(() => server.close() && sockets.forEach((socket) => socket.destroy()));
    return `https://127.0.0.1:${server.address().port}`;
  },
};

for (const [kind, start] of Object.entries(balancers)) {
  test(
    `an exclusive worker keeps its proxy behind a load balancer: ${kind}`,
    nightly(kind === "TCP"),
    async (context) => {
      const { client, channel } = await setUp();
      await client.ensureProxy(channel, "only", { qos: { exclusive_consumer: true, ack_wait: "2s" } });
      await client.publishBatch(channel, events(Array(30).keys()));
      const logged = [];
      const balanced = new Client(await start(context, await nodeUrls()), {
        ...access,
        log: (message) => logged.push(message),
      });
      const got = [];
      const handle = async ({ data, fencing }) => {
        got.push([data, fencing]);
        const outlasted = Date.now() + 3000;
        if (data === 10) await until(() => Date.now() > outlasted);
      };
      await balanced.work(channel, "only", handle, { untilEmpty: true });
      assert.deepEqual([got, logged], [[...Array(30).keys()].map((n) => [n, got[0][1]]), []]);
    },
  );
}

test("a worker gives up an instance that no node is any more", async (context) => {
  const stop = new AbortController();
  const node = await serve(context, ({ method, headers }, response) => {
    if (method === "GET") return reply(response, 200, { properties: [{ property: "ack_wait", effective: 30_000 }] });
    if (headers["aqueduct-instance"]) return reply(response, 421, { error: problem("wrong_instance") });
    if (node.requests.length > 2) stop.abort();
    reply(response, 200, { deliveries: [], instance: "gone" });
  });
  const logged = [];
  await new Client(node.url, { log: (message) => logged.push(message) }).work("c", "p", () => {}, {
    signal: stop.signal,
  });
  const pinnedPulls = node.requests.filter(
    ({ headers, body }) => headers["aqueduct-instance"] && !body.includes("leave"),
  );
  assert.deepEqual([pinnedPulls.length, logged], [64, []]);
});

test("credentials go to their node, and into no log or error", async (context) => {
  const node = await serve(context, (_, response) =>
    node.requests.length % 2 ? response.destroy() : response.writeHead(502).end(),
  );
  const seen = [];
  const options = { timeoutMs: 1000, log: (...parts) => seen.push(parts) };
  const client = new Client(node.url.replace("//", "//shop:sesame%2F1@"), options);
  await client.publish("c", 1).catch((error) => seen.push(error, client));
  assert.equal(node.requests[0].headers.authorization, `Basic ${Buffer.from("shop:sesame/1").toString("base64")}`);
  const malformed = [
    ["ftp://shop:sesame@127.0.0.1"],
    ["http://shop:sesame,1@127.0.0.1"],
    ["http://shop:1/sesame@127.0.0.1"],
  ];
  for (const parts of [...malformed, [node.url, { token: "sesame\nsesame" }], [node.url, { token: "sesame€" }]]) {
    assert.throws(
      () => new Client(...parts),
      (error) => seen.push(error) > 0,
    );
  }
  assert.doesNotMatch(inspect(seen, { depth: null, showHidden: true }), /sesame/);
});

test("the next exclusive worker begins at once", async () => {
  const { client, channel } = await setUp();
  await client.ensureProxy(channel, "only", { qos: { exclusive_consumer: true, ack_wait: "40s" } });
  const began = Date.now();
  for (const n of [1, 2]) {
    await client.publish(channel, n);
    await client.work(channel, "only", () => {}, { untilEmpty: true });
  }
  assert.ok(Date.now() - began < 20_000);
});

test("a lease outlasts renewals that reach a hung node", nightly(), async (context) => {
  const { client, channel } = await setUp();
  await client.ensureProxy(channel, "long", { qos: { ack_wait: "8s" } });
  await client.publish(channel, 1);
  const [leader] = await nodeUrls();
  let hangs = 3;
  const gateway = await serve(context, (request, response) => {
    if (!request.body.includes("touch") || hangs-- <= 0) forward(leader, request, response);
  });
  const takenMeanwhile = [];
  const handle = async () =>
    takenMeanwhile.push(
      ...(await api("POST", `${channel}/proxies/long/pull`, JSON.stringify({ wait_ms: 9000 }))).deliveries,
    );
  await new Client(gateway.url, { token: access.token, ...quiet }).work(channel, "long", handle, { untilEmpty: true });
  assert.deepEqual(takenMeanwhile, []);
});

test("an unreachable address without a port is told the default", async () => {
  const { ofBroken } = await import(new URL("outcomes.js", import.meta.resolve("aqueduct-client")));
  const hintFor = (url) => ofBroken(url, { code: "ECONNREFUSED", message: "refused", wasSent: false }).problem.hint;
  assert.match(hintFor("http://node1"), /7403/);
  assert.equal(hintFor("http://node1:7000"), "");
});
