// Nodes die while pages are open. The cluster has no majority afterwards.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { api, binary, browserTest, nodes, until } from "./support.js";

/** Starts a node without data on the ports of a dead one. Returns the function that kills it. */
function startEmpty({ url, peer }, flags) {
  const dir = mkdtempSync(join(tmpdir(), "aqueduct-console-"));
  const ports = ["--http", new URL(url).host, "--peer", peer, "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"];
  const options = { stdio: "ignore", env: { AQUEDUCT_BALLAST: "0" } };
  const node = spawn(binary, ["node", "--data-dir", dir, ...ports, ...flags], options);
  const ended = once(node, "exit");
  return async () => {
    node.kill("SIGKILL");
    await ended;
    rmSync(dir, { recursive: true, force: true });
  };
}

/** Leaves more pages than the browser has connections, while their requests wait for a leader. */
async function clickThroughPages(tab) {
  const outcomes = [];
  const record = (outcome) => (sent) => sent.url().endsWith("/v1/nodes") && outcomes.push(outcome);
  tab.page.on("requestfinished", record("answered")).on("requestfailed", record("failed"));
  const pages = ["Channels", "Dead letters", "Clusters", "Hosts", "Users"];
  for (const name of [...pages, ...pages, "Overview"]) {
    await tab.find("navigation", "Main").getByRole("link", { name, exact: true }).click();
    await tab.page.getByRole("heading", { level: 1, name }).waitFor();
  }
  const before = outcomes.length;
  await until(() => outcomes.length >= before + 3);
  assert.ok(!outcomes.includes("failed"), `${outcomes}`);
  await tab.alerts("The cluster has no leader");
}

browserTest("a failover can be watched, the loss of a majority, and a node that waits", async (open, context) => {
  const { leader: id } = await api("GET", "nodes");
  const leader = nodes.find((node) => node.id === id);
  const [watched, third] = nodes.filter((node) => node !== leader);
  const [tab, atLeader] = await Promise.all([open("", { node: watched }), open("", { node: leader })]);
  const withRole = (where, role) =>
    where.page.locator(`[data-node][data-role=${role}]`).evaluateAll((all) => all.map((it) => Number(it.dataset.node)));
  await until(() => withRole(tab, "leader"), [id]);
  await until(async () => (await withRole(atLeader, "follower")).length, 2);

  process.kill(leader.pid, "SIGKILL");
  // This message is shown only for seconds, so it is looked for first.
  await tab.find("status").getByText(/is the leader now/).waitFor();
  await until(() => withRole(tab, "down"), [id]);
  await until(async () => (await withRole(tab, "leader")).length, 1);

  // The page of the dead node says so, and leads to the others.
  await atLeader.alerts("This node does not answer");
  const link = await atLeader.find("link", `Open node ${watched.id}`).getAttribute("href");
  assert.equal(new URL(link).origin, watched.url);

  process.kill(third.pid, "SIGKILL");
  await tab.alerts("The cluster has no leader");
  await clickThroughPages(tab);
  // The nodes are shown at once, and not only when the requests that need a leader have failed.
  await tab.page.route(/\/v1\/overview/, () => {});
  await tab.page.reload();
  await tab.alerts(new RegExp(`The cluster has no leader.*is known: the cluster lacks .*${third.peer}`));
  await until(async () => (await withRole(tab, "down")).length, 2);
  await tab.find("region", "Alarms").getByText("No leader").waitFor();

  // A node without a cluster says what it waits for, to a page that is open and to a new one.
  process.kill(watched.pid, "SIGKILL");
  const stopWaiting = startEmpty(leader, ["--initial-cluster", nodes.map(({ peer }) => peer).join()]);
  context.after(stopWaiting);
  await atLeader.alerts(new RegExp(`This node is out of service.*${third.peer}`));
  const fresh = await open("", { node: leader, token: null });
  await fresh.alerts(new RegExp(`This node is not ready yet.*${third.peer}`));
  await stopWaiting();
  context.after(startEmpty(leader, ["--bootstrap"]));
  await fresh.shows("Overview");
});
