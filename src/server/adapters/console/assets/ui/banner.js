// Says on every page that the node is gone, waits or refuses the user, or that the cluster has no leader,
// is held or refuses publishes.

import { advice } from "../lib/advice.js";
import { cluster } from "../lib/cluster.js";
import { sentence } from "../lib/format.js";
import { h } from "./dom.js";
import { actions, note, prose } from "./parts.js";

/** The address of this page at another node, or null if that node has not told one. */
export function addressAt({ http_url }) {
  return /^https?:\/\//.test(http_url) ? `${http_url}/${location.hash}` : null;
}

function otherNodes() {
  const { nodes = [], answered_by } = cluster.status ?? {};
  return nodes
    .filter((node) => node.id !== answered_by && node.role !== "down" && addressAt(node))
    .map((node) => h("a", { class: "button", href: addressAt(node) }, `Open node ${node.id}`));
}

function frame(tone, title, text, links) {
  return h(
    "div",
    { class: `banner ${tone}`, role: "alert", "data-key": title },
    note(tone, h("strong", {}, title), " ", prose(text)),
    actions(links),
  );
}

export function banner() {
  if (!cluster.reachable) {
    const links = otherNodes();
    const hint = links.length > 0 ? "The other nodes may still be available." : "Try another node.";
    const text = `The page shows the last known state, and updates when the node is back. ${hint}`;
    if (!cluster.problem?.isUnavailable) {
      return frame("bad", "This node does not answer.", text, links);
    }
    const reason = sentence(cluster.reason || cluster.problem.message);
    return frame("bad", "This node is out of service.", `${reason} ${text}`, links);
  }
  if (cluster.refusal) {
    const { message, hint } = cluster.refusal;
    const text = [message, hint].filter(Boolean).map((part) => sentence(part)).join(" ");
    return frame("bad", "This node refuses your requests.", text);
  }
  if (!cluster.hasLeader) {
    const text = "Publishing and delivery wait until a majority of the nodes has elected one.";
    return frame("warn", "The cluster has no leader.", `${text} ${sentence(cluster.reason)}`);
  }
  if (cluster.overview?.held) {
    const text = "It was restored or recovered. It refuses all users, and runs no webhook, schedule or bridge.";
    return frame("bad", "The cluster is held.", `${text} Check them, and run ${advice.cluster_release}.`);
  }
  const refusal = cluster.overview?.publishes_refused;
  if (refusal) {
    const hint = "Delivery goes on. Free some space, or let the consumers catch up.";
    return frame("bad", "Publishes are refused.", `${sentence(refusal)} ${hint}`);
  }
  return null;
}
