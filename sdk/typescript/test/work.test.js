import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { GiveUp, LongNumber, Retry } from "aqueduct-client";
import { api, events, nightly, order, setUp, take, until } from "./cluster.js";

test("data comes through unchanged", async () => {
  const { client, channel } = await setUp();
  const n = [2n ** 200n, -(2n ** 53n), new LongNumber("0.1234567890123456789012"), new LongNumber("1e999"), 0.1, 7];
  const bytes = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
  const sent = [bytes, bytes.subarray(7, 9), "", "é\r\n\u2028 😀", '"12345678901234567890', null, { n }];
  await client.publishBatch(channel, events(sent));
  await client.publish(channel, '{"a":\n1}', { contentType: "application/json", key: "k", subject: "ü" });
  const deep = `${"[".repeat(50_000)}12345678901234567890${"]".repeat(50_000)}`;
  await api("POST", `${channel}/events`, deep);
  const [got, stop] = [[], new AbortController()];
  const handle = (delivery) => got.push(delivery) === sent.length + 2 && stop.abort();
  await client.work(channel, "p", handle, { signal: stop.signal });
  assert.equal(got.pop().body.toString(), deep);
  assert.deepEqual(
    got.map((delivery) => delivery.data),
    [...sent, { a: 1 }],
  );
  assert.deepEqual([got.at(-1).body.toString(), got.at(-1).key, got.at(-1).subject], ['{"a":\n1}', "k", "ü"]);
  const stream = client.stream(channel, { start: "all" });
  assert.deepEqual(
    (await take(stream, sent.length)).map((event) => event.data),
    sent,
  );
  await stream.return();
});

for (const fault of ["kill", "pause"]) {
  test(`long jobs run once although the leader fails: ${fault}`, nightly(fault === "kill"), async () => {
    const { client, channel } = await setUp();
    const leaseMs = 4000;
    await client.ensureProxy(channel, "slow", { qos: { ack_wait: leaseMs } });
    await client.publishBatch(channel, events([0, 1, 2, 3, 4, 5]));
    const [started, stop] = [[], new AbortController()];
    const finished = once(stop.signal, "abort");
    const handle = (delivery) => started.push(delivery.data) && finished;
    // Their free slots would take any event whose lease ends.
    const workers = [1, 2].map(() => client.work(channel, "slow", handle, { concurrency: 4, signal: stop.signal }));
    try {
      await until(() => started.length === 6);
      assert.equal(await order(fault), "done");
      const outlasted = Date.now() + 2 * leaseMs;
      await until(() => Date.now() > outlasted);
      assert.equal(await order("resume"), "done");
      assert.equal((await api("GET", `${channel}/proxies/slow`)).in_flight, 6);
    } finally {
      stop.abort();
    }
    await Promise.all(workers);
    assert.deepEqual(started.sort(), [0, 1, 2, 3, 4, 5]);
    assert.equal((await api("GET", `${channel}/proxies/slow`)).acked, 6);
  });
}

test("failures back off and can be given up", async () => {
  const { client, channel, logged } = await setUp();
  await client.publish(channel, 1);
  const [attempts, stop] = [[], new AbortController()];
  const handle = async ({ delivery }) => {
    if (attempts.push({ delivery, time: Date.now() }) === 4) stop.abort();
    throw [new Error(), "no error", new Retry(300), new GiveUp("no such card")][attempts.length - 1];
  };
  await client.work(channel, "p", handle, { signal: stop.signal });
  assert.deepEqual(
    attempts.map((attempt) => attempt.delivery),
    [1, 2, 3, 4],
  );
  assert.ok([1000, 2000, 300].every((least, n) => attempts[n + 1].time - attempts[n].time >= least * 0.9));
  assert.match((await api("GET", `${channel}.dead/events/1`)).dead_letter.reason, /no such card/);
  assert.equal(logged[0], "delivery 1 of event 1 has failed");
});

test("the delays of the proxy replace the backoff", async () => {
  const { client, channel } = await setUp();
  // With the default backoff, these attempts would take four minutes.
  await client.ensureProxy(channel, "quick", { qos: { redelivery_delay: "10ms", max_deliveries: 10 } });
  await client.publish(channel, 1);
  const stop = new AbortController();
  const working = client.work(channel, "quick", () => Promise.reject(new Error()), { signal: stop.signal });
  await until(async () => (await api("GET", `${channel}/proxies/quick`)).dead_lettered).finally(() => stop.abort());
  await working;
});

const WORKER = `
import { text } from "node:stream/consumers";
import { Client } from "aqueduct-client";
const { NODE_URLS, TOKEN, CA_FILE } = process.env;
const finished = text(process.stdin);
const handle = () => (process.stdout.write("."), finished);
const [channel, concurrency] = process.argv.slice(1);
await new Client(NODE_URLS, { token: TOKEN, ca: CA_FILE }).work(channel, "p", handle, { concurrency: +concurrency });
`;

for (const [count, concurrency] of [
  [5, 2],
  [2, 4],
]) {
  test(
    `SIGTERM finishes what has begun and leaves the rest: ${count} events`,
    nightly(count === 2),
    async (context) => {
      const { client, channel } = await setUp();
      await client.ensureProxy(channel, "p", { qos: { max_deliveries: 1 }, update: true });
      await client.publishBatch(channel, events("x".repeat(count)));
      const words = ["--input-type=module", "-e", WORKER, channel, concurrency];
      const worker = spawn(process.execPath, words, { stdio: ["pipe", "pipe", "inherit"] });
      context.after(() => worker.kill("SIGKILL"));
      let started = "";
      worker.stdout.on("data", (dots) => (started += dots));
      await until(() => started === "..");
      worker.kill("SIGTERM");
      await until(async () => (await api("GET", `${channel}/proxies/p`)).clients === 0);
      await client.publish(channel, "late");
      worker.stdin.end();
      assert.deepEqual([await once(worker, "close"), started], [[0, null], ".."]);
      assert.equal((await api("GET", `${channel}/proxies/p`)).acked, 2);
      const { deliveries } = await api("POST", `${channel}/proxies/p/pull`, '{"wait_ms": 5000}');
      // The repeat of the last pull may have taken the late event and given it back, which leaves it its only attempt.
      assert.equal(deliveries.pop().event.data, "late");
      assert.deepEqual(
        deliveries.map((pulled) => pulled.delivery),
        Array(count - 2).fill(1),
      );
    },
  );
}

for (const fault of ["kill", "pause"]) {
  test(
    `a worker of two proxies and a caller that waits for results outlast the leader: ${fault}`,
    nightly(fault === "pause"),
    async () => {
      const [{ client, channel }, { channel: other }] = [await setUp(), await setUp()];
      const results = `${channel}-results`;
      await client.ensureChannel(results, { qos: { keep_last: true } });
      const stop = new AbortController();
      const working = client.workMany(
        [channel, other].map((name) => [name, "p", ({ data }) => 2 * data]),
        { results, signal: stop.signal },
      );
      const double = async (name, n) => client.result(results, await client.publish(name, n), { waitMs: 60_000 });
      try {
        assert.equal(await double(other, 1), 2);
        assert.equal(await order(fault), "done");
        assert.deepEqual(await Promise.all([double(channel, 2), double(other, 3)]), [4, 6]);
      } finally {
        stop.abort();
        await order("resume");
      }
      await working;
    },
  );
}
