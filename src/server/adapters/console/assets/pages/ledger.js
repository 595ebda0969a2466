// A proxy's ledger: every offered event has one outcome, or is pending.

import { count } from "../lib/format.js";
import { h } from "../ui/dom.js";
import { amount } from "../ui/parts.js";

const ENTRIES = [
  ["acked", "Acknowledged"],
  ["filtered", "Filtered"],
  ["skipped", "Skipped"],
  ["expired", "Expired"],
  ["discarded", "Discarded"],
  ["dead_lettered", "Dead-lettered"],
  ["pending", "Pending"],
];

export function ledgerBar(proxy) {
  const entries = ENTRIES.filter(([key]) => proxy[key] > 0);
  const words =
    entries.map(([key, label]) => `${label}: ${count(proxy[key])}`).join(", ") || "No events";
  return h(
    "div",
    { class: "ledger", role: "img", "aria-label": words, title: words },
    entries.map(([key]) => h("span", { class: key, style: { flexGrow: proxy[key] } })),
  );
}

export function ledgerLegend() {
  return h(
    "div",
    { class: "legends" },
    ENTRIES.map(([key, label]) => h("span", { class: `legend ${key}` }, label)),
  );
}

export function ledgerCounts(proxy) {
  const entry = ([key, label]) =>
    h("div", {}, h("dt", { class: `legend ${key}` }, label), h("dd", {}, amount(proxy[key])));
  return h("dl", { class: "ledger-counts" }, ENTRIES.map(entry));
}
