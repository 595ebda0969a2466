// A worker that stands still for longer than a lease.

import assert from "node:assert/strict";
import { performance } from "node:perf_hooks";
import { test } from "node:test";
import { Client } from "aqueduct-client";
import { until } from "./cluster.js";
import { problem, reply, serve } from "./servers.js";

const REFUSALS = { taken: problem("lease_ended"), unanswered: { ...problem("no_leader"), retryable: true } };

/** Puts the clock that never jumps forward or back. */
function shift(context, ms) {
  const real = performance.now.bind(performance);
  context.mock.method(performance, "now", () => real() + ms);
}

const FREEZES = {
  "a frozen process": { leaseMs: 3_600_000, freeze: (context) => shift(context, 1_000_000) },
  // Only the wall clock shows this one, and no test can set that.
  "a suspended machine": {
    leaseMs: 4_000,
    freeze(context) {
      const began = performance.now();
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_100);
      shift(context, began - performance.now());
    },
  },
};

/** Starts a worker at a server that gives each pull the next list of tokens, and freezes before its first answer. */
async function start(context, pulls, { leaseMs, freeze }) {
  const story = [];
  let isFirst = true;
  const node = await serve(context, ({ method, url, body }, response) => {
    if (method === "GET") return reply(response, 200, { properties: [{ property: "ack_wait", effective: leaseMs }] });
    const { settle = JSON.parse(body), wait_ms } = JSON.parse(body);
    const results = ["touch", "ack", "release"].flatMap((action) =>
      (settle[action] ?? []).map((token) => {
        story.push(`${action} ${token}`);
        return { token, error: action === "touch" ? REFUSALS[token] : undefined };
      }),
    );
    const tokens = url.endsWith("/pull") ? pulls.shift() : [];
    if (isFirst) freeze(context);
    isFirst = false;
    const deliveries = (tokens ?? []).map((token) => ({ token, event: { data: token }, body_base64: "" }));
    if (!wait_ms || tokens) reply(response, 200, { deliveries, results });
  });
  const stop = new AbortController();
  context.after(() => stop.abort());
  const handle = ({ data }) => void story.push(`run ${data}`);
  const working = new Client(node.url, { log() {} }).work("c", "p", handle, { concurrency: 2, signal: stop.signal });
  return async (...lines) => {
    await until(() => lines.every((line) => story.includes(line)));
    stop.abort();
    await working;
    return story;
  };
}

for (const [name, kind] of Object.entries(FREEZES)) {
  test(`after ${name}, only a job whose lease is renewed starts`, async (context) => {
    const stopAfter = await start(context, [["taken", "kept"]], kind);
    const story = await stopAfter("ack kept");
    assert.deepEqual([...new Set(story)], ["touch taken", "touch kept", "run kept", "ack kept"]);
  });
}

test("a job that is pulled after a freeze needs no renewal", async (context) => {
  const stopAfter = await start(context, [[], ["a"]], FREEZES["a frozen process"]);
  assert.deepEqual(await stopAfter("ack a"), ["run a", "ack a"]);
});

test("a stop gives back a job that awaits its renewal", async (context) => {
  const stopAfter = await start(context, [["unanswered"]], FREEZES["a frozen process"]);
  assert.deepEqual([...new Set(await stopAfter("touch unanswered"))], ["touch unanswered", "release unanswered"]);
});
