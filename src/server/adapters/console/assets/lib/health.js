// How good or bad the states of nodes, proxies, hosts, bridges and member clusters are.

import { duration, plural } from "./format.js";

/** A member cluster reports every few seconds. After this long it counts as silent. */
const SILENT_MS = 30_000;

/** A node's state as `{name, reason}`. Protocol 18 carries both in one text, which only this function reads. */
export function decodeNodeState(state) {
  const [name, ...reason] = state.split(": ");
  return { name, reason: reason.join(": ") };
}

export function nodeTone({ role, state }) {
  if (state === "healthy") return "good";
  if (role === "down") return "bad";
  return decodeNodeState(state).name === "catching up" ? "accent" : "warn";
}

/** `{tone, text}` for the `activity` of a proxy that is stuck, failing or abandoned; otherwise null. */
export function proxyTrouble(activity = {}) {
  const { condition, stuck_ms, failed_attempts, oldest_due_ms, waiting_for_room } = activity;
  switch (condition) {
    case "stuck":
      if (waiting_for_room > 0) return { tone: "bad", text: "finished jobs wait for room in a full channel" };
      // A leader of an earlier release does not say for how long.
      return { tone: "bad", text: `a job has run for ${stuck_ms ? duration(stuck_ms) : "too long"}` };
    case "failing":
      if (activity.filter_lacks_name) return { tone: "bad", text: "its filter does not find a name that it reads" };
      if (activity.lacks_type) return { tone: "bad", text: "one of its types may be mistyped" };
      if (activity.filter_discards) return { tone: "bad", text: "it discards events for which its filter fails" };
      if (activity.spent > 0) return { tone: "bad", text: "failed jobs wait for room: replay or drop dead letters" };
      return { tone: "bad", text: plural(failed_attempts, "failed attempt") };
    case "abandoned":
      return { tone: "warn", text: `no worker, and an event has waited ${duration(oldest_due_ms)}` };
    default:
      return null;
  }
}

export function hostTone({ state }) {
  return { up: "good", draining: "warn" }[state] ?? "bad";
}

export function bridgeTone(state) {
  const tones = { running: "good", connecting: "warn", blocked: "bad", replaced: "bad" };
  return tones[state] ?? "plain";
}

/** The state of an entry of `clusters`, as `{text, tone}`. */
export function memberState({ report, last_seen_ms }) {
  if (!report) return { text: "no report yet", tone: "plain" };
  if (last_seen_ms > SILENT_MS)
    return { text: `silent for ${duration(last_seen_ms)}`, tone: "bad" };
  const troubled = report.bridges.find(
    ({ state }) => state && state !== "running" && state !== "standby",
  );
  if (troubled) return { text: `bridge ${troubled.state}`, tone: bridgeTone(troubled.state) };
  const node = report.nodes.find(({ state }) => state !== "healthy");
  if (node) return { text: `node ${node.id} ${decodeNodeState(node.state).name}`, tone: "warn" };
  return { text: "running", tone: "good" };
}

/** What waits at all bridges of a member cluster, in the fields of a bridge. */
export function memberLag({ report }) {
  const bridges = report?.bridges ?? [];
  return {
    lag_events: bridges.reduce((sum, bridge) => sum + bridge.lag_events, 0),
    lag_s: Math.max(0, ...bridges.map((bridge) => bridge.lag_s)),
  };
}
