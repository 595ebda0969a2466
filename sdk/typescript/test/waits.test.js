// How long the requests of a wait are held.

import assert from "node:assert/strict";
import { test } from "node:test";

const inner = (file) => import(new URL(file, import.meta.resolve("aqueduct-client")));
const { pollMs } = await inner("calls.js");
const { now } = await inner("timers.js");

test("the requests of a wait grow longer within its end and the timeout", () => {
  const after = (waitedMs, timeoutMs, end = Infinity) => pollMs({ timeoutMs }, now() - waitedMs, end);
  assert.equal(after(-60_000, 60_000), 1_000);
  assert.equal(after(600_000, 60_000), 10_000);
  assert.equal(after(600_000, 8_000), 2_000);
  assert.equal(after(600_000, 60_000, now() - 1), 0);
});
