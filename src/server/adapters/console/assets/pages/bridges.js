// The bridges of this cluster: adding, changing, pausing and removing them.

import { api, path } from "../lib/api.js";
import { splitList, visible } from "../lib/format.js";
import { bridgeTone } from "../lib/health.js";
import { isOperator } from "../lib/rights.js";
import { ask } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { editedList, fieldRow, listEdits, listField, nameField, textField, watchEdits } from "../ui/fields.js";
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

/** The channels that the legs of one way consume from, by which the API names them. */
function sourcesOf({ legs }, way) {
  return legs.filter((leg) => leg.way === way).map((leg) => (way === "export" ? leg.local : leg.remote));
}

/** The request for the edited fields alone. Other legs keep their destinations, types and filters. */
async function changeOf(bridge, edits) {
  const change = { token: edits.token, legs: [] };
  if ("servers" in edits) {
    const { servers } = await api.get(path`bridges/${bridge.name}`);
    change.servers = editedList(bridge.servers, edits.servers, servers);
  }
  for (const way of WAYS.filter((way) => way in edits)) {
    const { added, removed } = listEdits(sourcesOf(bridge, way), edits[way]);
    change.legs.push(...added.map((channel) => ({ way, channel })));
    change[`remove_${way}s`] = removed;
  }
  return change;
}

function editBridge(bridge) {
  const route = path`bridges/${bridge.name}`;
  const fields = [
    serversField(bridge.servers),
    textField("Token", "token", { type: "password", help: "Leave it empty to keep the token." }),
    fieldRow(
      listField("Export", "export", sourcesOf(bridge, "export"), "Channels to send."),
      listField("Import", "import", sourcesOf(bridge, "import"), "The other cluster's channels to receive."),
    ),
  ];
  const editsOf = watchEdits(fields);
  const change = (values) => changeOf(bridge, editsOf(values));
  ask({
    title: `Edit bridge ${bridge.name}`,
    text: "Waiting events stay, except those of a channel that you remove.",
    fields,
    verb: "Save",
    forecast: async (values) => [await api.dryRun("PATCH", route, await change(values))],
    async run(values, query) {
      warnOfLeftovers(await api.patch(route, await change(values), query));
      return `Bridge ${bridge.name} was changed.`;
    },
  });
}

function removeBridge({ name }) {
  ask({
    title: `Remove bridge ${name}?`,
    text: "Its proxies are deleted, so their pending events are never transferred. This cannot be undone.",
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
        ["State", stateCell],
        ["Channels", ({ legs }) => legs.map(leg)],
        ["Lag", bridgeLagText, "number"],
        ["Settled", ({ settled }) => amount(settled), "number"],
        isOperator() && ["Actions", buttons, "buttons"],
      ],
    }),
  );
}
