// QoS properties with the level that each value comes from, and the dialog that sets one.

import { api, path } from "../lib/api.js";
import { capitalized, exact, sentence } from "../lib/format.js";
import { may } from "../lib/rights.js";
import { go } from "../lib/route.js";
import { ask } from "../ui/dialog.js";
import { h } from "../ui/dom.js";
import { options, selectField, textField } from "../ui/fields.js";
import { live } from "../ui/live.js";
import { badge, button, card, detail, muted, prose } from "../ui/parts.js";
import { table } from "../ui/table.js";
import { inGroups } from "./qos-groups.js";

function shown(value, unit) {
  const hasOwnUnit = typeof value !== "number" || unit === "ms" || unit === "bytes" || value === 0;
  return hasOwnUnit ? exact(value, unit) : `${exact(value, unit)} ${unit}`.trim();
}

/**
 * The value of a row that is `effective` or `inherited`. A limit of the history has no default beside another one,
 * which the node says with the highest value that it allows.
 */
function valueText(row, which) {
  const highest = Number(row.allowed.match(/ to (\d+)/)?.[1]);
  const isLifted = row.property.startsWith("history_") && row[`${which}_from`] === "default" && row[which] === highest;
  return isLifted ? "no limit" : shown(row[which], row.unit);
}

function valueField(row) {
  const { own, allowed, unit } = row;
  const fallback = `Inherit (${valueText(row, "inherited")})`;
  if (/^[a-z_]+(, [a-z_]+)*$/.test(allowed)) {
    return selectField("Value", "value", [["", fallback], ...allowed.split(", ")], {
      value: String(own),
    });
  }
  const example =
    { ms: " A unit may be given, as in 30s or 2h.", bytes: " A unit may be given, as in 64MiB." }[
      unit
    ] ?? "";
  const value = own === null ? "" : exact(own, unit).replace(/[, ]/g, "");
  return textField("Value", "value", {
    value,
    placeholder: fallback,
    help: `${sentence(allowed)}${example} Empty: inherit.`,
  });
}

function edit(route, row) {
  const change = (value) => ({ [row.property]: value === "" ? null : value });
  ask({
    title: `Set ${row.property}`,
    text: [prose(sentence(row.meaning)), " A lower limit also applies to existing events."],
    fields: valueField(row),
    verb: "Save",
    async forecast({ value }) {
      const answer = await api.check(`${route}/qos/validate`, change(value));
      // The change itself reports why it is refused.
      return [answer.ok && answer];
    },
    async run({ value }, query) {
      await api.patch(`${route}/qos`, change(value), query);
      return `${row.property} ${value === "" ? "is inherited" : "was set"}.`;
    },
  });
}

function origin(row, admin) {
  const { own, effective_from, inherited_from } = row;
  if (own !== null) {
    return [badge("set here", "accent"), detail(`${inherited_from}: ${valueText(row, "inherited")}`)];
  }
  if (effective_from === "default") return muted("default");
  return badge(effective_from === "admin" ? `admin ${admin}` : effective_from);
}

/** Writes the values of `rate_limit` with their periods, because a bare number means per second. */
function withRatePeriods(properties) {
  const period = properties.find(({ property }) => property === "rate_limit_period");
  return properties.map((row) => {
    if (row.property !== "rate_limit" || !period) return row;
    const rate = (which) =>
      row[which] && period[which] !== 1000 ? `${row[which]}/${exact(period[which], "ms")}` : row[which];
    return { ...row, own: rate("own"), inherited: rate("inherited"), effective: rate("effective") };
  });
}

/** `route` is the path of the channel, admin or proxy. */
export function qosTable({ channel, route, properties, admin, label = "QoS" }) {
  const editButton = (row) =>
    button("Edit", () => edit(route, row), { kind: "quiet small", about: row.property });
  return table({
    label,
    rows: inGroups(withRatePeriods(properties)).flatMap(([, rows]) => rows),
    key: ({ property }) => property,
    columns: [
      [
        "Property",
        ({ property, meaning }) => [h("strong", {}, property), detail(prose(capitalized(meaning)))],
      ],
      ["Value", (row) => valueText(row, "effective"), "tight"],
      ["From", (row) => origin(row, admin), "tight"],
      may("manage", channel) && ["Actions", editButton, "buttons"],
    ],
  });
}

export function qosTab(channel, { query, signal }) {
  const base = path`channels/${channel}`;
  const of = /^(admins\/(consumer|supplier)|proxies|lanes)\/\w[\w.-]*$/.test(query.of)
    ? query.of
    : "";
  const route = of ? `${base}/${of}` : base;

  function render([report, { properties, admin }]) {
    const lanes = report.suppliers.lanes.filter(({ name }) => name);
    const targets = [
      ["", "The channel"],
      ...report.admins.map(({ side, name }) => [
        `admins/${side}/${name}`,
        `${capitalized(side)} admin ${name}`,
      ]),
      ...report.proxies.map(({ name }) => [`proxies/${name}`, `Proxy ${name}`]),
      ...lanes.map(({ name }) => [`lanes/${name}`, `Lane ${name}`]),
    ];
    const onchange = ({ target }) => go(["channels", channel, "qos"], { of: target.value });
    return [
      h(
        "div",
        { class: "toolbar" },
        muted(
          "A proxy inherits from its admin, an admin from the channel, and the channel from the defaults.",
        ),
        h("select", { "aria-label": "Properties of", onchange }, options(targets, of)),
      ),
      inGroups(properties).map(([title, rows]) =>
        card({ title }, qosTable({ channel, route, admin, properties: rows, label: title })),
      ),
    ];
  }
  return live({
    signal,
    render,
    everyMs: 5000,
    load: () => Promise.all([api.get(base), api.get(`${route}/qos`)]),
  });
}
