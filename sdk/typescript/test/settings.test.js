import assert from "node:assert/strict";
import { test } from "node:test";
import { api, setUp } from "./cluster.js";

test("update changes the settings that the call gives, and no others", async () => {
  const { client, channel } = await setUp();
  await client.ensureChannel(channel, { qos: { history_events: 5 }, update: true });
  assert.equal((await api("GET", channel)).history_events, 5);
  for (const [options, expected] of [
    [{ qos: { max_deliveries: 3 }, types: ["a", "b"], filter: "x = 1" }, [3, ["*::a", "*::b"], "x = 1"]],
    [{ qos: { max_deliveries: 4 } }, [4, ["*::a", "*::b"], "x = 1"]],
    [{ types: ["b", "c"] }, [4, ["*::b", "*::c"], "x = 1"]],
    [{ filter: "x = 2" }, [4, ["*::b", "*::c"], "x = 2"]],
    [{ types: [], filter: "" }, [4, [], null]],
  ]) {
    await client.ensureProxy(channel, "q", { ...options, update: true });
    const { max_deliveries, types, filter } = await api("GET", `${channel}/proxies/q`);
    assert.deepEqual([max_deliveries, types, filter], expected);
  }
});

test("the backlog counts ready, leased and delayed events", async () => {
  const { client, channel } = await setUp();
  await client.publishBatch(channel, [
    { data: 1, at: new Date(Date.now() + 3_600_000) },
    ...Array(5).fill({ data: 2 }),
  ]);
  await api("POST", `${channel}/proxies/p/pull`, '{"max": 2, "wait_ms": 20000, "lease_ms": 60000}');
  assert.deepEqual(await client.backlog(channel, "p"), { ready: 3, leased: 2, delayed: 1 });
});

test("credentials cross a network in clear only after http://", async () => {
  const { addresses } = await import(new URL("addresses.js", import.meta.resolve("aqueduct-client")));
  for (const [url, token, protocol] of [
    ["node1:7403", "secret", "https:"],
    ["ada:secret@192.0.2.1:7403", "", "https:"],
    ["127.0.0.1.example:7403", "secret", "https:"],
    ["node1:7403", "", "http:"],
    ["http://node1:7403", "secret", "http:"],
    ["127.0.0.1:7403", "secret", "http:"],
    ["[::1]:7403", "secret", "http:"],
    ["localhost:7403", "secret", "http:"],
  ])
    assert.equal(addresses(url, token)[0].target.protocol, protocol, url);
  assert.equal(addresses("node1:7403", "", undefined, true)[0].target.protocol, "https:", "with a source of tokens");
});
