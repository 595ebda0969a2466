// The bridges of this cluster: adding, changing, pausing and removing them.

import { api, path } from "../lib/api.js";
import { shortTypes, splitList, visible } from "../lib/format.js";
import { bridgeTone } from "../lib/health.js";
import { isOperator } from "../lib/rights.js";
import { ask } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { editedList, fieldRow, listEdits, listField, nameField, textArea, textField, watchEdits } from "../ui/fields.js";
import { actions, amount, button, card, code, detail, muted, state } from "../ui/parts.js";
import { table } from "../ui/table.js";
import { report, toast } from "../ui/toast.js";
import { bridgeLagText } from "./cluster-map.js";

const WAYS = ["export", "import"];

function serversField(servers = []) {
  return textField("Servers", "servers", {
    required: true,
    value: servers.join(", "),
    help: "Client addresses of its nodes, such as tls://global.example.com:7400",
  });
}

export function addBridge() {
  ask({
    title: "Add a bridge",
    text: "This cluster connects to the other one, and copies events between channels of the same name.",
    fields: [
      nameField(),
      serversField(),
      textField("Token", "token", {
        type: "password",
        help: "The token that this cluster got as a member there.",
      }),
      fieldRow(
        listField("Export", "export", [], "Channels to send."),
        listField("Import", "import", [], "Channels to receive."),
      ),
    ],
    verb: "Add",
    async run(values) {
      const { name, servers, token } = values;
      const legs = WAYS.flatMap((way) =>
        splitList(values[way]).map((local) => ({ way, local })),
      );
      await api.post("bridges", { name, servers: splitList(servers), token, legs });
      return `Bridge ${name} was added.`;
    },
  });
}

function warnOfLeftovers({ left_at_peer: left }) {
  if (left.length === 0) return;
  toast(`Delete these proxies at the peer, where they keep collecting events: ${left.join(", ")}`, "bad");
}

/** The channel that a leg consumes from, by which the API names it. */
const sourceOf = ({ way, local, remote }) => (way === "export" ? local : remote);
const sourcesOf = ({ legs }, way) => legs.filter((leg) => leg.way === way).map(sourceOf);

/** The fields of a leg, which the bridge need not have yet, and the `change` that a form's values ask of it. */
function legEditor(bridge, way, channel) {
  const isThis = (leg) => leg.way === way && sourceOf(leg) === channel;
  const old = bridge.legs.find(isThis);
  const key = `${way} ${channel}`;
  const fields = [
    fieldRow(
      textField("Destination", `${key} destination`, {
        value: way === "export" ? old?.remote : old?.local,
        placeholder: channel,
        help: way === "export" ? "The channel in the other cluster." : "The channel in this cluster.",
      }),
      listField("Types", `${key} types`, shortTypes(old?.types ?? []), "Empty means all."),
    ),
    textArea("Filter", `${key} filter`, { rows: 2, value: bridge.filters.find(isThis)?.filter }),
  ];
  const editsOf = watchEdits(fields);
  function change(values, current) {
    const edits = editsOf(values);
    if (old && Object.keys(edits).length === 0) return [];
    // The API would add it again, without the values that were not edited.
    if (old && !current.legs.some(isThis)) throw new Error(`the ${way} of ${channel} was removed meanwhile`);
    const [destination, types, filter] = ["destination", "types", "filter"].map((name) => edits[`${key} ${name}`]);
    const patterns = types === undefined ? undefined : splitList(types);
    return { way, channel, destination: destination === "" ? channel : destination, types: patterns, filter };
  }
  return { element: h("fieldset", {}, h("legend", {}, `${way} `, code(channel)), fields), change };
}

const pairsOf = (map) => Object.entries(map).map(([key, value]) => `${key}=${[value].flat().join("/")}`);

/** The edits of a list of `KEY=VALUE`, as a map. `read` makes a value from its text, and `unset` for a removed key. */
function pairEdits(label, shown, text, { read = String, unset }) {
  if (text === undefined) return undefined;
  const { added, removed } = listEdits(pairsOf(shown), text);
  function split(pair) {
    const [, key, value] = pair.match(/^([^=]+)=(.+)$/) ?? [];
    if (!key) throw new Error(`${label}: write ${pair} as two parts with = between them`);
    return [key, value];
  }
  return Object.fromEntries([
    ...removed.map(split).map(([key]) => [key, unset(key)]),
    ...added.map(split).map(([key, value]) => [key, read(value)]),
  ]);
}

/** The request for the edited fields alone. */
function changeOf(bridge, edits, current) {
  const { token, servers, known_as, standby_for, priorities, qos } = edits;
  const removed = (way) => (way in edits ? listEdits(sourcesOf(bridge, way), edits[way]).removed : undefined);
  // What is no number is left for the API to refuse.
  const priority = (text) => (/^-?\d+$/.test(text) ? Number(text) : text);
  return {
    token,
    known_as,
    standby_for,
    servers: servers && editedList(bridge.servers, servers, current.servers),
    remove_exports: removed("export"),
    remove_imports: removed("import"),
    priorities: pairEdits("Priorities", bridge.priorities, priorities, { read: priority, unset: priority }),
    qos: pairEdits("QoS", bridge.qos, qos, { unset: () => null }),
  };
}

function editBridge(bridge) {
  const route = path`bridges/${bridge.name}`;
  const lists = fieldRow(
    listField("Export", "export", sourcesOf(bridge, "export"), "Channels to send."),
    listField("Import", "import", sourcesOf(bridge, "import"), "The other cluster's channels to receive."),
  );
  const legs = h("div", { class: "dialog-body" });
  const fields = [
    serversField(bridge.servers),
    textField("Token", "token", { type: "password", help: "Leave it empty to keep the token." }),
    lists,
    legs,
    fieldRow(
      textField("Known as", "known_as", { value: bridge.known_as, help: "The name by which events address this cluster." }),
      textField("Standby for", "standby_for", { value: bridge.standby_for, help: "The bridge whose exports it takes over." }),
    ),
    fieldRow(
      listField("Priorities", "priorities", pairsOf(bridge.priorities), "At the source and the destination, such as 5=1"),
      listField("QoS", "qos", pairsOf(bridge.qos), "Of its proxies, such as rate_limit=100"),
    ),
  ];
  const editsOf = watchEdits(fields);

  // Each listed channel has its fields, so that a new leg never runs without its filter.
  const editors = {};
  function listedLegs() {
    const editorsOf = ({ name: way, value }) =>
      [...new Set(splitList(value))].map((channel) => (editors[`${way} ${channel}`] ??= legEditor(bridge, way, channel)));
    return [...lists.querySelectorAll("input")].flatMap(editorsOf);
  }
  lists.oninput = () => legs.replaceChildren(...listedLegs().map(({ element }) => element));
  lists.oninput();

  async function change(values) {
    const listed = listedLegs();
    const current = await api.get(route);
    return { ...changeOf(bridge, editsOf(values), current), legs: listed.flatMap((leg) => leg.change(values, current)) };
  }
  ask({
    title: `Edit bridge ${bridge.name}`,
    text: "Waiting events stay, except those of a channel that you remove, and those that new types or a new filter exclude.",
    fields,
    verb: "Save",
    forecast: async (values) => [await api.dryRun("PATCH", route, await change(values))],
    async run(values, query) {
      warnOfLeftovers(await api.patch(route, await change(values), query));
      return `Bridge ${bridge.name} was changed.`;
    },
  });
}

function removeBridge(bridge) {
  const { name } = bridge;
  ask({
    title: `Remove bridge ${name}?`,
    text: ["Its proxies are deleted, so their pending events are never transferred. This cannot be undone. Lag: ", bridgeLagText(bridge)],
    verb: "Remove",
    danger: true,
    forecast: () => Promise.all([api.dryRun("DELETE", path`bridges/${name}`)]),
    async run() {
      warnOfLeftovers(await api.delete(path`bridges/${name}`));
      return `Bridge ${name} was removed.`;
    },
  });
}

function buttons(bridge) {
  const { name } = bridge;
  const look = { kind: "quiet small", about: name };
  const change = (verb, done) => () =>
    report(api.post(path`bridges/${name}/${verb}`), `Bridge ${name} was ${done}.`);
  return actions(
    button("Edit", () => editBridge(bridge), look),
    bridge.state === "paused"
      ? button("Resume", change("resume", "resumed"), look)
      : button("Pause", change("pause", "paused"), look),
    button("Remove", () => removeBridge(bridge), { ...look, kind: "quiet small danger" }),
  );
}

function leg({ way, local, remote, blocked }) {
  const elsewhere = remote !== local && [muted(way === "export" ? " to " : " from "), code(remote)];
  return h(
    "div",
    { class: "leg" },
    muted(`${way} `),
    code(local),
    elsewhere,
    blocked && detail(visible(blocked)),
  );
}

function stateCell({ state: text, last_error }) {
  const isTroubled = ["warn", "bad"].includes(bridgeTone(text));
  return [state(text, bridgeTone(text)), isTroubled && last_error && detail(visible(last_error))];
}

export function bridgesCard(bridges) {
  return card(
    { title: "Bridges" },
    table({
      label: "Bridges",
      rows: bridges,
      key: ({ name }) => name,
      columns: [
        ["Bridge", ({ name, servers }) => [name, detail(servers.join(", "))], "name"],
        ["State", stateCell, "wrapped"],
        ["Channels", ({ legs }) => legs.map(leg)],
        ["Lag", bridgeLagText, "number"],
        ["Settled", ({ settled }) => amount(settled), "number"],
        isOperator() && ["Actions", buttons, "buttons"],
      ],
    }),
  );
}
