import assert from "node:assert/strict";
import { test } from "node:test";
import { URLSearchParams } from "node:url";
import { runInNewContext } from "node:vm";
import { Client, LongNumber, makeDelivery } from "aqueduct-client";
import { access, api, setUp, take } from "./cluster.js";
import { accept, eventsOf, serve } from "./servers.js";

const nulls = (names) => Object.fromEntries(names.split(" ").map((name) => [name, null]));

/** A client, and a function that publishes and returns the CloudEvent as it was sent. */
async function recorder(context, options) {
  const node = await serve(context, accept);
  const client = new Client(node.url, options);
  const sent = (...parts) => client.publish("c", ...parts).then(() => eventsOf(node.requests.at(-1))[0]);
  return { node, client, sent };
}

test("null means absent for every option", async () => {
  const { channel } = await setUp();
  const client = new Client(process.env.NODE_URLS, { ...nulls("timeoutMs log toJson"), ...access });
  for (const options of [nulls("token ca"), null]) assert.doesNotThrow(() => new Client("127.0.0.1:1", options));
  await client.ensureChannel(channel, { qos: { ack_wait: null }, update: null });
  await client.ensureProxy(channel, "q", nulls("qos start types filter update"));
  await client.ensureProxy(channel, "p", { qos: { ack_wait: null }, update: true });
  assert.equal((await api("GET", `${channel}/proxies/p`)).ack_wait_ms, 2000);
  await client.publish(
    channel,
    1,
    nulls("type id source subject key priority delayMs at expiresInMs contentType attributes"),
  );
  await client.publish(channel, 2, { id: null, attributes: { id: null, region: undefined } });
  await client.publish(channel, 3, null);
  const got = [];
  await client.work(channel, "q", ({ data }) => got.push(data), {
    ...nulls("concurrency signal jobTimeoutMs"),
    untilEmpty: true,
  });
  assert.deepEqual(got, [1, 2, 3]);
  const stream = client.stream(channel, { ...nulls("types filter signal"), start: "all" });
  assert.equal((await stream.next()).value.data, 1);
  await stream.return();
});

test("ids and keys that have a text of their own keep it", async (context) => {
  const { sent } = await recorder(context);
  for (const [value, text] of [
    [17, "17"],
    [0, "0"],
    [17n, "17"],
    [{ toString: () => "o-1" }, "o-1"],
    [["a", 1], "a,1"],
  ]) {
    const { id, partitionkey } = await sent(1, { id: value, key: value });
    assert.deepEqual([id, partitionkey], [text, text]);
  }
  assert.equal((await sent(1, { expiresInMs: "5000" })).aqtimeoutms, 5000);
});

test("a method is left out of the data, a key may be a boolean, and a timeout text", async (context) => {
  const { sent } = await recorder(context, { timeoutMs: "5000" });
  const { data, partitionkey } = await sent({ total: 42, describe: () => "" }, { key: true });
  assert.deepEqual([data, partitionkey], [{ total: 42 }, "true"]);
});

test("what would lose or change an event is refused before anything is sent", async (context) => {
  const { node, client } = await recorder(context);
  const later = new Date(Date.now() + 60_000);
  const collapsing = [
    {},
    [{}],
    Object.create(null),
    () => 1,
    Promise.resolve(1),
    NaN,
    new Date(1),
    ["a", new Date(1)],
    ["a", () => 1],
    Buffer.from([255]),
  ];
  const options = [
    ...collapsing.flatMap((value) => [{ id: value }, { key: value }]),
    ...["1000", NaN, Infinity, Date.now()].map((delayMs) => ({ delayMs })),
    ...[0, -1, NaN].map((expiresInMs) => ({ expiresInMs })),
    ...[new Date(NaN), Date.now(), "tomorrow"].map((at) => ({ at })),
    { id: "" },
    { id: true },
    { delayMs: 1000, expiresInMs: 1000 },
    { at: later, expiresInMs: 1000 },
    { at: later, delayMs: 1 },
    { attributes: new Map([["a", 1]]) },
    "order.placed",
  ];
  const isRefusal = (error) => error instanceof TypeError || error instanceof RangeError;
  for (const [index, option] of options.entries())
    await assert.rejects(client.publish("c", 1, option), isRefusal, `option ${index}`);
  const hidden = new (class {
    get total() {
      return 1;
    }
  })();
  const lost = [
    Promise.resolve(1),
    () => 1,
    Symbol(),
    new Set([1]),
    /a/,
    new Error("e"),
    new URLSearchParams("a=1"),
    hidden,
  ];
  for (const value of [
    ...lost,
    [1].values(),
    { then() {} },
    Object(NaN),
    Infinity,
    new Date(NaN),
    ...runInNewContext("[new Map(), Promise.resolve()]"),
  ]) {
    await assert.rejects(client.publish("c", value), TypeError);
    await assert.rejects(client.publishBatch("c", [{ data: { in: [value] } }]), TypeError);
  }
  for (const handler of [undefined, {}, class {}, function* () {}, async function* () {}, function* () {}.bind(null)]) {
    await assert.rejects(client.work("c", "p", handler), TypeError);
  }
  const controller = new AbortController();
  await assert.rejects(
    client.work("c", "p", () => {}, { signal: controller }),
    /must be an AbortSignal/,
  );
  await assert.rejects(client.stream("c", { signal: controller }).next(), /must be an AbortSignal/);
  for (const jobTimeoutMs of [0, NaN, "5"])
    await assert.rejects(
      client.work("c", "p", () => {}, { jobTimeoutMs }),
      isRefusal,
    );
  await assert.rejects(client.publish(undefined, 1), TypeError);
  await assert.rejects(client.ensureProxy("c", undefined), TypeError);
  assert.throws(() => new Client(node.url, { timeoutMs: "soon" }), RangeError);
  assert.equal(node.requests.length, 0);
});

test("dates, classes and values of another realm are published, and other types through toJson", async (context) => {
  const toJson = (value) => (value instanceof Set ? [...value] : undefined);
  const { sent } = await recorder(context, { toJson });
  const order = new (class {
    total = 42;
  })();
  const foreign = runInNewContext("({ date: new Date(0), plain: {}, bytes: new Uint8Array([1, 2]).buffer })");
  const { data } = await sent({
    order,
    own: { toJSON: () => "own" },
    set: new Set([new Date(0)]),
    plain: foreign.plain,
  });
  assert.deepEqual(data, { order: { total: 42 }, own: "own", set: ["1970-01-01T00:00:00.000Z"], plain: {} });
  const event = await sent(foreign.bytes, { at: foreign.date, attributes: foreign.plain });
  assert.deepEqual([event.data_base64, event.aqstartms], ["AQI=", "1"]);
  await assert.rejects(sent(new Map()), /JSON has no Map/);
});

test("toJson hides neither a lost key nor a forgotten await", async (context) => {
  const { sent } = await recorder(context, {
    toJson: (value) => (value instanceof Map ? Object.fromEntries(value) : String(value)),
  });
  await assert.rejects(
    sent(
      new Map([
        [1, "a"],
        ["1", "b"],
      ]),
    ),
    /two keys are both "1"/,
  );
  await assert.rejects(sent({ user: Promise.resolve(1) }), /await it/);
  assert.deepEqual(
    (
      await sent(
        new Map([
          [1, "a"],
          ["2", "b"],
        ]),
      )
    ).data,
    { 1: "a", 2: "b" },
  );
});

test("an Error with a code is published with its message, or refused", async (context) => {
  const errors = [new Error("no file"), runInNewContext("new Error('no file')")].map((error) =>
    Object.assign(error, { code: "ENOENT" }),
  );
  const { sent } = await recorder(context);
  const hooked = await recorder(context, { toJson: ({ code, message }) => ({ code, message }) });
  const expected = { code: "ENOENT", message: "no file" };
  for (const error of errors) {
    for (const data of [error, { error }]) await assert.rejects(sent(data), /JSON has no Error/);
    assert.deepEqual((await hooked.sent(error)).data, expected);
  }
  assert.deepEqual((await sent(Object.assign(new Error(), expected))).data, expected);
});

test("numbers keep their value", async () => {
  const { client, channel } = await setUp();
  const amounts = ["99999999999999.99", "987654321.12345678", "1e-400", "3e-324"].map((text) => new LongNumber(text));
  const floats = [0.1 + 0.2, 1e21, 5e-324, Number.MAX_VALUE, Number.MAX_SAFE_INTEGER];
  await client.publishBatch(
    channel,
    [...amounts, ...floats, 2 ** 60].map((data) => ({ data })),
  );
  const expected = [...amounts, ...floats, 2n ** 60n];
  const got = [];
  await client.work(channel, "p", ({ data }) => got.push(data), { untilEmpty: true });
  assert.deepEqual(got, expected);
  const stream = client.stream(channel, { start: "all" });
  assert.deepEqual(
    (await take(stream, expected.length)).map((event) => event.data),
    expected,
  );
  await stream.return();
});

test("makeDelivery gives what a worker gives", async () => {
  const { client, channel } = await setUp();
  const fields = { type: "t", key: "k", subject: "s", attributes: { region: "eu" } };
  const values = [{ when: new Date(0), n: 2n ** 70n }, "text", Buffer.from([0, 255]), null, undefined];
  await client.publishBatch(
    channel,
    values.map((data, n) => ({ data, id: `${n}`, ...fields })),
  );
  const got = [];
  await client.work(channel, "p", (delivery) => got.push(delivery), { untilEmpty: true });
  for (const [n, data] of values.entries()) {
    const made = makeDelivery(data, { id: `${n}`, seq: n + 1, ...fields });
    for (const name of ["kind", "seq", "id", "source", "type", "subject", "key", "data", "body", "delivery"]) {
      assert.deepEqual(made[name], got[n][name], name);
    }
    assert.equal(made.attributes.region, "eu");
  }
});

test("a lone number of 16 digits keeps its value", () => {
  const numbers = [8999999999999999, 9007199254740991, 9007199254740993n, 10000000000000001n];
  for (const number of [...numbers, new LongNumber("8999999999999999.1"), new LongNumber("1000000000000000e999")])
    assert.deepEqual(makeDelivery(number).data, number);
});
