// What an operator who is called out needs: alarms, and the backlog and its reasons on a phone.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";

import { api, browserTest, nodes, until } from "./support.js";

browserTest("a failing webhook is an alarm for those who see its channel, until it works", async (open, context) => {
  let status = 500;
  const endpoint = createServer((_, response) => response.writeHead(status).end("a secret of the event"));
  await once(endpoint.listen(0, "127.0.0.1"), "listening");
  context.after(() => endpoint.close().closeAllConnections());
  const webhook = { url: `http://127.0.0.1:${endpoint.address().port}/` };
  await api("PUT", "channels/hooked", {});
  await api("PUT", "channels/hooked/proxies/crm", { webhook });
  await api("POST", "channels/hooked/events", "one");

  const tab = await open("");
  const alarm = tab.find("region", "Alarms").getByRole("listitem").filter({ hasText: "Webhook hooked/crm is failing" });
  await alarm.getByText("HTTP 500.", { exact: true }).waitFor();
  assert.match(await alarm.getByRole("link").getAttribute("href"), /channels\/hooked\/proxies\/crm$/);

  const { token } = await api("POST", "users", { name: "elsewhere", consume: ["default"] });
  const seen = await api("GET", "overview", undefined, { Authorization: `Bearer ${token}` });
  assert.deepEqual([seen.failing_webhooks, seen.totals.failing_webhooks], [[], 0]);

  status = 200;
  await until(() => alarm.count(), 0);
});

browserTest("clocks are listed, and a wrong one is an alarm", async (open) => {
  const tab = await open("nodes", {});
  await until(() => tab.find("table", "Nodes").getByText("in sync").count(), nodes.length);

  // `tests/cluster/clock.rs` has nodes whose clocks are wrong.
  const clocks = {
    offsets: [{ node: 2, offset_ms: -7_199_990 }],
    warnings: [{ node: 2, message: "the clock of node 2 is 2 hours behind", hint: "set that clock" }],
  };
  const json = { ...(await api("GET", "nodes")), clocks };
  await tab.page.route(/\/v1\/nodes/, (route) => route.fulfill({ json }));
  await tab.row("2 h behind").getByText("Node 2").waitFor();
  await tab.page.getByText("Set that clock.").waitFor();
  await tab.open("");
  await tab.find("link", "The clock of node 2 is 2 hours behind").waitFor();
});

browserTest("archives are listed with their lag, and each trouble of one is an alarm", async (open) => {
  // `tests/cluster/archive.rs` has real archivers.
  const archives = [
    { url: "file:///<b>new</b>", index: 9, restorable_until_ms: null, lag_ms: 4000, is_late: false },
    { url: "s3://backups/shop", index: 5, restorable_until_ms: Date.now() - 600_000, lag_ms: 600_000, is_late: true },
    { url: "s3://a/lost", index: 5, restorable_until_ms: null, lag_ms: 9000, lacks_objects: true },
    { url: "s3://a/full", index: 5, restorable_until_ms: Date.now(), lag_ms: 0, pruning_failure: "it is refused" },
  ];
  const tab = await open("nodes", {});
  const json = { ...(await api("GET", "overview")), archives };
  await tab.page.route(/\/v1\/overview/, (route) => route.fulfill({ json }));
  await tab.open("");
  await tab.row("file:///<b>new</b>").getByText("no base yet").waitFor();
  const alarms = tab.find("region", "Alarms").getByRole("link", { name: /^Archive / });
  await until(() => alarms.allTextContents(), [
    "Archive s3://backups/shop is 10 min behind",
    "Archive s3://a/lost lacks objects",
    "Archive s3://a/full is not pruned",
  ]);
});

browserTest("dead letters that run out of room are an alarm with the way out", async (open) => {
  // `tests/cluster/dead_letters.rs` has a channel whose dead letters are full.
  const warning = { channel: "mails", spent: 0, message: "they fill 80 % of their room", hint: "replay them" };
  const tab = await open("nodes", {});
  const json = { ...(await api("GET", "overview")), letter_warnings: [warning] };
  await tab.page.route(/\/v1\/overview/, (route) => route.fulfill({ json }));
  await tab.open("");
  await tab.find("region", "Alarms").getByText("They fill 80 % of their room. Replay them.").waitFor();
  const link = tab.find("link", "The dead letters of mails are nearly full");
  assert.match(await link.getAttribute("href"), /channels\/mails\/dead-letters$/);
  warning.spent = 5;
  await tab.find("link", "The dead letters of mails are full").waitFor();
});

browserTest("refused publishes are shown with their cause", async (open) => {
  await api("PUT", "channels/crowded", { qos: { max_queue_length: 1 } });
  await api("PUT", "channels/crowded/proxies/slow", {});
  await api("POST", "channels/crowded/events", "one");
  const tab = await open("", {});
  await tab.find("region", "Alarms").getByText(/Publishes are refused.*max_queue_length/).waitFor();
  await api("DELETE", "channels/crowded");

  // `tests/cluster/full_disk.rs` has nodes whose disks are short.
  const json = { ...(await api("GET", "overview")), publishes_refused: "too few nodes have free disk space" };
  await tab.page.route(/\/v1\/overview/, (route) => route.fulfill({ json }));
  await tab.open("nodes");
  await tab.alerts("Publishes are refused. Too few nodes have free disk space.");

  // `tests/cluster/backup/hold.rs` has a cluster that is held.
  json.held = true;
  await tab.alerts("The cluster is held.");
});

browserTest("a phone shows backlogs and reasons without scrolling sideways", async (open) => {
  const [name, proxy] = ["shop.orders.europe-west.confirmed", "billing-and-invoicing-worker"];
  const channel = `channels/${name}`;
  const reason = "the mail server has refused the address of the customer: 550 mailbox unavailable";
  await api("PUT", channel, {});
  await api("PUT", `${channel}/proxies/${proxy}`, {});
  for (const body of ["one", "two"]) await api("POST", `${channel}/events`, body);
  const { deliveries } = await api("POST", `${channel}/proxies/${proxy}/pull`, { wait_ms: 30_000 });
  await api("POST", `${channel}/proxies/${proxy}/settle`, { give_up: [deliveries[0].token], reason });

  const tab = await open("", {});
  await tab.page.setViewportSize({ width: 360, height: 740 });
  const isCut = (cell) => cell.scrollWidth > cell.clientWidth || cell.getBoundingClientRect().right > 360;
  for (const [route, heading, table, column] of [
    ["", "Overview", "Largest backlogs", "Pending"],
    ["channels", "Channels", "Channels", "Pending"],
    [channel, name, "Proxies", "Lag"],
    [`${channel}/dead-letters`, name, "Dead letters", "Reason"],
    ["nodes", "Nodes", "Nodes", "State"],
  ]) {
    await tab.open(route);
    await tab.shows(heading);
    const cell = tab.find("table", table).locator(`td[data-title="${column}"]`).first();
    assert.equal(await cell.evaluate(isCut), false, `${column} at '${route}'`);
    const wider = (all) => all.filter((box) => box.scrollWidth > box.clientWidth).length;
    assert.equal(await tab.page.locator("html, .scroll").evaluateAll(wider), 0, `at '${route}'`);
  }
});
