//! Figures that only one benchmark reports. Their JSON is flattened into the common figures.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::support::output;

/// Disk space counts as reclaimed when every node uses less than this.
pub const RECLAIMED_BYTES: u64 = 200_000_000;

/// The figures of `bench backlog`.
#[derive(Debug, Default, Serialize)]
pub struct Backlog {
    /// Events per second published while each tenth of the backlog was built.
    pub publish_rates: Vec<f64>,
    /// From the start of a killed leader's process until it served again, and until it had caught
    /// up.
    pub ready_ms: u64,
    pub caught_up_ms: u64,
    pub drain_rate: f64,
    /// Events that the consumer has not settled, on purpose.
    pub left_over: u64,
    /// Size of each node's data directory, with the full backlog and at the end.
    pub disk_full_bytes: BTreeMap<u64, u64>,
    pub disk_left_bytes: BTreeMap<u64, u64>,
    /// From the last settlement until every node used less than 200 MB; absent if it never did.
    pub reclaim_s: Option<f64>,
}

impl Backlog {
    /// The figures as lines of text.
    pub fn lines(&self) -> Vec<String> {
        let rates: Vec<_> = self.publish_rates.iter().map(|r| output::count(*r as u64)).collect();
        let sizes = |sizes: &BTreeMap<u64, u64>| {
            sizes.values().map(|b| output::bytes(*b)).collect::<Vec<_>>().join(", ")
        };
        let reclaimed = match self.reclaim_s {
            Some(seconds) => format!("after {seconds:.1} s"),
            None => "never".into(),
        };
        vec![
            format!("publish   {} events/s, tenth by tenth", rates.join(", ")),
            restart_line(self.ready_ms, self.caught_up_ms),
            format!(
                "drain     {} events/s; {} left over",
                output::count(self.drain_rate as u64),
                output::count(self.left_over)
            ),
            format!(
                "on disk   {} with the backlog; {} in the end, below {} {reclaimed}",
                sizes(&self.disk_full_bytes),
                sizes(&self.disk_left_bytes),
                output::bytes(RECLAIMED_BYTES)
            ),
        ]
    }
}

/// The figures of `bench catch-up`. The common latencies are those during the catch-up.
#[derive(Debug, Default, Serialize)]
pub struct CatchUp {
    /// Pending events, most of which the returning node lacks.
    pub pending: u64,
    /// Events per second published meanwhile.
    pub publish_rate: u64,
    /// From the start of the node's process until it had installed a snapshot, and until it had
    /// caught up.
    pub snapshot_s: f64,
    pub caught_up_s: f64,
    pub snapshots: u64,
    pub sent_bytes: u64,
    pub before_p50_ms: f64,
    pub before_p99_ms: f64,
    pub after_p50_ms: f64,
    pub after_p99_ms: f64,
    /// p99 during the catch-up over p99 before.
    pub p99_ratio: f64,
}

impl CatchUp {
    /// The figures as lines of text.
    pub fn lines(&self) -> Vec<String> {
        vec![
            format!(
                "catch-up  snapshot after {:.2} s, caught up after {:.2} s; {} sent in {} snapshot(s)",
                self.snapshot_s,
                self.caught_up_s,
                output::bytes(self.sent_bytes),
                self.snapshots
            ),
            format!(
                "publish   {} events/s: p50/p99 {:.2}/{:.2} ms before, {:.2}/{:.2} ms after; p99 \
                 during it is {:.2} times that before",
                output::count(self.publish_rate),
                self.before_p50_ms,
                self.before_p99_ms,
                self.after_p50_ms,
                self.after_p99_ms,
                self.p99_ratio
            ),
        ]
    }
}

/// The figures of `bench history`. The common ones are those of publishing the history.
#[derive(Debug, Default, Serialize)]
pub struct History {
    /// Events per second published in batches, and singly.
    pub batch_rate: f64,
    pub single_rate: f64,
    /// Resident memory of the largest node: with half of the history, with all, and after the replay.
    pub memory_half_bytes: u64,
    pub memory_end_bytes: u64,
    pub memory_replayed_bytes: u64,
    /// The growth of that memory for each event of the second half. Noise can make it negative.
    pub bytes_per_further_event: f64,
    /// The largest snapshot file with the whole history; 0 if no node has taken a snapshot.
    pub snapshot_bytes: u64,
    /// As in [`Backlog`].
    pub ready_ms: u64,
    pub caught_up_ms: u64,
    pub replay_rate: f64,
    /// The publish latency of another channel before and during the replay, and their ratio.
    pub before_p99_ms: f64,
    pub during_p99_ms: f64,
    pub p99_ratio: f64,
}

impl History {
    /// The figures as lines of text.
    pub fn lines(&self) -> Vec<String> {
        let rate = |rate: f64| output::count(rate as u64);
        vec![
            format!(
                "publish   {} events/s in batches, {} singly",
                rate(self.batch_rate),
                rate(self.single_rate)
            ),
            format!(
                "resident  {} at half, {} at the end: {:.2} bytes for each further event; {} after \
                 the replay",
                output::bytes(self.memory_half_bytes),
                output::bytes(self.memory_end_bytes),
                self.bytes_per_further_event,
                output::bytes(self.memory_replayed_bytes)
            ),
            match self.snapshot_bytes {
                0 => "snapshot  none was taken".into(),
                bytes => format!("snapshot  {}", output::bytes(bytes)),
            },
            restart_line(self.ready_ms, self.caught_up_ms),
            format!("replay    {} events/s", rate(self.replay_rate)),
            format!(
                "others    publish p99 {:.2} ms before the replay, {:.2} ms during it: {:.2} times",
                self.before_p99_ms, self.during_p99_ms, self.p99_ratio
            ),
        ]
    }
}

fn restart_line(ready_ms: u64, caught_up_ms: u64) -> String {
    format!(
        "restart   of the killed leader: ready after {ready_ms} ms, caught up after {caught_up_ms} ms"
    )
}

/// The figures of `bench channels`.
#[derive(Debug, Default, Serialize)]
pub struct Idle {
    /// Resident bytes per channel, on the node that grew most.
    pub channel_bytes: u64,
    /// Processor time of the busiest node while nothing happened, in percent of one processor.
    pub idle_cpu_pct: f64,
}

impl Idle {
    /// The figures as lines of text.
    pub fn lines(&self) -> Vec<String> {
        vec![
            format!("memory    {} for each channel and node", output::bytes(self.channel_bytes)),
            format!("idle      {:.1} % of a processor, the busiest node", self.idle_cpu_pct),
        ]
    }
}
