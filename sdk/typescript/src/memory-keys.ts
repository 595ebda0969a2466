// The versions and the erasure of keys in `MemoryClient`.

import type { ErasureAnswer } from "./erasure.js";
import { VersionConflict } from "./errors.js";
import type { MemoryChannel, Stored } from "./memory-channel.js";
import { lack, refuse, type Sent } from "./memory-rules.js";

/** An event as a transaction lists it. */
export type Addressed = { channel: string; event: Sent; expect?: number };

function eventsOf(channel: MemoryChannel, key: string): Stored[] {
  return channel.retained.filter(({ event }) => event.partitionkey === key);
}

/** All events of a key from `start` on, with its version. */
export function keyPage(channel: MemoryChannel, key: string, start: string) {
  if (!channel.qos.index_keys) refuse(400, "bad_request", `channel '${channel.name}' does not have index_keys=true`);
  const events = eventsOf(channel, key);
  const end = channel.events.length + 1;
  const first = { all: 1, new: end }[start] ?? Number(start);
  const listed = events
    .filter(({ seq }) => seq >= first)
    .map(({ seq, event, accepted_us }) => ({ seq, event, accepted_us }));
  return { events: listed, version: events.at(-1)?.seq ?? 0, next: end, end };
}

/** Refuses a transaction unless the key of its event at `index` has the version that this expects, if any. */
export function checkVersion(channel: MemoryChannel, publish: Addressed[], index: number): void {
  const { event, expect } = publish[index];
  if (expect === undefined) return;
  const key = event.partitionkey || refuse(400, "bad_request", "an event that expects a version needs a key");
  if (publish.findIndex((each) => each.channel === channel.name && each.event.partitionkey === key) < index)
    refuse(400, "bad_request", "only the first event of each key can expect a version");
  const { version } = keyPage(channel, key, "new");
  if (!channel.qos.retention) refuse(400, "bad_request", "an expected version needs a retention");
  const message = `publish[${index}]: the key has version ${version}, and ${expect} was expected`;
  if (version !== expect) throw new VersionConflict({ code: "version_conflict", message, hint: "" }, version);
}

/** Erases a key's events with their dead letters, and what their jobs have stored. */
export function eraseKey(
  channel: MemoryChannel,
  results: MemoryChannel | undefined,
  { key = lack("filters"), dry_run = false }: { key?: string; dry_run?: boolean },
): ErasureAnswer {
  const events = eventsOf(channel, key);
  const letters = channel.deadLetters.filter(({ event }) => event.partitionkey === key);
  const outcomes = results ? eventsOf(results, key) : [];
  const attempts = [...channel.proxies.values()].flatMap((proxy) => events.flatMap(({ seq }) => proxy.historyOf(seq)));
  if (!dry_run) {
    channel.erase(events);
    results?.erase(outcomes);
  }
  const counts = { erased: events.length, dead_letters: letters.length, results: outcomes.length };
  return { dry_run, ...counts, attempts: attempts.length, forwarded: 0, schedules: [], not_reached: [] };
}
