// What needs an operator's attention, from the state of the cluster.

import { bytes, capitalized, count, duration, percent, plural, sentence, visible } from "./format.js";
import { bridgeTone, decodeNodeState, memberState, nodeTone, proxyTrouble } from "./health.js";

/** A channel is nearly full from this share of `max_queue_bytes`. */
const NEARLY_FULL = 0.8;

const alarm = (tone, title, text, page) => ({ tone, title, text, page });
const isAlarming = (tone) => tone === "warn" || tone === "bad";

function ofNode(node) {
  if (!isAlarming(nodeTone(node))) return null;
  const { name, reason } = decodeNodeState(node.state);
  const text = sentence(reason) || node.addr;
  return alarm(nodeTone(node), `Node ${node.id}: ${name}`, text, ["nodes"]);
}

function ofClock({ message, hint }) {
  return alarm("warn", capitalized(message), sentence(hint), ["nodes"]);
}

function ofDifference({ setting, message, hint }) {
  return alarm(setting ? "warn" : "bad", visible(capitalized(message)), sentence(hint), ["nodes"]);
}

function ofWebhook({ channel, proxy, state, reason }) {
  const page = ["channels", channel, "proxies", proxy];
  return alarm("bad", `Webhook ${channel}/${proxy} is ${state}`, sentence(reason), page);
}

function ofProxy({ channel, proxy, ...activity }, webhooks) {
  const trouble = proxyTrouble(activity);
  const hasOwnAlarm = webhooks.some((one) => one.channel === channel && one.proxy === proxy);
  if (!trouble || hasOwnAlarm) return null;
  const title = `Proxy ${channel}/${proxy} is ${activity.condition}`;
  return alarm(trouble.tone, title, sentence(trouble.text), ["channels", channel, "proxies", proxy]);
}

function ofSchedule({ channel, name, cause, reason }) {
  const title = `Schedule ${channel}/${name} is ${cause}`;
  return alarm(cause === "blocked" ? "bad" : "warn", title, sentence(reason), ["channels", channel, "schedules"]);
}

function ofMore(what, more) {
  const title = `${what}: ${count(more)} more`;
  return more > 0 && alarm("bad", title, "Their channels list them.", ["channels"]);
}

function ofHost({ name, node, state, drained, reason }) {
  if (node !== null || state !== "down" || drained) return null;
  return alarm("bad", `Host ${name} is down`, sentence(reason), ["hosts"]);
}

function ofPool({ message, hint }) {
  return alarm("bad", capitalized(message), sentence(hint), ["hosts"]);
}

/** "unknown for 40 s" if a source of the bridge has not just reported its lag, and otherwise null. */
export function unknownLag({ lag_known, legs, ledgers }) {
  if (lag_known) return null;
  // Only the age of a leg without known events is the time since the last report.
  const silent = legs.filter((leg, place) => !ledgers[place]?.lag_known && leg.lag_events === 0);
  const seconds = Math.max(0, ...silent.map(({ lag_s }) => lag_s));
  return seconds >= 1 ? `unknown for ${duration(seconds * 1000)}` : "unknown";
}

function ofBridge(bridge) {
  const { name, state, lag_events, lag_s } = bridge;
  const unknown = unknownLag(bridge);
  const holdsEvents = state === "paused" && (lag_events > 0 || unknown);
  if (!holdsEvents && !isAlarming(bridgeTone(state))) return null;
  const waiting = `${plural(lag_events, "event")} waiting`;
  const text = unknown
    ? `Its lag is ${unknown}.${lag_events > 0 ? ` The last count had ${waiting}.` : ""}`
    : `${waiting}${lag_events > 0 ? `, the oldest for ${duration(lag_s * 1000)}` : ""}.`;
  return alarm(holdsEvents ? "warn" : bridgeTone(state), `Bridge ${name} is ${state}`, text, ["clusters"]);
}

function ofMember(member) {
  const { text, tone } = memberState(member);
  return isAlarming(tone) && alarm(tone, `Cluster ${member.name}`, sentence(text), ["clusters"]);
}

export function ofChannel({ name, full, pending_bytes, max_queue_bytes, replay_allowance_bytes = 0, waiting_bytes = 0 }) {
  const queued = Math.max(pending_bytes - replay_allowance_bytes, waiting_bytes);
  const share = queued / max_queue_bytes;
  if (!full && !(share >= NEARLY_FULL)) return null;
  const title = `Channel ${name} is ${full ? "full" : `${percent(share)} full`}`;
  if (waiting_bytes > 0) {
    const text =
      "Its events wait for a first proxy, and a publish that does not fit is refused. Create a proxy, or if it is only streamed, set retention in its tab QoS.";
    return alarm(full ? "bad" : "warn", title, text, ["channels", name]);
  }
  const limit = share > 1 ? "max_queue_bytes" : "max_queue_length";
  const text = full
    ? `Publishes are refused, because its backlog has reached ${limit}. Start or repair the consumers of its proxies, or raise that limit in its tab QoS.`
    : `${bytes(queued)} of ${bytes(max_queue_bytes)} are pending. A publish that does not fit is refused.`;
  return alarm(full ? "bad" : "warn", title, text, ["channels", name]);
}

function ofQuota({ name, max_bytes, used }) {
  if (max_bytes === null || used.bytes < NEARLY_FULL * max_bytes) return null;
  const text = `Its channels hold ${bytes(used.bytes)} of ${bytes(max_bytes)}.`;
  return used.bytes >= max_bytes
    ? alarm("bad", `Quota ${name} is full`, `${text} Publishes are refused.`, ["channels"])
    : alarm("warn", `Quota ${name} is nearly full`, text, ["channels"]);
}

function ofArchive({ url, lag_ms, is_late }) {
  const text = "If the site is lost, so is everything since. Read the archiver's log, or start the archiver again.";
  return is_late && alarm("bad", `Archive ${visible(url)} is ${duration(lag_ms)} behind`, text, []);
}

function ofArchiveObjects({ url, lacks_objects }) {
  const text = "Its newest moment cannot be restored. Read the archiver's log, and find out what has deleted them.";
  return lacks_objects && alarm("bad", `Archive ${visible(url)} lacks objects`, text, []);
}

function ofPruning({ url, pruning_failure: cause }) {
  if (!cause) return false;
  const text = `${sentence(visible(cause))} Erased events stay in the archive until it is pruned.`;
  return alarm("warn", `Archive ${visible(url)} is not pruned`, text, []);
}

function ofLetterRoom({ channel, spent, message, hint }) {
  const title = `The dead letters of ${channel} are ${spent > 0 ? "full" : "nearly full"}`;
  const text = `${sentence(message)} ${sentence(hint)}`;
  return alarm(spent > 0 ? "bad" : "warn", title, text, ["channels", channel, "dead-letters"]);
}

function ofLetters(kept) {
  const text = "Consumers could not process these events.";
  return kept > 0 && alarm("warn", plural(kept, "dead letter"), text, ["dead-letters"]);
}

function ofUnread([part, { message }]) {
  const text = `${sentence(message)} Alarms about them may be missing or out of date.`;
  return alarm("warn", `The ${part} cannot be read`, text, []);
}

/** The alarms as `{tone, title, text, page}`, the worst first. */
export function alarms({
  nodes = [],
  hosts = [],
  hostWarnings = [],
  bridges = [],
  members = [],
  channels = [],
  quotas = [],
  archives = [],
  clocks = [],
  differences = [],
  webhooks = [],
  failingWebhooks,
  proxies = [],
  troubledProxies,
  stalled = { schedules: [], omitted: 0 },
  deadLetters,
  letterWarnings = [],
  refusal,
  unread = {},
  hasLeader = true,
}) {
  const all = [
    !hasLeader && alarm("bad", "No leader", "The counts may be out of date.", []),
    refusal && alarm("bad", "Publishes are refused", sentence(refusal), []),
    ...nodes.map(ofNode),
    ...differences.map(ofDifference),
    ...clocks.map(ofClock),
    ...channels.map(ofChannel),
    ...letterWarnings.map(ofLetterRoom),
    ...quotas.map(ofQuota),
    ...archives.map(ofArchive),
    ...archives.map(ofArchiveObjects),
    ...archives.map(ofPruning),
    ...webhooks.map(ofWebhook),
    ofMore("Failing or blocked webhooks", failingWebhooks - webhooks.length),
    ...proxies.map((proxy) => ofProxy(proxy, webhooks)),
    ofMore("Stuck, failing or abandoned proxies", troubledProxies - proxies.length),
    ...stalled.schedules.map(ofSchedule),
    ofMore("Schedules that do not fire", stalled.omitted),
    ...bridges.map(ofBridge),
    ...members.map(ofMember),
    ...hostWarnings.map(ofPool),
    ...hosts.map(ofHost),
    ofLetters(deadLetters),
    // Without a leader nothing can be read, which its own alarm says.
    ...(hasLeader ? Object.entries(unread).map(ofUnread) : []),
  ];
  return ["bad", "warn"].flatMap((tone) => all.filter((one) => one?.tone === tone));
}
