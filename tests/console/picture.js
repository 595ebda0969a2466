// Takes the picture of the console for the README: a demo cluster under load, after a change of leader.
// Usage: node tests/console/picture.js BINARY [FILE], from the repository's root, after `scripts/test-tools`.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { rmSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { setTimeout as pause } from "node:timers/promises";

const ROUNDS = 80;
const [binary, path = "docs/images/console.png"] = process.argv.slice(2);
const { chromium } = createRequire(`${resolve("target/test-tools/console")}/`)("playwright-core");
const run = (program, words) => spawnSync(program, words.split(" "), { encoding: "utf8" });
const executablePath = run("which", "chromium").stdout.trim();
const printed = run(binary, "demo --keep --kills 0 --seconds 1").stderr;
assert.match(printed ?? "the binary does not start", /The console is at/);
const [, url] = printed.match(/The console is at (\S+)/);
const [, pids, directory] = printed.match(/kill ([\d ]*\d) +and remove (.+)/);

async function api(method, route, body = {}) {
  const headers = { "Content-Type": "application/json" };
  const response = await fetch(`${url}v1/${route}`, { method, headers, body: JSON.stringify(body) });
  const answer = await response.json();
  assert.ok(response.ok, `${route}: ${JSON.stringify(answer)}`);
  return answer;
}

/** Publishes `count` events, and settles up to 20 with `verdict`. */
async function work(channel, count, verdict, options) {
  const proxy = `channels/${channel}/proxies/workers`;
  await Promise.all(Array.from({ length: count }, (_, n) => api("POST", `channels/${channel}/events`, { n })));
  const { deliveries } = await api("POST", `${proxy}/pull`, { max: 20, wait_ms: 5000 });
  await api("POST", `${proxy}/settle`, { [verdict]: deliveries.map(({ token }) => token), ...options });
}

let browser;
try {
  for (const channel of ["orders", "mails"]) {
    await api("PUT", `channels/${channel}`);
    await api("PUT", `channels/${channel}/proxies/workers`);
  }
  await work("mails", 3, "nack", { reason: "the mail server does not answer", delay_ms: 600_000 });
  browser = await chromium.launch({ executablePath, args: ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"] });
  const page = await browser.newPage({ viewport: { width: 1360, height: 892 } });
  await page.goto(url);
  for (let round = 0; round < ROUNDS; round++) {
    if (round === ROUNDS * 0.7) await api("POST", "leader/transfer");
    await Promise.all([work("orders", Math.round(19 + 9 * Math.sin(round / 5)), "ack"), pause(500)]);
  }
  await page.screenshot({ path });
} finally {
  await browser?.close();
  for (const pid of pids.split(" ")) process.kill(Number(pid), "SIGKILL");
  rmSync(directory, { recursive: true, maxRetries: 5 });
}
