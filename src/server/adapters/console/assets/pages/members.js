// The member clusters of a global cluster: adding, changing and removing them.

import { advice } from "../lib/advice.js";
import { api, path } from "../lib/api.js";
import { ago, count, splitList, visible } from "../lib/format.js";
import { memberState } from "../lib/health.js";
import { isOperator } from "../lib/rights.js";
import { ask, showSecret } from "../ui/dialog.js";
import { editedList, listField, nameField, watchEdits } from "../ui/fields.js";
import { actions, button, card, chips, detail, muted, prose, state } from "../ui/parts.js";
import { pagedTable } from "../ui/table.js";
import { memberLagText } from "./cluster-map.js";

function channelFields({ publish, consume } = {}) {
  return [
    listField(
      "Publish",
      "publish",
      publish,
      "The channels that it may export to: names, or patterns such as orders*",
    ),
    listField("Consume", "consume", consume, "The channels that it may import."),
  ];
}

const channelsOf = ({ publish, consume }) => ({
  publish: splitList(publish),
  consume: splitList(consume),
});

export function addMember() {
  ask({
    title: "Add a member cluster",
    text: "It gets a token of its own, with which its bridge connects to this cluster.",
    fields: [nameField(), channelFields()],
    verb: "Add",
    async run(values) {
      const { name, token } = await api.post("clusters", {
        name: values.name,
        ...channelsOf(values),
      });
      const text = [
        "Enter it under Add bridge in that cluster's console, or give it to ",
        prose(advice.bridge_add),
        ".",
      ];
      showSecret({ title: `Token of ${name}`, text, secret: token });
    },
  });
}

function editMember(member) {
  const { name } = member;
  const fields = channelFields(member);
  const editsOf = watchEdits(fields);
  ask({
    title: `Channels of ${name}`,
    fields,
    verb: "Save",
    async run(values) {
      const { clusters } = await api.get("clusters");
      // If it is gone, the change is refused.
      const current = clusters.find((one) => one.member && one.name === name) ?? member;
      const edited = ([right, text]) => [right, editedList(member[right], text, current[right])];
      await api.patch(path`clusters/${name}`, Object.fromEntries(Object.entries(editsOf(values)).map(edited)));
      return `Member ${name} was changed.`;
    },
  });
}

function removeMember({ name }) {
  ask({
    title: `Remove member cluster ${name}?`,
    text: "Its token stops working, and no more events are sent to it or received from it. This cannot be undone.",
    verb: "Remove",
    danger: true,
    forecast: () => Promise.all([api.dryRun("DELETE", path`clusters/${name}`)]),
    async run() {
      await api.delete(path`clusters/${name}`);
      return `Member ${name} was removed.`;
    },
  });
}

function buttons(member) {
  return (
    member.member &&
    actions(
      button("Edit", () => editMember(member), { kind: "quiet small", about: member.name }),
      button("Remove", () => removeMember(member), {
        kind: "quiet small danger",
        about: member.name,
      }),
    )
  );
}

function stateCell(member) {
  const { text, tone } = memberState(member);
  const { refused, last_refusal } = member;
  return [
    state(visible(text), tone),
    last_refusal && detail(`${count(refused)} refused: ${visible(last_refusal)}`),
  ];
}

export function membersCard(members, offset) {
  const channels = (right) => (row) => (row.member ? chips(row[right]) : muted("set by its token"));
  return card(
    { title: "Members" },
    pagedTable({
      label: "Members",
      rows: members,
      offset,
      key: ({ name, cluster_id }) => `${name} ${cluster_id}`,
      columns: [
        ["Cluster", ({ name, cluster_id }) => [name, detail(cluster_id)], "name"],
        ["State", stateCell],
        ["Publish", channels("publish")],
        ["Consume", channels("consume")],
        ["Lag", (row) => (row.report ? memberLagText(row) : muted("–")), "number"],
        [
          "Report",
          ({ last_seen_ms }) => muted(last_seen_ms === null ? "–" : ago(last_seen_ms)),
          "number",
        ],
        isOperator() && ["Actions", buttons, "buttons"],
      ],
    }),
  );
}
