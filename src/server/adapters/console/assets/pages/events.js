// The tab that browses and tails a channel's events.

import { preview } from "../lib/body.js";
import { follow, readNewest } from "../lib/events.js";
import { clock, count, plural, visible } from "../lib/format.js";
import { parseWithRawData } from "../lib/json.js";
import { onRefresh } from "../lib/poll.js";
import { remember } from "../lib/route.js";
import { h, patch } from "../ui/dom.js";
import { loading } from "../ui/live.js";
import { button, card, empty, errorNote, muted, note, prose } from "../ui/parts.js";
import { sidePanel } from "../ui/side-panel.js";
import { PAGE_ROWS, pageLink, rowLink, table, tableFoot, wholeNumber } from "../ui/table.js";
import { eventDetails } from "./event.js";
import { filterBar } from "./filter-bar.js";

/** A tail keeps this many events, and is drawn at this interval. */
const TAIL_ROWS = 100;
const TAIL_EVERY_MS = 250;

function eventTable({ events, older }, { filter, isLive }, panel) {
  const searched = older
    ? `No event back to ${count(older)} passes the filter. Older events were not searched.`
    : "No retained event passes the filter.";
  const advice = isLive
    ? "New events appear here as they come."
    : filter
      ? searched
      : "The channel retains no events in this range.";
  return table({
    label: "Events",
    rows: events,
    key: ({ seq }) => seq,
    isChosen: ({ seq }) => seq === panel.seq,
    none: empty("No events", advice),
    columns: [
      ["Sequence", ({ seq }) => rowLink(seq, panel.choose), "tight"],
      ["Time", ({ accepted_us }) => muted(clock(accepted_us / 1000)), "tight"],
      ["Type", ({ event }) => visible(event.type.slice(0, 60)), "tight"],
      panel.seq === null &&
        events.some(({ event }) => event.subject) && [
          "Subject",
          ({ event }) => visible((event.subject ?? "").slice(0, 40)),
          "tight",
        ],
      ["Body", ({ event }) => preview(event), "clipped mono"],
    ],
  });
}

function remarks({ filterError, unreadable, lost, gap }) {
  return [
    filterError &&
      note(
        "warn",
        `The filter fails for some events, which are not listed. Event ${filterError.seq}: `,
        prose(filterError.message),
      ),
    unreadable.length > 0 &&
      note("warn", `Damaged and awaiting repair: event ${unreadable.join(", ")}.`),
    ...lost.map(({ first, last }) =>
      note("warn", `Events ${first} to ${last} were damaged, and were given up as lost.`),
    ),
    gap &&
      note(
        "warn",
        `Events ${gap.first} to ${gap.last} were no longer retained when the tail reached them.`,
      ),
  ];
}

function foot({ first, end, older, events }, { before, isLive }) {
  if (isLive)
    return tableFoot(
      `Following the channel. The newest ${TAIL_ROWS} events are kept on this page.`,
    );
  const retained = end > first ? `The channel retains ${count(first)} to ${count(end - 1)}.` : "";
  return tableFoot(
    `${plural(events.length, "event")} shown. ${retained}`,
    pageLink("Newest", before && { before: null }),
    pageLink("Older", older && { before: older }),
  );
}

/** Adds new events to `page` until `signal` aborts. */
function tail(channel, page, { filter, signal, draw }) {
  let arrived = [];
  const timer = setInterval(() => {
    const fresh = arrived.map(parseWithRawData).reverse();
    page.events = [...fresh, ...page.events].slice(0, TAIL_ROWS);
    arrived = [];
    draw();
  }, TAIL_EVERY_MS);
  signal.addEventListener("abort", () => clearInterval(timer));
  return follow(channel, {
    from: page.end,
    filter,
    signal,
    onEvent: (text) => arrived.push(text) > TAIL_ROWS && arrived.shift(),
    onGap: (gap) => (page.gap = gap),
    onFilterError: (error) => (page.filterError = error),
  });
}

export function eventsTab(channel, { query, signal }) {
  const view = {
    filter: query.filter ?? "",
    before: wholeNumber(query.before) || null,
    isLive: query.live === "1",
  };
  const list = h("div", { class: "live" }, loading());
  const liveButton = button("Live", () => change({ isLive: !view.isLive }), { kind: "toggle" });
  const content = (seq, ended) =>
    eventDetails(
      channel,
      seq,
      ended,
      page?.events.find((one) => one.seq === seq),
    );
  const panel = sidePanel({ noun: "Event", signal, content, onChoice: draw });
  let page = null;
  let reading;

  function draw() {
    if (page) patch(list, remarks(page), card({}, eventTable(page, view, panel), foot(page, view)));
  }

  async function read() {
    reading?.abort();
    reading = new AbortController();
    const ended = AbortSignal.any([signal, reading.signal]);
    const { filter, before, isLive } = view;
    liveButton.setAttribute("aria-pressed", isLive);
    try {
      const found = await readNewest(channel, {
        before: isLive ? null : before,
        filter,
        max: PAGE_ROWS,
        signal: ended,
      });
      if (ended.aborted) return;
      page = found;
      draw();
      if (isLive) await tail(channel, page, { filter, signal: ended, draw });
    } catch (error) {
      if (ended.aborted) return;
      reading.abort();
      page = null;
      patch(list, errorNote(error), error.isTemporary && h("div", {}, button("Try again", read)));
    }
  }

  function change(changes) {
    const pauses = view.isLive && changes.isLive === false && page;
    Object.assign(view, changes, { before: null });
    remember({ filter: view.filter, live: view.isLive ? 1 : null, before: null });
    if (!pauses) return read();
    // What is on the screen stays there.
    reading.abort();
    liveButton.setAttribute("aria-pressed", false);
    page.end = Math.max(page.end, (page.events[0]?.seq ?? 0) + 1);
    const oldest = page.events.at(-1)?.seq;
    if (oldest) page.older = oldest > page.first ? oldest : null;
    draw();
  }

  read();
  panel.open(wholeNumber(query.seq) || null);
  onRefresh(() => view.isLive || read(), signal);
  // A browser has six connections to a node for all its tabs, so a hidden one gives up its tail.
  const onVisibility = () => view.isLive && (document.hidden ? reading.abort() : read());
  document.addEventListener("visibilitychange", onVisibility, { signal });
  const onTry = (filter) => change({ filter });
  return [
    filterBar(
      { channel, filter: view.filter, proxy: query.proxy, signal, onTry, onSequence: panel.choose },
      liveButton,
    ),
    h("div", { class: "split" }, list, panel.element),
  ];
}
