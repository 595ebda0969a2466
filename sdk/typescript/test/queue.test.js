// Queues, with their results, progress and cancellation.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { performance } from "node:perf_hooks";
import { test } from "node:test";
import { Client, GiveUp, makeDelivery, Retry, Snooze } from "aqueduct-client";
import { MemoryClient } from "aqueduct-client/testing";
import { access, api, events, gate, nightly, order, until } from "./cluster.js";
import { forward, reply, serve } from "./servers.js";

const MEMORY = "in memory";
const CLUSTER = "on a cluster";
const KEEP = { keepResults: "1d" };
/** Leases are renewed twice a second. */
const QUICK = { ...KEEP, qos: { ack_wait: "2s" } };
const drain = { untilEmpty: true };
const soon = { waitMs: 60_000 };
const never = () => new Promise(() => {});

/** `start` runs a worker, which stops with the test at the latest. */
function testIn(places, title, check, options) {
  for (const place of places) {
    test(`${title}, ${place}`, options, async (context) => {
      const logged = [];
      const log = (message) => logged.push(message);
      const client = place === MEMORY ? new MemoryClient({ log }) : new Client(await order("urls"), { ...access, log });
      function start(queue, handler, workOptions) {
        const controller = new AbortController();
        const working = queue.work(handler, { signal: controller.signal, ...workOptions });
        const stop = () => (controller.abort(), working);
        context.after(stop);
        return stop;
      }
      await check({ client, logged, start, context, name: `q${randomUUID()}` });
    });
  }
}

const count = (logged, pattern) => logged.filter((message) => pattern.test(message)).length;

testIn([MEMORY, CLUSTER], "a queue is made at its first use, and runs jobs", async ({ client, name, logged }) => {
  const queue = client.queue(name, KEEP);
  await assert.rejects(client.backlog(name, "workers"), { code: "unknown_channel" });
  const data = { n: 1 };
  const first = queue.enqueue(data);
  data.n = 0;
  const jobs = [await first, ...(await queue.enqueueBatch(events([{ n: 2 }, { n: 3 }])))];
  assert.deepEqual(await queue.backlog(), { ready: 3, leased: 0, delayed: 0 });
  await assert.rejects(queue.result(jobs[0]), { name: "TimeoutError" });
  await queue.work(({ data }) => data.n * 2, drain);
  assert.deepEqual(await Promise.all([...jobs, jobs[0].id].map((job) => queue.result(job))), [2, 4, 6, 2]);
  await client.ensureProxy(name, "workers", { qos: { max_deliveries: 25, redelivery_delay_max: "1h" } });
  assert.deepEqual(logged, []);
});

testIn(
  [MEMORY, CLUSTER],
  "a given property is set, and a chosen value changes only with update",
  async ({ client, name, logged }) => {
    await client.queue(name).ensure();
    await client.queue(name, { qos: { max_deliveries: 3, order_by_key: true } }).ensure();
    await client.ensureProxy(name, "workers", { qos: { order_by_key: true } });
    assert.deepEqual(logged, []);
    const other = { qos: { max_deliveries: 4 } };
    for (let times = 0; times < 2; times++) await client.queue(name, other).enqueue(1);
    assert.equal(count(logged, /keeps its present settings.*update: true/), 1);
    await assert.rejects(client.queue(name, other).work(never, drain), { code: "proxy_exists", hint: /update/ });
    await client.ensureProxy(name, "workers", { qos: { max_deliveries: 3 } });
    await client.queue(name, { ...other, update: true }).ensure();
    await client.ensureProxy(name, "workers", other);
  },
);

testIn([CLUSTER], "an update that loses jobs needs consent", async ({ client, name, logged }) => {
  await client.queue(name).enqueueBatch(events([1, 2, 3]));
  const qos = { max_events_per_consumer: 1 };
  for (const update of [true, false]) {
    await client.queue(name, { qos, update }).enqueue(0);
    await assert.rejects(client.queue(name, { qos, update }).work(never, drain), /consent/);
  }
  assert.ok(count(logged, /keeps its present settings.*consent.*acceptLosses/) > 0);
  assert.equal((await client.queue(name).backlog()).ready, 5);
  await client.queue(name, { qos, update: true, acceptLosses: true }).ensure();
  await client.ensureProxy(name, "workers", { qos });
});

testIn([MEMORY, CLUSTER], "the first proxy gets the events that have waited, by priority", async ({ client, name }) => {
  await client.ensureChannel(name);
  await client.publishBatch(name, [{ data: "low" }, { data: "high", priority: 1 }]);
  for (const proxy of ["first", "second"]) await client.ensureProxy(name, proxy);
  const ran = [];
  await client.work(name, "first", ({ data }) => ran.push(data), drain);
  assert.deepEqual([ran, (await client.backlog(name, "second")).ready], [["high", "low"], 0]);
});

testIn([MEMORY, CLUSTER], "an id names one job until that is cancelled", async ({ client, name }) => {
  const queue = client.queue(name);
  const first = await queue.enqueue("placed", { id: "17" });
  assert.ok((await queue.enqueue("placed", { id: "17", priority: 1 })).duplicate);
  const paid = { data: "paid", id: "17" };
  await assert.rejects(queue.enqueue("paid", { id: "17" }), { code: "id_conflict" });
  await assert.rejects(
    client.transact([
      { channel: name, data: 0 },
      { channel: name, ...paid },
    ]),
    { code: "id_conflict" },
  );
  await assert.rejects(queue.enqueueBatch([paid, { data: "other" }]), { code: "partly_accepted" });
  await queue.cancel(first);
  assert.ok(!(await queue.enqueue("placed", { id: "17" })).duplicate);
  assert.equal((await queue.backlog()).ready, 2);
});

testIn([MEMORY, CLUSTER], "a worker stores results as soon as its queue keeps them", async ({ client, name }) => {
  const keeping = client.queue(name, KEEP);
  await client.queue(name).enqueue(1);
  await client.queue(name).work(async ({ data }) => {
    if (data === 1) await keeping.enqueue(2, { id: "later" });
    return data;
  }, drain);
  assert.equal(await keeping.result("later"), 2);
});

testIn([MEMORY], "a job that leaves no place for its result fails", async ({ client, name }) => {
  const queue = client.queue(name, { ...KEEP, qos: { max_deliveries: 1 } });
  const job = await queue.enqueue(1_000);
  await queue.work((job) => Array.from({ length: job.data }, () => job.publish("default", 1)), drain);
  await assert.rejects(queue.result(job), { reason: /at most 999 events/ });
});

testIn([MEMORY], "a result has the key of its job", async ({ client, name }) => {
  const queue = client.queue(name, KEEP);
  const job = await queue.enqueue(1, { key: "ann" });
  await queue.work(() => 2, drain);
  assert.equal((await client.last(`${name}.results`, job.id)).key, "ann");
});

testIn([MEMORY], "wrong calls of a queue say what to do", async ({ client, name }) => {
  const queue = client.queue(name);
  await assert.rejects(queue.result("id"), /give it keepResults/);
  await assert.rejects(queue.progress("id"), /give it keepResults/);
  await assert.rejects(queue.work(never, { results: "r" }), /no option 'results'/);
  await assert.rejects(queue.work(never, { stopTimeoutMs: -1 }), /stopTimeoutMs must be 0 or more/);
  assert.throws(() => client.queue(name, { keepResults: true }), /must be a duration/);
});

testIn(
  [MEMORY],
  "a job of an unknown type waits ten minutes before its attempts count",
  async ({ client, name, logged }) => {
    const queue = client.queue(name, { ...KEEP, qos: { max_deliveries: 1 } });
    const job = await queue.enqueue(1, { type: "new" });
    let deliveries = 0;
    await queue.work({ old: never }, { ...drain, middleware: [(_, next) => (deliveries++, next())] });
    await assert.rejects(queue.result(job), { name: "JobFailed", reason: /no handler for the type 'new'/ });
    assert.deepEqual([deliveries, count(logged, /waits ten minutes/)], [61, 1]);
  },
);

for (const [part, code] of [
  ["", "unknown_channel"],
  ["/proxies/workers", "unknown_proxy"],
]) {
  testIn([CLUSTER], `a removed queue gives ${code} until it is ensured`, async ({ client, name }) => {
    const queue = client.queue(name);
    await queue.enqueue(1);
    const removed = { code, message: /of the queue '.*' was removed/, hint: /start the program/ };
    const remove = () => api("DELETE", name + part);
    await assert.rejects(queue.work(remove), removed);
    await assert.rejects(queue.work(remove), removed);
    await assert.rejects(queue.enqueue(2), removed);
    await assert.rejects(queue.backlog(), removed);
    await queue.ensure();
    await queue.enqueue(3);
    assert.equal((await queue.backlog()).ready, 1);
  });
}

testIn([CLUSTER], "a producer notices a removed proxy, whose successor repeats no job", async ({ client, name }) => {
  const queue = client.queue(name);
  await queue.enqueue("finished");
  await queue.work(() => {}, drain);
  await api("DELETE", `${name}/proxies/workers`);
  let accepted = 0;
  const produce = until(async () => (await queue.enqueue("waiting"), accepted++, false));
  await assert.rejects(produce, { code: "unknown_proxy" });
  assert.equal((await client.queue(name).backlog()).ready, accepted);
});

testIn([CLUSTER], "a user who may only publish can enqueue and cancel", async ({ client, name, logged }) => {
  const { token } = await api("POST", "/v1/users", JSON.stringify({ name, publish: [name] }), 201);
  const user = new Client(process.env.NODE_URLS, { ...access, token, log: (message) => logged.push(message) });
  const queue = user.queue(name, QUICK);
  await assert.rejects(queue.enqueue(1), { status: 403 });
  await client.queue(name, QUICK).ensure();
  assert.equal(await queue.cancel(await queue.enqueue(1)), "waiting");
  assert.deepEqual(logged, []);
});

testIn([MEMORY, CLUSTER], "a waiting job is cancelled by its handle or its id", async ({ client, name }) => {
  const queue = client.queue(name, KEEP);
  const [first, second] = await queue.enqueueBatch([{ data: 1 }, { data: 2, delayMs: 60_000 }, { data: 3 }]);
  const states = [];
  for (const job of [first, second.id, first, second.id]) states.push(await queue.cancel(job));
  assert.deepEqual(states, ["waiting", "waiting", "ended", "ended"]);
  // A restore can give a handle's sequence to another job, or to none yet.
  for (const seq of [3, 99]) assert.equal(await queue.cancel({ id: "lost", seq, duplicate: false }), "ended");
  await assert.rejects(queue.result(first, soon), { name: "JobFailed" });
  const done = [];
  await queue.work(({ data }) => done.push(data), drain);
  assert.deepEqual(done, [3]);
});

testIn([CLUSTER], "the search for an id goes on from page to page", async ({ name, context }) => {
  const answers = [
    [200, { jobs: [], next: 4097 }],
    [200, { jobs: [{ seq: 5000, was: "waiting" }] }],
  ];
  const [leader] = (await order("urls")).split(",");
  const gateway = await serve(context, (request, response) =>
    request.url.endsWith("/cancel") ? reply(response, ...answers.shift()) : forward(leader, request, response),
  );
  const queue = new Client(gateway.url, { token: access.token }).queue(name);
  assert.equal(await queue.cancel("a"), "waiting");
  assert.deepEqual(JSON.parse(gateway.requests.at(-1).body), { id: "a", from: 4097 });
});

for (const interrupt of [true, false]) {
  testIn(
    [MEMORY, CLUSTER],
    `a cancelled job publishes nothing, ${interrupt ? "and is told" : "without interrupt"}`,
    async ({ client, name, start, logged }) => {
      const [queue, next] = [client.queue(name, QUICK), client.queue(`${name}.next`)];
      await next.ensure();
      const [started, end] = [gate(), gate()];
      const handle = (job) => (job.publish(next.name, 1), started.open(job), end.opened);
      const stop = start(queue, handle, { interrupt });
      const accepted = await queue.enqueue(1);
      const job = await started.opened;
      assert.equal(await queue.cancel(accepted.id), "running");
      await until(() => count(logged, interrupt ? /event 1 is cancelled/ : /event 1 has lost its lease/) > 0);
      assert.deepEqual([job.signal.aborted, job.interruption], [interrupt, interrupt ? "cancelled" : undefined]);
      end.open();
      await stop();
      await assert.rejects(queue.result(accepted), { name: "JobFailed" });
      assert.equal((await next.backlog()).ready, 0);
      if (interrupt) assert.equal(logged.length, 1);
    },
  );
}

for (const fault of ["kill", "pause"]) {
  testIn(
    [CLUSTER],
    `a cancellation reaches the handler within five seconds through a ${fault} of the leader`,
    async ({ client, name, start, context }) => {
      const queue = client.queue(name);
      const started = gate();
      const stop = start(queue, (job) => (started.open(job), once(job.signal, "abort")));
      const accepted = await queue.enqueue(1);
      const job = await started.opened;
      const told = once(job.signal, "abort").then(() => performance.now());
      assert.equal(await queue.cancel(accepted), "running");
      const cancelledAt = performance.now();
      // The worker has just begun, so its node is the leader, and its next renewal is three seconds away.
      await order(fault);
      try {
        const tookMs = (await told) - cancelledAt;
        context.diagnostic(`the handler was told after ${Math.round(tookMs)} ms`);
        assert.equal(job.interruption, "cancelled");
        assert.ok(tookMs < 5_000, `${tookMs} ms`);
      } finally {
        await order("resume");
      }
      await stop();
    },
    nightly(fault === "kill"),
  );
}

testIn([CLUSTER], "a handler is told of a lost lease, and its job runs again", async ({ client, name }) => {
  const queue = client.queue(name, QUICK);
  const accepted = await queue.enqueue(1);
  const seen = [];
  await queue.work(async (job) => {
    if (job.delivery > 1) return "second";
    await Promise.all([once(job.signal, "abort"), api("POST", `${name}/proxies/workers/jobs/retry`, '{"seqs": [1]}')]);
    return seen.push(job.interruption);
  }, drain);
  assert.deepEqual([seen, await queue.result(accepted)], [["lease_lost"], "second"]);
});

testIn(
  [MEMORY],
  "a cancelled handler keeps its place until its time limit, which is no failure",
  async ({ client, name, logged }) => {
    const queue = client.queue(name, { qos: { ack_wait: "40ms" } });
    await queue.enqueueBatch(events([1, 2]));
    const began = performance.now();
    let waitedMs;
    const handle = ({ id, data }) =>
      data === 1 ? queue.cancel(id).then(never) : (waitedMs = performance.now() - began);
    await queue.work(handle, { ...drain, jobTimeoutMs: 1_000 });
    assert.ok(waitedMs >= 999);
    assert.deepEqual([count(logged, /is cancelled/), count(logged, /has failed/)], [1, 0]);
  },
);

testIn([MEMORY], "a handler that returns at its time limit has failed", async ({ client, name }) => {
  const queue = client.queue(name, { ...KEEP, qos: { max_deliveries: 1 } });
  const accepted = await queue.enqueue(1);
  let seen;
  await queue.work((job) => once((seen = job).signal, "abort"), { ...drain, jobTimeoutMs: 1 });
  assert.deepEqual([seen.interruption, seen.signal.reason.name], ["timeout", "TimeoutError"]);
  await assert.rejects(queue.result(accepted), { reason: /took more than 1 ms/ });
});

testIn(
  [CLUSTER],
  "a stop gives jobs back without an attempt, also if a handler hangs",
  async ({ client, name, start }) => {
    const queue = client.queue(name, { ...KEEP, qos: { max_deliveries: 1 } });
    const accepted = await queue.enqueueBatch(events(["returns", "throws", "hangs"]));
    const jobs = [];
    async function handle(job) {
      jobs.push(job);
      await once(job.signal, "abort");
      if (job.data === "throws") throw job.signal.reason;
      if (job.data === "hangs") await never();
    }
    const stop = start(queue, handle, { concurrency: 3, stopTimeoutMs: 10, interrupt: false });
    await until(() => jobs.length === 3);
    await stop();
    assert.deepEqual(
      jobs.map((job) => job.interruption),
      ["stop", "stop", "stop"],
    );
    await queue.work(({ data }) => data, drain);
    assert.deepEqual(await Promise.all(accepted.map((job) => queue.result(job))), ["returns", "throws", "hangs"]);
  },
);

testIn(
  [MEMORY],
  "progress is sent at most once a second, and its last value always",
  async ({ client, name, logged }) => {
    const queue = client.queue(name, KEEP);
    const accepted = await queue.enqueue(1);
    assert.equal(await queue.progress(accepted), undefined);
    await queue.work((job) => [1, 2, 3, new Map()].forEach(job.progress), drain);
    const sent = client.events(`${name}.results`).filter(({ type }) => type === "aqueduct.progress");
    assert.deepEqual(
      sent.map(({ subject, data }) => [subject, data]),
      [1, 3].map((data) => [`${accepted.id}.progress`, data]),
    );
    assert.deepEqual([await queue.progress(accepted.id), await queue.result(accepted)], [3, null]);
    assert.equal(count(logged, /progress of a job is dropped.*JSON has no Map/), 1);
  },
);

testIn([MEMORY], "progress without a channel of results is logged once", async ({ client, name, logged }) => {
  const queue = client.queue(name);
  await queue.enqueueBatch(events([1, 2]));
  await queue.work((job) => job.progress(1), drain);
  assert.deepEqual([logged.length, count(logged, /give the queue keepResults/)], [1, 1]);
});

testIn([MEMORY], "the job of another queue is refused", async ({ client, name }) => {
  const job = await client.queue(name).enqueue(1);
  const other = client.queue(`${name}2`, KEEP);
  await other.enqueue(1);
  for (const call of ["cancel", "status", "result", "progress"])
    await assert.rejects(other[call](job), /not of the queue/);
});

testIn([MEMORY], "a default does not hide a property of the channel", async ({ client, name }) => {
  const queue = client.queue(name, { channelQos: { max_deliveries: 2 } });
  await queue.enqueue(1);
  let runs = 0;
  await queue.work(() => Promise.reject(new Error(`run ${++runs}`)), drain);
  assert.equal(runs, 2);
});

test("a hand-made delivery has progress and a signal, and can be interrupted", () => {
  const job = makeDelivery(1);
  job.progress(0.5);
  assert.deepEqual([job.signal.aborted, job.interruption, globalThis.structuredClone(job).data], [false, undefined, 1]);
  const stopped = makeDelivery(1, { interruption: "stop" });
  assert.deepEqual([stopped.signal.aborted, stopped.interruption], [true, "stop"]);
});

testIn(
  [MEMORY, CLUSTER],
  "neither an earlier job's value nor another event is taken for a result",
  async ({ client, name }) => {
    const queue = client.queue(name, KEEP);
    await queue.enqueue("morning", { id: "sales" });
    await queue.work((job) => (job.progress(1), job.data), drain);
    const job = await queue.enqueue("evening", { id: "sales", source: "other" });
    assert.deepEqual([await queue.progress("sales"), await queue.progress(job)], [undefined, undefined]);
    await assert.rejects(queue.result("sales"), { name: "TimeoutError", message: /its phase is waiting/ });
    await assert.rejects(client.result(`${name}.results`, job), { name: "TimeoutError" });
    await client.publish(`${name}.results`, "running", { subject: "sales" });
    await assert.rejects(queue.result(job), { name: "TimeoutError" });
    const waiting = queue.result(job, soon);
    await queue.work(({ data }) => data, drain);
    assert.equal(await waiting, "evening");
  },
);

testIn([CLUSTER], "the handle of a duplicate stands for the job that runs", async ({ client, name }) => {
  const queue = client.queue(name, { ...KEEP, channelQos: { on_same_subject: "keep_first" } });
  const twice = async (subject) => (await queue.enqueue(1, { subject }), await queue.enqueue(2, { subject }));
  const [done, cancelled] = [await twice("a"), await twice("b")];
  assert.deepEqual([done.duplicate, await queue.cancel(cancelled)], [true, "waiting"]);
  await queue.work((job) => (job.progress("half"), job.data), drain);
  // A copy has lost the subject.
  for (const job of [done, { ...done }]) {
    assert.deepEqual([await queue.result(job), await queue.progress(job)], [1, "half"]);
    assert.equal((await queue.status(job)).phase, "succeeded");
  }
  const [, batched] = await queue.enqueueBatch([1, 2].map((data) => ({ data, subject: "c" })));
  assert.equal((await queue.status(batched)).phase, "waiting");
  assert.equal(await queue.cancel({ ...batched }), "waiting");
});

testIn(
  [MEMORY, CLUSTER],
  "a status has the attempts, the reason and the values of its job",
  async ({ client, name }) => {
    const queue = client.queue(name, { ...KEEP, qos: { redelivery_delay: "1h" } });
    const kinds = ["succeeds", "retries", "snoozes", "gives up", "is unstorable", "is cancelled"];
    const jobs = await queue.enqueueBatch(kinds.map((id) => ({ data: 1, id })));
    const none = { reason: undefined, progress: undefined, result: undefined, history: [] };
    assert.deepEqual(await queue.status(jobs[0]), { ...none, id: "succeeds", phase: "waiting", seq: 1, attempts: 0 });
    await queue.cancel("is cancelled");
    const later = await queue.enqueue(1, { delayMs: 600_000 });
    assert.equal((await queue.status(later)).phase, "delayed");
    const stop = new AbortController();
    let running;
    async function handle(job) {
      if (job.id === "retries") throw new Error("no card");
      if (job.id === "snoozes") throw new Snooze(60_000);
      if (job.id === "gives up") throw new GiveUp("no account");
      if (job.id === "is unstorable") return (stop.abort(), new Map());
      job.progress("half");
      running = await queue.status(job.id);
      return Buffer.of(255);
    }
    await queue.work(handle, { signal: stop.signal });
    const [done, ...others] = await Promise.all([...jobs, "never"].map((job) => queue.status(job)));
    assert.deepEqual([running.phase, running.attempts], ["running", 1]);
    assert.deepEqual([done.phase, done.progress, done.result], ["succeeded", "half", Buffer.of(255)]);
    assert.deepEqual(
      others.map(({ phase }) => phase),
      ["retrying", "retrying", "failed", "failed", "cancelled", "unknown"],
    );
    assert.deepEqual(
      others.map(({ attempts }) => attempts),
      [1, 0, 1, undefined, undefined, undefined],
    );
    assert.match(others.map(({ reason }) => reason).join(), /no card.*no account.*could not be stored.*cancelled/);
  },
);

testIn([CLUSTER], "a user who may only read results gets them", async ({ client, name }) => {
  const queue = client.queue(name, KEEP);
  const job = await queue.enqueue(1);
  await queue.work((job) => (job.progress("half"), 2), drain);
  const { token } = await api("POST", "/v1/users", JSON.stringify({ name, consume: [`${name}.results`] }), 201);
  const reader = new Client(process.env.NODE_URLS, { ...access, token }).queue(name, KEEP);
  assert.deepEqual([await reader.result(job), await reader.progress(job)], [2, "half"]);
  await assert.rejects(reader.status(job), { code: "not_allowed" });
});

testIn([CLUSTER], "a pattern gives a worker its right on results", async ({ client, name }) => {
  const queue = client.queue(name, KEEP);
  const job = await queue.enqueue(1);
  const rights = { name, consume: [name], publish: ["other", "q*.results"] };
  const { token } = await api("POST", "/v1/users", JSON.stringify(rights), 201);
  await new Client(process.env.NODE_URLS, { ...access, token }).queue(name, KEEP).work(() => 2, drain);
  assert.equal(await queue.result(job), 2);
});

testIn(
  [MEMORY, CLUSTER],
  "a value that cannot be stored ends its job with a failure",
  async ({ client, name, logged }) => {
    const [queue, next] = [client.queue(name, KEEP), client.queue(`${name}.next`)];
    await next.ensure();
    const values = [new Map(), "x".repeat(2 << 20), "x".repeat(17 << 20), "fine"];
    const jobs = await queue.enqueueBatch(events(values.keys()));
    let runs = 0;
    await queue.work((job) => (runs++, job.publish(next.name, 1), values[job.data]), { ...drain, concurrency: 4 });
    assert.equal(await queue.result(jobs.pop()), "fine");
    for (const job of jobs) await assert.rejects(queue.result(job), { reason: /the result could not be stored/ });
    assert.deepEqual([runs, (await next.backlog()).ready, count(logged, /could not be stored/)], [4, 4, 3]);
  },
);

testIn(
  [CLUSTER],
  "a job waits while the channel of results is full, and ends if that is gone",
  async ({ client, name, logged }) => {
    const [queue, next] = [client.queue(name, KEEP), client.queue(`${name}.next`)];
    await next.ensure();
    const jobs = await queue.enqueueBatch(events([1, 2, 3, 4]));
    const limit = (max_subjects) => client.ensureChannel(`${name}.results`, { qos: { max_subjects }, update: true });
    await limit(1);
    await client.publish(`${name}.results`, 0, { subject: "other" });
    const working = queue.work((job) => (job.publish(next.name, 1), job.delivery), { ...drain, concurrency: 4 });
    await until(() => count(logged, /trying again/));
    const waiting = [(await queue.backlog()).leased, (await next.backlog()).ready];
    await limit(9);
    await working;
    assert.deepEqual(
      [waiting, await Promise.all(jobs.map((job) => queue.result(job)))],
      [
        [4, 0],
        [1, 1, 1, 1],
      ],
    );
    await queue.enqueue(5);
    await client.queue(name).work((job) => (job.publish(next.name, 1), api("DELETE", `${name}.results`)), drain);
    assert.deepEqual([(await next.backlog()).ready, count(logged, /end without a result/)], [5, 1]);
  },
);

testIn([CLUSTER], "a worker creates its removed channel of results again, or else ends", async ({ client, name }) => {
  const queue = client.queue(name, KEEP);
  const remove = async ({ delivery }) => (await api("DELETE", `${name}.results`), delivery);
  const first = await queue.enqueue(1);
  await queue.work(remove, drain);
  assert.equal(await queue.result(first), 1);
  const second = await queue.enqueue(2);
  await assert.rejects(client.work(name, "workers", remove, { results: `${name}.results` }), /was removed/);
  assert.deepEqual([(await queue.backlog()).ready, (await queue.status(second)).attempts], [1, 0]);
});

testIn([MEMORY, CLUSTER], "a job that publishes under another event's id is given up", async ({ client, name }) => {
  const [queue, mails] = [client.queue(name, KEEP), client.queue(`${name}.mails`)];
  await mails.enqueue("first", { id: "mail-17" });
  const job = await queue.enqueue(1);
  await queue.work((job) => job.publish(mails.name, "other", { id: "mail-17" }), drain);
  await assert.rejects(queue.result(job), { name: "JobFailed", reason: /event 1, which was accepted/ });
  assert.deepEqual([(await queue.status(job)).attempts, (await mails.backlog()).ready], [1, 1]);
});

testIn([CLUSTER], "a queue that keeps an order has no limit of attempts", async ({ client, name }) => {
  await client.queue(`${name}.old`).ensure();
  await client.queue(`${name}.updated`).ensure();
  for (const queue of [name, `${name}.old`, `${name}.updated`]) {
    await client.queue(queue, { qos: { order_by_key: true }, update: queue.endsWith(".updated") }).ensure();
    const { properties } = await api("GET", `${queue}/proxies/workers`);
    assert.equal(properties.find(({ property }) => property === "max_deliveries").effective, 0);
  }
});

testIn([CLUSTER], "a queue that a quota leaves incomplete takes no job", async ({ client, name }) => {
  await api("PUT", `/v1/quotas/${name}`, JSON.stringify({ channels: [`${name}*`], max_channels: 1 }), 201);
  await assert.rejects(client.queue(name, KEEP).enqueue(1), { code: "not_allowed", quota: name });
  await api("DELETE", `/v1/quotas/${name}`);
});

test("a quota is known by the cause, or by the words of protocol 18", async (context) => {
  for (const [fields, quota] of [
    [{ message: "no room", cause: { kind: "quota", name: "a" } }, "a"],
    [{ message: "no room", cause: { kind: "queue_full", name: "a" } }, undefined],
    [{ message: "quota 'b' has reached its max_channels of 1" }, "b"],
    [{ message: "user 'quota' lacks the right manage on channel 'c'" }, undefined],
  ]) {
    const error = { code: "not_allowed", hint: "", ...fields };
    const { url } = await serve(context, (_, response) => reply(response, 403, { error }));
    await assert.rejects(new Client(url).publish("c", 1), { code: "not_allowed", quota });
  }
});

testIn([CLUSTER], "a worker drains a full quota, also after jobs have failed for good", async ({ client, name }) => {
  const queue = client.queue(name, KEEP);
  await queue.ensure();
  await api("PUT", `/v1/quotas/${name}`, JSON.stringify({ channels: [`${name}*`], max_bytes: 20_000 }), 201);
  const fill = "x".repeat(1_000);
  const impatient = new Client(await order("urls"), { ...access, timeoutMs: 1_000, log: () => {} });
  const isRefused = (error) => /max_bytes/.test(error.message);
  await until(() => impatient.publish(name, fill).then(() => false, isRefused));
  const began = performance.now();
  await queue.work(({ seq }) => (seq <= 3 ? Promise.reject(new GiveUp("bad")) : fill + fill), drain);
  assert.ok(performance.now() - began < 30_000);
  assert.deepEqual(await queue.backlog(), { ready: 0, leased: 0, delayed: 0 });
  await api("DELETE", `/v1/quotas/${name}`);
});

testIn([CLUSTER], "a failure has a stack trace without data", async ({ client, name }) => {
  const queue = client.queue(name, { qos: { max_deliveries: 1 } });
  await queue.enqueue("a secret\n    at the start of a line");
  await queue.work(function lookUp(job) {
    throw new RangeError(job.data);
  }, drain);
  const [{ stack_trace }] = (await api("GET", `${name}/explain?seq=1`)).proxies;
  assert.match(stack_trace, /^RangeError\n +at .*lookUp/);
  assert.doesNotMatch(stack_trace, /secret|start of a line/);
});

testIn([MEMORY, CLUSTER], "a history has each failed attempt and the last", async ({ client, name }) => {
  const channelQos = { job_history: true, retention: "7d" };
  const queue = client.queue(name, { qos: { redelivery_delay: "10ms" }, channelQos });
  for (const id of ["good", "bad", "flaky"]) await queue.enqueue(0, { id, key: id });
  const endings = [new Error("boom"), new Snooze(10), new Retry(10, { cause: new Error("busy") })];
  await queue.work(({ id, delivery }) => {
    if (id === "bad") throw new GiveUp("no mailbox");
    if (id === "flaky" && delivery <= endings.length) throw endings[delivery - 1];
  }, drain);
  const historyOf = async (id) => (await queue.status(id)).history;
  await until(async () => (await historyOf("flaky")).length === 3);
  const history = await historyOf("flaky");
  assert.deepEqual(
    history.map(({ attempt, proxy, error, recorded }) => [attempt, proxy, error, recorded]),
    ["Error: boom", "Error: busy", undefined].map((error, index) => [index + 1, "workers", error, true]),
  );
  assert.ok(history.every(({ worker }) => worker.includes(`-${process.pid}-`)));
  const times = history.flatMap(({ started, ended }) => [started.getTime(), ended.getTime()]);
  assert.deepEqual(times, times.toSorted());
  assert.ok(Math.abs(Date.now() - times[0]) < 120_000);
  assert.match((await historyOf("bad"))[0].error, /no mailbox/);
  assert.deepEqual(await historyOf("good"), []);
  await until(async () => (await client.erase(name, { key: "flaky", dryRun: true })).attempts === 3);
});

test("a status says why its history is missing", async (context) => {
  const why = "the index is being built";
  const node = await serve(context, ({ url }, response) =>
    reply(response, 200, { properties: [], phase: "failed", ...(url.includes("id=unread") && { history_error: why }) }),
  );
  const queue = new Client(node.url).queue("q");
  const { phase, history, historyError } = await queue.status("unread");
  assert.deepEqual([phase, history, historyError], ["failed", [], why]);
  assert.ok(!("historyError" in (await queue.status("read"))));
});
