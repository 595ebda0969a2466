// What the user may do. This only decides what is shown: the cluster checks every request.

import { session } from "./session.js";

export const SYSTEM_CHANNEL = "@system";
const DEAD_SUFFIX = ".dead";

export const isOperator = () => session.user.rights.role === "operator";
export const isMonitor = () => isOperator() || session.user.rights.role === "monitor";
export const isDeadLetterChannel = (name) => name.endsWith(DEAD_SUFFIX);

/** The channel whose dead letters `name` holds, or else `name` itself. */
export function originOf(name) {
  return isDeadLetterChannel(name) ? name.slice(0, -DEAD_SUFFIX.length) : name;
}

/** The channel that holds the dead letters of `name`, or null if there can be none. */
export const deadLettersOf = (name) => (name === SYSTEM_CHANNEL ? null : originOf(name) + DEAD_SUFFIX);

/** Whether `name` matches a pattern in which `*` stands for any text. */
function matches(pattern, name) {
  const [first, ...middle] = pattern.split("*");
  const last = middle.pop();
  if (last === undefined) return name === first;
  let position = first.length;
  for (const part of middle) {
    const found = name.indexOf(part, position);
    if (found < 0) return false;
    position = found + part.length;
  }
  return name.startsWith(first) && name.slice(position).endsWith(last);
}

/** Whether the user has `publish`, `append`, `consume` or `manage` on a channel. */
export function may(right, channel) {
  const patterns = session.user.rights[right] ?? [];
  if (originOf(channel) === SYSTEM_CHANNEL) {
    if (right === "publish" || right === "append") return false;
    const monitors = right === "consume" && isMonitor();
    return isOperator() || monitors || patterns.includes(SYSTEM_CHANNEL);
  }
  const covers = (pattern) =>
    matches(pattern, originOf(channel)) ||
    (isDeadLetterChannel(pattern) && matches(pattern, channel));
  return isOperator() || patterns.some(covers);
}

/** Whether the user may consume from this proxy, or without `proxy` from some proxy of the channel. */
export function mayConsumeProxy(channel, proxy) {
  const covers = (pattern) => {
    const [channels, proxies] = pattern.split("/");
    const hasChannel =
      channel === SYSTEM_CHANNEL
        ? channels === channel
        : isDeadLetterChannel(channels) === isDeadLetterChannel(channel) && matches(channels, channel);
    return hasChannel && (proxy === undefined || matches(proxies, proxy));
  };
  return may("consume", channel) || (session.user.rights.consume_proxies ?? []).some(covers);
}

/** The patterns of one of `rights`. Those of `consume` include proxies. */
export function patternsOf(rights, right) {
  const proxies = right === "consume" ? rights.consume_proxies : null;
  return [...(rights[right] ?? []), ...(proxies ?? [])];
}

/** Whether the user has `right` on any channel or proxy. */
export function mayAnywhere(right) {
  return isOperator() || patternsOf(session.user.rights, right).length > 0;
}

/** Whether the user may see the events in the dead letters of this proxy, or of some proxy. */
export const mayOpenDeadLetters = (channel, proxy) =>
  may("consume", channel) || mayConsumeProxy(originOf(channel), proxy);

export const mayReadDeadLetters = (channel) => mayOpenDeadLetters(channel) || may("manage", channel);
