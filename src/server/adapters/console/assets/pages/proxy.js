// One proxy: its jobs, why it is behind, its ledger, what it receives, and its QoS.

import { api, path } from "../lib/api.js";
import { count, plural, shortTypes, visible } from "../lib/format.js";
import { proxyTrouble } from "../lib/health.js";
import { refresh } from "../lib/poll.js";
import { may } from "../lib/rights.js";
import { h, patch } from "../ui/dom.js";
import { live } from "../ui/live.js";
import {
  button,
  card,
  chips,
  code,
  detail,
  facts,
  link,
  muted,
  note,
  padded,
  pageHead,
  prose,
} from "../ui/parts.js";
import { tableFoot } from "../ui/table.js";
import { idSearch } from "./identity.js";
import { jobsCard, readJobs } from "./jobs.js";
import { ledgerBar, ledgerCounts } from "./ledger.js";
import { proxyState } from "./proxies.js";
import {
  deleteProxy,
  editSubscription,
  proxyPath,
  purgeProxy,
  seekProxy,
  toggleSuspension,
} from "./proxy-actions.js";
import { qosTable } from "./qos.js";

const NEXT_STEPS = {
  abandoned: "Start the program that does this work. Its events are kept until then.",
  failing: "Fix the cause that the last error names, or give up a job that can never succeed. It can be replayed later.",
  stuck: "If its worker hangs, restart that worker. The job then runs again.",
};

/** A proxy that works well has these causes for moments, and a note for them would flicker. */
const PASSING_CAUSES = ["no_events", "evaluation", "settling", "turn"];

/** Whether the explanation says why nothing runs, or why nothing can finish. */
function isHeldUp({ activity }, explanation) {
  if (explanation?.cause === "output_full") return true;
  return explanation?.state === "waiting" && !activity?.running && !PASSING_CAUSES.includes(explanation.cause);
}

/** The note at the top of the page, if the proxy is in trouble or has a `reason` for running nothing. */
function troubleNote({ activity, webhook }, reason) {
  const trouble = proxyTrouble(activity);
  if (!trouble && !reason) return null;
  const step = !webhook && NEXT_STEPS[activity?.condition];
  const content = trouble
    ? [h("strong", {}, `This proxy is ${activity.condition}: `), `${trouble.text}. `, step, reason && detail(prose(reason))]
    : [h("strong", {}, activity?.running ? "Nothing can finish. " : "Nothing runs. "), prose(reason)];
  return h("div", { "data-key": "trouble" }, note(trouble?.tone ?? "warn", content));
}

function buttons(proxy) {
  return [
    button(proxy.suspended ? "Resume" : "Suspend", () => toggleSuspension(proxy), {
      "data-key": "suspension",
    }),
    button("Seek", () => seekProxy(proxy)),
    button("Purge", () => purgeProxy(proxy), { kind: "danger" }),
    button("Delete proxy", () => deleteProxy(proxy), { kind: "danger" }),
  ];
}

function deliveryCard(proxy, explanation) {
  const { webhook, backlog } = proxy;
  return card(
    { title: "Delivery", aside: proxyState(proxy) },
    padded(
      explanation && h("p", {}, prose(explanation.reason)),
      facts([
        ["Lag", plural(proxy.pending, "event")],
        backlog && [
          "Backlog",
          `${count(backlog.ready)} ready, ${count(backlog.leased)} leased, ${count(backlog.delayed)} not yet due`,
        ],
        ["In flight or retrying", `${count(proxy.in_flight)} of at most ${count(proxy.max_in_flight)}`],
        proxy.exclusive && ["Holder", proxy.holder ?? muted("nobody")],
        webhook && ["Webhook", code(webhook.url)],
        webhook && [
          "Requests",
          `${count(webhook.delivered)} succeeded, ${count(webhook.failed)} failed`,
        ],
        webhook?.last_answer && ["Last answer", visible(webhook.last_answer.text)],
      ]),
    ),
  );
}

function subscriptionCard(proxy) {
  const { channel, filter, admin_filter, admin_types, last_filter_error: error } = proxy;
  const aside = [
    may("consume", channel) &&
      link("Try a filter", ["channels", channel, "events"], { filter, proxy: proxy.name }),
    may("manage", channel) && button("Edit", () => editSubscription(proxy), { kind: "small" }),
  ];
  return card(
    { title: "Receives", aside },
    padded(
      facts([
        ["Types", chips(shortTypes(proxy.types), "all")],
        ["Filter", filter ? code(filter) : muted("none")],
        [
          "Admin",
          link(proxy.admin, ["channels", channel, "qos"], { of: `admins/consumer/${proxy.admin}` }),
        ],
        admin_types.length > 0 && ["Admin's types", chips(shortTypes(admin_types))],
        admin_filter && ["Admin's filter", code(admin_filter)],
        error && [
          "Filter errors",
          [count(proxy.filter_errors), detail(`Event ${error.seq}: `, prose(error.message))],
        ],
      ]),
    ),
  );
}

function qosCard({ channel, name, admin, properties }, showsAll, toggle) {
  const changed = properties.filter(({ effective_from }) => effective_from !== "default");
  const unchanged = plural(properties.length - changed.length, "unchanged property", "unchanged properties");
  const attributes = { kind: "small", "data-key": "fold", "aria-expanded": String(showsAll) };
  return card(
    { title: "QoS" },
    qosTable({ channel, route: proxyPath(channel, name), admin, properties: showsAll ? properties : changed }),
    tableFoot("", button(`${showsAll ? "Hide" : "Show"} ${unchanged}`, toggle, attributes)),
  );
}

export function proxyPage(channel, name, { query, signal }) {
  const controls = h("div", { class: "actions" });
  let showsAll = false;

  function toggle() {
    showsAll = !showsAll;
    refresh();
  }

  async function load() {
    const [proxy, report] = await Promise.all([
      api.get(proxyPath(channel, name)),
      api.get(path`channels/${channel}/explain`, { proxy: name }),
    ]);
    const jobs = proxy.activity && (await readJobs(proxy, query));
    return { proxy, explanation: report.proxies[0], jobs };
  }

  function render({ proxy, explanation, jobs }) {
    patch(controls, may("manage", channel) && buttons(proxy));
    const isAtTop = isHeldUp(proxy, explanation);
    return [
      troubleNote(proxy, isAtTop && explanation.reason),
      jobs && jobsCard(proxy, jobs, query),
      card(
        { title: "Ledger", aside: muted(`${plural(proxy.offered, "event")} offered`) },
        padded(ledgerBar(proxy), ledgerCounts(proxy)),
      ),
      h("div", { class: "columns" }, deliveryCard(proxy, !isAtTop && explanation), subscriptionCard(proxy)),
      qosCard(proxy, showsAll, toggle),
    ];
  }
  const trail = [link("Channels", ["channels"]), link(channel, ["channels", channel])];
  return [
    pageHead({ title: name, trail }, controls),
    idSearch({ channel, proxy: name, signal }),
    live({ signal, load, render, everyMs: 1000 }),
  ];
}
