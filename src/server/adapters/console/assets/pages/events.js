// The tab that browses and tails a channel's events.

import { firstSince, follow, searchNewest } from "../lib/events.js";
import { clock, count, plural } from "../lib/format.js";
import { parseWithRawData } from "../lib/json.js";
import { onRefresh } from "../lib/poll.js";
import { hrefWith, remember } from "../lib/route.js";
import { h, patch } from "../ui/dom.js";
import { loading } from "../ui/live.js";
import { button, card, empty, errorNote, errorText, meter, note, prose } from "../ui/parts.js";
import { sidePanel } from "../ui/side-panel.js";
import { PAGE_ROWS, pageLink, tableFoot, wholeNumber } from "../ui/table.js";
import { toast } from "../ui/toast.js";
import { eventDetails } from "./event.js";
import { eventRows } from "./event-rows.js";
import { filterBar } from "./filter-bar.js";
import { keyEntry, keyEvents } from "./key-events.js";

/** A tail keeps this many events, and is drawn at this interval. */
const TAIL_ROWS = 100;
const TAIL_EVERY_MS = 250;
/** Before a tail begins, only so many earlier events are searched. */
const TAIL_SEARCH_MAX = 10_000;
/** The rows above the first event from a time on. */
const LATER_ROWS = 10;

function eventTable({ events, older, isSearching }, { filter, isLive }, panel) {
  if (isSearching && events.length === 0) return null;
  const searched = older
    ? `No event back to ${count(older)} passes the filter. Older events were not searched.`
    : "No retained event passes the filter.";
  const advice = isLive
    ? "New events appear here as they come."
    : filter
      ? searched
      : "The channel retains no events in this range.";
  return eventRows(events, panel, empty("No events", advice));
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
        gap.stale_id
          ? `The cluster was restored or the channel made again, so the sequences from ${gap.first} on are used again.`
          : `Events ${gap.first} to ${gap.last} were no longer retained when the tail reached them.`,
      ),
  ];
}

function searchProgress({ first, began, older, isSearching }, stop) {
  if (!isSearching) return null;
  const label = `Searched ${count(began - older)} of ${plural(began - first, "event")}`;
  const bar = h("div", { role: "status" }, meter((began - older) / (began - first), label));
  return h("div", { class: "toolbar", "data-key": "search" }, bar, button("Stop", stop, { kind: "small" }));
}

/** A field that opens the page of the first event from a local time on. */
function timeEntry(channel, signal) {
  const input = h("input", { type: "datetime-local", step: 1, required: true, "aria-label": "Time" });
  async function onsubmit(event) {
    event.preventDefault();
    try {
      const seq = await firstSince(channel, new Date(input.value));
      const time = clock(new Date(input.value).getTime());
      toast(seq ? `Event ${seq} is the first from ${time} on. Later ones are above it.` : `No event has come since ${time}.`);
      if (seq && !signal.aborted) location.hash = hrefWith({ before: seq + LATER_ROWS + 1, live: null, seq });
    } catch (error) {
      toast(errorText(error), "bad");
    }
  }
  return h("form", { class: "actions", onsubmit }, input, h("button", { class: "button" }, "Go to local time"));
}

function foot({ first, end, older, events }, { before, filter, isLive }) {
  if (isLive)
    return tableFoot(
      `Following the channel. The newest ${TAIL_ROWS} events are kept on this page.`,
    );
  const retained = end > first ? `The channel retains ${count(first)} to ${count(end - 1)}.` : "";
  return tableFoot(
    `${plural(events.length, "event")} shown. ${retained}`,
    pageLink("Newest", before && { before: null }),
    !filter && pageLink("Newer", before && { before: before + PAGE_ROWS < end ? before + PAGE_ROWS : null }),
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
  if (query.key) return keyEvents(channel, query, signal);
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
    if (!page) return;
    const events = card({}, eventTable(page, view, panel), foot(page, view));
    patch(list, remarks(page), searchProgress(page, stopSearch), events);
  }

  function stopSearch() {
    reading.abort();
    page.isSearching = false;
    draw();
  }

  async function read() {
    reading?.abort();
    reading = new AbortController();
    const ended = AbortSignal.any([signal, reading.signal]);
    const { filter, before, isLive } = view;
    liveButton.setAttribute("aria-pressed", isLive);
    try {
      const search = searchNewest(channel, { before: isLive ? null : before, filter, max: PAGE_ROWS });
      for await (const found of search) {
        if (ended.aborted) return;
        page = found;
        page.isSearching &&= !isLive;
        draw();
        if (isLive && page.began - page.older >= TAIL_SEARCH_MAX) break;
      }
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
    h("div", { class: "toolbar" }, timeEntry(channel, signal), keyEntry(channel)),
    h("div", { class: "split" }, list, panel.element),
  ];
}
