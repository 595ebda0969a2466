// The picture of this cluster, with a line to each member and to the peer of each bridge.

import { unknownLag } from "../lib/alarms.js";
import { cluster } from "../lib/cluster.js";
import { compact, duration, plural } from "../lib/format.js";
import { bridgeTone, memberLag, memberState } from "../lib/health.js";
import { h, svg } from "../ui/dom.js";
import { card, detail, empty, state } from "../ui/parts.js";

/** The picture has room for so many clusters, the troubled ones first. The tables have all. */
const BOXES_MAX = 12;
/** A member reports every few seconds. The lag in an older report says nothing about the present. */
const REPORT_CURRENT_MS = 20_000;

function lagText({ lag_events, lag_s }) {
  if (lag_events === 0) return "no lag";
  return lag_s >= 1
    ? `lag ${compact(lag_events)} · ${duration(lag_s * 1000)}`
    : `lag ${compact(lag_events)}`;
}

export function bridgeLagText(bridge) {
  const unknown = unknownLag(bridge);
  if (!unknown) return lagText(bridge);
  return bridge.lag_events > 0 ? `${unknown} · last ${compact(bridge.lag_events)}` : unknown;
}

export function memberLagText(member) {
  const { last_seen_ms, report } = member;
  if (last_seen_ms > REPORT_CURRENT_MS) return `unknown for ${duration(last_seen_ms)}`;
  // A bridge that is not connected cannot count what waits for its imports.
  const isCut = report.bridges.some(({ state }) => state === "connecting" || state === "unknown");
  return isCut ? "unknown" : lagText(memberLag(member));
}

function nodeDots(nodes, leader) {
  const dot = ({ id, state }) =>
    h("span", {
      class: `${state === "healthy" ? "good" : "bad"} ${id === leader ? "leads" : ""}`,
      title: `Node ${id}: ${state}`,
    });
  return h("span", { class: "dots" }, nodes.map(dot));
}

function ofMember(member) {
  const { name, report } = member;
  return {
    ...memberState(member),
    key: `member ${name}`,
    name,
    remark: report ? `member · ${plural(report.nodes.length, "node")}` : "member",
    dots: report && nodeDots(report.nodes, report.leader),
    label: report && memberLagText(member),
  };
}

function ofBridge(bridge) {
  const { name, state, servers } = bridge;
  return {
    key: `bridge ${name}`,
    name,
    text: state,
    tone: bridgeTone(state),
    remark: `bridge to ${servers[0]}`,
    label: bridgeLagText(bridge),
  };
}

function box({ key, name, text, tone, remark, dots }) {
  return h(
    "li",
    { class: "map-box", "data-key": key },
    h("div", { class: "toolbar" }, h("strong", {}, name), dots),
    state(text, tone),
    detail(remark),
  );
}

/** The lines from a column of boxes to the middle. `outer` is the column's edge: 0 or 100. */
function lines(ends, outer, rows) {
  const y = (index) => 50 + ((index + 0.5 - ends.length / 2) / rows) * 100;
  const curve = ({ tone }, index) =>
    svg("path", { class: tone, d: `M${outer} ${y(index)}C50 ${y(index)} 50 50 ${100 - outer} 50` });
  const label = ({ label, tone }, index) =>
    label &&
    h("span", { class: `map-label ${tone}`, style: { top: `${(y(index) + 50) / 2}%` } }, label);
  return h(
    "div",
    { class: "map-lines" },
    svg(
      "svg",
      { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" },
      ends.map(curve),
    ),
    ends.map(label),
  );
}

function center(hasMembers) {
  const { nodes = [], leader, cluster_id } = cluster.status ?? {};
  return h(
    "div",
    { class: "map-box center" },
    h("strong", {}, hasMembers ? "Global cluster" : "This cluster"),
    detail(
      hasMembers ? `this cluster · ${plural(nodes.length, "node")}` : plural(nodes.length, "node"),
    ),
    nodeDots(nodes, leader),
    h("div", { class: "detail mono" }, cluster_id),
  );
}

export function clusterMap(members, bridges) {
  const all = [...members.map(ofMember), ...bridges.map(ofBridge)];
  if (all.length === 0) {
    return card(
      {},
      empty(
        "No other clusters",
        "Add a member to make it a global cluster, or a bridge to join one.",
      ),
    );
  }
  const ranked =
    all.length > BOXES_MAX
      ? all.toSorted((a, b) => (a.tone === "good") - (b.tone === "good"))
      : all;
  const shown = ranked.slice(0, BOXES_MAX);
  const rows = Math.ceil(shown.length / 2);
  const [left, right] = [shown.slice(0, rows), shown.slice(rows)];
  return card(
    { kind: "map-card" },
    h(
      "div",
      { class: "scroll" },
      h(
        "div",
        { class: "map", role: "group", "aria-label": "Picture of the clusters" },
        h("ul", {}, left.map(box)),
        lines(left, 0, rows),
        center(members.length > 0),
        lines(right, 100, rows),
        h("ul", {}, right.map(box)),
      ),
    ),
    all.length > shown.length &&
      h("footer", {}, detail(`${all.length - shown.length} more are in the tables.`)),
  );
}
