import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { resolve } from "node:path";
import { test } from "node:test";
import { Client } from "aqueduct-client";
import { access, api, runProgram, setUp, until, WITH_CLIENT } from "./cluster.js";
import { accept, serve } from "./servers.js";

test("import and require give the same classes, also where require cannot load ES modules", async (context) => {
  const flags = ["--no-experimental-require-module"].filter((flag) => process.allowedNodeEnvironmentFlags.has(flag));
  const program = runProgram(context, `
    import { createRequire } from "node:module";
    import { GiveUp } from "aqueduct-client";
    console.log(GiveUp === createRequire(process.cwd() + "/")("aqueduct-client").GiveUp);`, { flags });
  assert.deepEqual([await program.ended, program.output], [[0, null], "true\n"]);
});

test("clients that are dropped leave no connections of their own", async (context) => {
  const node = await serve(context, accept);
  for (let n = 0; n < 50; n++) await new Client(node.url, { token: `token${n}` }).publish("c", n);
  assert.equal(node.connections, 1);
  assert.equal(node.requests.at(-1).headers.authorization, "Bearer token49");
});

test("nothing keeps a process alive after its calls, a worker and a break in a stream", async (context) => {
  const { channel } = await setUp();
  const program = runProgram(context, `${WITH_CLIENT}
    await client.publish("${channel}", 1);
    await client.work("${channel}", "p", () => {}, { untilEmpty: true, jobTimeoutMs: 600_000 });
    for await (const event of client.stream("${channel}", { start: "all" })) break;
    setTimeout(() => console.log(process.getActiveResourcesInfo()), 5000).unref();`);
  assert.deepEqual([await program.ended, program.output], [[0, null], ""]);
});

test("calls, retries and a worker go on under mock timers", async (context) => {
  const { channel } = await setUp();
  let attempts = 0;
  const node = await serve(context, (request, response) => (++attempts < 3 ? response.destroy() : accept(request, response)));
  const program = runProgram(context, `${WITH_CLIENT}
    import { mock } from "node:test";
    mock.timers.enable();
    await new Client("${node.url}", { log: () => {} }).publish("c", 1);
    await client.publish("${channel}", "job");
    await client.work("${channel}", "p", ({ data }) => console.log(data), { untilEmpty: true });`, { flags: ["--no-warnings"] });
  assert.deepEqual([await program.ended, program.output], [[0, null], "job\n"]);
});

test("a delay counts from the real time under a fake clock", async (context) => {
  const { channel } = await setUp();
  const program = runProgram(context, `${WITH_CLIENT}
    import { mock } from "node:test";
    mock.timers.enable({ now: 1000 });
    await client.publish("${channel}", "job", { delayMs: 600000 });
    console.log((await client.backlog("${channel}", "p")).delayed);`, { flags: ["--no-warnings"] });
  assert.deepEqual([await program.ended, program.output], [[0, null], "1\n"]);
});

test("the manual's recipe for Express publishes, works and ends at SIGTERM", async (context) => {
  const manual = readFileSync(`${process.env.ROOT}/docs/guides/express.md`, "utf8");
  const [, recipe] = /^```js\n(.*?)^```/ms.exec(manual);
  const cwd = mkdtempSync(resolve("express-"));
  context.after(() => rmSync(cwd, { recursive: true }));
  mkdirSync(`${cwd}/node_modules`);
  symlinkSync(resolve("../build/node_modules/express"), `${cwd}/node_modules/express`);
  const program = runProgram(context, recipe, { cwd, env: { ...process.env, PORT: "0", NODE_EXTRA_CA_CERTS: access.ca } });
  await until(() => program.output.includes("\n"));
  assert.match(program.output, /^listening on \d+\n$/);
  const url = `http://127.0.0.1:${/\d+/.exec(program.output)}/orders`;
  for (const [total, key] of [[1, { "idempotency-key": "a" }], [1, { "idempotency-key": "a" }], [2], [3]]) {
    const request = { method: "POST", headers: { "content-type": "application/json", ...key }, body: JSON.stringify({ total }) };
    assert.equal((await fetch(url, request)).status, 202);
  }
  await until(() => program.output.includes("total: 3"));
  program.child.kill("SIGTERM");
  assert.deepEqual(await program.ended, [0, null]);
  assert.equal((await api("GET", "orders/proxies/billing")).acked, 3);
});
