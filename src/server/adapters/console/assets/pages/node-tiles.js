// The nodes of the cluster as tiles, in which a failover can be watched.

import { cluster } from "../lib/cluster.js";
import { count } from "../lib/format.js";
import { decodeNodeState, nodeTone } from "../lib/health.js";
import { h } from "../ui/dom.js";
import { badge, detail, state } from "../ui/parts.js";

export function roleBadge({ role }) {
  return badge(role, { leader: "accent", candidate: "warn", waiting: "warn", down: "bad" }[role]);
}

/** The nodes of `status`, corrected by what a node does not say of itself. */
export function shownNodes({ nodes, answered_by }) {
  return nodes.map((node) => {
    if (node.id === answered_by && !cluster.reachable) {
      return { ...node, role: "down", state: "unreachable" };
    }
    const isCutOff = node.role === "leader" && !cluster.hasLeader;
    return isCutOff ? { ...node, role: "waiting", state: "without a majority" } : node;
  });
}

function tile(node) {
  const { id, role, addr, applied } = node;
  return h(
    "li",
    { "data-key": id, "data-node": id, "data-role": role },
    h("div", { class: "toolbar" }, h("strong", {}, `Node ${id}`), roleBadge(node)),
    state(decodeNodeState(node.state).name, nodeTone(node)),
    detail(addr),
    detail(role === "down" ? "not participating" : `applied ${count(applied)}`),
  );
}

export const nodeTiles = (status) => h("ul", { class: "node-tiles" }, shownNodes(status).map(tile));
