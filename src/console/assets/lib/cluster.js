// What is known about the cluster. It is polled on every page, so that the graphs have a history
// and a failover is noticed anywhere.

import { api } from "./api.js";
import { poll } from "./poll.js";
import { isMonitor } from "./rights.js";
import { Samples } from "./samples.js";
import { session } from "./session.js";

const NODES_EVERY_MS = 500;
const TOTALS_EVERY_MS = 1000;
const RIGHTS_EVERY_MS = 10_000;
/** A node that takes longer for what needs no leader counts as not answering. */
const ANSWER_MS = 5000;
const ELECTIONS_KEPT = 20;

export const cluster = {
  /** Whether the node that served the page answers. */
  reachable: true,
  hasLeader: true,
  /** The answer of `nodes`. Only a monitor gets it. */
  status: null,
  /** The answer of `overview`, with the channels that have the largest backlog. */
  overview: null,
  /** The latest error, which explains why `status` or `overview` is missing. */
  problem: null,
  samples: new Samples(),
  /** The changes of leader that this page has seen, as `{time, leader}`. */
  elections: [],
};

const changes = new EventTarget();
let lastLeader = null;

/** Calls `listener` now, and whenever more is known. */
export function onClusterChange(listener, signal) {
  changes.addEventListener("change", listener, { signal });
  listener();
}

/** Asks the node something that it can answer without a leader. */
async function askNode(route, query) {
  try {
    const answer = await api.get(route, query, { timeoutMs: ANSWER_MS });
    cluster.reachable = true;
    return answer;
  } catch (error) {
    cluster.reachable = !error.isTemporary;
    cluster.problem = error;
    return null;
  }
}

async function readNodes() {
  const status = await askNode("nodes");
  if (!status) return;
  // For a moment, a follower still names a leader that has died.
  const leader = status.nodes.find(({ id, role }) => id === status.leader && role === "leader");
  cluster.status = status;
  cluster.hasLeader = leader !== undefined;
  if (leader && lastLeader !== null && leader.id !== lastLeader) {
    const election = { time: Date.now(), leader: leader.id };
    cluster.elections = [...cluster.elections, election].slice(-ELECTIONS_KEPT);
  }
  lastLeader = leader?.id ?? lastLeader;
}

async function readTotals() {
  const query = { order: "pending", max: 8 };
  const fresh = await api.get("overview", query, { timeoutMs: ANSWER_MS }).catch(() => null);
  if (fresh) {
    cluster.samples.add(fresh.totals, fresh.answered_by);
    cluster.reachable = true;
  }
  const answer = fresh ?? (await askNode("overview", { ...query, stale: true }));
  cluster.overview = answer ?? cluster.overview;
  if (!isMonitor()) cluster.hasLeader = fresh !== null;
}

/** The navigation and the buttons depend on the rights, so the console starts again with new ones. */
async function readRights() {
  const user = await api.get("whoami").catch(() => session.user);
  const hasChanged = JSON.stringify(user.rights) !== JSON.stringify(session.user.rights);
  // An open dialog may show a token that is never shown again.
  if (hasChanged && !document.querySelector("dialog")) location.reload();
}

export function watchCluster() {
  const announcing = (read) => () => read().then(() => changes.dispatchEvent(new Event("change")));
  if (isMonitor()) poll(announcing(readNodes), { everyMs: NODES_EVERY_MS });
  poll(announcing(readTotals), { everyMs: TOTALS_EVERY_MS });
  poll(readRights, { everyMs: RIGHTS_EVERY_MS });
}
