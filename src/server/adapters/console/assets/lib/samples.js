// The last hour of rates and backlog: the leader's record, and then counters that are read again and again.

import { api } from "./api.js";

export const HISTORY_MS = 3_600_000;
/** Readings that are further apart leave a gap in the graphs. */
export const GAP_MS = 5000;
/** The same for the leader's samples, which are 20 s apart. */
const RECORDED_GAP_MS = 30_000;
/** After this time, the page's own points give way to the leader's. */
const OWN_MS = 5 * 60_000;
const RELOAD_MS = 60_000;
/** A rate is the mean over at least this time, so that batches do not show as spikes. */
const RATE_MS = 2500;

/** Turns counters into rates. */
export class Rates {
  #readings = [];

  constructor(meanMs = RATE_MS) {
    this.meanMs = meanMs;
  }

  /**
   * Each counter's rise per second, or null. Counters of different nodes are not compared, because
   * some begin again under a new leader.
   */
  add(counters, node) {
    const time = Date.now();
    const last = this.#readings.at(-1);
    if (last?.node !== node || time - last.time > GAP_MS) this.#readings = [];
    while (this.#readings.length > 1 && time - this.#readings[1].time >= this.meanMs) {
      this.#readings.shift();
    }
    const base = this.#readings[0];
    this.#readings.push({ time, node, counters });

    function perSecond(name) {
      if (base?.counters[name] === undefined || time <= base.time) return null;
      // A counter falls when a channel or a proxy is deleted.
      return (Math.max(counters[name] - base.counters[name], 0) * 1000) / (time - base.time);
    }
    return Object.fromEntries(Object.keys(counters).map((name) => [name, perSecond(name)]));
  }
}

/** The points of one channel, or of all. */
export class Samples {
  #rates = new Rates();
  #own = [];
  #recorded = [];
  #loadedAt = 0;

  constructor(channel) {
    this.channel = channel;
  }

  /**
   * `{time, pending, accepted, acked, gapMs}`, oldest first. The rates are per second, or null. A line
   * joins points that are at most `gapMs` apart.
   */
  get points() {
    const isCovered = ({ time }) => this.#own.some((own) => Math.abs(own.time - time) < GAP_MS);
    const recorded = this.#recorded.filter((point) => !isCovered(point));
    const all = [...recorded, ...this.#own].filter(({ time }) => Date.now() - time <= HISTORY_MS);
    return all.sort((a, b) => a.time - b.time);
  }

  add({ accepted, acked, pending }, node) {
    const time = Date.now();
    this.#own = this.#own.filter((point) => time - point.time <= OWN_MS);
    this.#own.push({ time, pending, gapMs: GAP_MS, ...this.#rates.add({ accepted, acked }, node) });
    if (time - this.#loadedAt > RELOAD_MS) this.#load();
  }

  async #load() {
    this.#loadedAt = Date.now();
    const query = { max: 0, last_hour: true, last_hour_of: this.channel };
    const answer = await api.get("overview", query, { signal: null }).catch(() => null);
    if (!answer?.last_hour) return;
    this.#recorded = answer.last_hour.map((sample) => ({
      time: Date.now() - sample.age_ms,
      pending: sample.pending,
      accepted: sample.accepted_per_min / 60,
      acked: sample.acked_per_min / 60,
      gapMs: RECORDED_GAP_MS,
    }));
  }

  /** The latest value of a series, or null if there is no recent one. */
  latest(series) {
    const point = this.#own.at(-1);
    return point && Date.now() - point.time <= GAP_MS ? point[series] : null;
  }
}
