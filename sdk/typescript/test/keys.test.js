// The events of a key, and expected versions.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { Client } from "aqueduct-client";
import { setUp } from "./cluster.js";

async function setUpKeys() {
  const made = await setUp();
  await made.client.ensureChannel(made.channel, { qos: { index_keys: true, retention: "forever" }, update: true });
  return made;
}

async function sequences(events) {
  const found = [];
  for await (const event of events) found.push(event.seq);
  return found;
}

test("an event is published only at the expected version", async () => {
  const { client, channel } = await setUpKeys();
  const key = "order/7 ü?#%2F+";
  assert.equal(await client.keyVersion(channel, key), 0);
  const race = await Promise.allSettled([1, 2, 3, 4].map((n) => client.publish(channel, n, { key, expect: 0 })));
  const outcomes = race.map(({ value, reason }) => value?.seq ?? `${reason.name} ${reason.version}`);
  assert.deepEqual(outcomes.sort(), [1, ...Array(3).fill("VersionConflict 1")]);
  const events = [
    { channel, data: 1, key: "other", expect: 0 },
    { channel, data: 2, key, expect: 7 },
  ];
  await assert.rejects(client.transact(events), { code: "version_conflict", version: 1 });
  assert.equal(await client.keyVersion(channel, "other"), 0);
  assert.equal((await client.publish(channel, 5, { key, expect: undefined })).seq, 2);
  await assert.rejects(client.publish(channel, 1, { key, expect: "1" }), TypeError);
  await assert.rejects(client.publishBatch(channel, [{ data: 1, key, expect: 2 }]), TypeError);
  await assert.rejects(client.keyVersion("default", key), { code: "bad_request" });
});

test("a key's events are listed across pages", async () => {
  const { client, channel } = await setUpKeys();
  const batch = Array.from({ length: 1000 }, (_, n) => ({ data: n, key: String(n % 2) }));
  for (let round = 0; round < 3; round++) await client.publishBatch(channel, batch);
  const odd = Array.from({ length: 1500 }, (_, n) => 2 * n + 1);
  assert.deepEqual(await sequences(client.keyEvents(channel, "0")), odd);
  assert.deepEqual(await sequences(client.keyEvents(channel, "1", { after: 2996 })), [2998, 3000]);
});

test("lost and trimmed events of a key are reported after the last page", async (context) => {
  const pages = [
    { next: 10, history_start: 1, lost: [{ first: 7, last: 8 }] },
    { next: 20, history_start: 10 },
    { next: 30, history_start: 23 },
  ];
  const node = createServer((_, response) => {
    const page = { events: [], end: 30, version: 29, ...pages.shift() };
    response.writeHead(200, { connection: "close" }).end(JSON.stringify(page));
  });
  await once(node.listen(0, "127.0.0.1"), "listening");
  context.after(() => node.close());
  const ranges = [
    { first: 7, last: 8 },
    { first: 20, last: 22 },
  ];
  const events = new Client(`127.0.0.1:${node.address().port}`).keyEvents("c", "k");
  await assert.rejects(sequences(events), { name: "EventsMissing", ranges });
});

test("events that were trimmed after a version are reported", async (context) => {
  const node = createServer((_, response) => {
    const page = { events: [], next: 6, end: 6, version: 0, history_start: 4 };
    response.writeHead(200, { connection: "close" }).end(JSON.stringify(page));
  });
  await once(node.listen(0, "127.0.0.1"), "listening");
  context.after(() => node.close());
  const reader = new Client(`127.0.0.1:${node.address().port}`);
  const read = (after) => sequences(reader.keyEvents("c", "k", { after }));
  await assert.rejects(read(1), { name: "EventsMissing", ranges: [{ first: 2, last: 3 }] });
  assert.deepEqual([await read(3), await read(0)], [[], []]);
});
