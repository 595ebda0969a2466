import assert from "node:assert/strict";
import { test } from "node:test";
import { api, events, order, setUp, take, until } from "./cluster.js";

test("a stream resumes after a leader kill, and ends at its signal", async () => {
  const { client, channel } = await setUp();
  const stop = new AbortController();
  const stream = client.stream(channel, { start: "all", types: "a", filter: "data.n > 0", signal: stop.signal });
  for (const n of [1, 2, 3]) {
    const unwanted = [{ data: { n }, type: "b" }, { data: { n: 0 }, type: "a" }];
    await client.publishBatch(channel, [...unwanted, { data: { n }, type: "a" }]);
    assert.deepEqual((await stream.next()).value.data, { n });
    if (n < 3) assert.equal(await order("kill"), "done");
  }
  const waiting = stream.next();
  stop.abort();
  assert.equal((await waiting).done, true);
});

test("a stream reports what is no longer retained", async () => {
  const { client } = await setUp();
  await client.ensureChannel("short", { qos: { history_events: 2 } });
  await client.publishBatch("short", events([1, 2, 3, 4, 5]));
  await until(async () => (await api("GET", "short")).first_retained === 4);
  const stream = client.stream("short", { start: 2 });
  const [gap, event] = await take(stream, 2);
  assert.deepEqual([gap, event.data], [{ kind: "gap", first: 2, last: 3, channelRemade: false }, 4]);
  await stream.return();
});

test("a stream reports a channel that was made anew", async () => {
  const { client, channel } = await setUp();
  await client.publish(channel, "old");
  const stream = client.stream(channel, { start: "all" });
  assert.equal((await stream.next()).value.data, "old");
  // After the kill, the stream is not told of the removal.
  for (const isAway of [false, true]) {
    if (isAway) assert.equal(await order("kill"), "done");
    await api("DELETE", channel);
    await client.ensureChannel(channel);
    await client.publishBatch(channel, events("ab"));
    const [gap, ...rest] = await take(stream, 3);
    assert.deepEqual([gap, rest.map((event) => event.data)], [{ kind: "gap", channelRemade: true }, ["a", "b"]]);
  }
  await stream.return();
});

test("a stream of a quiet channel ends at its return", async () => {
  const { client, channel } = await setUp();
  await client.publish(channel, 1);
  const stream = client.stream(channel, { start: "all" });
  await stream.next();
  const waiting = stream.next();
  assert.deepEqual([(await stream.return()).done, (await waiting).done], [true, true]);
});
