// The table of a channel's events.

import { preview } from "../lib/body.js";
import { clock } from "../lib/format.js";
import { muted } from "../ui/parts.js";
import { rowLink, table } from "../ui/table.js";

/** A row opens its event in `panel`. `none` stands in place of an empty table. */
export function eventRows(events, panel, none) {
  return table({
    label: "Events",
    rows: events,
    key: ({ seq }) => seq,
    isChosen: ({ seq }) => seq === panel.seq,
    none,
    columns: [
      ["Sequence", ({ seq }) => rowLink(seq, panel.choose), "tight"],
      ["Time", ({ accepted_us }) => muted(clock(accepted_us / 1000)), "tight"],
      ["Type", ({ event }) => event.type, "tight"],
      panel.seq === null &&
        events.some(({ event }) => event.subject) && [
          "Subject",
          ({ event }) => event.subject,
          "tight",
        ],
      events.some(({ replay_of }) => replay_of) && [
        "Replay of",
        ({ replay_of }) => String(replay_of ?? ""),
        "tight",
      ],
      ["Body", ({ event }) => preview(event), "clipped mono"],
    ],
  });
}
