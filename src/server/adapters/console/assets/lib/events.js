// Reading a channel without consuming it: backwards from its end, and live.

import { ApiError, api, path, send } from "./api.js";
import { parseWithRawData } from "./json.js";

/** The most sequences that a search reads between two reports of its progress. */
const RANGE_MAX = 16_384;
/** The API's limit on a page. */
const PAGE_MAX = 1000;
const RECONNECT_MS = 1000;

export function getWithEvents(route, query) {
  return api.get(route, query, { parse: parseWithRawData });
}

/** The last `max` matching events from `from` up to, but not including, `to`. */
async function readRange(route, from, to, { filter, max }) {
  const range = { events: [], unreadable: [], lost: [], filterError: null };
  while (from < to) {
    const page = await getWithEvents(route, { from, until: to - 1, max: Math.min(to - from, PAGE_MAX), filter });
    range.events = [...range.events, ...page.events.filter(({ seq }) => seq < to)].slice(-max);
    range.unreadable.push(...(page.unreadable ?? []).filter((seq) => seq < to));
    range.lost.push(...(page.lost ?? []).filter(({ first }) => first < to));
    range.filterError ??= page.filter_errors?.latest;
    if (page.next <= from) break;
    from = page.next;
  }
  return range;
}

/**
 * Searches for `max` matching events below the sequence `before`, newest first, and yields all that it has after
 * each step. The API reads forwards, so this reads ever longer ranges that lie ever further back. `older` is the
 * next search's `before`.
 */
export async function* searchNewest(channel, { before, filter, max }) {
  const route = path`channels/${channel}/events`;
  const { end, first_retained: first } = await api.get(route, { from: "new", max: 1, filter });
  const began = Math.min(before ?? end, end);
  const found = { events: [], unreadable: [], lost: [], filterError: null, first, end, began };
  let to = began;
  let length = max;
  do {
    const from = Math.max(first, to - length);
    const range = await readRange(route, from, to, { filter, max });
    found.events.push(...range.events.reverse());
    found.unreadable.push(...range.unreadable);
    found.lost.push(...range.lost);
    found.filterError ??= range.filterError;
    to = from;
    length = Math.min(length * 4, RANGE_MAX);
    if (found.events.length >= max) {
      found.events.length = max;
      to = found.events.at(-1).seq;
    }
    found.isSearching = to > first && found.events.length < max;
    yield { ...found, older: to > first ? to : null };
  } while (found.isSearching);
}

/** The sequence of the channel's next event. */
export async function readEnd(channel) {
  return (await api.get(path`channels/${channel}/events`, { from: "new", max: 1 })).end;
}

/**
 * The `sequences` of the first matching events from a sequence or a time on, at most `max`, and the API's
 * `warnings`. There is at least one sequence if any such event exists.
 */
export async function firstFrom(channel, { from, filter, max, signal }) {
  const read = (from) => api.get(path`channels/${channel}/events`, { from, filter, max });
  let page = await read(from);
  const { end, warnings = [] } = page;
  while (page.events.length === 0 && page.next < end) {
    signal.throwIfAborted();
    const { next } = page;
    page = await read(next);
    if (page.next <= next) break;
  }
  signal.throwIfAborted();
  return { sequences: page.events.map(({ seq }) => seq), warnings };
}

/** The sequences of the retained events with this id, oldest first. */
export async function* withId(channel, id) {
  // A text of the filter language cannot have a backslash before its own kind of quote.
  const quote = id.includes("\\'") ? '"' : "'";
  const filter = `id = ${quote}${id.replaceAll(quote, quote + quote)}${quote}`;
  let from = 1;
  let end = Infinity;
  while (from < end) {
    const page = await api.get(path`channels/${channel}/events`, { from, filter });
    yield* page.events.map(({ seq }) => seq);
    if (page.next <= from) return;
    from = page.next;
    end = Math.min(end, page.end);
  }
}

/** Yields the server-sent events of a response as `{event, id, data}`. */
async function* messages(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const blocks = (rest + chunk.value).split("\n\n");
    rest = blocks.pop();
    for (const block of blocks) {
      const fields = block.split("\n").map((line) => line.match(/^([^:]*):? ?(.*)$/s).slice(1));
      yield Object.fromEntries(fields);
    }
  }
}

/**
 * Follows a channel from the sequence `from`, and reconnects until `signal` aborts. `onEvent` gets
 * each event as JSON text, which a busy channel's reader need not parse. Rejects if it is refused.
 */
export async function follow(channel, { from, filter, signal, onEvent, onGap, onFilterError }) {
  const headers = { Accept: "text/event-stream" };
  while (!signal.aborted) {
    try {
      const options = { query: { from, filter }, headers, signal };
      const response = await send("GET", path`channels/${channel}/events`, options);
      for await (const { event, id, data } of messages(response)) {
        if (id) headers["Last-Event-ID"] = id;
        if (event === "gap") onGap(JSON.parse(data));
        else if (event === "filter_errors") onFilterError(JSON.parse(data).latest);
        else if (!event && data) onEvent(data);
      }
    } catch (error) {
      // After a 401, the session ends or gets a new token.
      if (error instanceof ApiError && !error.isTemporary && error.status !== 401) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, RECONNECT_MS));
  }
}
