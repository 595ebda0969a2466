// The frame of a channel's pages: its name, its actions and its tabs.

import { api, path } from "../lib/api.js";
import { SYSTEM_CHANNEL, isDeadLetterChannel, may, mayRead, mayReadDeadLetters, mayView } from "../lib/rights.js";
import { go, href } from "../lib/route.js";
import { askByName } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { button, card, empty, link, pageHead } from "../ui/parts.js";
import { deadLettersTab } from "./dead-letters.js";
import { eventsTab } from "./events.js";
import { labelsTab } from "./labels.js";
import { proxiesTab } from "./proxies.js";
import { publish } from "./publish.js";
import { qosTab } from "./qos.js";
import { schedulesTab } from "./schedules.js";

const TABS = [
  { name: "proxies", title: "Proxies", content: proxiesTab, allowed: mayView },
  { name: "events", title: "Events", content: eventsTab, allowed: mayRead },
  {
    name: "dead-letters",
    title: "Dead letters",
    content: deadLettersTab,
    allowed: (channel) => channel !== SYSTEM_CHANNEL && mayReadDeadLetters(channel),
  },
  {
    name: "schedules",
    title: "Schedules",
    content: schedulesTab,
    allowed: (channel) => mayView(channel) && channel !== SYSTEM_CHANNEL && !isDeadLetterChannel(channel),
  },
  { name: "qos", title: "QoS", content: qosTab, allowed: mayView },
  { name: "labels", title: "Labels", content: labelsTab, allowed: mayView },
];

function deleteChannel(name) {
  askByName({
    title: `Delete channel ${name}?`,
    text: "All its events, last values and proxies are deleted, including events that no consumer has seen. This cannot be undone.",
    label: "Name of the channel",
    name,
    verb: "Delete",
    forecast: () => Promise.all([api.dryRun("DELETE", path`channels/${name}`)]),
    async run() {
      await api.delete(path`channels/${name}`);
      go(["channels"]);
      return `Channel ${name} was deleted.`;
    },
  });
}

export function channelPage(channel, tabName, visit) {
  const tabs = TABS.filter(({ allowed }) => allowed(channel));
  tabName ??= tabs[0]?.name;
  const tab = tabs.find(({ name }) => name === tabName);
  const tabLink = ({ name, title }) =>
    h(
      "a",
      { href: href(["channels", channel, name]), "aria-current": name === tabName && "page" },
      title,
    );
  const mayDelete = may("manage", channel) && channel !== SYSTEM_CHANNEL;
  const mayPublish = (may("publish", channel) || may("append", channel)) && !isDeadLetterChannel(channel);
  return [
    pageHead(
      { title: channel, trail: [link("Channels", ["channels"])] },
      mayDelete && button("Delete channel", () => deleteChannel(channel), { kind: "danger" }),
      mayPublish && button("Publish", () => publish(channel), { kind: "primary", symbol: "send" }),
    ),
    h("nav", { class: "tabs", "aria-label": "Channel" }, tabs.map(tabLink)),
    tab
      ? tab.content(channel, visit)
      : card(
          {},
          empty(
            "Not available",
            "There is no such tab, or you lack the right that it needs on this channel.",
          ),
        ),
  ];
}
