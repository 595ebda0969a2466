// Which cluster the console shows, and whether its nodes differ.

import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";

import { api, browserTest, nodes, settingsFile, until } from "./support.js";

const NAME = "<b>staging</b> in the second data centre of western Europe";

browserTest("a cluster without a name is shown by its id", async (open) => {
  const { cluster_id } = await api("GET", "nodes");
  const tab = await open("channels");
  await tab.find("group", "This cluster").getByText(cluster_id).waitFor();
  await until(() => tab.page.title(), `${cluster_id} · Channels · Aqueduct`);
});

browserTest("a setting that differs is an alarm until all nodes have it", async (open) => {
  appendFileSync(settingsFile, `cluster_name = "${NAME}"\n`);
  process.kill(nodes[1].pid, "SIGHUP");
  const tab = await open("");
  const message = `The setting cluster_name differs: unset on node 1; ${NAME} on node 2`;
  await tab.row("The setting cluster_name differs between nodes").first().waitFor();
  await tab.find("link", message).click();
  await tab.shows("Nodes");
  await tab.page.getByText(message).waitFor();
  process.kill(nodes[0].pid, "SIGHUP");
  await until(() => tab.page.getByText(message).count(), 0);
});

browserTest("a question before a change names the cluster", async (open) => {
  const tab = await open("nodes");
  await tab.find("group", "This cluster").getByText(NAME).waitFor();
  await tab.find("button", "Hand over leadership").click();
  await tab.find("dialog").getByText(`Cluster ${NAME}`).waitFor();
  await tab.answer("Cancel");
});

browserTest("a user without a role sees the name, also on a phone", async (open) => {
  const { token } = await api("POST", "users", { name: "shop", consume: ["default"] });
  const tab = await open("channels", { token });
  await tab.page.setViewportSize({ width: 360, height: 740 });
  await tab.find("group", "This cluster").getByText(NAME).waitFor();
  assert.equal(await tab.page.title(), `${NAME} · Channels · Aqueduct`);
  assert.ok(await tab.page.locator("html").evaluate((page) => page.scrollWidth <= page.clientWidth));
});
