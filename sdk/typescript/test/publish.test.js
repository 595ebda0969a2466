import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { Client } from "aqueduct-client";
import { access, api, events, order, setUp, take } from "./cluster.js";

test("each event is taken once through leader kills", async () => {
  const { client, channel } = await setUp();
  let isDone = false;
  const kills = order("kill")
    .then(() => order("kill"))
    .finally(() => (isDone = true));
  const ids = [];
  while (!isDone) {
    ids.push((await client.publish(channel, ids.length)).id);
    ids.push(...(await client.publishBatch(channel, events("abc"))).map((one) => one.id));
  }
  assert.equal(await kills, "done");
  assert.equal((await api("GET", channel)).accepted, ids.length);
  const stream = client.stream(channel, { start: "all" });
  assert.deepEqual(
    (await take(stream, ids.length)).map((event) => event.id),
    ids,
  );
  await stream.return();
});

test("a repeated id is a duplicate", async () => {
  const { client, channel } = await setUp();
  assert.deepEqual(await client.publish(channel, "x", { id: "1" }), { id: "1", seq: 1, duplicate: false });
  assert.deepEqual(await client.publish(channel, "x", { id: "1" }), { id: "1", seq: 1, duplicate: true });
});

test("errors have the code and hint of the node", async () => {
  const { client, channel } = await setUp();
  await client.ensureChannel(channel);
  await client.ensureProxy(channel, "p", { qos: { ack_wait: 2000 } });
  const other = (options) => new Client(process.env.NODE_URLS, options);
  for (const [call, code] of [
    [() => client.publish("nowhere", 1), "unknown_channel"],
    [() => client.ensureChannel(channel, { qos: { ack_wait: "1h" } }), "channel_exists"],
    [() => client.ensureProxy(channel, "p", { types: "other" }), "proxy_exists"],
    [() => client.work(channel, "nobody", console.log), "unknown_proxy"],
    [() => client.stream("nowhere").next(), "unknown_channel"],
    [() => other({ ...access, token: "a-wrong-token" }).publish(channel, 1), "unauthorized"],
    [() => other({ token: access.token }).publish(channel, 1), "untrusted"],
  ]) {
    await assert.rejects(call, { name: "AqueductError", code, hint: /./ });
  }
});

test("what would be dropped silently is refused", async () => {
  const { client, channel } = await setUp();
  for (const [data, options] of [[1, { delay: 5 }], [1, { attributes: { type: "x" } }], [new Map()], [NaN]]) {
    await assert.rejects(client.publish(channel, data, options), TypeError);
  }
  await assert.rejects(client.ensureProxy(channel, "q", { from: "all" }), /no option 'from'/);
  assert.throws(() => client.stream(channel, { from: "all" }), /no option 'from'/);
  assert.throws(() => new Client(undefined), /give the URL/);
});

// A node answers with these statuses, the last one for ever. 0 closes the connection.
for (const [statuses, outcome] of [
  [[0, 504, 503, 429, 502, 200], undefined],
  [[503, 404], { name: "AqueductError" }],
  [[504, 404], { name: "OutcomeUnknown", ids: ["mine"] }],
  [[0, 404], { name: "OutcomeUnknown" }],
  [[504], { name: "OutcomeUnknown" }],
  [[429], { name: "AqueductError" }],
]) {
  test(`a publish is called refused only if that is certain: ${statuses}`, async (context) => {
    const bodies = [];
    const node = createServer(async (request, response) => {
      const status = statuses[Math.min(bodies.push(await text(request)), statuses.length) - 1];
      const answer = { error: { code: `code${status}`, message: "m", hint: "h" }, accepted: [{ seq: 1 }] };
      if (status === 0) response.destroy();
      else response.writeHead(status, { connection: "close" }).end(JSON.stringify(answer));
    });
    await once(node.listen(0, "127.0.0.1"), "listening");
    context.after(() => node.close());
    const client = new Client(`127.0.0.1:${node.address().port}`, { timeoutMs: statuses.length === 1 ? 1000 : 60_000 });
    if (outcome) await assert.rejects(client.publish("c", 1, { id: "mine" }), outcome);
    else assert.equal((await client.publish("c", 1, { delayMs: 5000 })).seq, 1);
    assert.ok(bodies.length >= statuses.length);
    assert.equal(new Set(bodies).size, 1);
  });
}
