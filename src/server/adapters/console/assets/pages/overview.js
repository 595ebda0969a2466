// The first page: rates, backlog, nodes, hosts and alarms.

import { alarms } from "../lib/alarms.js";
import { api } from "../lib/api.js";
import { cluster } from "../lib/cluster.js";
import { bytes, clock, count, duration, plural, visible } from "../lib/format.js";
import { hostTone } from "../lib/health.js";
import { poll } from "../lib/poll.js";
import { isMonitor, knowsRights, mayView, withRights } from "../lib/rights.js";
import { href } from "../lib/route.js";
import { latestRate, trafficCharts } from "../ui/chart.js";
import { h } from "../ui/dom.js";
import { loading, withCluster } from "../ui/live.js";
import {
  amount,
  card,
  detail,
  empty,
  errorNote,
  figures,
  link,
  meter,
  muted,
  note,
  pageHead,
  prose,
  state,
} from "../ui/parts.js";
import { table } from "../ui/table.js";
import { activityCard, readActivity } from "./activity.js";
import { loadMeter } from "./hosts.js";
import { nodeTiles, shownNodes } from "./node-tiles.js";

/** The rows of a card. Its own page has the rest. */
const ROWS = 5;
const ALARMS_MAX = 100;

/**
 * What `watchDetails` has read. It outlives a visit, so that the page is complete at once. `unread` has the
 * error of each part that has failed, once all were tried.
 */
const known = {};

/** The channels whose proxies the user may see. For the others, the node reports no backlog. */
const withBacklogs = (channels) => channels.filter(({ name }) => isMonitor() || mayView(name));

function headline({ totals }, seesBacklog = true) {
  return figures(
    ["Published", latestRate(cluster.samples, "accepted"), `${count(totals.accepted)} in total`],
    seesBacklog && ["Acknowledged", latestRate(cluster.samples, "acked"), `${count(totals.acked)} in total`],
    seesBacklog && ["Backlog", count(totals.pending), `${bytes(totals.pending_bytes)} pending`],
    ["Channels", count(totals.channels), seesBacklog && plural(totals.proxies, "proxy", "proxies")],
    ["Retained", count(totals.retained), bytes(totals.retained_bytes)],
  );
}

function alarmsCard() {
  const { status, overview } = cluster;
  const all = alarms({
    ...known,
    nodes: status ? shownNodes(status) : [],
    clocks: status?.clocks?.warnings,
    differences: status?.differences,
    stalled: overview?.stalled_schedules,
    archives: overview?.archives,
    webhooks: overview?.failing_webhooks,
    failingWebhooks: overview?.totals.failing_webhooks,
    proxies: overview?.troubled_proxies,
    troubledProxies: overview?.totals.troubled_proxies,
    deadLetters: overview?.totals.dead_letters,
    letterWarnings: overview?.letter_warnings,
    refusal: overview?.publishes_refused,
    hasLeader: cluster.hasLeader,
  });
  const item = ({ tone, title, text, page }) =>
    h(
      "li",
      { "data-key": title },
      note(tone, h("a", { href: href(page) }, title), detail(prose(text))),
    );
  const calm = h(
    "li",
    {},
    known.unread ? note("good", h("strong", {}, "No alarms"), detail("Nothing needs attention.")) : loading(),
  );
  return card(
    { title: "Alarms", aside: all.length > 0 && muted(count(all.length)) },
    h("ul", { class: "alarms" }, all.length > 0 ? all.slice(0, ALARMS_MAX).map(item) : calm),
    all.length > ALARMS_MAX && h("footer", {}, detail(`${count(all.length - ALARMS_MAX)} more are not shown.`)),
  );
}

function backlogCard({ channels }) {
  return card(
    { title: "Largest backlogs", aside: link("All channels", ["channels"], { order: "pending" }) },
    table({
      label: "Largest backlogs",
      rows: withBacklogs(channels).slice(0, ROWS),
      key: ({ name }) => name,
      none: empty("No channels", "There is no channel that you may see."),
      columns: [
        ["Channel", ({ name }) => link(name, ["channels", name]), "name"],
        ["Proxies", ({ proxies }) => amount(proxies), "number"],
        ["Pending", ({ pending }) => amount(pending), "number"],
        ["Size", ({ pending_bytes }) => bytes(pending_bytes), "number"],
      ],
    }),
  );
}

function quotasCard(quotas) {
  const use = (resource, show) => (quota) => {
    const used = quota.used[resource];
    const max = quota[`max_${resource}`];
    if (max === null) return show(used);
    const share = used / Math.max(max, 1);
    return meter(share, `${show(used)} of ${show(max)}`, share > 0.8 ? "warn" : "plain");
  };
  return card(
    { title: "Quotas" },
    table({
      label: "Quotas",
      rows: quotas,
      key: ({ name }) => name,
      columns: [
        ["Quota", ({ name }) => name, "name"],
        ["Pattern", ({ channels }) => channels.join(", ")],
        ["Size", use("bytes", bytes)],
        ["Events/s", use("events_per_s", count)],
        ["Channels", use("channels", count)],
        ["Proxies", use("proxies", count)],
        ["Webhooks", use("webhooks", count)],
        ["Schedules", use("schedules", count)],
      ],
    }),
  );
}

function archivesCard(archives) {
  const until = ({ restorable_until_ms: ms, lacks_objects }) =>
    ms === null ? muted(lacks_objects ? "lacks objects" : "no base yet") : clock(ms);
  return card(
    { title: "Archives" },
    table({
      label: "Archives",
      rows: archives,
      key: ({ url }) => url,
      columns: [
        ["Archive", ({ url }) => visible(url), "name"],
        ["Restorable until", until],
        ["Lag", ({ lag_ms, is_late }) => state(duration(lag_ms), is_late ? "bad" : "good")],
      ],
    }),
  );
}

function hostsCard(hosts) {
  // The nodes have tiles of their own, but without agents theirs is the only load to show.
  const agents = hosts.filter(({ node }) => node === null);
  const troubledFirst = (a, b) => (a.state === "up") - (b.state === "up");
  const rows = (agents.length > 0 ? agents : hosts).toSorted(troubledFirst);
  const up = rows.filter((host) => host.state === "up").length;
  return card(
    { title: "Hosts", aside: [muted(`${up} of ${rows.length} up`), link("All hosts", ["hosts"])] },
    table({
      label: "Hosts",
      rows: rows.slice(0, ROWS),
      key: ({ name }) => name,
      none: empty("No hosts", "A host is listed when its agent reports."),
      columns: [
        ["Host", ({ name }) => name, "name"],
        ["State", (host) => state(host.state, hostTone(host))],
        ["Processor", ({ cpu }) => loadMeter(cpu)],
        ["Weight", ({ pool, weight }) => (pool ? amount(weight) : muted("–")), "number"],
      ],
    }),
  );
}

/**
 * What only this page needs. A part that cannot be read stays as it was. The parts are read in turn:
 * without a leader each request waits, and together they would take all of the browser's connections.
 */
function watchDetails(signal) {
  const readers = {
    rights: () => withRights(() => withBacklogs(cluster.overview?.channels ?? [])),
    channels: async () => (await api.get("overview", { order: "fullness", max: 20 })).channels,
    quotas: async () => (await api.get("quotas")).quotas,
    ...(isMonitor() && {
      hosts: async () => {
        const { hosts, warnings } = await api.get("hosts");
        known.hostWarnings = warnings;
        return hosts;
      },
      bridges: async () => (await api.get("bridges")).bridges,
      members: async () => (await api.get("clusters")).clusters,
      activity: readActivity,
    }),
  };
  async function readAll() {
    const unread = {};
    for (const [name, read] of Object.entries(readers)) {
      try {
        known[name] = await read();
      } catch (error) {
        // No alarm comes from the activity, or from what the user may not see.
        if (name !== "activity" && error.status !== 403) unread[name] = error;
      }
      if (signal.aborted) return;
    }
    known.unread = unread;
  }
  poll(readAll, { everyMs: 1500, signal });
}

export function overviewPage({ signal }) {
  watchDetails(signal);
  const columns = (...cards) => h("div", { class: "columns" }, cards);
  function render() {
    const { overview, status, samples, elections } = cluster;
    const missing = () => (cluster.problem ? errorNote(cluster.problem) : loading());
    const charts = trafficCharts(samples, elections);
    const quotas = known.quotas?.length > 0 && quotasCard(known.quotas);
    if (!isMonitor()) {
      if (!overview) return missing();
      if (overview.channels.length > 0 && withBacklogs(overview.channels).length === 0) {
        const hidden = empty("Backlogs and alarms are not shown", "The right read shows only a channel's events.");
        return [headline(overview, false), card({}, overview.channels.every(({ name }) => knowsRights(name)) ? hidden : loading())];
      }
      return [headline(overview), charts, columns(backlogCard(overview), alarmsCard()), quotas];
    }
    if (!overview && (!status || cluster.hasLeader)) return missing();
    const nodes = card(
      {
        title: "Nodes",
        aside: status && [muted(`term ${status.term}`), link("Manage", ["nodes"])],
      },
      status ? nodeTiles(status) : loading(),
    );
    const health = h("div", { class: "columns wide-first" }, nodes, alarmsCard());
    if (!overview) return [health, missing()];
    return [
      headline(overview),
      health,
      charts,
      columns(
        backlogCard(overview),
        known.hosts ? hostsCard(known.hosts) : card({ title: "Hosts" }, loading()),
      ),
      overview.archives?.length > 0 && archivesCard(overview.archives),
      quotas,
      known.activity && activityCard(known.activity),
    ];
  }
  return [pageHead({ title: "Overview" }), withCluster(signal, render)];
}
