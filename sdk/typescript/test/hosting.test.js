import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { test } from "node:test";
import { Client } from "aqueduct-client";
import { access, api, runProgram, setUp, until, WITH_CLIENT } from "./cluster.js";
import { accept, serve } from "./servers.js";

test("import and require give the same classes, also where require cannot load ES modules", async (context) => {
  const flags = ["--no-experimental-require-module"].filter((flag) => process.allowedNodeEnvironmentFlags.has(flag));
  const program = runProgram(
    context,
    `
    import { createRequire } from "node:module";
    import { GiveUp } from "aqueduct-client";
    console.log(GiveUp === createRequire(process.cwd() + "/")("aqueduct-client").GiveUp);`,
    { flags },
  );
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
  const program = runProgram(
    context,
    `${WITH_CLIENT}
    await client.publish("${channel}", 1);
    await client.work("${channel}", "p", () => {}, { untilEmpty: true, jobTimeoutMs: 600_000 });
    for await (const event of client.stream("${channel}", { start: "all" })) break;
    setTimeout(() => console.log(process.getActiveResourcesInfo()), 5000).unref();`,
  );
  assert.deepEqual([await program.ended, program.output], [[0, null], ""]);
});

test("calls, retries and a worker go on under mock timers", async (context) => {
  const { channel } = await setUp();
  let attempts = 0;
  const node = await serve(context, (request, response) =>
    ++attempts < 3 ? response.destroy() : accept(request, response),
  );
  const program = runProgram(
    context,
    `${WITH_CLIENT}
    import { mock } from "node:test";
    mock.timers.enable();
    await new Client("${node.url}", { log: () => {} }).publish("c", 1);
    await client.publish("${channel}", "job");
    await client.work("${channel}", "p", ({ data }) => console.log(data), { untilEmpty: true });`,
    { flags: ["--no-warnings"] },
  );
  assert.deepEqual([await program.ended, program.output], [[0, null], "job\n"]);
});

test("a delay counts from the real time under a fake clock", async (context) => {
  const { channel } = await setUp();
  const program = runProgram(
    context,
    `${WITH_CLIENT}
    import { mock } from "node:test";
    mock.timers.enable({ now: 1000 });
    await client.publish("${channel}", "job", { delayMs: 600000 });
    console.log((await client.backlog("${channel}", "p")).delayed);`,
    { flags: ["--no-warnings"] },
  );
  assert.deepEqual([await program.ended, program.output], [[0, null], "1\n"]);
});

test("the manual's shop for Express passes its test, works in one trace, reports a failure and ends at SIGTERM", async (context) => {
  const manual = readFileSync(`${process.env.ROOT}/docs/guides/express.md`, "utf8");
  const cwd = mkdtempSync(resolve("express-"));
  context.after(() => rmSync(cwd, { recursive: true }));
  for (const [, name, code] of manual.matchAll(/^```js\n\/\/ (\S+)\n(.*?)^```/gms))
    writeFileSync(`${cwd}/${name}`, code);
  symlinkSync(resolve("../build/node_modules"), `${cwd}/node_modules`);
  const unit = runProgram(context, 'import "./shop.test.js"', { cwd, env: {} });
  assert.deepEqual(await unit.ended, [0, null], unit.output);
  assert.match(unit.output, /pass 1/);

  const sentry = await serve(context, (_, response) => response.end());
  const env = {
    ...process.env,
    PORT: "0",
    NODE_EXTRA_CA_CERTS: access.ca,
    SENTRY_DSN: `${sentry.url.replace("//", "//key@")}/1`,
  };
  const program = runProgram(context, 'await import("./instrument.js"); await import("./server.js")', { cwd, env });
  const port = () => /listening on (\d+)\n/.exec(program.output)?.[1];
  await until(() => port() || program.child.exitCode !== null);
  assert.ok(port(), program.output);
  const traceId = "a".repeat(32);
  const post = (total) => {
    const headers = {
      "content-type": "application/json",
      "idempotency-key": `k${total}`,
      traceparent: `00-${traceId}-${"b".repeat(16)}-01`,
    };
    return fetch(`http://127.0.0.1:${port()}/orders`, { method: "POST", headers, body: JSON.stringify({ total }) });
  };
  for (const total of [1, 1, 2]) assert.deepEqual(await (await post(total)).json(), { charged: total });
  assert.equal((await post(0)).status, 422);
  await until(
    () =>
      program.output.includes("stock for 2") && sentry.requests.some(({ body }) => body.includes('"aqueduct.id":"k0"')),
  );
  program.child.kill("SIGTERM");
  assert.deepEqual(await program.ended, [0, null]);
  assert.equal((await api("GET", "urgent/proxies/shop")).acked, 2);
  assert.ok((await api("GET", "bulk/events/4")).event.traceparent.includes(traceId));
});
