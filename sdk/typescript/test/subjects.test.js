// Subjects and schedules.

import assert from "node:assert/strict";
import { test } from "node:test";
import { api, setUp } from "./cluster.js";

async function setUpSubjects() {
  const made = await setUp();
  await made.client.ensureChannel(made.channel, { qos: { keep_last: true, on_same_subject: "replace" }, update: true });
  return made;
}

test("a subject is read, replaced and cancelled", async () => {
  const { client, channel } = await setUpSubjects();
  await assert.rejects(client.last("default", "s"), { hint: /keep_last/ });
  await assert.rejects(client.last("missing", "s"), { code: "unknown_channel" });
  for (const subject of ["..", "", undefined, {}]) await assert.rejects(client.cancel(channel, subject), TypeError);
  const subject = "cart/7 ü?#%2F+";
  for (const data of ["old", "new"]) await client.publish(channel, data, { subject, delayMs: 3_600_000 });
  assert.equal((await client.last(channel, subject, { waitMs: null, after: null })).data, "new");
  assert.equal(await client.last(channel, subject, { waitMs: 100, after: 2 }), undefined);
  assert.deepEqual(await client.cancel(channel, subject), { cancelled: 2, forgotten: 2, mayHaveBeenDelivered: false });
  assert.equal((await client.cancel(channel, subject)).cancelled, null);
  await assert.rejects(
    client.last(channel, subject, { waitMs: Infinity, signal: globalThis.AbortSignal.timeout(100) }),
    { name: "TimeoutError" },
  );
  assert.deepEqual(await client.backlog(channel, "p"), { ready: 0, leased: 0, delayed: 0 });
});

test("a due event is cancelled only with pending", async () => {
  const { client, channel } = await setUpSubjects();
  await client.publish(channel, 1, { subject: "s" });
  assert.deepEqual((await client.cancel(channel, "s")).pending, [1]);
  assert.equal((await client.cancel(channel, "s", { pending: true })).cancelled, 1);
});

test("subjects are listed across pages", async () => {
  const { client, channel } = await setUpSubjects();
  const numbers = [...Array(1000).keys()];
  await client.publishBatch(
    channel,
    numbers.map((data) => ({ data, subject: `${data}` })),
  );
  await client.publishBatch(
    channel,
    [1000, 0].map((data) => ({ data, subject: `${data}`, type: "late" })),
  );
  const list = async (options) => {
    const listed = [];
    for await (const { data } of client.subjects(channel, options)) listed.push(data);
    return listed;
  };
  assert.deepEqual(await list(), [...numbers.slice(1), 1000, 0]);
  assert.deepEqual(await list({ types: "late", filter: "subject LIKE '1%'" }), [1000]);
});

test("a schedule is replaced, fires and is removed", async () => {
  const { client, channel } = await setUpSubjects();
  await assert.rejects(client.ensureSchedule(channel, "tick", "@daily", 1, { delayMs: 1 }), /no option 'delayMs'/);
  await assert.rejects(client.ensureSchedule(channel, "tick", "0 0 30 2 *"), { code: "bad_request" });
  await client.ensureSchedule(channel, "tick", "@yearly", undefined, { zone: "Europe/Berlin", noOverlap: true });
  const report = await api("GET", `${channel}/schedules/tick`);
  assert.deepEqual([report.zone, report.no_overlap], ["Europe/Berlin", true]);
  await client.ensureSchedule(channel, "tick", "@every 1s", [2n ** 60n + 1n], { subject: "s", zone: null });
  const event = await client.last(channel, "s", { waitMs: 60_000 });
  assert.deepEqual(event.data, [2n ** 60n + 1n]);
  assert.match(event.id, /^tick@/);
  await client.removeSchedule(channel, "tick");
  assert.deepEqual((await api("GET", `${channel}/schedules`)).schedules, []);
  await client.removeSchedule(channel, "tick");
});
