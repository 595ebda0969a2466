import assert from "node:assert/strict";
import { test } from "node:test";
import { api, events, gate, setUp, until } from "./cluster.js";

// The rules take minutes, so one test gives them the time itself.
const { Suspects } = await import(new URL("suspects.js", import.meta.resolve("aqueduct-client")));

test("a hung job and a suspect stop no other job, and the suspect is given back without an attempt", async () => {
  const { client, channel } = await setUp();
  await client.ensureProxy(channel, "q", { qos: { max_deliveries: 2, ack_wait: "5m" } });
  await client.publishBatch(channel, events(["hung", "suspect"]));
  const pull = (lease_ms) => api("POST", `${channel}/proxies/q/pull`, JSON.stringify({ max: 1, wait_ms: 20_000, lease_ms }));
  const [{ token }] = (await pull(300_000)).deliveries;
  await pull(1000);
  await until(async () => (await client.backlog(channel, "q")).ready === 1);
  await api("POST", `${channel}/proxies/q/settle`, JSON.stringify({ release: [token] }));
  await client.publish(channel, "sound", { delayMs: 1000 });
  const [started, end] = [[], gate()];
  const working = client.work(channel, "q", ({ data }) => started.push(data) && data === "hung" && end.opened, { concurrency: 8, untilEmpty: true });
  try {
    await until(async () => started.includes("sound") && (await api("GET", `${channel}/explain?seq=2&proxy=q`)).proxies[0].delivery > 2);
    assert.deepEqual(started, ["hung", "sound"]);
  } finally {
    end.open();
  }
  await working;
  assert.equal((await api("GET", `${channel}/proxies/q`)).acked, 3);
});

test("a suspect runs at last beside hung jobs, but not beside a young job or another suspect", () => {
  const task = (since, suspect) => ({ since, pulled: { seq: 1, suspect }, source: { path: "p", leases: { leaseMs: 30_000 } } });
  const suspects = new Suspects({ warn() {} });
  const [hung, suspect] = [task(0, false), task(0, true)];
  assert.deepEqual([4_999, 5_000, 64_999, 65_000].map((time) => suspects.decide([suspect], [hung], time)), ["wait", "go on", "go on", suspect]);
  assert.equal(suspects.decide([suspect], [hung, task(60_000, false)], 65_000), "wait");
  assert.equal(suspects.decide([suspect], [task(0, true)], 65_000), "go on");
  assert.deepEqual([9_999, 10_000].map((time) => suspects.decide([], [suspect], time)), ["wait", "go on"]);
});
