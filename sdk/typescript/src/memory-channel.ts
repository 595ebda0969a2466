// The channels and proxies of `MemoryClient`.

import type { Pulled } from "./cloud-events.js";
import type { Problem } from "./errors.js";
import {
  backOffMs,
  bodyOf,
  withDefaults,
  keyIntervalMs,
  lack,
  matchesType,
  readTime,
  refuse,
  type Properties,
  type Sent,
} from "./memory-rules.js";
import type { ReportedAttempt } from "./queue-jobs.js";
import type { Backlog } from "./settings.js";
import { now, wallClock } from "./timers.js";

/** The history has so many first attempts of a job, and its last. */
const ATTEMPTS_NOTED = 100;

/** An accepted event. Its times are on the client's clock. */
export interface Stored {
  seq: number;
  event: Sent;
  /** `acceptedAt` as a date, in the API's form. */
  accepted_us: number;
  acceptedAt: number;
  dueAt: number;
  expiresAt: number;
  isErased?: boolean;
}

/** An event at one proxy. */
export interface Entry extends Stored {
  state: "waiting" | "in_flight" | "acked" | "dead_lettered" | "expired" | "skipped";
  deliveries: number;
  failures: number;
  /** The deliveries that count: a snooze or a release uses up none. */
  attempts: number;
  reason: string;
  /** When its latest delivery began, and who got it. */
  lease?: Pick<ReportedAttempt, "started" | "worker">;
  history: ReportedAttempt[];
}

/** What makes an event a repeat of another. */
export function idOf({ source, id }: Sent): string {
  return JSON.stringify([source, id]);
}

/** Keeps all events that it has accepted, unless they are erased. */
export class MemoryChannel {
  qos: Partial<Properties> = {};
  readonly events: Stored[] = [];
  readonly proxies = new Map<string, MemoryProxy>();
  deadLetters: (Stored & { proxy: string; reason: string })[] = [];
  readonly #byId = new Map<string, Stored>();
  readonly #bySubject = new Map<string, Stored>();

  constructor(
    readonly name: string,
    readonly clock: () => number,
  ) {}

  get properties(): Properties {
    return withDefaults(this.qos);
  }

  /** The events that are not erased. */
  get retained(): Stored[] {
    return this.events.filter(({ isErased }) => !isErased);
  }

  /** Removes events, with their dead letters. */
  erase(events: Stored[]): void {
    for (const stored of events) {
      stored.isErased = true;
      this.proxies.forEach((proxy) => proxy.forget(stored.seq));
    }
    this.deadLetters = this.deadLetters.filter(({ seq }) => !this.events[seq - 1].isErased);
  }

  /** The event that still has this one's id. */
  original(sent: Sent): Stored | undefined {
    const first = this.#byId.get(idOf(sent));
    return first && this.clock() - first.acceptedAt < this.properties.dedup_window ? first : undefined;
  }

  /** Lets a cancelled job be enqueued again. */
  freeId({ event, seq }: Stored): void {
    if (this.#byId.get(idOf(event))?.seq === seq) this.#byId.delete(idOf(event));
  }

  /** Stores an event and offers it to the proxies, unless it is a duplicate. */
  accept(sent: Sent): { seq: number; duplicate: boolean } {
    const time = this.clock();
    const first = this.original(sent);
    if (first) return { seq: first.seq, duplicate: true };
    const event = sent.aqtimeoutms ? { ...sent, aqtimeoutms: String(sent.aqtimeoutms) } : sent;
    // The start time is on the real clock, which `advance` does not move.
    const dueAt = time + Math.max(Number(event.aqstartms ?? 0) - wallClock(), 0);
    const accepted_us = 1_000 * (wallClock() + Math.round(time - now()));
    const stored = {
      seq: this.events.length + 1,
      event,
      accepted_us,
      acceptedAt: time,
      dueAt,
      expiresAt: time + Number(event.aqtimeoutms ?? Infinity),
    };
    this.events.push(stored);
    this.#byId.set(idOf(sent), stored);
    if (event.subject && this.qos.keep_last) this.#bySubject.set(event.subject, stored);
    this.proxies.forEach((proxy) => proxy.offer(stored));
    return { seq: stored.seq, duplicate: false };
  }

  /** The events that a new proxy gets. */
  eventsFrom(start?: string): Stored[] {
    // Events wait for the first proxy.
    if (start === undefined) return this.proxies.size > 0 || this.qos.history_events === 0 ? [] : this.events;
    if (start !== "new" && this.qos.history_events === 0) lack("a start in a channel without history");
    if (start === "new" || start === "all") return start === "all" ? this.events : [];
    if (/^\d+$/.test(start)) return this.events.filter(({ seq }) => seq >= Number(start));
    if (/^last:\d+$/.test(start))
      return this.events.filter(({ seq }) => seq > this.events.length - Number(start.slice("last:".length)));
    const agoMs = /^-.*[a-z]$/.test(start) ? readTime(start.slice(1), Infinity) : undefined;
    const since = this.clock() - (agoMs ?? lack(`the start '${start}'`));
    return this.events.filter(({ acceptedAt }) => acceptedAt >= since);
  }

  /** A subject's last event, if its sequence is above `after`. */
  last(subject: string, after: number): Stored | undefined {
    if (!this.qos.keep_last)
      refuse(
        400,
        "bad_request",
        `channel '${this.name}' does not keep the last event of each subject`,
        "give it keep_last",
      );
    const stored = this.#bySubject.get(subject);
    return stored &&
      !stored.isErased &&
      stored.seq > after &&
      this.clock() - stored.acceptedAt < (this.qos.keep_last_age || Infinity)
      ? stored
      : undefined;
  }
}

/** Delivers and retries events. Its leases never end, because their worker cannot crash without it. */
export class MemoryProxy {
  qos: Partial<Properties> = {};
  types: string[] = [];
  /** By sequence. */
  readonly #entries = new Map<number, Entry>();
  #pending: Entry[] = [];
  /** When each key last had a delivery under `rate_limit_per_key`. */
  readonly #servedAt = new Map<unknown, number>();

  constructor(
    readonly name: string,
    private readonly channel: MemoryChannel,
  ) {}

  get properties(): Properties {
    return withDefaults({ ...this.channel.qos, ...this.qos });
  }

  /** Takes an event if it selects its type. */
  offer(stored: Stored): void {
    if (stored.isErased) return;
    if (this.types.length > 0 && !this.types.some((pattern) => matchesType(pattern, stored.event.type))) return;
    const entry: Entry = {
      ...stored,
      state: "waiting",
      deliveries: 0,
      failures: 0,
      attempts: 0,
      reason: "",
      history: [],
    };
    this.#entries.set(entry.seq, entry);
    this.#pending.push(entry);
  }

  /** The attempts that are noted for an event. */
  historyOf(seq: number): ReportedAttempt[] {
    return this.#entries.get(seq)?.history ?? [];
  }

  /** Drops an event that is erased. */
  forget(seq: number): void {
    this.#entries.delete(seq);
    this.#pending = this.#pending.filter((entry) => entry.seq !== seq);
  }

  /** Lets events expire, and returns those that wait or are in flight. */
  pending(): Entry[] {
    const time = this.channel.clock();
    for (const entry of this.#pending) {
      if (entry.state === "waiting" && entry.expiresAt <= time)
        Object.assign(entry, { state: "expired", reason: "The event expired." });
    }
    this.#pending = this.#pending.filter(({ state }) => state === "waiting" || state === "in_flight");
    return this.#pending;
  }

  /** The events that wait for nothing but their time and a worker, in their order. */
  unblocked(time = this.channel.clock()): Entry[] {
    const { order_by_key, order_policy } = this.properties;
    const isByPriority = order_policy === "priority" || (order_policy === "any" && !order_by_key);
    const entries = this.pending().toSorted((a, b) =>
      isByPriority ? (b.event.aqpriority ?? 0) - (a.event.aqpriority ?? 0) : 0,
    );
    // A key belongs to the event that has been delivered, or else to its first that is due.
    const claims = order_by_key
      ? [...entries.filter(({ deliveries }) => deliveries > 0), ...entries.filter(({ dueAt }) => dueAt <= time)]
      : [];
    const holders = new Map(claims.reverse().map((entry) => [entry.event.partitionkey, entry]));
    holders.delete(undefined);
    return entries.filter(
      (entry) => entry.state === "waiting" && (holders.get(entry.event.partitionkey) ?? entry) === entry,
    );
  }

  /** When both an event and the rate of its key allow a delivery. */
  dueAt({ dueAt, event }: Entry): number {
    const servedAt = this.#servedAt.get(event.partitionkey);
    return servedAt === undefined ? dueAt : Math.max(dueAt, servedAt + keyIntervalMs(this.properties));
  }

  /** What has become of an event, if the proxy has taken it. */
  explain(seq: number): { state: string; reason: string } | undefined {
    this.pending();
    const entry = this.#entries.get(seq);
    return entry && { state: entry.state, reason: entry.reason };
  }

  /** Counts the pending events. */
  backlog(): Backlog {
    const pending = this.pending();
    const time = this.channel.clock();
    const leased = pending.filter(({ state }) => state === "in_flight").length;
    const delayed = pending.filter(({ dueAt }) => dueAt > time).length;
    return { ready: pending.length - leased - delayed, leased, delayed };
  }

  /** Leases the next events that are due. */
  pull(max: number, worker?: string): Pulled[] {
    const time = this.channel.clock();
    const hasRate = keyIntervalMs(this.properties) > 0;
    const taken: Entry[] = [];
    for (const entry of this.unblocked(time)) {
      if (taken.length === max) break;
      if (this.dueAt(entry) > time) continue;
      if (hasRate && entry.event.partitionkey) this.#servedAt.set(entry.event.partitionkey, time);
      taken.push(entry);
    }
    return taken.map((entry) => {
      entry.state = "in_flight";
      entry.deliveries++;
      entry.attempts++;
      entry.lease = { started: this.#date(), worker: worker ?? null };
      const { seq, event, accepted_us, deliveries: delivery } = entry;
      return {
        seq,
        event,
        accepted_us,
        token: String(seq),
        delivery,
        maybe_redelivered: delivery > 1,
        body_base64: bodyOf(event).toString("base64"),
      };
    });
  }

  /** Of the jobs with this id, the one with this sequence, or else a pending one, or else the latest. */
  find(id: string | undefined, seq?: number): Entry | undefined {
    const hasId = ({ event }: Entry) => event.id === id;
    const all = [...this.#entries.values()].filter(hasId);
    const pending = this.pending().findLast(hasId);
    return all.find((entry) => entry.seq === seq) ?? pending ?? all.at(-1);
  }

  /** Cancels the jobs with these sequences, the one that an id and a sequence name, or all pending ones with an id. */
  cancel({ seqs, id, seq }: { seqs?: number[]; id?: string; seq?: number }): { seq: number; was: string }[] {
    const pending = this.pending();
    const named = seq ? [this.find(id, seq) ?? []].flat() : pending.filter(({ event }) => event.id === id);
    return (seqs ?? named.map(({ seq }) => seq)).map((seq) => {
      if (!this.channel.events[seq - 1])
        refuse(400, "bad_request", `channel '${this.channel.name}' has no event ${seq}`);
      const entry = pending.find((each) => each.seq === seq);
      if (!entry) return { seq, was: "ended" };
      const was = entry.state === "in_flight" ? "running" : "waiting";
      this.channel.freeId(entry);
      entry.state = "skipped";
      entry.reason = "The job was cancelled.";
      return { seq, was };
    });
  }

  /** The refusal of a token whose job was cancelled or erased. */
  refusalOf(token: string): (Problem & { retryable: boolean }) | undefined {
    const isErased = this.channel.events[Number(token) - 1]?.isErased;
    if (!isErased && this.#entries.get(Number(token))?.state !== "skipped") return undefined;
    return { code: "already_settled", message: `event ${token} is already skipped`, hint: "", retryable: false };
  }

  /** Carries out an action of a settle request. */
  settle(action: string, token: string, { delay_ms = 0, reason = "", back_off = false } = {}): void {
    if (action === "touch" || this.refusalOf(token)) return;
    const entry =
      this.#entries.get(Number(token)) ?? refuse(400, "bad_request", `'${token}' is no token of proxy '${this.name}'`);
    const limit = this.properties.max_deliveries || Infinity;
    if (action === "nack") entry.failures++;
    if (action === "snooze" || action === "release") entry.attempts--;
    entry.state = action === "ack" ? "acked" : "waiting";
    entry.reason = reason;
    entry.dueAt = this.channel.clock() + (back_off ? backOffMs(this.properties, entry.failures) : delay_ms);
    if (action === "give_up") this.#makeDeadLetter(entry, "terminated by consumer");
    if (action === "nack" && entry.failures >= limit) this.#makeDeadLetter(entry, `max deliveries (${limit}) reached`);
    if (action === "nack" || action === "give_up") this.#note(entry, reason);
    if (action === "ack" && entry.failures > 0) this.#note(entry, null);
  }

  #note({ attempts: attempt, state, lease, history }: Entry, error: string | null): void {
    if (!lease || !this.properties.job_history || (attempt > ATTEMPTS_NOTED && state === "waiting")) return;
    history.push({ attempt, proxy: this.name, ...lease, ended: this.#date(), error, recorded: true });
  }

  #date(): string {
    return new Date(wallClock() + this.channel.clock() - now()).toISOString();
  }

  #makeDeadLetter(entry: Entry, cause: string): void {
    entry.state = "dead_lettered";
    entry.reason = entry.reason ? `${cause}: ${entry.reason}` : cause;
    this.channel.deadLetters.push({ ...entry, proxy: this.name });
  }
}
