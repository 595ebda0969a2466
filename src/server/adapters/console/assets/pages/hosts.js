// The hosts with their load and weight; draining, resuming and forgetting one.

import { advice } from "../lib/advice.js";
import { api, path } from "../lib/api.js";
import { ago, visible } from "../lib/format.js";
import { hostTone } from "../lib/health.js";
import { isOperator } from "../lib/rights.js";
import { ask } from "../ui/dialog.js";
import { actions, button, detail, empty, meter, muted, pageHead, prose, state } from "../ui/parts.js";
import { searchable } from "../ui/searchable.js";
import { report } from "../ui/toast.js";

export function loadMeter(percent) {
  if (percent === null) return muted("–");
  return meter(percent / 100, `${percent}%`, percent >= 90 ? "warn" : "plain");
}

function drain({ name }) {
  ask({
    title: `Drain ${name}?`,
    text: "Its weight becomes 0, so load balancers send it no new requests until it is resumed.",
    verb: "Drain",
    forecast: () => Promise.all([api.dryRun("POST", path`hosts/${name}/drain`)]),
    async run() {
      await api.post(path`hosts/${name}/drain`);
      return `Host ${name} is draining.`;
    },
  });
}

function resume({ name }) {
  report(api.post(path`hosts/${name}/resume`), `Host ${name} was resumed.`);
}

function forget({ name }) {
  ask({
    title: `Forget ${name}?`,
    text: "It leaves this list and its pool. If its agent reports again, it comes back, and is not drained.",
    verb: "Forget",
    danger: true,
    async run() {
      await api.delete(path`hosts/${name}`);
      return `Host ${name} was forgotten.`;
    },
  });
}

function buttons(host) {
  if (host.node !== null) return null;
  const look = { kind: "quiet small", about: host.name };
  return actions(
    host.state === "down" &&
      button("Forget", () => forget(host), { ...look, kind: "quiet small danger" }),
    host.drained
      ? button("Resume", () => resume(host), look)
      : button("Drain", () => drain(host), look),
  );
}

function stateCell(host) {
  let text = host.state === "down" && host.drained ? "down, drained" : host.state;
  if (host.held_weight) text = "down, held";
  return [
    state(text, hostTone(host)),
    host.reason && detail(visible(host.reason)),
    host.conflict && detail("another agent reports under this name"),
  ];
}

function describe({ hosts }) {
  const remark = ({ node, service }) =>
    node !== null ? "node of the cluster" : visible(service ?? "");
  return {
    rows: hosts,
    key: ({ name }) => name,
    none: empty("No hosts", "A host joins by starting ", prose(advice.agent), "."),
    columns: [
      ["Host", (host) => [host.name, detail(remark(host))], "name"],
      ["Pool", ({ pool }) => pool ?? muted("–")],
      ["State", stateCell],
      ["Weight", ({ pool, weight }) => (pool ? meter(weight / 100, weight) : muted("–"))],
      ["Processor", ({ cpu }) => loadMeter(cpu)],
      ["Memory", ({ memory }) => loadMeter(memory)],
      ["Disk", ({ disk }) => loadMeter(disk)],
      ["Report", ({ age_ms }) => muted(ago(age_ms)), "number"],
      isOperator() && ["Actions", buttons, "buttons"],
    ],
  };
}

export function hostsPage(visit) {
  const about =
    "The nodes, and the machines that run an agent. Load balancers divide a pool's requests by weight.";
  const words = ({ name, pool, state }) => [name, pool, state];
  return [
    pageHead({ title: "Hosts", about }),
    searchable({
      ...visit,
      label: "Hosts",
      load: () => api.get("hosts"),
      everyMs: 1000,
      words,
      describe,
    }),
  ];
}
