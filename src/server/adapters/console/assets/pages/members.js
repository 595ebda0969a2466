// The member clusters of a global cluster: adding, changing and removing them.

import { advice } from "../lib/advice.js";
import { api, path } from "../lib/api.js";
import { ago, count, splitList, visible } from "../lib/format.js";
import { memberLag, memberState } from "../lib/health.js";
import { isOperator } from "../lib/rights.js";
import { ask, showSecret } from "../ui/dialog.js";
import { listField, nameField } from "../ui/fields.js";
import { actions, amount, button, card, chips, detail, muted, prose, state } from "../ui/parts.js";
import { pagedTable } from "../ui/table.js";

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
  ask({
    title: `Channels of ${member.name}`,
    fields: channelFields(member),
    verb: "Save",
    async run(values) {
      await api.patch(path`clusters/${member.name}`, channelsOf(values));
      return `Member ${member.name} was changed.`;
    },
  });
}

function removeMember({ name }) {
  ask({
    title: `Remove member cluster ${name}?`,
    text: "Its token stops working, and no more events are sent to it or received from it. This cannot be undone.",
    verb: "Remove",
    danger: true,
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
        ["Lag", (row) => (row.report ? amount(memberLag(row).lag_events) : muted("–")), "number"],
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
