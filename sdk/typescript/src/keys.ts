// Reading the events and the version of a key.

import { checkType, given } from "./arguments.js";
import { EVENTS_MAX, keyText, readEvent, type Listed } from "./cloud-events.js";
import { EventsMissing } from "./errors.js";
import type { Event } from "./events.js";
import type { Send } from "./nodes.js";

/** Which events of a key to list. */
export interface KeyEventsOptions {
  /** Only those that follow this version. */
  after?: number;
}

interface Page {
  events: Listed[];
  next: number;
  end: number;
  version: number;
  history_start?: number;
  lost?: EventsMissing["ranges"];
}

function readPage(send: Send, channelPath: string, key: string, from: string | number): Promise<Page> {
  const text = keyText(key);
  if (["", ".", ".."].includes(text)) throw new TypeError(`the key '${text}' cannot be part of a URL`);
  const path = `${channelPath}/keys/${encodeURIComponent(text)}?max=${EVENTS_MAX}&from=${from}`;
  return send<Page>({ method: "GET", path, expects: "version" });
}

/** The sequence of a key's last event in the channel at `path`, or 0. */
export async function keyVersion(send: Send, path: string, key: string): Promise<number> {
  return (await readPage(send, path, key, "new")).version;
}

/** The events of a key in the channel at `path`, oldest first. */
export async function* keyEvents<T>(
  send: Send,
  path: string,
  key: string,
  options?: KeyEventsOptions,
): AsyncGenerator<Event<T>> {
  const { after } = given(options, ["after"]);
  checkType("after", after, "number");
  let from: string | number = after ? after + 1 : "all";
  const missing: EventsMissing["ranges"] = [];
  // The sequence from which the next page must be whole.
  let due = after ? after + 1 : Infinity;
  for (;;) {
    const page: Page = await readPage(send, path, key, from);
    const start = page.history_start ?? 0;
    if (due < start) missing.push({ first: due, last: start - 1 });
    missing.push(...(page.lost ?? []));
    due = start <= page.next ? page.next : Infinity;
    yield* page.events.map(readEvent<T>);
    if (page.next >= page.end) break;
    from = page.next;
  }
  if (missing.length > 0) throw new EventsMissing(missing);
}
