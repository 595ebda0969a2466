// The first tab of a channel: its counts, its graphs and its proxies.

import { ofChannel as channelAlarm } from "../lib/alarms.js";
import { api, path } from "../lib/api.js";
import { cluster } from "../lib/cluster.js";
import { bytes, count, duration, plural, rate, shortTypes } from "../lib/format.js";
import { proxyTrouble } from "../lib/health.js";
import { may, mayConsumeProxy } from "../lib/rights.js";
import { Rates, Samples } from "../lib/samples.js";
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
  muted,
  note,
  perSecond,
  state,
} from "../ui/parts.js";
import { pagedTable, wholeNumber } from "../ui/table.js";
import { ledgerBar, ledgerLegend } from "./ledger.js";
import { createProxy } from "./proxy-actions.js";

/** Jobs can be seconds apart, so a proxy's rates are means over this time. */
const MEAN_MS = 15_000;
/** A channel's fullness is looked up among so many whose names contain its own. */
const FULL_MAX = 20;

export function proxyState({ state: text, webhook, clients, pending, activity }) {
  if (text !== "active") return state(text, "warn");
  const trouble = proxyTrouble(activity);
  if (trouble && (!webhook || webhook.state === "running")) return state(activity.condition, trouble.tone);
  if (webhook) {
    const tone = { running: "good", failing: "bad", blocked: "bad" }[webhook.state] ?? "plain";
    return state(`webhook ${webhook.state}`, tone);
  }
  if (activity?.running > 0) return state("working", "good");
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

function proxiesCard(channel, proxies, rates, offset) {
  const isWell = ({ activity }) => proxyTrouble(activity) === null;
  const failures = ({ name, activity }) => [
    activity ? amount(activity.failed_attempts) : muted("–"),
    rates[`${name}/failed`] > 0 && detail(`${rate(rates[`${name}/failed`])}/s`),
  ];
  const oldest = ({ activity }) => (activity?.oldest_due_ms > 0 ? duration(activity.oldest_due_ms) : muted("–"));
  const mayCreate = may("manage", channel) || mayConsumeProxy(channel);
  const aside =
    mayCreate && button("New proxy", () => createProxy(channel), { symbol: "plus", kind: "small" });
  return card(
    { title: "Proxies", aside },
    pagedTable({
      label: "Proxies",
      rows: proxies.toSorted((a, b) => isWell(a) - isWell(b)),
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
        ["Running", ({ activity, in_flight }) => amount(activity?.running ?? in_flight), "number"],
        ["Oldest", oldest, "number"],
        ["Offered/s", ({ name }) => perSecond(rates[`${name}/offered`]), "number"],
        ["Acked/s", ({ name }) => perSecond(rates[`${name}/acked`]), "number"],
        ["Failures", failures, "number"],
        ["Ledger", ledgerBar, "ledger-cell"],
      ],
    }),
    proxies.length > 0 && h("footer", {}, ledgerLegend()),
  );
}

export function proxiesTab(channel, { query, signal }) {
  const samples = new Samples(channel);
  const proxyRates = new Rates(MEAN_MS);
  const load = () =>
    Promise.all([
      api.get(path`channels/${channel}`),
      api.get(path`channels/${channel}/proxies`),
      api.get("overview", { search: channel, order: "fullness", max: FULL_MAX }),
    ]);

  function render([report, { proxies }, { channels }]) {
    const fullness = channels.filter(({ name }) => name === channel).map(channelAlarm)[0];
    const sum = (key) => proxies.reduce((total, proxy) => total + proxy[key], 0);
    samples.add(
      { accepted: report.accepted, acked: sum("acked"), pending: sum("pending") },
      report.answered_by,
    );
    const counters = proxies.flatMap(({ name, offered, acked, activity }) => [
      [`${name}/offered`, offered],
      [`${name}/acked`, acked],
      [`${name}/failed`, activity?.failed_attempts],
    ]);
    const rates = proxyRates.add(Object.fromEntries(counters), report.answered_by);
    const letters = report.dead_letters;
    return [
      fullness &&
        h("div", { "data-key": "full" }, note(fullness.tone, h("strong", {}, `${fullness.title}. `), fullness.text)),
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
      proxiesCard(channel, proxies, rates, wholeNumber(query.offset)),
      trafficCharts(samples, cluster.elections),
    ];
  }
  return live({ signal, load, render, everyMs: 1000 });
}
