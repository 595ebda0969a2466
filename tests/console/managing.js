// Changing things: channels, proxies, users, member clusters, hosts and the leader.

import assert from "node:assert/strict";

import { api, browserTest, exists, nodes, request, until } from "./support.js";

const pressInRow = (tab, row, name) => tab.row(row).getByRole("button", { name, exact: true }).click();

/** Presses Tab until the focus is on `target`. */
async function tabTo({ page }, target) {
  await target.waitFor();
  for (let presses = 0; presses < 60; presses++) {
    if (await target.evaluate((element) => element === document.activeElement)) return;
    await page.keyboard.press("Tab");
  }
  assert.fail(`Tab does not reach ${target}`);
}

browserTest("what destroys data asks first", async (open) => {
  const proxy = "channels/drafts/proxies/editor";
  await api("PUT", "channels/drafts");
  await api("PUT", proxy);
  await api("POST", "channels/drafts/events", "a draft");
  const tab = await open(proxy);
  const changes = [];
  const isChange = (sent) => sent.method() !== "GET" && !sent.postDataJSON()?.dry_run;
  tab.page.on("request", (sent) => isChange(sent) && changes.push(sent.url()));

  for (const button of [/^Purge/, /^Seek/, /^Delete/]) {
    await tab.find("button", button).click();
    await tab.answer("Cancel");
  }
  await tab.open("channels/drafts");
  await tab.find("button", "Delete channel").click();
  await tab.find("dialog").getByText("drops 1 event pending in channel 'drafts'").waitFor();
  await tab.answer("Delete", { "Name of the channel": "draft" });
  await tab.alerts("drafts");
  assert.deepEqual(changes, []);
  assert.equal((await api("GET", proxy)).pending, 1);

  await tab.answer("Delete", { "Name of the channel": "drafts" });
  await tab.shows("Channels");
  assert.equal(await exists("channels/drafts"), false);
});

browserTest("a channel and its proxy are made by keyboard alone", async (open) => {
  const tab = await open("");
  const { keyboard } = tab.page;
  await keyboard.type("gc");
  await tabTo(tab, tab.find("button", "New channel"));
  await keyboard.press("Enter");
  await tab.find("dialog").waitFor();
  await keyboard.press("Escape");
  await tab.find("dialog").waitFor({ state: "detached" });

  // The focus is back on the button.
  await keyboard.press("Enter");
  await keyboard.type("typed\n");
  await tab.shows("typed");
  await tabTo(tab, tab.find("button", "New proxy"));
  await keyboard.press("Space");
  await keyboard.type("by-keys\n");
  await tabTo(tab, tab.find("link", "by-keys"));

  // The focus survives an update of the table.
  await api("PUT", "channels/typed/proxies/another");
  await tab.find("link", "another").waitFor();
  await keyboard.press("Enter");
  await tab.shows("by-keys");
});

browserTest("a label is set, shown as text, and removed", async (open) => {
  await api("PUT", "channels/labelled");
  const labels = async () => (await api("GET", "channels/labelled/labels")).labels;
  const tab = await open("channels/labelled");
  await tab.find("link", "Labels").click();
  await tab.find("button", "Set a label").click();
  await tab.answer("Save", { Key: "team", Value: "<b>shop</b>" });
  await tab.row("team").getByText("<b>shop</b>").waitFor();
  assert.deepEqual(await labels(), { team: "<b>shop</b>" });
  await tab.row("team").getByRole("button", { name: /^Remove/ }).click();
  await tab.answer("Remove");
  await tab.page.getByText("No labels").waitFor();
  assert.deepEqual(await labels(), {});
});

browserTest("a schedule is set, run, paused, resumed and removed", async (open) => {
  await api("PUT", "channels/timed");
  const tab = await open("channels/timed");
  await tab.find("link", "Schedules").click();
  await tab.find("button", "Set a schedule").click();
  await tab.answer("Save", { Name: "yearly", Schedule: "@yearly", "Time zone": "Asia/Tokyo", Deadline: "90", Data: '{"n": 1}' });
  await tab.row("yearly").getByText("01-01 00:00:00+09:00").first().waitFor();
  assert.deepEqual((await api("GET", "channels/timed/schedules/yearly")).event.data, { n: 1 });
  await pressInRow(tab, "yearly", "Run now");
  await tab.answer("Run now");
  await tab.page.getByText("has published its event").waitFor();
  const { runs, deadline_ms } = await api("GET", "channels/timed/schedules/yearly");
  assert.deepEqual([runs, deadline_ms], [1, 90_000]);
  for (const verb of ["Pause", "Resume", "Pause", "Remove"]) {
    await pressInRow(tab, "yearly", verb);
    await tab.answer(verb);
  }
  await tab.page.getByText("No schedules").waitFor();
});

browserTest("a schedule that skips its times has an alarm that leads to the cause", async (open) => {
  await api("PUT", "channels/skipping");
  await api("PUT", "channels/skipping/proxies/idle");
  await api("PUT", "channels/skipping/schedules/tick", { schedule: "@every 1s", no_overlap: true });
  const tab = await open("");
  await tab.find("link", "Schedule skipping/tick is overlapping").click();
  await tab.row("tick").getByText("proxy 'idle' has event 1 pending").waitFor();
  await api("DELETE", "channels/skipping/schedules/tick");
  await api("DELETE", "channels/skipping/proxies/idle");
});

browserTest("users and member clusters get a token, and are removed", async (open) => {
  const tab = await open("users");
  await tab.find("button", "New user").click();
  await tab.answer("Create", { Name: "shop", Publish: "orders, shop.*" });
  const token = await tab.find("dialog").getByLabel("Token", { exact: true }).inputValue();
  await tab.answer("Done");
  const asShop = [undefined, { Authorization: `Bearer ${token}` }];
  assert.deepEqual((await api("GET", "whoami", ...asShop)).rights.publish, ["orders", "shop.*"]);
  await pressInRow(tab, "shop", "Remove");
  await tab.answer("Remove");
  await until(async () => (await request("GET", "whoami", ...asShop)).status, 401);

  const members = async () => (await api("GET", "clusters")).clusters.map(({ name }) => name);
  await tab.open("clusters");
  await tab.find("button", "Add member").click();
  await tab.answer("Add", { Name: "paris", Publish: "orders" });
  await tab.answer("Done");
  assert.deepEqual(await members(), ["paris"]);
  await pressInRow(tab, "paris", "Remove");
  await tab.answer("Remove");
  await until(members, []);
});

browserTest("the overview shows a quota's use, and an alarm when it is full", async (open) => {
  await api("PUT", "quotas/maps", { channels: ["maps.*"], max_bytes: 0, max_channels: 7 });
  const { page } = await open("");
  await page.getByRole("table", { name: "Quotas" }).getByText("0 of 7").waitFor();
  await page.getByText("Quota maps is full").waitFor();
  await api("DELETE", "quotas/maps");
});

browserTest("a host is drained and resumed, and leadership is handed over", async (open) => {
  const isDrained = async () => (await api("GET", "hosts")).hosts.find(({ name }) => name === "web1").drained;
  const tab = await open("hosts");
  await pressInRow(tab, "web1", "Drain");
  await tab.answer("Drain");
  await until(isDrained, true);
  await pressInRow(tab, "web1", "Resume");
  await until(isDrained, false);

  const leader = async () => (await api("GET", "nodes")).leader;
  const before = await leader();
  const { id } = nodes.find((node) => node.id !== before);
  await tab.open("nodes");
  await pressInRow(tab, `Node ${id}`, "Make leader");
  await tab.answer("Hand over");
  await until(leader, id);
  await tab.row(`Node ${id}`).getByText(/^leader$/i).waitFor();
});

browserTest("a timeout without a unit is saved only after a warning", async (open) => {
  await api("PUT", "channels/brief", {});
  const timeout = async () =>
    (await api("GET", "channels/brief/qos")).properties.find(({ property }) => property === "timeout").own;
  const tab = await open("channels/brief/qos");
  await pressInRow(tab, "timeout", "Edit");
  await tab.answer("Save", { Value: "60" });
  await tab.find("dialog").getByRole("status").filter({ hasText: "events expire after 60 ms" }).waitFor();
  assert.equal(await timeout(), null);
  await tab.answer("Save");
  await until(timeout, 60);
});
