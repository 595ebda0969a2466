import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "aqueduct-client";
import { access, api, gate, nightly, order, setUp, until } from "./cluster.js";
import { forward, serve } from "./servers.js";

// The rules take minutes, so some tests give them the time.
const { Suspects } = await import(new URL("suspects.js", import.meta.resolve("aqueduct-client")));

test("a hung job and a suspect stop no other job", nightly(), async (context) => {
  const { client, channel } = await setUp();
  await client.ensureProxy(channel, "q", { qos: { max_deliveries: 2, ack_wait: "5m" } });
  await client.publish(channel, "hung");
  const [leader] = (await order("urls")).split(",");
  const [started, hasSuspect, end] = [[], gate(), gate()];
  const gateway = await serve(context, async (request, response) => {
    if (started.length > 0) await hasSuspect.opened;
    if (!response.destroyed) forward(leader, request, response);
  });
  const handle = ({ data }) => started.push(data) && data === "hung" && end.opened;
  const working = new Client(gateway.url, { token: access.token, log: () => {} }).work(channel, "q", handle, {
    concurrency: 8,
    untilEmpty: true,
  });
  try {
    await until(() => started.length > 0);
    await client.publish(channel, "suspect");
    await api("POST", `${channel}/proxies/q/pull`, '{"max": 1, "wait_ms": 20000, "lease_ms": 1000}');
    hasSuspect.open();
    await until(() => gateway.requests.some(({ body }) => body.includes('"snooze"')));
    await client.publish(channel, "sound");
    await until(() => started.length > 1);
    assert.deepEqual(started, ["hung", "sound"]);
  } finally {
    end.open();
  }
  await working;
  assert.equal((await api("GET", `${channel}/proxies/q`)).acked, 3);
  assert.ok(!gateway.requests.some(({ body }) => body.includes('"nack"')));
});

test("a suspect waits five minutes for a hung suspect, and names it once", () => {
  const [hung, suspect] = [1, 2].map((seq) => ({ since: 0, pulled: { seq, suspect: true }, source: { path: "p" } }));
  const logged = [];
  const suspects = new Suspects({ warn: ({ message }) => logged.push(message) });
  assert.deepEqual(
    [10_000, 299_999, 300_000].map((time) => suspects.decide([suspect], [hung], time).step),
    ["give_back", "give_back", "start"],
  );
  assert.deepEqual(logged, ["event 2 may have killed a worker, so it is put off while the job of event 1 runs"]);
});

test("unless a suspect waits, a turn depends on the running suspects and reads no other job", () => {
  const suspects = new Suspects({});
  const started = { [Symbol.iterator]: () => assert.fail("all jobs are read") };
  const [sound, suspect] = [false, true].map((suspect) => ({ since: 0, pulled: { suspect } }));
  const mayPull = (time) => suspects.decide([], started, time).mayPull;
  suspects.noteStart(sound);
  assert.ok(mayPull(0));
  suspects.noteStart(suspect);
  assert.deepEqual([9_999, 10_000].map(mayPull), [false, true]);
  suspects.noteEnd(suspect);
  assert.ok(mayPull(0));
});
