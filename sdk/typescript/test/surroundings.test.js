// A CA that is replaced, a slow name server, and an outage of all nodes.

import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout } from "node:timers";
import { rootCertificates } from "node:tls";
import { Client } from "aqueduct-client";
import { access, api, gate, nightly, order, setUp, until } from "./cluster.js";
import { forward, reply, serve } from "./servers.js";

const quiet = { token: access.token, log: () => {} };
const leaderUrl = async () => (await order("urls")).split(",")[0];

test("a running client follows its CA file", async (context) => {
  const { client, channel } = await setUp();
  const leader = await leaderUrl();
  const [cert, key] = ["node.pem", "node.key"].map((name) => readFileSync(join(dirname(access.ca), name)));
  const front = createServer({ cert, key }, async (request, response) => {
    request.body = await text(request).catch(() => "");
    // The node's answer then says the same, so no connection is reused.
    request.headers.connection = "close";
    forward(leader, request, response);
  });
  await once(front.listen(0, "127.0.0.1"), "listening");
  const folder = mkdtempSync(join(tmpdir(), "ca-"));
  const stop = new AbortController();
  context.after(() => {
    stop.abort();
    front.close().closeAllConnections();
    rmSync(folder, { recursive: true });
  });
  const file = join(folder, "ca.pem");
  const right = readFileSync(access.ca, "utf8");
  const logged = [];
  const got = [];
  writeFileSync(file, rootCertificates[0]);
  const own = new Client(`127.0.0.1:${front.address().port}`, {
    token: access.token,
    ca: file,
    log: (message) => logged.push(message),
  });
  const arrives = async (data) => {
    await own.publish(channel, data);
    await own.publish(channel, data.repeat(30_000));
    await until(() => got.includes(data));
  };
  await assert.rejects(own.publish(channel, "refused"), { code: "untrusted" });
  writeFileSync(file, right);
  const working = own.work(channel, "p", ({ data }) => got.push(data), { signal: stop.signal });
  await arrives("new");
  rmSync(file);
  await arrives("missing");
  writeFileSync(file, right.slice(0, right.length / 2));
  await arrives("half written");
  // A CA that has left the file is trusted no more, and the worker waits for its return.
  writeFileSync(file, rootCertificates[0]);
  await client.publish(channel, "late");
  await until(() => logged.some((message) => /certificate/.test(message)));
  writeFileSync(file, right);
  await arrives("restored");
  stop.abort();
  await working;
});

/** Answers for the names that end in `.test`, once the gate `quick` is open. */
function nameServer(context) {
  const names = { quick: gate(), asked: [] };
  const { lookup } = dns;
  context.mock.method(dns, "lookup", async (host, options, answer) => {
    if (!host.endsWith(".test")) return lookup(host, options, answer);
    names.asked.push(host);
    await names.quick.opened;
    if (host === "gone.test") answer(Object.assign(new Error("no such name"), { code: "ENOTFOUND" }));
    else answer(null, [{ address: "127.0.0.1", family: 4 }]);
  });
  context.after(() => names.quick.open());
  return names;
}

test("an error names a lookup that is slow or has failed", async (context) => {
  const names = nameServer(context);
  const publish = (url) => new Client(url, { timeoutMs: 500, ...quiet }).publish("c", 1);
  await assert.rejects(publish("slow.test"), /the DNS lookup of slow\.test has not ended in time/);
  assert.deepEqual(names.asked, ["slow.test"]);
  names.quick.open();
  await assert.rejects(publish("gone.test"), /the DNS lookup of gone\.test has failed: no such name/);
});

test("a slow name server holds up neither a failover nor renewals", nightly(), async (context) => {
  const { channel } = await setUp();
  const leader = await leaderUrl();
  const names = nameServer(context);
  let failed;
  const answer = (request, response) =>
    request.headers.host === failed ? response.writeHead(502).end() : forward(leader, request, response);
  const fronts = [await serve(context, answer), await serve(context, answer)];
  const client = new Client(
    fronts.map(({ url }, index) => url.replace("127.0.0.1", `n${index}.test`)),
    { timeoutMs: 4000, ...quiet },
  );
  // The first lookups outlast an attempt.
  setTimeout(names.quick.open, 1200);
  await client.publish(channel, 1);
  const runs = [];
  const handle = async ({ delivery }) => {
    names.quick = gate();
    failed = fronts.flatMap((front) => front.requests).find((request) => request.url.endsWith("/pull")).headers.host;
    runs.push([
      delivery,
      (await api("POST", `${channel}/proxies/p/pull`, JSON.stringify({ wait_ms: 3000 }))).deliveries,
    ]);
  };
  await client.work(channel, "p", handle, { untilEmpty: true });
  assert.deepEqual(runs, [[1, []]]);
});

for (const hangs of [false, true]) {
  test(
    `a failed renewal is repeated every second: ${hangs ? "no answer" : "a refusal"}`,
    nightly(hangs),
    async (context) => {
      const { client, channel } = await setUp();
      // The usual times of this lease would allow a silence of 2.5 seconds.
      await client.ensureProxy(channel, "long", { qos: { ack_wait: hangs ? "20s" : "2s" } });
      await client.publish(channel, 1);
      const leader = await leaderUrl();
      const times = [];
      const back = gate();
      const front = await serve(context, (request, response) => {
        if (!request.body.includes("touch")) return forward(leader, request, response);
        times.push(Date.now());
        if (times.at(-1) > times[0] + 3000) back.open();
        else if (hangs) return;
        reply(response, 503, {});
      });
      await new Client(front.url, quiet).work(channel, "long", () => back.opened, { untilEmpty: true });
      assert.ok(
        times.every((time, index) => index === 0 || time - times[index - 1] < 2000),
        String(times),
      );
    },
  );
}

test("a job that ends during a long outage is acknowledged after it", async (context) => {
  const { client, channel } = await setUp();
  await client.ensureProxy(channel, "long", { qos: { ack_wait: "10m" } });
  await client.publish(channel, 1);
  const leader = await leaderUrl();
  let back = 0;
  const front = await serve(context, (request, response) =>
    Date.now() < back ? reply(response, 503, {}) : forward(leader, request, response),
  );
  const stop = new AbortController();
  context.after(() => stop.abort());
  const handle = () => void (back = Date.now() + 2000);
  const working = new Client(front.url, { timeoutMs: 500, ...quiet }).work(channel, "long", handle, {
    signal: stop.signal,
  });
  await until(async () => (await api("GET", `${channel}/proxies/long`)).acked === 1);
  stop.abort();
  await working;
});
