// The changes that can be made to a proxy.

import { api, path } from "../lib/api.js";
import { plural, shortTypes, splitList } from "../lib/format.js";
import { may } from "../lib/rights.js";
import { go } from "../lib/route.js";
import { ask, showSecret } from "../ui/dialog.js";
import { fieldRow, listField, nameField, selectField, textField } from "../ui/fields.js";
import { report } from "../ui/toast.js";

export const proxyPath = (channel, name) => path`channels/${channel}/proxies/${name}`;

const typesField = (types) =>
  listField(
    "Types",
    "types",
    types,
    "Patterns such as order.*, with commas between them. Empty: all.",
  );
const filterField = (value, help = "An expression such as data.total > 100. Empty: none.") =>
  textField("Filter", "filter", { value, class: "mono", help });

/** Sets a proxy's filter, or removes it if `filter` is empty. */
export function setFilter(channel, name, filter, query) {
  const route = `${proxyPath(channel, name)}/filter`;
  return filter ? api.put(route, { filter }, query) : api.delete(route);
}

export function createProxy(channel) {
  const starts = [
    ["", "Events that wait for a first proxy, or else new ones"],
    ["new", "New events"],
    ["all", "All retained events"],
  ];
  const mayPost = may("manage", channel) && may("consume", channel);
  ask({
    title: `New proxy of ${channel}`,
    verb: "Create",
    fields: [
      fieldRow(nameField(), selectField("Start with", "from", starts)),
      typesField(),
      filterField(),
      mayPost &&
        textField("Webhook", "webhook", {
          type: "url",
          help: "A URL to post the events to. Empty: consumers fetch them.",
        }),
    ],
    async run({ name, from, types, filter, webhook }) {
      const settings = {
        from: from || null,
        types: splitList(types),
        filter: filter || null,
        webhook: webhook || null,
      };
      const { created, secret } = await api.put(proxyPath(channel, name), settings);
      if (secret) {
        const text = "The receiver verifies the signatures of requests with this secret.";
        showSecret({ title: `Webhook of ${name}`, text, label: "Secret", secret });
      }
      return `Proxy ${name} ${created ? "was created" : "exists already"}.`;
    },
  });
}

export function editSubscription({ channel, name, types: patterns, filter }) {
  const types = shortTypes(patterns);
  const route = proxyPath(channel, name);
  const hasOtherFilter = (values) => values.filter !== (filter ?? "");
  function typeChange(values) {
    const wanted = shortTypes(splitList(values.types));
    const add = wanted.filter((type) => !types.includes(type));
    const remove = types.filter((type) => !wanted.includes(type));
    return add.length + remove.length > 0 && { add, remove };
  }
  ask({
    title: `What proxy ${name} of ${channel} receives`,
    text: "Pending events that no longer match are settled as filtered, and never delivered.",
    fields: [typesField(types), filterField(filter)],
    verb: "Save",
    forecast: (values) =>
      Promise.all([
        values.filter && hasOtherFilter(values) && api.dryRun("PUT", `${route}/filter`, { filter: values.filter }),
        typeChange(values) && api.dryRun("PATCH", `${route}/types`, typeChange(values)),
      ]),
    async run(values, query) {
      if (hasOtherFilter(values)) await setFilter(channel, name, values.filter, query);
      if (typeChange(values)) await api.patch(`${route}/types`, typeChange(values), query);
      return `Proxy ${name} was changed.`;
    },
  });
}

export function toggleSuspension({ channel, name, suspended }) {
  const request = api.post(`${proxyPath(channel, name)}/${suspended ? "resume" : "suspend"}`);
  report(request, `Proxy ${name} was ${suspended ? "resumed" : "suspended"}.`);
}

export function seekProxy({ channel, name }) {
  ask({
    title: `Move proxy ${name} of ${channel}?`,
    text: "Every retained event from the position on becomes pending, so finished and cancelled jobs run again. Pending events before it are skipped permanently.",
    fields: textField("Position", "from", {
      required: true,
      help: "all, new, a sequence, or a time such as time:-1h.",
    }),
    verb: "Seek",
    danger: true,
    forecast: ({ from }) => Promise.all([api.dryRun("POST", `${proxyPath(channel, name)}/seek`, { from })]),
    async run({ from }, query) {
      await api.post(`${proxyPath(channel, name)}/seek`, { from }, query);
      return `Proxy ${name} was moved.`;
    },
  });
}

export function purgeProxy({ channel, name }) {
  const route = `${proxyPath(channel, name)}/purge`;
  async function count(filter, through) {
    const answer = await api.dryRun("POST", route, { filter: filter || null, through });
    if (answer.losses.length === 0) return [{ ...answer, warnings: [{ message: "this drops no event" }, ...(answer.warnings ?? [])] }];
    // It asks again if the first jobs begin to run while the question is open.
    const { jobs } = await api.get(`${proxyPath(channel, name)}/jobs`, { state: "running", max: 1 });
    return [answer, { losses: jobs[0]?.seq <= answer.through ? [{ kind: "attempt" }] : [] }];
  }
  ask({
    title: `Purge proxy ${name} of ${channel}?`,
    text: "Purged events are never delivered to it. Those that come after the count below stay.",
    fields: filterField("", "Only events that pass it are purged. Empty: all."),
    verb: "Purge",
    danger: true,
    forecast: ({ filter }) => count(filter),
    showsAtOnce: true,
    withinBounds: ({ filter }, [{ through }]) => count(filter, through),
    async run({ filter }, _, [{ through }]) {
      const { purged } = await api.post(route, { filter: filter || null, through });
      return `Purged ${plural(purged, "event")}.`;
    },
  });
}

export function deleteProxy({ channel, name }) {
  ask({
    title: `Delete proxy ${name} of ${channel}?`,
    text: "Its ledger and its pending events are no longer kept. This cannot be undone.",
    verb: "Delete",
    danger: true,
    forecast: () => Promise.all([api.dryRun("DELETE", proxyPath(channel, name))]),
    async run() {
      await api.delete(proxyPath(channel, name));
      go(["channels", channel]);
      return `Proxy ${name} was deleted.`;
    },
  });
}
