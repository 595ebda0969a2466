// The first tab of a channel: its counts, its graphs and its proxies.

import { api, path } from "../lib/api.js";
import { cluster } from "../lib/cluster.js";
import { bytes, count, plural, shortTypes } from "../lib/format.js";
import { may } from "../lib/rights.js";
import { Samples } from "../lib/samples.js";
import { latestRate, trafficCharts } from "../ui/chart.js";
import { h } from "../ui/dom.js";
import { live } from "../ui/live.js";
import {
  amount,
  badge,
  button,
  card,
  chips,
  detail,
  empty,
  figures,
  link,
  state,
} from "../ui/parts.js";
import { pagedTable, wholeNumber } from "../ui/table.js";
import { ledgerBar, ledgerLegend } from "./ledger.js";
import { createProxy } from "./proxy-actions.js";

export function proxyState({ state: text, webhook, clients, pending }) {
  if (text !== "active") return state(text, "warn");
  if (webhook) {
    const tone = { running: "good", failing: "bad", blocked: "bad" }[webhook.state] ?? "plain";
    return state(`webhook ${webhook.state}`, tone);
  }
  if (clients === 0) return state("no consumer", pending > 0 ? "warn" : "plain");
  return state(plural(clients, "consumer"), "good");
}

function subscription({ types, filter, admin_types, admin_filter, admin, filter_errors }) {
  const isNarrowed = admin_types.length > 0 || admin_filter !== null;
  return [
    chips([...shortTypes(types), ...(filter ? [filter] : [])], isNarrowed ? "" : "all events"),
    isNarrowed && detail(`narrowed by admin ${admin}`),
    filter_errors > 0 && badge(plural(filter_errors, "filter error"), "warn"),
  ];
}

function proxiesCard(channel, proxies, offset) {
  const mayCreate = may("manage", channel) || may("consume", channel);
  const aside =
    mayCreate && button("New proxy", () => createProxy(channel), { symbol: "plus", kind: "small" });
  return card(
    { title: "Proxies", aside },
    pagedTable({
      label: "Proxies",
      rows: proxies,
      offset,
      key: ({ name }) => name,
      none: empty(
        "No proxies",
        "A proxy is a durable consumer: the channel keeps each event until the proxy has settled it.",
      ),
      columns: [
        ["Proxy", ({ name }) => link(name, ["channels", channel, "proxies", name]), "name"],
        ["State", proxyState],
        ["Receives", subscription],
        ["Lag", ({ pending }) => amount(pending), "number"],
        ["In flight", ({ in_flight }) => amount(in_flight), "number"],
        ["Offered", ({ offered }) => amount(offered), "number"],
        ["Ledger", ledgerBar, "ledger-cell"],
      ],
    }),
    proxies.length > 0 && h("footer", {}, ledgerLegend()),
  );
}

export function proxiesTab(channel, { query, signal }) {
  const samples = new Samples();
  const load = () =>
    Promise.all([api.get(path`channels/${channel}`), api.get(path`channels/${channel}/proxies`)]);

  function render([report, { proxies }]) {
    const sum = (key) => proxies.reduce((total, proxy) => total + proxy[key], 0);
    samples.add(
      { accepted: report.accepted, acked: sum("acked"), pending: sum("pending") },
      report.answered_by,
    );
    const letters = report.dead_letters;
    return [
      figures(
        ["Published", latestRate(samples, "accepted"), `${count(report.accepted)} in total`],
        [
          "Backlog",
          count(sum("pending")),
          `${bytes(report.pending_bytes)} of ${bytes(report.max_queue_bytes)}`,
        ],
        [
          "Retained",
          count(report.retained),
          `${bytes(report.retained_bytes)} ${report.best_effort ? "in memory" : "on disk"}`,
        ],
        ["Dead letters", count(letters?.kept ?? 0), `${count(letters?.replayed ?? 0)} replayed`],
        ["Subscribers", count(report.subscribers), "without a proxy"],
      ),
      proxiesCard(channel, proxies, wholeNumber(query.offset)),
      trafficCharts(samples, cluster.elections),
    ];
  }
  return live({ signal, load, render, everyMs: 1000 });
}
