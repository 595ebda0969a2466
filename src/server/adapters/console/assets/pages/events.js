// The tab that browses and tails a channel's events.

import { ApiError } from "../lib/api.js";
import { firstFrom, follow, readEnd, searchNewest } from "../lib/events.js";
import { clock, count, plural } from "../lib/format.js";
import { parseWithRawData } from "../lib/json.js";
import { onRefresh, poll } from "../lib/poll.js";
import { hrefWith, remember } from "../lib/route.js";
import { h, patch } from "../ui/dom.js";
import { loading } from "../ui/live.js";
import { button, card, empty, errorNote, errorText, meter, note, prose } from "../ui/parts.js";
import { sidePanel } from "../ui/side-panel.js";
import { PAGE_ROWS, pageLink, tableFoot, wholeNumber } from "../ui/table.js";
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
/** The interval at which a list that is not live looks for newer events. */
const NEWER_EVERY_MS = 2000;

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

/** What was found from a time on. With a warning of the API, the first event may not be the first of that time. */
function timeRemarks({ sequences: [seq], warnings }, { time, filter }) {
  const which = `${warnings.length > 0 ? "retained " : ""}event from ${clock(time)} on`;
  const found = seq
    ? `Event ${seq} is the first ${which}${filter && " that passes the filter"}. Later ones are above it.`
    : `There is no ${which}${filter && " that passes the filter"}.`;
  return [warnings.map((warning) => note("warn", errorText(warning))), h("p", { role: "status" }, found)];
}

/** A field for a local time. `onTime` gets it in milliseconds, and `onClear` is called when it is emptied. */
function timeEntry(time, onTime, onClear) {
  const local = time && new Date(time - new Date(time).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
  const oninput = () => input.value === "" && onClear();
  const input = h("input", { type: "datetime-local", step: 1, required: true, "aria-label": "Time", value: local, oninput });
  function onsubmit(event) {
    event.preventDefault();
    onTime(new Date(input.value).getTime());
  }
  return h("form", { class: "actions", onsubmit }, input, h("button", { class: "button" }, "Go to local time"));
}

function newerEvents({ end, began }, { filter, isLive }, showNewest) {
  if (isLive || end <= began) return null;
  const label = `${plural(end - began, "newer event")}${filter && ", not yet filtered"}`;
  return button(label, showNewest, { kind: "quiet", "data-key": "newer" });
}

function foot({ first, end, older, events }, { before, filter, isLive }, searchNewer) {
  if (isLive)
    return tableFoot(
      `Following the channel. The newest ${TAIL_ROWS} events are kept on this page.`,
    );
  const retained = end > first ? `The channel retains ${count(first)} to ${count(end - 1)}.` : "";
  const newest = { before: null, time: null };
  return tableFoot(
    `${plural(events.length, "event")} shown. ${retained}`,
    pageLink("Newest", before && newest),
    filter
      ? button("Newer", searchNewer, { kind: "small", disabled: !before })
      : pageLink("Newer", before && (before + PAGE_ROWS < end ? { before: before + PAGE_ROWS } : newest)),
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
    time: Date.parse(query.time) || null,
    isLive: query.live === "1",
  };
  const list = h("div", { class: "live" }, loading());
  const newer = h("div", { class: "actions" });
  const liveButton = button("Live", () => change({ isLive: !view.isLive, time: null }), { kind: "toggle" });
  const timeForm = timeEntry(view.time, (time) => change({ time, isLive: false }), forgetTime);
  const content = (seq, ended) =>
    eventDetails(
      channel,
      seq,
      ended,
      page?.events.find((one) => one.seq === seq),
    );
  const panel = sidePanel({ noun: "Event", signal, content, onChoice: draw });
  let page = null;
  /** What was found from `view.time` on. */
  let since = null;
  let reading;

  function draw() {
    if (!page) return;
    const events = card({}, eventTable(page, view, panel), foot(page, view, searchNewer));
    patch(list, since && timeRemarks(since, view), remarks(page), searchProgress(page, stopSearch), events);
    patch(newer, newerEvents(page, view, () => change({ time: null })));
  }

  function forgetTime() {
    view.time = since = null;
    remember({ time: null });
    draw();
  }

  /** Makes the list end a few rows after the first matching event from `view.time` on. */
  async function findTime(ended) {
    page = null;
    patch(list, loading());
    const from = new Date(view.time).toISOString();
    since = await firstFrom(channel, { from, filter: view.filter, max: LATER_ROWS + 1, signal: ended });
    if (since.sequences.length === 0) return;
    view.before = since.sequences.at(-1) + 1;
    remember({ before: view.before });
    panel.choose(since.sequences[0]);
  }

  async function searchNewer() {
    try {
      const { sequences } = await firstFrom(channel, { from: view.before, filter: view.filter, max: PAGE_ROWS, signal });
      location.hash = hrefWith(sequences.length > 0 ? { before: sequences.at(-1) + 1 } : { before: null, time: null });
    } catch (error) {
      if (!signal.aborted) showError(error);
    }
  }

  async function lookForNewer() {
    if (!page || view.isLive) return;
    try {
      const end = await readEnd(channel);
      if (!page || view.isLive || end <= page.end) return;
      page.end = end;
      draw();
    } catch (error) {
      // The banner reports an outage, and the list is still true without this.
      if (!(error instanceof ApiError)) throw error;
    }
  }

  function showError(error) {
    reading.abort();
    page = null;
    patch(newer);
    patch(list, errorNote(error), error.isTemporary && h("div", {}, button("Try again", read)));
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
    const { filter, isLive } = view;
    liveButton.setAttribute("aria-pressed", isLive);
    try {
      if (view.time && !view.before && !isLive) await findTime(ended);
      const search = searchNewest(channel, { before: isLive ? null : view.before, filter, max: PAGE_ROWS });
      for await (const found of search) {
        if (ended.aborted) return;
        page = found;
        page.isSearching &&= !isLive;
        draw();
        if (isLive && page.began - page.older >= TAIL_SEARCH_MAX) break;
      }
      if (isLive) await tail(channel, page, { filter, signal: ended, draw });
    } catch (error) {
      if (!ended.aborted) showError(error);
    }
  }

  function change(changes) {
    const pauses = view.isLive && changes.isLive === false && !changes.time && page;
    Object.assign(view, changes, { before: null });
    since = null;
    const time = view.time && new Date(view.time).toISOString();
    if (!time) timeForm.elements[0].value = "";
    remember({ filter: view.filter, live: view.isLive ? 1 : null, before: null, time });
    if (!pauses) return read();
    // What is on the screen stays there.
    reading.abort();
    liveButton.setAttribute("aria-pressed", false);
    page.began = page.end = Math.max(page.end, (page.events[0]?.seq ?? 0) + 1);
    const oldest = page.events.at(-1)?.seq;
    if (oldest) page.older = oldest > page.first ? oldest : null;
    draw();
  }

  read();
  panel.open(wholeNumber(query.seq) || null);
  poll(lookForNewer, { everyMs: NEWER_EVERY_MS, signal });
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
    h("div", { class: "toolbar" }, timeForm, newer, keyEntry(channel)),
    h("div", { class: "split" }, list, panel.element),
  ];
}
