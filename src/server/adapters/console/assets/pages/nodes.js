// The nodes: their state and sizes, handing over leadership, and removing one.

import { api, path } from "../lib/api.js";
import { cluster } from "../lib/cluster.js";
import { bytes, count, duration, visible } from "../lib/format.js";
import { nodeTone } from "../lib/health.js";
import { isOperator } from "../lib/rights.js";
import { addressAt } from "../ui/banner.js";
import { ask, askByName } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { selectField } from "../ui/fields.js";
import { loading, withCluster } from "../ui/live.js";
import {
  actions,
  button,
  card,
  detail,
  errorNote,
  errorText,
  figures,
  muted,
  note,
  pageHead,
  state,
} from "../ui/parts.js";
import { table } from "../ui/table.js";
import { roleBadge, shownNodes } from "./node-tiles.js";

function handOver(to = "") {
  const followers = (cluster.status?.nodes ?? []).filter(({ role }) => role === "follower");
  const choices = [
    ["", "The voter with the longest log"],
    ...followers.map(({ id }) => [String(id), `Node ${id}`]),
  ];
  ask({
    title: "Hand over leadership",
    text: "Clients pause for a moment and continue with the new leader. No event is lost, except those of best-effort channels.",
    fields: selectField("New leader", "to", choices, { value: String(to) }),
    verb: "Hand over",
    async run({ to }) {
      const { leader } = await api.post("leader/transfer", { to: to ? Number(to) : null });
      return `Leadership was handed to node ${leader}.`;
    },
  });
}

function removeNode({ id }) {
  const servesPage = id === cluster.status.answered_by;
  askByName({
    title: `Remove node ${id}?`,
    text: [
      "It leaves the cluster permanently, and can only join again with an empty data directory.",
      servesPage && " It also serves this page.",
    ],
    label: "Id of the node",
    name: String(id),
    verb: "Remove",
    async run() {
      await api.delete(path`members/${id}`);
      return `Node ${id} was removed.`;
    },
  });
}

function nameCell(node) {
  const name = `Node ${node.id}`;
  const isElsewhere =
    node.id !== cluster.status.answered_by && node.role !== "down" && addressAt(node);
  return [
    isElsewhere ? h("a", { href: addressAt(node), title: "Open its console" }, name) : name,
    detail(node.addr),
  ];
}

/** A node's clock against the cluster's time. */
function clockCell({ id }) {
  const ms = cluster.status.clocks?.offsets.find(({ node }) => node === id)?.offset_ms;
  if (ms === undefined) return muted("–");
  if (Math.abs(ms) < 1000) return muted("in sync");
  // An offset of two hours is measured as a little more or less.
  const step = Math.abs(ms) < 600_000 ? 1000 : 60_000;
  return `${duration(Math.round(Math.abs(ms) / step) * step)} ${ms > 0 ? "ahead" : "behind"}`;
}

function buttons(node) {
  const about = `Node ${node.id}`;
  return actions(
    node.role === "follower" &&
      button("Make leader", () => handOver(node.id), { kind: "quiet small", about }),
    button("Remove", () => removeNode(node), { kind: "quiet small danger", about }),
  );
}

function render() {
  const { status, hasLeader } = cluster;
  if (!status) return cluster.problem ? errorNote(cluster.problem) : loading();
  const nodes = shownNodes(status);
  const healthy = nodes.filter(({ state }) => state === "healthy");
  const ifUp = (cell) => (node) => (node.role === "down" ? muted("–") : cell(node));
  return [
    figures(
      ["Leader", hasLeader ? `Node ${status.leader}` : "none", `term ${status.term}`],
      ["Healthy", `${healthy.length} of ${nodes.length}`, "nodes"],
      ["Committed", count(Math.max(...nodes.map(({ committed }) => committed))), "log entries"],
      [
        "Cluster",
        h("span", { class: "mono" }, status.cluster_id),
        `as node ${status.answered_by} sees it`,
      ],
    ),
    status.differences?.map((one) => note(one.setting ? "warn" : "bad", errorText(one))),
    status.setting_warnings?.map((warning) => note("warn", errorText(warning))),
    status.unfinished_upgrade && note("warn", errorText(status.unfinished_upgrade)),
    status.clocks?.warnings.map((warning) => note("warn", errorText(warning))),
    status.stretched_timing?.map(({ node, message }) => note("warn", `Node ${node}: ${message}.`)),
    card(
      {},
      table({
        label: "Nodes",
        rows: nodes,
        key: ({ id }) => id,
        columns: [
          ["Node", nameCell, "name"],
          ["Role", roleBadge],
          ["State", (node) => state(visible(node.state), nodeTone(node))],
          ["Applied", ifUp(({ applied }) => count(applied)), "number"],
          ["Data", ifUp(({ log_bytes, store_bytes }) => bytes(log_bytes + store_bytes)), "number"],
          ["Free disk", ifUp(({ free_bytes }) => bytes(free_bytes)), "number"],
          ["Memory", ifUp(({ rss_bytes }) => bytes(rss_bytes)), "number"],
          ["Clock", clockCell, "number"],
          ["Release", ifUp(({ release }) => release), "number"],
          isOperator() && ["Actions", buttons, "buttons"],
        ],
      }),
    ),
  ];
}

export function nodesPage({ signal }) {
  return [
    pageHead(
      {
        title: "Nodes",
        about: "The members of this cluster. It serves while a majority of them is up.",
      },
      isOperator() && button("Hand over leadership", () => handOver()),
    ),
    withCluster(signal, render),
  ];
}
