// The bridges of this cluster: adding, pausing and removing them.

import { api, path } from "../lib/api.js";
import { splitList, visible } from "../lib/format.js";
import { bridgeTone } from "../lib/health.js";
import { isOperator } from "../lib/rights.js";
import { ask } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { fieldRow, listField, nameField, textField } from "../ui/fields.js";
import { actions, amount, button, card, code, detail, muted, state } from "../ui/parts.js";
import { table } from "../ui/table.js";
import { report, toast } from "../ui/toast.js";
import { lagText } from "./cluster-map.js";

export function addBridge() {
  ask({
    title: "Add a bridge",
    text: "This cluster connects to the other one, and copies events between channels of the same name.",
    fields: [
      nameField(),
      textField("Servers", "servers", {
        required: true,
        help: "Client addresses of its nodes, such as tls://global.example.com:7400",
      }),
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
      const legs = ["export", "import"].flatMap((way) =>
        splitList(values[way]).map((local) => ({ way, local })),
      );
      await api.post("bridges", { name, servers: splitList(servers), token, legs });
      return `Bridge ${name} was added.`;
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
      const { left_at_peer: left } = await api.delete(path`bridges/${name}`);
      if (left.length > 0)
        toast(
          `Delete these proxies at the peer, where they keep collecting events: ${left.join(", ")}`,
          "bad",
        );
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
        ["Lag", lagText, "number"],
        ["Settled", ({ settled }) => amount(settled), "number"],
        isOperator() && ["Actions", buttons, "buttons"],
      ],
    }),
  );
}
