// The chosen event, and what became of it at each proxy.

import { api, path } from "../lib/api.js";
import { getWithEvents } from "../lib/events.js";
import { plural } from "../lib/format.js";
import { mayView } from "../lib/rights.js";
import { h } from "../ui/dom.js";
import { eventView, part } from "../ui/event-view.js";
import { live } from "../ui/live.js";
import { badge, detail, errorNote, link, padded, prose } from "../ui/parts.js";
import { PAGE_ROWS } from "../ui/table.js";
import { stackTraceView } from "./stack-trace.js";

const TONES = {
  acked: "good",
  in_flight: "accent",
  waiting: "warn",
  dead_lettered: "bad",
  expired: "bad",
  discarded: "bad",
};

function outcome(channel, { name, state, reason, dead_letter, stack_trace }) {
  return h(
    "li",
    { "data-key": name },
    h(
      "div",
      { class: "toolbar" },
      link(name, ["channels", channel, "proxies", name]),
      badge(state.replace("_", " "), TONES[state]),
    ),
    detail(
      prose(reason),
      " ",
      dead_letter &&
        link("Show the dead letter", ["channels", channel, "dead-letters"], {
          seq: dead_letter.seq,
        }),
    ),
    stack_trace && stackTraceView(stack_trace),
  );
}

function explanation(channel, seq, signal) {
  return live({
    signal,
    load: () => api.get(path`channels/${channel}/explain`, { seq }),
    render: ({ summary, proxies }) => [
      detail(prose(summary)),
      h(
        "ul",
        { class: "outcomes" },
        proxies.slice(0, PAGE_ROWS).map((proxy) => outcome(channel, proxy)),
      ),
      proxies.length > PAGE_ROWS &&
        detail(`And ${plural(proxies.length - PAGE_ROWS, "more proxy", "more proxies")}.`),
    ],
  });
}

/** `listed` is the event as the table has it, which serves if the channel no longer retains it. */
export async function eventDetails(channel, seq, signal, listed) {
  const view = await getWithEvents(path`channels/${channel}/events/${seq}`).then(
    eventView,
    (error) => (listed ? eventView(listed) : padded(errorNote({ message: error.message }))),
  );
  return [view, mayView(channel) && part("Outcome by proxy", explanation(channel, seq, signal))];
}
