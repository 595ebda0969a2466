// Tables, and the links that page through long ones.

import { count, cut, visible } from "../lib/format.js";
import { hrefWith } from "../lib/route.js";
import { h } from "./dom.js";
import { muted } from "./parts.js";

/** The rows on one page of a table. */
export const PAGE_ROWS = 50;

/** More characters than a narrow column shows. */
const CLAMPED_MAX = 400;

/** A text in a narrow column takes at most a quarter of the width and three lines, and then ends in an ellipsis. */
function fitted(content, kind) {
  if (kind !== "tight" || typeof content !== "string" || content === "") return content;
  return h("span", { class: "clamped" }, visible(cut(content, CLAMPED_MAX)));
}

/**
 * A column is `[title, cell, kind]`: `cell` makes the content from a row, and `kind` is a class, such
 * as "number". `none` is shown in place of a table without rows.
 */
export function table({ label, columns, rows, key, none, isChosen }) {
  if (rows.length === 0) return none;
  const shown = columns.filter(Boolean);
  const heading = ([title, , kind]) => h("th", { scope: "col", class: kind }, h("span", {}, title));
  const line = (row) =>
    h(
      "tr",
      { "data-key": key(row), "aria-current": isChosen?.(row) && "true" },
      shown.map(([title, cell, kind]) => h("td", { class: kind, "data-title": title }, fitted(cell(row), kind))),
    );
  return h(
    "div",
    { class: "scroll" },
    h(
      "table",
      { "aria-label": label },
      h("thead", {}, h("tr", {}, shown.map(heading))),
      h("tbody", {}, rows.map(line)),
    ),
  );
}

/** A link that changes the query of this page, or a disabled one if `changes` is false or null. */
export function pageLink(label, changes) {
  const target = changes ? { href: hrefWith(changes) } : { "aria-disabled": "true" };
  return h("a", { class: "button small", ...target }, label);
}

export function tableFoot(summary, ...controls) {
  return h("footer", {}, muted(summary), h("div", { class: "actions" }, controls));
}

/** A number in the address that counts something, or 0. */
export const wholeNumber = (text) => (/^\d{1,15}$/.test(text) ? Number(text) : 0);

export function pager(offset, total) {
  if (offset === 0 && total <= PAGE_ROWS) return null;
  const end = Math.min(offset + PAGE_ROWS, total);
  return tableFoot(
    offset < total ? `${count(offset + 1)}–${count(end)} of ${count(total)}` : "",
    pageLink(
      "Previous",
      offset > 0 && { offset: Math.max(Math.min(offset, total) - PAGE_ROWS, 0) || null },
    ),
    pageLink("Next", end < total && { offset: end }),
  );
}

/** A table of rows that are all in memory, of which it shows one page. */
export function pagedTable({ rows, offset, ...options }) {
  const start = offset < rows.length ? offset : 0;
  return [
    table({ ...options, rows: rows.slice(start, start + PAGE_ROWS) }),
    pager(start, rows.length),
  ];
}

/** The link that chooses a row, and leaves the rest of the page as it is. */
export function rowLink(seq, choose) {
  const onclick = (event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    choose(seq);
  };
  return h("a", { class: "row-link", href: hrefWith({ seq }), onclick }, String(seq));
}
