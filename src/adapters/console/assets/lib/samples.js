// The recent history of rates and backlog, made from counters that are read again and again.

export const HISTORY_MS = 5 * 60_000;
/** Readings that are further apart leave a gap in the graphs. */
export const GAP_MS = 5000;
/** A rate is the mean over at least this time, so that batches do not show as spikes. */
const RATE_MS = 2500;

export class Samples {
  /** `{time, pending, accepted, acked}`, oldest first. The last two are per second, or null. */
  points = [];
  #readings = [];

  /** Counters of different nodes are not compared: those of best-effort channels begin again. */
  add({ accepted, acked, pending }, node) {
    const time = Date.now();
    const last = this.#readings.at(-1);
    if (last?.node !== node || time - last.time > GAP_MS) this.#readings = [];
    while (this.#readings.length > 1 && time - this.#readings[1].time >= RATE_MS) {
      this.#readings.shift();
    }
    const base = this.#readings[0];
    this.#readings.push({ time, node, accepted, acked });

    // A counter falls when a channel or a proxy is deleted.
    const perSecond = (now, then) => (Math.max(now - then, 0) * 1000) / (time - base.time);
    const hasRate = base !== undefined && time > base.time;
    this.points = this.points.filter((point) => time - point.time <= HISTORY_MS);
    this.points.push({
      time,
      pending,
      accepted: hasRate ? perSecond(accepted, base.accepted) : null,
      acked: hasRate ? perSecond(acked, base.acked) : null,
    });
  }

  /** The latest value of a series, or null if there is no recent one. */
  latest(series) {
    const point = this.points.at(-1);
    return point && Date.now() - point.time <= GAP_MS ? point[series] : null;
  }
}
