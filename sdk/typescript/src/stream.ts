// A channel's server-sent events, read across lost connections.

import type { IncomingMessage } from "node:http";
import { given, positionText, typeList } from "./arguments.js";
import { call, repeat } from "./calls.js";
import { readEvent, type Listed } from "./cloud-events.js";
import { AqueductError } from "./errors.js";
import type { Event, Gap, Position } from "./events.js";
import { ANSWER_BYTES_MAX, EVENT_STREAM } from "./exchange.js";
import { parse } from "./json.js";
import type { Warning } from "./log.js";
import type { Nodes } from "./nodes.js";
import { onAbort, pause } from "./signals.js";
import { Silence } from "./timers.js";

/** Which events a stream reads. */
export interface StreamOptions {
  /** By default `new`. */
  start?: Position;
  /** Where the stream ends; with `now`, when it has caught up. By default it waits for new events. */
  until?: Exclude<Position, "all"> | "now";
  types?: string | readonly string[];
  filter?: string;
  /** Ends the stream. */
  signal?: AbortSignal;
}

const KEEP_ALIVE_MS = 2_000;
const KEEP_ALIVE = `keep-alive=${KEEP_ALIVE_MS / 1_000}`;
const RECONNECT_PAUSE_MS = 200;

/** What a stream asks a node for. `until` is empty if it has no end. */
interface Target {
  path: string;
  eventsPath: string;
  until: string;
}

/** Checks the options, and returns the events of the channel at `path` and what is missing among them. */
export function stream<T>(nodes: Nodes, path: string, options?: StreamOptions): AsyncGenerator<Event<T> | Gap> {
  const {
    start = "new",
    until = "",
    types,
    filter = "",
    signal,
  } = given(options, ["start", "until", "types", "filter", "signal"]);
  const from = positionText("start", start);
  const query = new URLSearchParams({ from, filter });
  typeList(types).forEach((type) => query.append("type", type));
  const target = { path, eventsPath: `${path}/events?${query}`, until: positionText("until", until) };
  const ended = new AbortController();
  const items = read<T>(nodes, target, ended, signal);
  // A generator's own `return` and `throw` would wait for the next event of a quiet channel.
  const { return: end, throw: fail } = items;
  items.return = (value) => (ended.abort(), end.call(items, value));
  items.throw = (error) => (ended.abort(), fail.call(items, error));
  return items;
}

async function* read<T>(
  nodes: Nodes,
  target: Target,
  ended: AbortController,
  signal?: AbortSignal,
): AsyncGenerator<Event<T> | Gap> {
  const endListening = onAbort(signal, () => ended.abort());
  try {
    yield* readUntil<T>(nodes, target, ended.signal);
  } finally {
    endListening();
  }
}

async function* readUntil<T>(
  nodes: Nodes,
  { path, eventsPath, until }: Target,
  signal: AbortSignal,
): AsyncGenerator<Event<T> | Gap> {
  const patience = { signal, isCallers: true, isEndless: true };
  const currentId = async () =>
    (await call<{ id: number }>(nodes, { method: "GET", path, expects: "answered_by" }, patience)).id;
  let channelId: number | undefined;
  let position = "";
  // What `until` came to at the node. Unlike `now`, it stays the same on the next connection.
  let end = "";
  while (!signal.aborted) {
    let response: IncomingMessage | undefined;
    const endListening = onAbort(signal, () => response?.destroy());
    try {
      // A position belongs to one channel, and not to a later one of the same name.
      const id = await currentId();
      const isRemade = channelId !== undefined && channelId !== id;
      channelId = id;
      if (isRemade) {
        position = "0";
        yield { kind: "gap", channelRemade: true };
        if (until) return;
      }
      const headers = { accept: EVENT_STREAM, prefer: KEEP_ALIVE, "last-event-id": position };
      // A node's first message has the position. Until then, start and end are both open.
      const ending = until && `&${new URLSearchParams({ until: position ? end : until })}`;
      let address = nodes.current;
      response = await repeat<IncomingMessage>(
        nodes,
        (cancellation) => {
          address = nodes.current;
          return nodes.attempt({ method: "GET", path: eventsPath + ending, headers }, cancellation);
        },
        patience,
      );
      end = String(response.headers["aqueduct-until"] ?? until);
      if ((await currentId()) !== channelId) continue;
      const silenceMs = KEEP_ALIVE_MS + nodes.limitMs();
      for await (const { event, id, data } of messages(response, silenceMs, () =>
        nodes.noteSilence(address, nodes.limitMs()),
      )) {
        if (event === "end" && !("error" in parse<object>(data))) return;
        if (event === "end" || signal.aborted) break;
        position = id ?? position;
        if (event === undefined) yield readEvent<T>(parse<Listed>(data));
        if (event === "gap")
          yield { kind: "gap", ...parse<{ first: number; last: number }>(data), channelRemade: false };
        if (event === "start_gap") yield { kind: "gap", channelRemade: false };
        if (event === "warning") nodes.log.warn(parse<Warning>(data));
        if (event === "filter_errors") {
          nodes.log.warn({ message: "the filter fails", hint: JSON.stringify(JSON.parse(data).latest) });
        }
      }
    } catch (error) {
      if (signal.aborted) return;
      const wasRemoved = error instanceof AqueductError && error.code === "unknown_channel" && channelId !== undefined;
      if (!wasRemoved || until) throw error;
      nodes.log.warn({ message: error.message, hint: "the stream keeps trying" });
    } finally {
      response?.destroy();
      endListening();
    }
    await pause(RECONNECT_PAUSE_MS, signal);
  }
}

/** The fields of each complete message, until the connection ends, is silent or sends too much. A node writes `data` as one line. */
async function* messages(
  response: IncomingMessage,
  silenceMs: number,
  onSilence: () => void,
): AsyncGenerator<Record<string, string>> {
  const chunks: AsyncIterator<string> = response.setEncoding("utf8")[Symbol.asyncIterator]();
  let rest = "";
  let length = 0;
  let fields: Record<string, string> = {};
  for (;;) {
    // The time that the reader spends on an event is no silence.
    const silence = new Silence(silenceMs, () => {
      onSilence();
      response.destroy();
    });
    const chunk = await chunks.next().catch(() => undefined);
    silence.end();
    if (!chunk || chunk.done) return;
    length += chunk.value.length;
    if (length > ANSWER_BYTES_MAX) return;
    const lines = chunk.value.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop()!;
    for (const line of lines) {
      const colon = line.indexOf(": ");
      if (colon > 0) fields[line.slice(0, colon)] = line.slice(colon + 2);
      if (line === "" && "data" in fields) {
        yield fields;
        fields = {};
        length = 0;
      }
    }
  }
}
