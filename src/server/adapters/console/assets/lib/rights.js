// What the user may do, as the node says. This only decides what is shown: the cluster checks every request.
// An answer holds as long as the user's rights do, and the console starts again when those change.

import { api } from "./api.js";

export const SYSTEM_CHANNEL = "@system";
const DEAD_SUFFIX = ".dead";
/** Keeps the address of a request within the limits of reverse proxies. */
const CHANNELS_PER_REQUEST = 25;

/** What does not depend on a channel. */
let general = {};
/** The answers about channels, and about their proxies. */
const known = new Map();
/** What was asked before its answer was known. Each entry is `[channel, proxy]`. */
const missing = new Map();
let misses = 0;

const keyOf = (channel, proxy) => `${channel}/${proxy ?? ""}`;

export const knowsRights = (channel, proxy) => known.has(keyOf(channel, proxy));

/** Asks the node what the user may do with these channels, and with their proxy of this name. */
export async function learnRights(channels, proxy) {
  for (let first = 0; first < channels.length; first += CHANNELS_PER_REQUEST) {
    const some = channels.slice(first, first + CHANNELS_PER_REQUEST);
    const { channels: answers, ...rest } = await api.get("whoami/rights", { channels: some.join(), proxy });
    general = rest;
    for (const channel of some) known.set(keyOf(channel, proxy), answers[channel] ?? {});
  }
}

async function learnMissing() {
  const asked = [...missing.values()];
  try {
    for (const proxy of new Set(asked.map(([, proxy]) => proxy))) {
      const channels = asked.filter(([, other]) => other === proxy).map(([channel]) => channel);
      await learnRights(channels, proxy);
    }
  } finally {
    for (const question of asked) missing.delete(keyOf(...question));
  }
}

/** Returns what `make` does. If that has asked for rights that were not known, it learns them and runs again. */
export async function withRights(make) {
  for (;;) {
    const before = misses;
    const made = await make();
    if (misses === before) return made;
    await learnMissing();
  }
}

/** The node's answer about a channel or a proxy. Until it is known, it allows nothing. */
function about(channel, proxy) {
  const key = keyOf(channel, proxy);
  if (known.has(key)) return known.get(key);
  missing.set(key, [channel, proxy]);
  misses += 1;
  return {};
}

export const isOperator = () => general.operator;
export const isMonitor = () => general.monitor;
export const isDeadLetterChannel = (name) => name.endsWith(DEAD_SUFFIX);

/** The channel whose dead letters `name` holds, or else `name` itself. */
export function originOf(name) {
  return isDeadLetterChannel(name) ? name.slice(0, -DEAD_SUFFIX.length) : name;
}

/** The channel that holds the dead letters of `name`, or null if there can be none. */
export const deadLettersOf = (name) => (name === SYSTEM_CHANNEL ? null : originOf(name) + DEAD_SUFFIX);

/** Whether the user may `publish`, `append`, `consume` or `manage` on a channel. */
export const may = (right, channel) => about(channel)[right] === true;

/** Whether the user may browse the events of a channel. */
export const mayRead = (channel) => may("read", channel);

/** Whether the user may see the proxies, the settings and the counts of a channel. */
export const mayView = (channel) => may("view", channel);

/** Whether the user may consume from this proxy, or without `proxy` from some proxy of the channel. */
export const mayConsumeProxy = (channel, proxy) => about(channel, proxy).consume_proxy === true;

/** Whether the user may `consume` or `manage` on any channel or proxy. */
export const mayAnywhere = (right) => general[`${right}_anywhere`];

/** Whether the user may see the events in the dead letters of this proxy, or of some proxy. */
export const mayOpenDeadLetters = (channel, proxy) => about(channel, proxy).open_dead_letters === true;

export const mayReadDeadLetters = (channel) => mayOpenDeadLetters(channel) || may("manage", channel);

/** The patterns of one of `rights`. Those of `consume` include proxies. */
export function patternsOf(rights, right) {
  const proxies = right === "consume" ? rights.consume_proxies : null;
  return [...(rights[right] ?? []), ...(proxies ?? [])];
}
