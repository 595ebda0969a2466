// The lists of channels. The node searches, sorts and pages them, so their number does not matter.

import { api, path } from "../lib/api.js";
import { bytes, plural } from "../lib/format.js";
import { refresh } from "../lib/poll.js";
import { SYSTEM_CHANNEL, mayAnywhere, mayRead, mayReadDeadLetters, mayView } from "../lib/rights.js";
import { go, href, remember } from "../lib/route.js";
import { Rates } from "../lib/samples.js";
import { ask } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { nameField, options, selectField, textField } from "../ui/fields.js";
import { live } from "../ui/live.js";
import { amount, badge, button, card, empty, link, muted, pageHead, perSecond, searchBox, state } from "../ui/parts.js";
import { PAGE_ROWS, pager, table, wholeNumber } from "../ui/table.js";

const ORDERS = [
  ["name", "By name"],
  ["pending", "By backlog"],
  ["dead_letters", "By dead letters"],
  ["fullness", "By fullness"],
];

function createChannel() {
  const reliabilities = [
    ["persistent", "Persistent: on the disks of a majority"],
    ["best_effort", "Best-effort: in the leader's memory"],
  ];
  ask({
    title: "New channel",
    fields: [
      nameField(),
      selectField("Reliability", "reliability", reliabilities),
      textField("Retention", "retention", { help: "How long its history is kept, such as 7d. Empty: only the newest events." }),
    ],
    verb: "Create",
    async run({ name, reliability, retention }) {
      const route = path`channels/${name}`;
      // The node answers with success for a channel that exists and has the given properties.
      const existing = await api.get(route).catch((error) => (error.status === 404 ? null : Promise.reject(error)));
      if (existing) throw exists(existing);
      const isBestEffort = reliability === "best_effort";
      const qos = { event_reliability: isBestEffort ? reliability : undefined, retention: retention || undefined };
      const channel = await api.put(route, { qos });
      if (channel.best_effort !== isBestEffort) throw exists(channel);
      go(["channels", name]);
      return `Channel ${name} is ready.`;
    },
  });
}

function exists({ name, best_effort }) {
  const error = new Error(`channel ${name} exists, as ${best_effort ? "best-effort" : "persistent"}`);
  return Object.assign(error, { hint: "choose another name, or open that channel" });
}

function nameCell({ name, best_effort, full }) {
  return [
    link(name, ["channels", name]),
    best_effort && badge("best-effort"),
    full && badge("full", "bad"),
  ];
}

function lettersCell({ name, dead_letters }) {
  const isLink = dead_letters > 0 && mayReadDeadLetters(name);
  return isLink
    ? link(amount(dead_letters), ["channels", name, "dead-letters"])
    : amount(dead_letters);
}

function conditionCell({ condition, full, workers, pending }) {
  if (!condition) return muted("–");
  if (condition === "ok" && workers === 0 && pending > 0) return state("no worker", "warn");
  if (condition === "ok" && full) return state("behind", "warn");
  return state(condition, { ok: "good", abandoned: "warn" }[condition] ?? "bad");
}

/** The node tells nothing about proxies to one who may only read the events. */
const ifKnown = (cell) => (channel) => (mayView(channel.name) ? cell(channel) : muted("–"));

function channelTable(channels, rates, search) {
  return table({
    label: "Channels",
    rows: channels,
    key: ({ name }) => name,
    none: empty(
      "No channels",
      search ? `No name contains “${search}”.` : "There is none here that you may see.",
    ),
    columns: [
      ["Channel", nameCell, "name"],
      ["Condition", conditionCell, "tight"],
      ["Proxies", ifKnown(({ proxies }) => amount(proxies)), "number"],
      ["Workers", ({ workers }) => (workers === undefined ? muted("–") : amount(workers)), "number"],
      ["Published/s", ({ name }) => perSecond(rates[`${name}/accepted`]), "number"],
      ["Acked/s", ifKnown(({ name }) => perSecond(rates[`${name}/acked`])), "number"],
      ["Published", ({ accepted }) => amount(accepted), "number"],
      ["Pending", ifKnown(({ pending }) => amount(pending)), "number"],
      ["Dead letters", ifKnown(lettersCell), "number"],
      ["Retained", ({ retained }) => amount(retained), "number"],
      ["Size", ({ retained_bytes }) => bytes(retained_bytes), "number"],
    ],
  });
}

export function channelsPage({ query, signal }) {
  const order = ORDERS.some(([value]) => value === query.order) ? query.order : "name";
  const view = { q: query.q, order, offset: wholeNumber(query.offset) };
  function change(changes) {
    Object.assign(view, changes, { offset: 0 });
    remember({ ...changes, offset: null });
    refresh();
  }
  const rates = new Rates();
  const list = live({
    signal,
    load: () =>
      api.get("overview", {
        search: view.q,
        order: view.order,
        offset: view.offset,
        max: PAGE_ROWS,
      }),
    render({ channels, matched, answered_by }) {
      const counters = channels.flatMap(({ name, accepted, acked }) => [
        [`${name}/accepted`, accepted],
        [`${name}/acked`, acked],
      ]);
      const latest = rates.add(Object.fromEntries(counters), answered_by);
      return card({}, channelTable(channels, latest, view.q), pager(view.offset, matched));
    },
  });
  const onchange = ({ target }) => change({ order: target.value });
  return [
    pageHead(
      { title: "Channels" },
      mayRead(SYSTEM_CHANNEL) &&
        h(
          "a",
          { class: "button", href: href(["channels", SYSTEM_CHANNEL, "events"]) },
          "System events",
        ),
      mayAnywhere("manage") &&
        button("New channel", createChannel, { kind: "primary", symbol: "plus" }),
    ),
    h(
      "div",
      { class: "toolbar" },
      searchBox("Search channels", view.q, (q) => change({ q })),
      h("select", { "aria-label": "Order", onchange }, options(ORDERS, order)),
    ),
    list,
  ];
}

export function deadLetterChannelsPage({ query, signal }) {
  const offset = wholeNumber(query.offset);
  const target = (name) => [
    "channels",
    name,
    mayReadDeadLetters(name) ? "dead-letters" : "proxies",
  ];
  function render({ channels, matched, totals }) {
    const rows = channels.filter(({ dead_letters }) => dead_letters > 0);
    const list = table({
      label: "Channels with dead letters",
      rows,
      key: ({ name }) => name,
      none: empty("No dead letters", "No consumer has given up on an event."),
      columns: [
        ["Channel", ({ name }) => link(name, target(name)), "name"],
        ["Proxies", ({ proxies }) => amount(proxies), "number"],
        ["Dead letters", ({ dead_letters }) => amount(dead_letters), "number"],
      ],
    });
    const title = rows.length > 0 ? plural(totals.dead_letters, "dead letter") : undefined;
    return card(
      { title },
      list,
      pager(offset, rows.length < PAGE_ROWS ? offset + rows.length : matched),
    );
  }
  return [
    pageHead({
      title: "Dead letters",
      about: "Events that a consumer could not process, by channel.",
    }),
    live({
      signal,
      render,
      load: () => api.get("overview", { order: "dead_letters", offset, max: PAGE_ROWS }),
    }),
  ];
}
