// Questions about jobs and dead letters name what they change, and their pages say only what is known.

import assert from "node:assert/strict";

import { api, browserTest, until } from "./support.js";

const EVENT = { specversion: "1.0", source: "/shop", type: "video.convert" };
/** A job is stuck after a minute. */
const STUCK_DEADLINE_MS = 120_000;

/** Makes a channel with the proxy `work` and a job for each id. Returns the proxy's route. */
async function queue(channel, ids, attributes = {}) {
  await api("PUT", `channels/${channel}`, {});
  await api("PUT", `channels/${channel}/proxies/work`, {});
  await api("POST", `channels/${channel}/events/batch`, ids.map((id) => ({ ...EVENT, ...attributes, id })));
  return `channels/${channel}/proxies/work`;
}

/** Leases exactly `count` jobs, and returns their tokens. */
async function pull(proxy, count = 1) {
  const tokens = [];
  while (tokens.length < count) {
    const request = { max: count - tokens.length, wait_ms: 30_000, lease_ms: 600_000 };
    tokens.push(...(await api("POST", `${proxy}/pull`, request)).deliveries.map(({ token }) => token));
  }
  return tokens;
}

const giveUp = async (proxy, count, more) => api("POST", `${proxy}/settle`, { give_up: await pull(proxy, count), ...more });

async function report(channel, id, seq, data) {
  await api("PUT", `channels/${channel}.results`, { qos: { keep_last: true } });
  const attributes = { type: "aqueduct.progress", subject: `${id}.progress`, aqueductjob: `${channel}/${seq}` };
  const progress = { ...EVENT, ...attributes, id: crypto.randomUUID(), datacontenttype: "application/json", data };
  await api("POST", `channels/${channel}.results/events/batch`, [progress]);
}

for (const [verb, fate] of [["Replay", "replayed"], ["Drop", "dropped"]]) {
  browserTest(`60 selected dead letters are ${fate}, although 7 more die`, async (open) => {
    const proxy = await queue(fate, Array.from({ length: 70 }, (_, index) => `job-${index}`));
    const letters = () => api("GET", `channels/${fate}/dead-letters`);
    await giveUp(proxy, 3, { reason: "bad address" });
    await giveUp(proxy, 60, { reason: "timeout" });
    await until(async () => (await letters()).kept, 63);
    const tab = await open(`channels/${fate}/dead-letters?reason=timeout`);
    await tab.find("button", `${verb} selected`).click();
    await tab.find("dialog").getByText(`60 dead letters will be ${fate}.`).waitFor();
    await giveUp(proxy, 7, { reason: "timeout" });
    await until(async () => (await letters()).kept, 70);
    await tab.answer(verb);
    await tab.page.getByText(new RegExp(`^${fate} 60 dead letters`, "i")).waitFor();
    const after = await letters();
    assert.deepEqual([after[fate], after.kept], [60, 10]);
  });
}

browserTest("each question about a job names its id", async (open) => {
  const proxy = await queue("titled", ["vid-0", "vid-1"]);
  await giveUp(proxy, 1);
  await pull(proxy);
  await api("POST", "channels/titled/events/batch", [{ ...EVENT, id: "vid-2", aqstartms: String(Date.now() + 3_600_000) }]);
  const tab = await open(proxy);
  async function asks(id, button, title) {
    await tab.row(id).getByRole("button", { name: button }).click();
    await tab.find("dialog", title).waitFor();
    await tab.answer(/^(Cancel|Keep job)$/);
  }
  await asks("vid-2", "Cancel", "Cancel job vid-2 (sequence 3) of titled/work?");
  await asks("vid-2", "Start now", "Start job vid-2 (sequence 3) of titled/work now?");
  await asks("vid-1", "Retry now", "Retry job vid-1 (sequence 2) of titled/work now?");
  await asks("vid-1", "Give up", "Give up job vid-1 (sequence 2) of titled/work?");
  await tab.find("button", "1 dead").click();
  await asks("vid-0", "Replay", "Replay job vid-0 (sequence 1) of titled/work?");
  await tab.open("channels/titled/dead-letters?seq=1");
  await tab.find("button", "Drop").click();
  await tab.find("dialog", "Drop dead letter vid-0 (sequence 1) of titled?").waitFor();
  await tab.answer("Cancel");
});

browserTest("a retry asks again if its job has begun to run meanwhile", async (open) => {
  const proxy = await queue("begun", ["vid-1"]);
  await api("POST", `${proxy}/settle`, { nack: await pull(proxy), delay_ms: 600_000 });
  const tab = await open(proxy);
  await tab.find("button", "Retry now").click();
  await until(() => tab.find("button", "Retry").isEnabled());
  await api("POST", `${proxy}/jobs/retry`, { seqs: [1] });
  await pull(proxy);
  await tab.answer("Retry");
  await tab.find("dialog").getByText("so it may run twice").waitFor();
  assert.equal((await api("GET", `${proxy}/jobs`)).jobs[0].state, "running");
  await tab.answer("Cancel");
});

browserTest("dead jobs that are not listed have a reason, or a link", async (open) => {
  const proxy = await queue("hidden", ["one", "two"]);
  await giveUp(proxy, 1);
  const { token } = await api("POST", "users", { name: "watcher", role: "monitor" });
  const monitor = await open(`${proxy}?state=dead`, { token });
  await monitor.page.getByText("You need the consume or the manage right to list them.").waitFor();

  await api("POST", "channels/hidden/dead-letters/drop", { all: true });
  await queue("failed", ["earlier"]);
  await api("PATCH", `${proxy}/qos`, { dead_letter_channel: "failed" });
  await giveUp(proxy, 1);
  const tab = await open(proxy);
  await tab.find("button", "Dead").click();
  await tab.page.locator(".empty").getByRole("link", { name: "failed" }).click();
  await tab.shows("failed");
});

browserTest("a job that runs again has no progress until it reports one", async (open) => {
  const proxy = await queue("again", ["vid-1"]);
  await pull(proxy);
  await report("again", "vid-1", 1, 40);
  const tab = await open(proxy);
  const bar = tab.find("progressbar", "Progress of job 1");
  await bar.waitFor();
  await api("POST", `${proxy}/jobs/retry`, { seqs: [1] });
  await tab.row("retrying").waitFor();
  await pull(proxy);
  await tab.row("running").waitFor();
  assert.equal(await bar.count(), 0);
  await report("again", "vid-1", 1, 10);
  await until(() => bar.getAttribute("aria-valuenow"), "10");
});

browserTest("a rate for each key is set in the form, and named when a job waits for it", async (open) => {
  const proxy = await queue("rated", ["one", "two"], { partitionkey: "tenant" });
  const tab = await open("channels/rated/qos");
  await tab.row("rate_limit_per_key").getByRole("button", { name: "Edit", exact: true }).click();
  await tab.answer("Save", { Value: "1/min" });
  await tab.row("rate_limit_per_key").getByText("1/m", { exact: true }).waitFor();
  await pull(proxy);
  await tab.open(proxy);
  await tab.page.getByText(/1 waiting for their key's rate/).waitFor();
  await api("POST", `${proxy}/jobs/cancel`, { seqs: [1] });
  await tab.page.locator('[data-key="trouble"]').getByText(/waits for its key's rate/).waitFor();
});

browserTest("the reason why nothing runs stands above the jobs", async (open) => {
  const proxy = await queue("idle", ["one"]);
  const tab = await open(proxy);
  const top = tab.page.locator('[data-key="trouble"]');
  await top.getByText(/waits for a consumer/).waitFor();
  assert.ok((await top.boundingBox()).y < (await tab.find("table", "Jobs").boundingBox()).y);
  await pull(proxy);
  await top.waitFor({ state: "detached" });
});

browserTest("a search finds ids that are numbers or have spaces", async (open) => {
  const proxy = await queue("searched", ["100045", "order 17", "1"]);
  const tab = await open(proxy);
  async function find(id) {
    await tab.find("searchbox", "Find by id").fill(id);
    await tab.find("button", "Find").click();
  }
  for (const [id, keys] of [["order 17", ["2", "3"]], ["1", ["3"]], ["100045", ["1", "2", "3"]]]) {
    await find(id);
    await until(() => tab.keys("Jobs"), keys);
  }
  await giveUp(proxy, 3);
  await tab.open("channels/searched/dead-letters");
  await tab.find("table", "Dead letters").waitFor();
  for (const [id, seq] of [["order 17", 2], ["1", 3], ["100045", 1]]) {
    await find(id);
    await tab.find("region", `Dead letter ${seq}`).waitFor();
  }
});

browserTest("stack traces in the forms of TypeScript and Go appear whole", async (open) => {
  const traces = {
    typescript: "RangeError\n    at lookUp (file:///app/work.js:3:9)\nCaused by TypeError\n    at Array.map (<anonymous>)",
    go: "runtime.gopanic\n\t/usr/lib/go/src/runtime/panic.go:770\nmain.(*Mailer).send\n\t/app/main.go:17\n",
  };
  const proxy = await queue("traced", Object.keys(traces));
  for (const [id, stack_trace] of Object.entries(traces)) {
    await api("POST", `${proxy}/settle`, { nack: await pull(proxy), reason: "it broke", delay_ms: 600_000, stack_trace });
    const tab = await open(proxy);
    await tab.row(id).getByRole("button", { name: "Stack trace" }).click();
    assert.equal(await tab.find("dialog").locator("pre").textContent(), stack_trace);
    await tab.answer("Close");
  }
});

/** Starts a job that reports progress, and later one that does not. Returns their proxy's route. */
async function startHangingJobs() {
  const proxy = await queue("hanging", ["busy", "silent"]);
  await pull(proxy);
  await report("hanging", "busy", 1, 40);
  await until(async () => (await api("GET", `${proxy}/jobs`)).jobs[0].running_ms > 2000);
  await pull(proxy);
  return proxy;
}

// They start before the first test, so that the last one need not wait for their minute.
const hanging = startHangingJobs();

browserTest("the stuck job is marked, and not an older one that reports progress", async (open) => {
  const proxy = await hanging;
  const tab = await open(proxy, {});
  await tab.row("silent").getByText("stuck", { exact: true }).waitFor({ timeout: STUCK_DEADLINE_MS });
  await tab.row("busy").getByText("running", { exact: true }).waitFor();
  const { activity, jobs } = await api("GET", `${proxy}/jobs`);
  assert.equal(activity.stuck_ms, jobs[1].running_ms);

  // The two times are too close to be told apart on the page.
  const json = await api("GET", proxy);
  Object.assign(json.activity, { stuck_ms: 120_000, longest_running_ms: 7_200_000 });
  await tab.page.route(/\/proxies\/work$/, (route) => route.fulfill({ json }));
  await tab.page.getByText("a job has run for 2 min.").waitFor();
});
