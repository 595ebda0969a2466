// Nodes die while pages are open. The cluster has no majority afterwards.

import assert from "node:assert/strict";

import { api, browserTest, nodes, until } from "./support.js";

browserTest("a failover can be watched, and so can the loss of a majority", async (open) => {
  const { leader: id } = await api("GET", "nodes");
  const leader = nodes.find((node) => node.id === id);
  const [watched, third] = nodes.filter((node) => node !== leader);
  const [tab, atLeader] = await Promise.all([open("", { node: watched }), open("", { node: leader })]);
  const withRole = (where, role) =>
    where.page.locator(`[data-node][data-role=${role}]`).evaluateAll((all) => all.map((it) => Number(it.dataset.node)));
  await until(() => withRole(tab, "leader"), [id]);
  await until(async () => (await withRole(atLeader, "follower")).length, 2);

  process.kill(leader.pid, "SIGKILL");
  await until(() => withRole(tab, "down"), [id]);
  await until(async () => (await withRole(tab, "leader")).length, 1);
  await tab.find("status").getByText(/is the leader now/).waitFor();

  // The page of the dead node says so, and leads to the others.
  await atLeader.alerts("This node does not answer");
  const link = await atLeader.find("link", `Open node ${watched.id}`).getAttribute("href");
  assert.equal(new URL(link).origin, watched.url);

  process.kill(third.pid, "SIGKILL");
  await tab.alerts("The cluster has no leader");
  await tab.page.reload();
  await tab.alerts("The cluster has no leader");
  await until(async () => (await withRole(tab, "down")).length, 2);
});
