// Answers the client's requests from memory, so that `MemoryClient` runs the real publisher and worker.

import { proxyPath } from "./addresses.js";
import { TOO_LATE } from "./calls.js";
import { EVENTS_MAX } from "./cloud-events.js";
import { AqueductError } from "./errors.js";
import { parse, stringify } from "./json.js";
import { idOf, MemoryChannel, MemoryProxy } from "./memory-channel.js";
import { checkVersion, eraseKey, keyPage, type Addressed } from "./memory-keys.js";
import {
  checkEvent,
  checkName,
  checkRepeat,
  lack,
  readQos,
  refuse,
  type Properties,
  type Sent,
} from "./memory-rules.js";
import { statusOf } from "./memory-status.js";
import { Nodes, type Request } from "./nodes.js";
import type { Outcome } from "./outcomes.js";
import type { Qos } from "./settings.js";
import type { Cancellation } from "./signals.js";
import { after, nextTurn, now } from "./timers.js";
import type { Ack } from "./transactions.js";

type Settlement = Record<string, string[] | undefined>;

/** A request that waits is answered after this time, and its caller asks again. */
const WAIT_MS = 5;
/** Without a limit, a job that always fails would keep a test running for ever. */
const DELIVERIES_MAX = 100;
const ACTIONS = ["ack", "nack", "touch", "give_up", "release", "snooze"];

function report({ properties, qos }: MemoryChannel | MemoryProxy): object {
  const own = (name: string) => qos[name as keyof Properties] ?? null;
  return {
    properties: Object.entries(properties).map(([property, effective]) => ({
      property,
      effective,
      own: own(property),
    })),
  };
}

function differs(wanted: Partial<Properties>, properties: Properties): boolean {
  return Object.entries(wanted).some(([name, value]) => properties[name as keyof Properties] !== value);
}

function settle(proxy: MemoryProxy, settlement: Settlement): object[] {
  const results = ACTIONS.flatMap((action) => (settlement[action] ?? []).map((token) => ({ action, token })));
  results.forEach(({ action, token }) => proxy.settle(action, token, settlement));
  return results.map(({ token }) => ({ token, error: proxy.refusalOf(token) }));
}

/** Stands for a cluster. */
export class MemoryNodes extends Nodes {
  /** How far the clock is ahead of the real one. */
  aheadMs = 0;
  readonly #clock = () => now() + this.aheadMs;
  readonly #channels = new Map([["default", new MemoryChannel("default", this.#clock)]]);
  /** By path. */
  readonly #proxies = new Map<string, MemoryProxy>();

  /** The channel of a name, which must exist. */
  channel(name: string): MemoryChannel {
    if (name.endsWith(".dead"))
      refuse(400, "bad_request", `MemoryClient does not support the channel '${name}'; call deadLetters`);
    return (
      this.#channels.get(name) ??
      refuse(404, "unknown_channel", `there is no channel '${name}'`, "create it with ensureChannel")
    );
  }

  override async attempt<T>(request: Request, cancellation: Cancellation): Promise<Outcome<T>> {
    await nextTurn();
    if (cancellation.isCancelled) return TOO_LATE;
    try {
      // The copy keeps a handler from changing what is stored.
      return { value: parse<T>(stringify(await this.#answer(request))) };
    } catch (error) {
      if (!(error instanceof AqueductError)) throw error;
      return { problem: error, status: error.status, results: error.results, isFinal: true, mayHaveEffect: false };
    }
  }

  override skipDelay(paths: string[]): boolean {
    const [next] = paths
      .flatMap((path) => this.#proxies.get(path) ?? [])
      .flatMap((proxy) => proxy.unblocked().map((entry) => ({ ...entry, dueAt: proxy.dueAt(entry) })))
      .sort((a, b) => a.dueAt - b.dueAt);
    if (!next) return false;
    this.aheadMs += Math.max(Math.min(next.dueAt, next.expiresAt) - this.#clock(), 0);
    return true;
  }

  async #answer({ method, path, body = "{}", waitMs }: Request): Promise<object> {
    const [route, search] = path.split("?");
    const query = new URLSearchParams(search);
    const [, , root, name, kind, item, ...actions] = route.split("/").map(decodeURIComponent);
    const wait = () => waitMs && new Promise<void>((resolve) => after(WAIT_MS, resolve));
    if (root === "whoami") return { name: "root", rights: { role: "operator" } };
    if (root === "transactions") return this.#transact(parse(body));
    switch ([method, kind, item && "*", ...actions].filter(Boolean).join(" ")) {
      case "PUT":
        return this.#ensureChannel(name, parse(body));
      case "GET qos":
        return report(this.channel(name));
      case "PATCH qos":
        return Object.assign(this.channel(name).qos, readQos(parse(body), "channel"));
      case "POST events":
        return this.#publish(name, [parse<Sent | Sent[]>(body)].flat());
      case "GET events *":
        return { event: this.channel(name).events[Number(item) - 1].event };
      case "POST events *":
        return eraseKey(this.channel(name), this.#channels.get(`${name}.results`), parse(body));
      case "GET keys *":
        return keyPage(this.channel(name), item, String(query.get("from")));
      case "GET explain":
        return this.#explain(this.channel(name), query);
      case "GET subjects *": {
        const stored = this.channel(name).last(item, Number(query.get("after")));
        if (stored) return { seq: stored.seq, event: stored.event, accepted_us: stored.accepted_us };
        await wait();
        return refuse(404, "not_found", `the subject '${item}' has no event`);
      }
      case "PUT proxies *":
        return this.#ensureProxy(this.channel(name), item, parse(body));
      case "GET proxies *": {
        const proxy = this.#proxy(name, item);
        return { ...report(proxy), types: proxy.types, backlog: proxy.backlog() };
      }
      case "PATCH proxies * qos":
        return Object.assign(this.#proxy(name, item).qos, readQos(parse(body), "proxy"));
      case "PATCH proxies * types":
        this.#proxy(name, item).types = parse<{ add: string[] }>(body).add;
        return {};
      case "DELETE proxies * filter":
        return {};
      case "POST proxies * pull": {
        const {
          max,
          consumer,
          settle: settlement,
        } = parse<{ max: number; consumer?: string; settle?: Settlement }>(body);
        const proxy = this.#proxy(name, item);
        const queue = () => ({
          keeps_results: this.#channels.get(`${name}.results`)?.qos.keep_last ?? false,
          last_seq: 0,
        });
        if (settlement) return { ...this.#settleAndPull(proxy, settlement, max, consumer), queue: queue() };
        const deliveries = this.#pull(proxy, max, consumer);
        if (deliveries.length === 0) await wait();
        return { deliveries, queue: queue() };
      }
      case "GET proxies * jobs status": {
        const id = String(query.get("id"));
        const job = this.#proxy(name, item).find(id, Number(query.get("seq")));
        const given = query.get("results");
        const results = given ? this.channel(given) : this.#channels.get(`${name}.results`);
        const status = statusOf(id, job, this.channel(name), results);
        if (!["succeeded", "failed", "cancelled"].includes(status.phase)) await wait();
        return status;
      }
      case "POST proxies * jobs cancel":
        return { jobs: this.#proxy(name, item).cancel(parse(body)) };
      case "POST proxies * settle":
        return { results: settle(this.#proxy(name, item), parse(body)) };
      default:
        return lack(kind === "subjects" ? "cancel and subjects" : kind === "schedules" ? kind : "streams");
    }
  }

  #proxy(channel: string, name: string): MemoryProxy {
    return (
      this.channel(channel).proxies.get(name) ??
      refuse(404, "unknown_proxy", `channel '${channel}' has no proxy '${name}'`, "create it with ensureProxy")
    );
  }

  #ensureChannel(name: string, settings: { qos: Qos }): object {
    checkName(name);
    const qos = readQos(settings.qos, "channel");
    if (!this.#channels.has(name))
      this.#channels.set(name, Object.assign(new MemoryChannel(name, this.#clock), { qos }));
    if (differs(qos, this.channel(name).properties))
      refuse(409, "channel_exists", `channel '${name}' exists with other properties`);
    return {};
  }

  #ensureProxy(
    channel: MemoryChannel,
    name: string,
    settings: { qos: Qos; from?: string | number; types: string[]; filter?: string },
  ): object {
    const { from, types, filter } = settings;
    checkName(name);
    if (filter) lack("filters");
    const events = channel.eventsFrom(from?.toString());
    const qos = readQos(settings.qos, "proxy");
    const found = channel.proxies.get(name);
    if (found) {
      const hasOtherTypes = types.length > 0 && String(types.toSorted()) !== String(found.types.toSorted());
      return hasOtherTypes || differs(qos, found.properties)
        ? refuse(409, "proxy_exists", `proxy '${name}' exists with other settings`)
        : {};
    }
    const proxy = Object.assign(new MemoryProxy(name, channel), { qos, types });
    channel.proxies.set(name, proxy);
    this.#proxies.set(proxyPath(channel.name, name), proxy);
    events.forEach((stored) => proxy.offer(stored));
    return {};
  }

  #channelsOf(publish: Addressed[]): MemoryChannel[] {
    if (publish.length > EVENTS_MAX) refuse(400, "bad_request", `a request takes at most ${EVENTS_MAX} events`);
    const channels = publish.map(({ channel }) => this.channel(channel));
    for (const [index, { event }] of publish.entries()) {
      checkEvent(event);
      if (channels[index].qos.keep_last && this.#isOfErasedJob(event))
        refuse(400, "bad_request", "the job that this event belongs to was erased");
    }
    return channels;
  }

  #isOfErasedJob({ type, aqueductjob }: Sent): boolean {
    const [queue, seq] = String(aqueductjob).split("/");
    return type.startsWith("aqueduct.") && this.#channels.get(queue)?.events[Number(seq) - 1]?.isErased === true;
  }

  /** A conflict of ids refuses only its own event. */
  #publish(name: string, events: Sent[]): object {
    const channels = this.#channelsOf(events.map((event) => ({ channel: name, event })));
    const results = events.map((event, index) => {
      try {
        checkRepeat(event, channels[index].original(event));
      } catch (error) {
        const { code, message, hint } = error as AqueductError;
        return { error: { code, message, hint } };
      }
      return channels[index].accept(event);
    });
    const errors = results.flatMap((result) => ("error" in result ? [result.error] : []));
    if (errors.length === 0) return { accepted: results };
    const code = errors.length === results.length ? "id_conflict" : "partly_accepted";
    throw new AqueductError({ ...errors[0], code }, 409, results);
  }

  #transact({ ack, publish }: { ack: Ack[]; publish: Addressed[] }): object {
    const channels = this.#channelsOf(publish);
    const earlier = new Map<string, { event: Sent }>();
    for (const [index, { channel, event }] of publish.entries()) {
      if (!channels[index].properties.dedup_window) continue;
      checkRepeat(event, channels[index].original(event) ?? earlier.get(channel + idOf(event)));
      earlier.set(channel + idOf(event), { event });
    }
    for (const { channel, proxy, token } of ack) {
      const refusal = this.#proxy(channel, proxy).refusalOf(token);
      if (refusal) throw new AqueductError(refusal, 409);
    }
    const isRepeat = publish.every(({ event }, index) => channels[index].original(event));
    if (!isRepeat) channels.forEach((channel, index) => checkVersion(channel, publish, index));
    ack.forEach(({ channel, proxy, token }) => this.#proxy(channel, proxy).settle("ack", token));
    return { accepted: publish.map(({ event }, index) => channels[index].accept(event)) };
  }

  #settleAndPull(proxy: MemoryProxy, settlement: Settlement, max: number, consumer?: string): object {
    const results = settle(proxy, settlement);
    try {
      return { results, deliveries: this.#pull(proxy, max, consumer) };
    } catch (error) {
      return { results, deliveries: [], pull_error: { message: String(error) } };
    }
  }

  #pull(proxy: MemoryProxy, max: number, consumer?: string): object[] {
    const limit = DELIVERIES_MAX + proxy.properties.max_deliveries;
    const endless = proxy.pending().find(({ state, deliveries }) => state === "waiting" && deliveries > limit);
    if (endless)
      throw new Error(
        `event ${endless.seq} was put off over ${limit} times (${endless.reason || "snoozed"}); let it end, or set max_deliveries`,
      );
    return proxy.pull(max, consumer);
  }

  #explain(channel: MemoryChannel, query: URLSearchParams): object {
    const seq = Number(query.get("seq") ?? channel.retained.findLast(({ event }) => event.id === query.get("id"))?.seq);
    if (!seq) refuse(400, "bad_request", `channel '${channel.name}' has no event with this id`);
    const only = query.get("proxy");
    const proxies = only ? [this.#proxy(channel.name, only)] : [...channel.proxies.values()];
    return { seq, proxies: proxies.flatMap((proxy) => proxy.explain(seq) ?? []) };
  }
}
