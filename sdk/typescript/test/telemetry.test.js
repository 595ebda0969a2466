// The real SDKs of OpenTelemetry and Sentry. Spans stay in memory, and reports go to a server of the test.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Client, GiveUp, Retry, Snooze } from "aqueduct-client";
import { MemoryClient } from "aqueduct-client/testing";
import { api, events, setUp, until } from "./cluster.js";
import { accept, eventsOf, serve } from "./servers.js";

// They are not installed beside the package, which must work without them.
const load = createRequire(resolve("../build/package.json"));
const { propagation, SpanKind, SpanStatusCode, trace } = load("@opentelemetry/api");
const { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } = load("@opentelemetry/sdk-trace-node");
const { HttpInstrumentation } = load("@opentelemetry/instrumentation-http");
const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
new HttpInstrumentation().enable();
// A module is instrumented when it is next loaded.
["node:http", "node:https"].forEach((name) => load(name));

const inTrace = (action) =>
  trace.getTracer("test").startActiveSpan("request", { root: true }, (span) => action(span.spanContext().traceId));
const spans = (name) => exporter.getFinishedSpans().filter((span) => span.name === name);

test("calls that share a request keep their own traces, and one without a trace joins none", async (context) => {
  const node = await serve(context, accept);
  const client = new Client(node.url);
  await Promise.all([...[1, 2, 3].map(() => inTrace((id) => client.publish("c", id))), client.publish("c", "none")]);
  const sent = eventsOf(node.requests[0]);
  assert.deepEqual(
    sent.map(({ data, traceparent }) => traceparent.includes(data)),
    [true, true, true, false],
  );
  assert.equal(new Set(sent.map(({ traceparent }) => traceparent.slice(3, 35))).size, 4);
  assert.equal(node.requests[0].headers.traceparent, undefined);
  // The server's span shows that HTTP is instrumented.
  await until(() => spans("POST").some(({ kind }) => kind === SpanKind.SERVER));
  assert.ok(!spans("POST").some(({ kind }) => kind === SpanKind.CLIENT));
});

test("one trace leads from the request to the job, and on to what the job publishes", async () => {
  const [{ client, channel }, { channel: next }] = [await setUp(), await setUp()];
  const ways = [
    (data) => client.publish(channel, data),
    (data) => client.publishBatch(channel, [{ data }]),
    (data) => client.transact([{ channel, data }]),
  ];
  await Promise.all([...ways, ...ways].map(inTrace));
  const options = { concurrency: 8, untilEmpty: true };
  await inTrace(() =>
    client.work(channel, "p", (job) => setImmediate().then(() => job.publish(next, job.data)), options),
  );
  const isOwn = [];
  await client.work(next, "p", ({ data }) => isOwn.push(data === trace.getActiveSpan().spanContext().traceId), options);
  assert.deepEqual(isOwn, Array(6).fill(true));
  const send = spans(`send ${channel}`).find(({ attributes }) => attributes["messaging.message.id"]);
  const job = spans(`process ${channel}`).find((span) => span.parentSpanContext.spanId === send.spanContext().spanId);
  assert.deepEqual([send.kind, job.kind], [SpanKind.PRODUCER, SpanKind.CONSUMER]);
  assert.deepEqual(job.attributes, {
    "messaging.system": "aqueduct",
    "messaging.operation.name": "process",
    "messaging.operation.type": "process",
    "messaging.destination.name": channel,
    "messaging.consumer.group.name": "p",
    "messaging.message.id": send.attributes["messaging.message.id"],
    "messaging.aqueduct.attempt": 1,
    "cloudevents.event_type": "event",
  });
});

test("a scheduled job begins a trace, in which a failure is an error and a snooze is none", async () => {
  const { client, channel } = await setUp();
  await inTrace(async () => {
    await client.ensureSchedule(channel, "s", "@every 1000h");
    await client.runSchedule(channel, "s");
    await client.work(
      channel,
      "p",
      ({ delivery }) => Promise.reject(delivery === 1 ? new Snooze(1) : new GiveUp("why")),
      { untilEmpty: true },
    );
  });
  assert.equal((await api("GET", `${channel}/events/1`)).event.traceparent, undefined);
  const jobs = spans(`process ${channel}`).map((span) => [
    span.status.code,
    span.attributes["error.type"],
    span.parentSpanContext,
  ]);
  assert.deepEqual(jobs.sort(), [
    [SpanStatusCode.UNSET, undefined, undefined],
    [SpanStatusCode.ERROR, "GiveUp", undefined],
  ]);
});

test("an event's own trace context is continued, also without a W3C propagator", async () => {
  const client = new MemoryClient();
  await client.ensureChannel("out");
  const attributes = { traceparent: `00-${"a".repeat(32)}-${"b".repeat(16)}-01`, tracestate: "shop=1" };
  await inTrace(() => client.publish("default", 1, { attributes }));
  for (const proxy of ["with", "without"]) {
    await client.ensureProxy("default", proxy, { start: "all" });
    await client.work("default", proxy, (job) => job.publish("out", 1), { untilEmpty: true });
    propagation.disable();
  }
  for (const event of client.events("out")) assert.match(event.attributes.traceparent, /^00-a{32}-(?!b{16})/);
  assert.deepEqual(
    client.events("out").map((event) => event.attributes.tracestate),
    ["shop=1", undefined],
  );
});

test("Sentry gets each failed job once, with its own user, tags and breadcrumbs", async (context) => {
  const collector = await serve(context, (_, response) => response.end());
  const Sentry = load("@sentry/node");
  Sentry.init({ dsn: `${collector.url.replace("//", "//key@")}/1` });
  const { client, channel } = await setUp({ log: (_, cause, job) => job?.seq === 1 && Sentry.captureException(cause) });
  await client.ensureProxy(channel, "q", { qos: { max_deliveries: 1 } });
  await client.publishBatch(channel, events(["ann", "bob", "sound", "retry", "cy", null]));
  await client.work(
    channel,
    "q",
    async ({ data }) => {
      if (data) Sentry.setUser({ id: data });
      Sentry.addBreadcrumb({ message: `for ${data}` });
      await setImmediate();
      if (data !== "sound") throw data === "retry" ? new Retry(1) : new Error("no card");
    },
    { concurrency: 3, untilEmpty: true },
  );
  assert.ok(await Sentry.close(60_000));
  const reports = collector.requests
    .flatMap(({ body }) => body.split("\n").map((line) => JSON.parse(line)))
    .filter((item) => item.exception);
  const summary = reports.map(
    ({ tags, user, breadcrumbs }) => `${tags["aqueduct.seq"]} ${user?.id} ${breadcrumbs.map(({ message }) => message)}`,
  );
  assert.deepEqual(summary.sort(), ["1 ann for ann", "2 bob for bob", "5 cy for cy", "6 undefined for null"]);
  assert.ok(
    reports.every(({ tags, fingerprint }) => tags["aqueduct.channel"] === channel && fingerprint === undefined),
  );
});

test("if Sentry cannot make scopes, no report has another job's user, and the log says what to do", async (context) => {
  const collector = await serve(context, (_, response) => response.end());
  const Sentry = load("@sentry/node");
  Sentry.init({ dsn: `${collector.url.replace("//", "//key@")}/1` });
  // Version 10 behaves like this with OpenTelemetry's default context manager.
  const { acs } = globalThis.__SENTRY__[Sentry.SDK_VERSION];
  context.mock.method(acs, "withIsolationScope", (action) => action(acs.getIsolationScope()));
  const log = [];
  const client = new MemoryClient({ log: (message) => log.push(message) });
  await client.ensureProxy("default", "q", { qos: { max_deliveries: 1 } });
  await client.publishBatch("default", events(["ann", null]));
  await client.work(
    "default",
    "q",
    ({ data }) => {
      if (data) Sentry.setUser({ id: data });
      throw new Error("no card");
    },
    { untilEmpty: true },
  );
  assert.ok(await Sentry.close(60_000));
  const reports = collector.requests
    .flatMap(({ body }) => body.split("\n").map((line) => JSON.parse(line)))
    .filter((item) => item.exception);
  assert.deepEqual(reports.map(({ tags, user }) => `${tags["aqueduct.seq"]} ${user?.id}`).sort(), [
    "1 undefined",
    "2 undefined",
  ]);
  assert.deepEqual(Sentry.getIsolationScope().getScopeData().tags, {});
  assert.match(log.join(), /SentryContextManager/);
});
