// The labels of a channel, and the dialog that sets one.

import { api, path } from "../lib/api.js";
import { visible } from "../lib/format.js";
import { may } from "../lib/rights.js";
import { ask } from "../ui/dialog.js";
import { textField } from "../ui/fields.js";
import { live } from "../ui/live.js";
import { button, card, empty } from "../ui/parts.js";
import { table } from "../ui/table.js";

function setLabel(route) {
  ask({
    title: "Set a label",
    fields: [textField("Key", "key", { required: true }), textField("Value", "value")],
    verb: "Save",
    async forecast({ key, value }) {
      const { labels } = await api.get(route);
      if (!Object.hasOwn(labels, key) || labels[key] === value) return [];
      const warnings = [{ message: `this replaces the value "${labels[key]}" of the label ${key}` }];
      return [{ warnings, losses: [{ kind: "label", name: labels[key] }] }];
    },
    async run({ key, value }) {
      await api.patch(route, { labels: { [key]: value } });
      return "The label was set.";
    },
  });
}

function removeLabel(route, key) {
  ask({
    title: `Remove the label ${visible(key)}?`,
    text: "The channel and its events stay as they are.",
    verb: "Remove",
    async run() {
      await api.patch(route, { labels: { [key]: null } });
      return "The label was removed.";
    },
  });
}

export function labelsTab(channel, { signal }) {
  const route = path`channels/${channel}/labels`;
  const manages = may("manage", channel);
  const remove = ([key]) =>
    button("Remove", () => removeLabel(route, key), { kind: "quiet small", about: visible(key) });

  function render({ labels }) {
    const rows = Object.entries(labels);
    const aside = manages && button("Set a label", () => setLabel(route), { kind: "small" });
    return card(
      { title: "Labels", aside },
      rows.length === 0
        ? empty("No labels", "Labels are notes for people and programs. They do not affect events.")
        : table({
            label: "Labels",
            rows,
            key: ([key]) => key,
            columns: [
              ["Key", ([key]) => visible(key)],
              ["Value", ([, value]) => visible(value)],
              manages && ["Actions", remove, "buttons"],
            ],
          }),
    );
  }
  return live({ signal, render, everyMs: 5000, load: () => api.get(route) });
}
