// What is known about the cluster. It is polled on every page, so that the graphs have a history
// and a failover is noticed anywhere.

import { api, whyNotReady } from "./api.js";
import { visible } from "./format.js";
import { poll } from "./poll.js";
import { isMonitor } from "./rights.js";
import { Samples } from "./samples.js";
import { session } from "./session.js";

const NODES_EVERY_MS = 500;
const TOTALS_EVERY_MS = 1000;
const REASON_EVERY_MS = 1000;
const RIGHTS_EVERY_MS = 10_000;
/** A node that takes longer for what needs no leader counts as not answering. */
const ANSWER_MS = 5000;
/** The requests here go on when a page is left. */
const ON_EVERY_PAGE = { timeoutMs: ANSWER_MS, signal: null };
const ELECTIONS_KEPT = 20;
const TOTALS = { order: "pending", max: 8 };

export const cluster = {
  id: "",
  /** The setting `cluster_name`, or else the id. */
  name: "",
  /** Whether the node that served the page answers. */
  reachable: true,
  hasLeader: true,
  /** Why the node is not ready, while it does not serve or has no leader. */
  reason: "",
  /** The answer of `nodes`. Only a monitor gets it. */
  status: null,
  /** The answer of `overview`, with the channels that have the largest backlog. */
  overview: null,
  /** The latest error, which explains why `status` or `overview` is missing. */
  problem: null,
  /** Why the node refuses to report the cluster to this user. What is known is then out of date. */
  refusal: null,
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

/** The refusal of the latest request to each route, so that an answer of one does not hide that of another. */
const refusals = new Map();

async function ask(route, query) {
  try {
    const answer = await api.get(route, query, ON_EVERY_PAGE);
    refusals.delete(route);
    return answer;
  } catch (error) {
    if (error.isOutage) refusals.delete(route);
    else refusals.set(route, error);
    throw error;
  } finally {
    cluster.refusal = [...refusals.values()][0] ?? null;
  }
}

/** Asks the node something that it can answer without a leader. */
async function askNode(route, query) {
  try {
    const answer = await ask(route, query);
    cluster.reachable = true;
    cluster.problem = null;
    return answer;
  } catch (error) {
    cluster.reachable = !error.isOutage;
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

function noteIdentity(overview) {
  if (!overview) return;
  cluster.id = overview.cluster_id;
  cluster.name = visible(overview.cluster_name ?? cluster.id);
}

/** The node's own counts. After a restart it has none until there is a leader. */
async function ownTotals() {
  const answer = await askNode("overview", { ...TOTALS, stale: true });
  noteIdentity(answer);
  return answer?.applied > 0 ? answer : null;
}

/** Without a leader, `readTotals` takes seconds to give up. */
async function readFirstTotals() {
  const own = await ownTotals();
  cluster.overview ??= own;
}

async function readTotals() {
  const fresh = await ask("overview", TOTALS).catch(() => null);
  // A refusal comes from a node that answers, and says nothing about the leader.
  if (refusals.has("overview")) {
    Object.assign(cluster, { reachable: true, problem: refusals.get("overview") });
    return;
  }
  noteIdentity(fresh);
  if (fresh) {
    cluster.samples.add(fresh.totals, fresh.answered_by);
    cluster.reachable = true;
  }
  cluster.overview = fresh ?? (await ownTotals()) ?? cluster.overview;
  if (!isMonitor()) cluster.hasLeader = fresh !== null;
}

async function readReason() {
  cluster.reason = cluster.reachable && cluster.hasLeader ? "" : await whyNotReady();
}

/** The navigation and the buttons depend on the rights, so the console starts again with new ones. */
async function readRights() {
  const user = await api.get("whoami", {}, ON_EVERY_PAGE).catch(() => session.user);
  const hasChanged = JSON.stringify(user.rights) !== JSON.stringify(session.user.rights);
  // An open dialog may show a token that is never shown again.
  if (hasChanged && !document.querySelector("dialog")) location.reload();
}

export function watchCluster() {
  const announcing = (read) => () => read().then(() => changes.dispatchEvent(new Event("change")));
  if (isMonitor()) poll(announcing(readNodes), { everyMs: NODES_EVERY_MS });
  announcing(readFirstTotals)();
  poll(announcing(readTotals), { everyMs: TOTALS_EVERY_MS });
  poll(readReason, { everyMs: REASON_EVERY_MS });
  poll(readRights, { everyMs: RIGHTS_EVERY_MS });
}
