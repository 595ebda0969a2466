// A list that the API returns whole, with a search box and pages.

import { refresh } from "../lib/poll.js";
import { remember } from "../lib/route.js";
import { h } from "./dom.js";
import { live } from "./live.js";
import { card, empty, searchBox } from "./parts.js";
import { pagedTable, wholeNumber } from "./table.js";

/**
 * `describe(answer)` returns the options of the table, and may add `above`: elements that precede
 * it. `words(row)` returns the texts in which the search looks.
 */
export function searchable({ label, query, signal, load, everyMs, words, describe }) {
  let search = query.q ?? "";
  let offset = wholeNumber(query.offset);
  function onSearch(text) {
    [search, offset] = [text, 0];
    remember({ q: text, offset: null });
    refresh();
  }

  function render(answer) {
    const { rows, none, above, ...options } = describe(answer);
    const matches = (row) => words(row).join(" ").toLowerCase().includes(search.toLowerCase());
    const nothing =
      rows.length > 0 ? empty("No match", `Nothing here contains “${search}”.`) : none;
    return [
      above,
      card(
        {},
        pagedTable({ ...options, label, offset, rows: rows.filter(matches), none: nothing }),
      ),
    ];
  }
  return [
    h("div", { class: "toolbar" }, searchBox(`Search ${label.toLowerCase()}`, search, onSearch)),
    live({ signal, load, render, everyMs }),
  ];
}
