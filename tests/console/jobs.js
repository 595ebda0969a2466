// Finding and clearing jobs that hang or fail, and the charts' last hour.

import assert from "node:assert/strict";

import { api, browserTest, until } from "./support.js";

const ERROR = "<img src=x onerror=alert(1)> no such mailbox";

/** Makes a channel with the proxy `mail` and these events. Returns the proxy's route. */
async function queue(channel, bodies) {
  await api("PUT", `channels/${channel}`, {});
  await api("PUT", `channels/${channel}/proxies/mail`, {});
  for (const body of bodies) await api("POST", `channels/${channel}/events`, body);
  return `channels/${channel}/proxies/mail`;
}

async function pull(proxy, consumer) {
  const { deliveries } = await api("POST", `${proxy}/pull`, { max: 1, wait_ms: 30_000, lease_ms: 600_000, consumer });
  return deliveries[0];
}

browserTest("an alarm leads to a failing job, which is given up with its error", async (open) => {
  const proxy = await queue("failing", ["one"]);
  const { token } = await pull(proxy, "mailer-1");
  await api("POST", `${proxy}/settle`, { nack: [token], reason: ERROR, delay_ms: 600_000 });

  const tab = await open("channels/failing");
  await tab.row("mail").getByText("failing", { exact: true }).waitFor();
  await tab.open("");
  await tab.find("link", "Proxy failing/mail is failing").click();
  await tab.row(ERROR).getByText(/next try in/).waitFor();
  await tab.row(ERROR).getByRole("button", { name: "Give up" }).click();
  await tab.answer("Give up");
  await tab.find("link", "Its dead letters").click();
  await tab.find("table", "Dead letters").getByText(ERROR).waitFor();
});

browserTest("a hung worker's job is named to readers only, and goes to another worker", async (open) => {
  const proxy = await queue("hung", ["one"]);
  await pull(proxy, "painter-7");
  const { token } = await api("POST", "users", { name: "onlooker", role: "monitor" });
  const monitor = await open(proxy, { token });
  await monitor.row("running").waitFor();
  assert.doesNotMatch(await monitor.page.locator("main").innerText(), /painter-7|Retry now|Cancel/);

  const tab = await open(proxy);
  await tab.row("running").getByText("painter-7").waitFor();
  await tab.find("button", "Retry now").click();
  await tab.page.getByText("If it hangs, restart it.").waitFor();
  await tab.answer("Retry");
  assert.equal((await pull(proxy, "painter-8")).seq, 1);
  await tab.row("running").getByText("painter-8").waitFor();

  assert.equal(await tab.row("ack_wait").count(), 0);
  await tab.find("button", /^Show \d+ unchanged properties$/).click();
  await tab.row("ack_wait").waitFor();
});

browserTest("a bare id finds a delayed job, which is started, and then its dead letter", async (open) => {
  const id = "<b>it's</b>";
  const proxy = await queue("found", []);
  const aqstartms = String(Date.now() + 3_600_000);
  const event = { specversion: "1.0", source: "/shop", type: "mail.send", partitionkey: "ada", aqstartms };
  await api("POST", "channels/found/events/batch", ["order-1", id].map((id) => ({ ...event, id })));
  const tab = await open(proxy);
  async function find(text) {
    await tab.find("searchbox", "Find by id").fill(text);
    await tab.find("button", "Find").click();
  }
  await tab.row(id).getByText("mail.send · key ada").waitFor();
  await find("order-9");
  await tab.alerts(/No job with this id was enqueued/i);
  await find(id);
  await until(() => tab.keys("Jobs"), ["2"]);
  await tab.find("button", "Start now").click();
  await tab.answer("Start");
  const { seq, token } = await pull(proxy);
  assert.equal(seq, 2);

  await api("POST", `${proxy}/settle`, { give_up: [token] });
  await find(id);
  await tab.find("region", "Dead letter 1").waitFor();
  await tab.find("table", "Dead letters").getByText(id).waitFor();

  await api("POST", `${proxy}/jobs/cancel`, { id: "order-1" });
  await tab.open(proxy);
  await find("order-1");
  await tab.find("dialog", "Job order-1").getByText("the job was cancelled").waitFor();
  await tab.find("button", "Close").click();

  await tab.open("channels/found/events");
  await tab.page.getByLabel("Filter", { exact: true }).fill("order-1");
  await tab.find("button", "Try").click();
  await tab.find("region", "Event 1").waitFor();
});

browserTest("a finished job shows each attempt, with its worker and its error as text", async (open) => {
  const proxy = await queue("noted", []);
  await api("PATCH", "channels/noted/qos", { job_history: true, retention: "7d" });
  await api("POST", "channels/noted/events/batch", [{ specversion: "1.0", source: "/shop", type: "mail", id: "m-1" }]);
  await api("POST", `${proxy}/settle`, { nack: [(await pull(proxy, "mailer-1")).token], reason: ERROR, delay_ms: 1 });
  await api("POST", `${proxy}/settle`, { ack: [(await pull(proxy, "mailer-2")).token] });
  const tab = await open(proxy);
  await tab.find("searchbox", "Find by id").fill("m-1");
  await tab.find("button", "Find").click();
  const attempts = tab.find("table", "Attempts").getByRole("row");
  await attempts.filter({ hasText: "mailer-1" }).getByText(ERROR).waitFor();
  await attempts.filter({ hasText: "mailer-2" }).getByText("succeeded").waitFor();
});

browserTest("a publisher cancels jobs, and is told whether each ran, waited or had ended", async (open) => {
  const proxy = await queue("unwanted", []);
  const event = (source) => ({ specversion: "1.0", source, type: "mail.send", id: "same" });
  await api("POST", "channels/unwanted/events/batch", ["/one", "/two", "/three"].map(event));
  await pull(proxy);
  await api("POST", `${proxy}/settle`, { nack: [(await pull(proxy)).token], delay_ms: 600_000 });
  const last = await pull(proxy);
  const { token } = await api("POST", "users", { name: "canceller", publish: ["unwanted"], consume: ["unwanted"] });
  const tab = await open(proxy, { token });
  const cancel = (seq) => tab.page.locator(`tr[data-key="${seq}"]`).getByRole("button", { name: "Cancel" }).click();

  await cancel(1);
  await tab.answer("Keep job");
  assert.equal(await tab.find("button", "Give up").count(), 0);
  await cancel(1);
  await tab.answer("Cancel job");
  await tab.page.getByText("Job same (sequence 1) was running, and is cancelled.").waitFor();
  await cancel(2);
  await tab.answer("Cancel job");
  await tab.page.getByText("Job same (sequence 2) was waiting, and is cancelled.").waitFor();
  await cancel(3);
  await api("POST", `${proxy}/settle`, { ack: [last.token] });
  await tab.answer("Cancel job");
  await tab.page.getByText("Job same (sequence 3) had already ended, so nothing was cancelled.").waitFor();
  await tab.page.getByText("No jobs").waitFor();
});

browserTest("only a manager is offered to cancel a job whose whole id is not shown", async (open) => {
  const proxy = await queue("nameless", ["one"]);
  const event = (id) => ({ specversion: "1.0", source: "/shop", type: "mail.send", id });
  await api("POST", "channels/nameless/events/batch", ["short", "long".repeat(70)].map(event));
  let tab;
  for (const [rights, buttons] of [[["publish"], 0], [["publish", "consume"], 1], [["manage"], 3]]) {
    const user = { name: `nameless-${buttons}`, ...Object.fromEntries(rights.map((right) => [right, ["nameless"]])) };
    tab = await open(proxy, { token: (await api("POST", "users", user)).token });
    await until(() => tab.keys("Jobs"), ["1", "2", "3"]);
    assert.equal(await tab.find("table", "Jobs").getByRole("button", { name: "Cancel" }).count(), buttons);
  }
  await tab.page.locator('tr[data-key="1"]').getByRole("button", { name: "Cancel" }).click();
  await tab.answer("Cancel job");
  await until(() => tab.keys("Jobs"), ["2", "3"]);
});

browserTest("a running job shows its own progress as text, and a missing channel causes no refusal", async (open) => {
  const proxy = await queue("exports", []);
  const event = { specversion: "1.0", source: "/shop", type: "export" };
  await api("POST", "channels/exports/events/batch", ["a/b?", "reused"].map((id) => ({ ...event, id })));
  const tab = await open(proxy);
  await tab.find("button", "2 waiting").waitFor();
  const refused = [];
  const record = (answer) => answer.status() >= 400 && refused.push(answer.url());
  tab.page.on("response", record);
  await pull(proxy);
  await pull(proxy);
  await tab.find("button", "2 running").waitFor();
  tab.page.off("response", record);
  assert.deepEqual(refused, []);

  await api("PUT", "channels/exports.results", { qos: { keep_last: true } });
  function report(id, seq, data) {
    const attributes = { type: "aqueduct.progress", subject: `${id}.progress`, aqueductjob: `exports/${seq}` };
    const progress = { ...event, ...attributes, id: crypto.randomUUID(), datacontenttype: "application/json", data };
    return api("POST", "channels/exports.results/events/batch", [progress]);
  }
  const shown = () => tab.page.getByText(/^Progress: /).allTextContents();
  await report("reused", 1, 0.9);
  await report("a/b?", 1, { step: ERROR });
  await until(shown, [`Progress: ${JSON.stringify({ step: ERROR })}`]);
  await report("reused", 2, 0);
  await until(async () => (await shown())[1], "Progress: 0");
  await report("reused", 2, { done: 3, total: 4 });
  await until(() => tab.find("progressbar", "Progress of job 2").getAttribute("aria-valuenow"), "75");
});

browserTest("each state has its list and count, and a dead job shows its stack trace and is replayed", async (open) => {
  const proxy = await queue("lists", ["one", "two", "three", "four"]);
  const settle = async (verdict, more) => api("POST", `${proxy}/settle`, { [verdict]: [(await pull(proxy)).token], ...more });
  await settle("ack");
  await settle("give_up", { reason: "no such user", stack_trace: `at send\n${ERROR}` });
  const tab = await open("channels");
  await tab.row("lists").getByText(/^(no worker|failing)$/).waitFor();
  await tab.open(proxy);
  await until(() => tab.keys("Jobs"), ["3", "4"]);
  for (const [list, keys] of [["2 waiting", ["3", "4"]], ["1 finished", ["1"]], ["1 dead", ["2"]]]) {
    await tab.find("button", list).click();
    await until(() => tab.keys("Jobs"), keys);
  }
  await tab.find("button", "Stack trace").click();
  assert.equal(await tab.find("dialog").locator("pre").textContent(), `at send\n${ERROR}`);
  await tab.answer("Close");
  await tab.find("button", "Replay").click();
  await tab.find("dialog").getByText("Replay job 2 of lists/mail?").waitFor();
  await tab.answer("Replay");
  await tab.find("button", "3 waiting").waitFor();
});

browserTest("a spent job is listed with its reason, and can only be cancelled", async (open) => {
  const proxy = await queue("stalled", ["one"]);
  await pull(proxy);
  // `tests/cluster/dead_letters.rs` has a channel whose dead letters are full.
  const json = await api("GET", `${proxy}/jobs`);
  Object.assign(json.jobs[0], { state: "spent", last_error: ERROR });
  Object.assign(json.activity, { running: 0, spent: 1 });
  const tab = await open(proxy);
  await tab.row("running").waitFor();
  assert.equal(await tab.find("button", "0 spent").count(), 0);
  await tab.page.route(/\/mail\/jobs\?/, (route) => route.fulfill({ json }));
  await tab.find("button", "1 spent").waitFor();
  await tab.row(ERROR).getByText("waits for room among the dead letters").waitFor();
  assert.deepEqual(await tab.row(ERROR).locator(".actions button").allTextContents(), ["Cancel"]);
});

browserTest("the page of a full channel says so, and what to do", async (open) => {
  await queue("crowded", ["one"]);
  await api("PATCH", "channels/crowded/qos", { max_queue_length: 1 });
  const tab = await open("channels/crowded");
  await tab.page.locator("main").getByText(/has reached max_queue_length. Start or repair/).waitFor();
  assert.match((await api("GET", "channels/crowded/explain")).summary, /It is full, so publishes are refused/);
});

browserTest("only the dead letters with a chosen reason are dropped", async (open) => {
  const proxy = await queue("sorted", ["one", "two"]);
  for (const reason of ["timeout", "bad address"]) {
    await api("POST", `${proxy}/settle`, { give_up: [(await pull(proxy)).token], reason });
  }
  const tab = await open("channels/sorted/dead-letters");
  await tab.find("button", "Select").click();
  await tab.answer("Select", { Proxy: "mail", Reason: "address" });
  await until(() => tab.keys("Dead letters"), ["2"]);
  await tab.find("button", "Drop selected").click();
  await tab.confirm("Drop", "1 dead letter will be dropped");
  const reasons = async () => (await api("GET", "channels/sorted/dead-letters")).letters.map((l) => l.reason);
  await until(reasons, ["terminated by consumer: timeout"]);
});

browserTest("drop all keeps a dead letter that came after its count", async (open) => {
  const proxy = await queue("counted", ["one", "two"]);
  const giveUp = async () => api("POST", `${proxy}/settle`, { give_up: [(await pull(proxy)).token] });
  const seqs = async () => (await api("GET", "channels/counted/dead-letters")).letters.map(({ seq }) => seq);
  await giveUp();
  const tab = await open("channels/counted/dead-letters");
  await tab.find("button", "Drop all").click();
  await tab.find("dialog").getByText("1 dead letter will be dropped.").waitFor();
  await giveUp();
  await until(seqs, [1, 2]);
  await tab.answer("Drop");
  await until(seqs, [2]);
});

browserTest("a chart opens with what happened before, for those who see its channel", async (open) => {
  const proxy = await queue("earlier", ["one", "two", "three"]);
  const latest = async (headers) =>
    (await api("GET", "overview?last_hour_of=earlier", undefined, headers)).last_hour?.at(-1);
  await until(async () => (await latest())?.pending, 3);
  const { token } = await api("POST", "users", { name: "outsider", consume: ["default"] });
  assert.equal((await latest({ Authorization: `Bearer ${token}` })).pending, 0);

  await api("DELETE", proxy);
  await until(async () => (await latest()).age_ms > 5000);
  const tab = await open("channels/earlier");
  const readouts = tab.find("img", "Graph: Backlog").locator("title");
  await until(async () => (await readouts.allTextContents()).some((text) => text.endsWith("events: 3")));
});
