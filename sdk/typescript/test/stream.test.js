import assert from "node:assert/strict";
import { test } from "node:test";
import { URLSearchParams } from "node:url";
import { Client } from "aqueduct-client";
import { api, events, nightly, order, setUp, take, until } from "./cluster.js";
import { reply, serve } from "./servers.js";

async function dataOf(stream) {
  const all = [];
  for await (const { data } of stream) all.push(data);
  return all;
}

/** A client of a server that answers each stream with the next end and body. `asked` gets the `until` and the position of each request. */
async function nodeWith(context, answers) {
  const asked = [];
  const { url } = await serve(context, (request, response) => {
    if (!request.url.includes("/events?")) return reply(response, 200, { id: 1, answered_by: 1 });
    const [end, body] = answers[asked.length];
    asked.push([new URLSearchParams(request.url).get("until"), request.headers["last-event-id"]]);
    response.writeHead(200, { "content-type": "text/event-stream", ...(end && { "aqueduct-until": end }) }).end(body);
  });
  return { client: new Client(url), asked };
}

test("a stream resumes after a leader kill, and ends at its signal", async () => {
  const { client, channel } = await setUp();
  const stop = new AbortController();
  const stream = client.stream(channel, { start: "all", types: "a", filter: "data.n > 0", signal: stop.signal });
  for (const n of [1, 2, 3]) {
    const unwanted = [
      { data: { n }, type: "b" },
      { data: { n: 0 }, type: "a" },
    ];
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

test("a stream reports a channel that was made anew", nightly(), async () => {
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

test("a stream reads from a relative start to its end", async () => {
  const { client, channel } = await setUp();
  assert.deepEqual(await dataOf(client.stream(channel, { start: "all", until: "now" })), []);
  await client.publishBatch(channel, events("abc"));
  assert.deepEqual(await dataOf(client.stream(channel, { start: "-2h", until: "now" })), ["a", "b", "c"]);
  const last = client.stream(channel, { start: "last:2", until: "now" });
  assert.equal((await last.next()).value.data, "b");
  await client.publish(channel, "d");
  assert.deepEqual(await dataOf(last), ["c"]);
});

test("a stream keeps its start and its end when it reconnects", async (context) => {
  const { client, asked } = await nodeWith(context, [
    ["seq:8", ""],
    ["seq:9", 'event: position\nid: 4\ndata: {"after":4}\n\n'],
    ["seq:9", 'event: end\ndata: {"error":{"message":"stopping"}}\n\n'],
    ["seq:9", "event: end\ndata: {}\n\n"],
  ]);
  assert.deepEqual(await dataOf(client.stream("c", { start: "last:5", until: "now" })), []);
  assert.deepEqual(asked, [
    ["now", ""],
    ["now", ""],
    ["seq:9", "4"],
    ["seq:9", "4"],
  ]);
});

test("a stream that arrives whole is read once", async (context) => {
  const { client, asked } = await nodeWith(context, [
    ["seq:2", 'event: gap\nid: 2\ndata: {"first":1,"last":2}\n\nevent: end\ndata: {}\n\n'],
  ]);
  const items = await take(client.stream("c", { start: 1, until: "now" }), 2);
  assert.deepEqual([items, asked.length], [[{ kind: "gap", first: 1, last: 2, channelRemade: false }, undefined], 1]);
});

test("a start by time before the history gives a gap", async () => {
  const { client } = await setUp();
  await client.ensureChannel("trimmed", { qos: { history_events: 2 } });
  await client.publishBatch("trimmed", events([1, 2, 3, 4, 5]));
  await until(async () => (await api("GET", "trimmed")).first_retained === 4);
  const stream = client.stream("trimmed", { start: "-2h", until: "now" });
  assert.deepEqual(
    [(await stream.next()).value, await dataOf(stream)],
    [{ kind: "gap", channelRemade: false }, [4, 5]],
  );
});

test("each start at a time gets a gap without sequences", async (context) => {
  const body = 'event: start_gap\ndata: {}\n\nevent: gap\ndata: {"first":8,"last":9}\n\n';
  for (const options of [{ start: "-2h" }, { start: "time:-2h", until: "now" }, { start: "time:-2h" }]) {
    const { client } = await nodeWith(context, [["seq:9", body]]);
    const stream = client.stream("c", options);
    assert.deepEqual((await stream.next()).value, { kind: "gap", channelRemade: false });
    await stream.return();
  }
});

test("a stream's start and end may be dates", async () => {
  const { client, channel } = await setUp();
  await client.publishBatch(channel, events("ab"));
  const earlier = new Date(Date.now() - 3_600_000);
  for (const past of [earlier, earlier.toISOString()]) {
    assert.deepEqual(await dataOf(client.stream(channel, { start: past, until: "now" })), ["a", "b"]);
    assert.deepEqual(await dataOf(client.stream(channel, { start: "all", until: past })), []);
  }
  assert.throws(() => client.stream(channel, { start: new Date(NaN) }), /start must be a valid Date/);
});

test("received events have their time", async () => {
  const { client, channel } = await setUp();
  await client.ensureChannel(channel, { qos: { keep_last: true }, update: true });
  await client.publish(channel, 1, { subject: "s" });
  const stream = client.stream(channel, { start: "all" });
  const [{ acceptedAt }] = await take(stream, 1);
  await stream.return();
  assert.ok(Math.abs(acceptedAt - Date.now()) < 300_000);
  const others = [await client.last(channel, "s")];
  await client.work(channel, "p", (job) => void others.push(job), { untilEmpty: true });
  assert.deepEqual(
    others.map((event) => event.acceptedAt),
    [acceptedAt, acceptedAt],
  );
});
