// An action loses what its question has named, and no more. Also the properties, and new channels.

import assert from "node:assert/strict";

import { api, browserTest, until } from "./support.js";

/** Publishes CloudEvents with these further attributes. */
function publish(channel, count, attributes = {}) {
  const event = () => ({ specversion: "1.0", id: crypto.randomUUID(), source: "/test", type: "job", ...attributes });
  const type = { "Content-Type": "application/cloudevents-batch+json" };
  return api("POST", `channels/${channel}/events`, JSON.stringify(Array.from({ length: count }, event)), type);
}

/** Makes a channel with the proxy `workers`, and returns the proxy's route. */
async function queue(channel) {
  await api("PUT", `channels/${channel}`);
  await api("PUT", `channels/${channel}/proxies/workers`);
  return `channels/${channel}/proxies/workers`;
}

/** Leases exactly `count` jobs, for longer than a test takes. */
async function lease(proxy, count) {
  for (let left = count; left > 0; ) {
    left -= (await api("POST", `${proxy}/pull`, { max: left, wait_ms: 30_000, lease_ms: 600_000 })).deliveries.length;
  }
}

const pending = async (proxy) => (await api("GET", proxy)).pending;
const says = (tab, text) => tab.find("dialog").getByRole("status").filter({ hasText: text }).waitFor();
const edit = (tab, property) => tab.row(property).getByRole("button", { name: "Edit", exact: true }).click();

async function own(channel, name) {
  const { properties } = await api("GET", `channels/${channel}/qos`);
  return properties.find(({ property }) => property === name).own;
}

/** Makes a channel whose history a retention of 1 s would delete, and opens the dialog that sets it. */
async function editRetention(open, channel) {
  await api("PUT", `channels/${channel}`, { qos: { retention: "1d" } });
  await publish(channel, 5);
  // The question has other words while the events are younger than that.
  const forecast = () => api("POST", `channels/${channel}/qos/validate`, { retention: "1s" });
  await until(async () => (await forecast()).losses[0]?.message.includes("deletes 5 events"));
  const tab = await open(`channels/${channel}/qos`);
  await edit(tab, "retention");
  await tab.find("dialog").getByLabel("Value").fill("1s");
  return tab;
}

/** Records the changes that a tab sends. */
function changesOf({ page }) {
  const changes = [];
  page.on("request", (sent) => sent.method() === "PATCH" && changes.push(sent.url()));
  return changes;
}

browserTest("a purge leaves the events that came after its question", async (open) => {
  const proxy = await queue("growing");
  await publish("growing", 90);
  const tab = await open(proxy);
  await tab.find("button", "Purge").click();
  await says(tab, "drops 90 events");
  await publish("growing", 500);
  await tab.answer("Purge");
  await until(() => pending(proxy), 500);
});

browserTest("a purge asks again if a seek has brought back more than it has counted", async (open) => {
  const proxy = await queue("rewound");
  await publish("rewound", 100);
  await api("POST", `${proxy}/purge`, { through: 90 });
  const tab = await open(proxy);
  await tab.find("button", "Purge").click();
  await says(tab, "drops 10 events");
  await api("POST", `${proxy}/seek`, { from: "all" });
  await tab.answer("Purge");
  await says(tab, "drops 100 events");
  assert.equal(await pending(proxy), 100);
});

browserTest("a reverse proxy's answer is no forecast, and leaves a change's outcome unknown", async (open) => {
  const proxy = await queue("proxied");
  await publish("proxied", 9);
  // A tab of its own, so that no later test gets these answers.
  const tab = await open(proxy, {});
  const alerts = (text) => tab.find("dialog").getByRole("alert").filter({ hasText: text }).waitFor();
  const answerWith = (answer, isMeant) =>
    tab.page.route("**/purge", (route) => (isMeant(route.request().postDataJSON()) ? route.fulfill(answer) : route.continue()));
  for (const body of ["{}", "<html>Sign in</html>"]) {
    await answerWith({ body }, () => true);
    await tab.find("button", "Purge").click();
    await alerts("not that of a node");
    await tab.answer("Cancel");
  }
  await answerWith({ status: 502, body: "<html>Bad gateway</html>" }, ({ dry_run }) => !dry_run);
  await tab.find("button", "Purge").click();
  await says(tab, "drops 9 events");
  await tab.answer("Purge");
  await alerts("may have been made");
  assert.equal(await pending(proxy), 9);
});

browserTest("a purge with a filter first says how many events pass it", async (open) => {
  const proxy = await queue("mixed");
  await publish("mixed", 90);
  await publish("mixed", 10, { type: "test" });
  const tab = await open(proxy);
  await tab.find("button", "Purge").click();
  await tab.answer("Purge", { Filter: "type = 'test'" });
  await says(tab, "drops 10 of the 100");
  assert.equal(await pending(proxy), 100);
  await tab.answer("Purge");
  await until(() => pending(proxy), 90);
});

browserTest("a purge names the jobs that run or are delayed", async (open) => {
  const proxy = await queue("busy");
  await publish("busy", 3);
  await lease(proxy, 1);
  await api("PATCH", "channels/busy/qos", { start_delay: "1h" });
  await publish("busy", 2);
  const tab = await open(proxy);
  await tab.find("button", "Purge").click();
  await says(tab, "1 running, 2 delayed");
  await tab.answer("Cancel");
});

browserTest("a purge asks again if jobs have begun to run", async (open) => {
  const proxy = await queue("starting");
  await publish("starting", 10);
  const tab = await open(proxy);
  await tab.find("button", "Purge").click();
  await says(tab, "drops 10 events");
  await lease(proxy, 4);
  await tab.answer("Purge");
  await says(tab, "4 running");
  assert.equal(await pending(proxy), 10);
});

browserTest("a removal asks again if it would lose more than it has said", async (open) => {
  const proxy = await queue("leaving");
  await publish("leaving", 2);
  const tab = await open(proxy);
  await tab.find("button", "Delete proxy").click();
  await says(tab, "drops 2 events");
  await publish("leaving", 3);
  await tab.answer("Delete");
  await says(tab, "drops 5 events");
  assert.equal(await pending(proxy), 5);
  await tab.answer("Delete");
  await tab.shows("leaving");
});

browserTest("Enter does not answer the question that it has brought up", async (open) => {
  const tab = await editRetention(open, "hasty");
  const changes = changesOf(tab);
  const { keyboard } = tab.page;
  await keyboard.press("Enter");
  await keyboard.press("Enter");
  await says(tab, "deletes 5 events");
  const save = tab.find("dialog").getByRole("button", { name: "Save" });
  await until(() => save.isEnabled());
  // The second one is a repeat of a key that is held.
  await keyboard.down("Enter");
  await tab.find("dialog").getByLabel("Value").focus();
  await keyboard.down("Enter");
  await keyboard.up("Enter");
  await until(() => save.isEnabled());
  assert.deepEqual(changes, []);

  await tab.answer("Save");
  await until(() => own("hasty", "retention"), 1000);
});

browserTest("a change that is cancelled before it is sent changes nothing", async (open) => {
  const tab = await editRetention(open, "slow");
  const changes = changesOf(tab);
  await tab.answer("Save");
  await says(tab, "deletes 5 events");
  let hold;
  const held = new Promise((resolve) => (hold = resolve));
  await tab.page.route("**/qos/validate", (route) => hold(route), { times: 1 });
  await tab.answer("Save");
  const route = await held;
  await tab.answer("Cancel");
  const answered = tab.page.waitForEvent("requestfinished", (sent) => sent === route.request());
  await route.continue();
  await answered;

  // This change follows any that the first dialog would have sent.
  await edit(tab, "max_deliveries");
  await tab.answer("Save", { Value: "3" });
  await until(() => own("slow", "max_deliveries"), 3);
  assert.equal(changes.length, 1);
  assert.equal(await own("slow", "retention"), 86_400_000);
});

browserTest("a new channel gets its retention, and its properties show the limits in force", async (open) => {
  const tab = await open("channels");
  await tab.find("button", "New channel").click();
  await tab.answer("Create", { Name: "kept", Retention: "7d" });
  await tab.shows("kept");
  await tab.open("channels/kept/qos");
  await tab.row("retention").getByText("7 d", { exact: true }).waitFor();
  for (const limit of ["history_events", "history_bytes"]) await tab.row(limit).getByText("no limit").first().waitFor();
  assert.equal((await tab.keys("Common"))[0].startsWith("retention"), true);

  await edit(tab, "history_events");
  assert.equal(await tab.find("dialog").getByLabel("Value").getAttribute("placeholder"), "Inherit (no limit)");
  await tab.answer("Save", { Value: "many" });
  await tab.alerts("history_events cannot be 'many'");
  assert.doesNotMatch(await tab.find("dialog").innerText(), /bad_value/i);
  await tab.answer("Save", { Value: "5000" });
  await tab.row("history_events").getByText("default: no limit").waitFor();
});

browserTest("a channel that exists is not called ready", async (open) => {
  await api("PUT", "channels/quick", { qos: { event_reliability: "best_effort" } });
  const tab = await open("channels");
  await tab.find("button", "New channel").click();
  await tab.answer("Create", { Name: "quick" });
  await tab.alerts("exists, as best-effort");
  await tab.answer("Cancel");
});
