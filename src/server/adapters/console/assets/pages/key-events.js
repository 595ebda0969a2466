// The events of one key, oldest first.

import { path } from "../lib/api.js";
import { getWithEvents } from "../lib/events.js";
import { plural } from "../lib/format.js";
import { go } from "../lib/route.js";
import { h } from "../ui/dom.js";
import { live } from "../ui/live.js";
import { card, empty, link, note } from "../ui/parts.js";
import { sidePanel } from "../ui/side-panel.js";
import { PAGE_ROWS, pageLink, tableFoot, wholeNumber } from "../ui/table.js";
import { eventRows } from "./event-rows.js";
import { eventDetails } from "./event.js";

/** A field that opens the list of a key. */
export function keyEntry(channel, key = "") {
  const input = h("input", { value: key, required: true, placeholder: "Key", "aria-label": "Key", spellcheck: "false" });
  function onsubmit(event) {
    event.preventDefault();
    go(["channels", channel, "events"], { key: input.value });
  }
  return h("form", { class: "actions", onsubmit }, input, h("button", { class: "button" }, "List this key"));
}

export function keyEvents(channel, { key, from, seq }, signal) {
  const panel = sidePanel({ noun: "Event", signal, content: (seq, ended) => eventDetails(channel, seq, ended) });
  const list = live({
    signal,
    load: () => getWithEvents(path`channels/${channel}/keys/${key}`, { from: wholeNumber(from) || "all", max: PAGE_ROWS }),
    render: ({ events, version, next, end, first_retained, lost = [] }) =>
      card(
        {},
        wholeNumber(from) > 0 &&
          wholeNumber(from) < first_retained &&
          note("warn", `The events before ${first_retained} are no longer retained. Some may have had this key.`),
        ...lost.map(({ first, last }) =>
          note("warn", `Events ${first} to ${last} were damaged, and were given up as lost. They may have had this key.`),
        ),
        eventRows(events, panel, empty("No events", "The channel retains no event with this key.")),
        tableFoot(
          `${plural(events.length, "event")} shown, oldest first. The key has version ${version}.`,
          pageLink("Oldest", from && { from: null }),
          pageLink("Newer", next < end && { from: next }),
        ),
      ),
  });
  panel.open(wholeNumber(seq) || null);
  return [
    h("div", { class: "toolbar" }, keyEntry(channel, key), link("All events", ["channels", channel, "events"])),
    h("div", { class: "split" }, list, panel.element),
  ];
}
