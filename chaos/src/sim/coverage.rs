//! The coverage that a batch of seeds must reach for a pass to be meaningful.
//!
//! Seeds are independent, so a batch can miss a rare path by chance, and twice as many seeds miss it
//! with the square of that probability. A batch of under [`EVERY_PATH_SEEDS`] may therefore miss one
//! path. It may not miss two, or a common one: that points to a defect of the simulation.

use crate::verdict::Coverage;

/// The coverage required of a batch of seeds.
pub struct Needed {
    /// The number of seeds that should reach all of the coverage, but for one rare path.
    pub enough_seeds: u64,
    pub everything: &'static [&'static str],
    /// Counts of seeds, which one seed in so many must add to.
    pub shares: &'static [(&'static str, u64)],
}

/// A batch of this many seeds must reach every path: twice the default batch.
pub const EVERY_PATH_SEEDS: u64 = 200;

/// For single clusters.
pub const OF_CLUSTERS: Needed =
    Needed { enough_seeds: 100, everything: MUST_HAPPEN, shares: &[(ON_TRUE_TIME, 4)] };

/// The seeds whose stamps were judged closely. About half have a clock that is too wrong for that.
const ON_TRUE_TIME: &str = "runs_on_true_time";

/// For several clusters and their bridges.
pub const OF_WORLDS: Needed = Needed {
    enough_seeds: 50,
    everything: &[
        "accepted_answers",
        "deliveries",
        "fault:kill",
        "fault:power-cut",
        "fault:power-cut-midway",
        "fault:power-cut-at-removal",
        "fault:restart",
        "fault:partition",
        "fault:slow-disk",
        "fault:clock-jump",
        "fault:transfer",
        "fault:link-cut",
        "fault:bridge-paused",
        "fault:proxy-lost",
        "fault:leader-hung",
        "fault:link-narrow",
        "fault:bridge-changed",
        "snapshots_received",
        "crossed_again",
        "unique_superseded",
        "unique_lasts_crossed",
        "journals_recovered",
    ],
    shares: &[],
};

const MUST_HAPPEN: &[&str] = &[
    "accepted_answers",
    "deliveries",
    "deliveries_marked",
    "settled",
    "statuses",
    "duplicate_answers",
    "lanes_resumed",
    "judged_expired",
    "judged_discarded",
    "redefined",
    "suspensions",
    "filters_passed",
    "filtered",
    "filter_dead_letters",
    "filter_errors_delivered",
    "filter_edits",
    "filter_edits_unknown",
    "filter_edits_before_failover",
    "settlements_joined",
    "thin_chunks",
    "states_with_sealed_pages",
    "pages_loaded",
    "delayed_pages_sealed_in_faults",
    "delayed_pages_loaded_in_faults",
    "records_judged",
    "key_jobs_side_by_side",
    "key_jobs_batched",
    "key_jobs_paced",
    "start_delays",
    "letters_diverted",
    "dues_not_early",
    "dues_not_late",
    "schedule_times_judged",
    "calm_seconds_fired",
    "acks_on_disks",
    "journals_recovered",
    "quota_refused:channel_full",
    "quota_refused:overloaded",
    "quota_bytes_judged",
    "quota_rates_judged",
    "quota_counts_refused",
    "holders",
    "pipeline_results",
    "transactions_too_late",
    "seconds_fired",
    "seconds_missed",
    "subjects_read",
    "unique_done",
    "unique_duplicates",
    "unique_replaced",
    "unique_superseded",
    "unique_cancelled",
    "unique_cancelled_pending",
    "unique_dead_letters",
    "unique_successors",
    "unique_overlaps",
    "cancelled_waiting",
    "cancelled_delayed",
    "cancelled_retrying",
    "cancelled_running",
    "cancelled_too_late",
    "cancellations_repeated",
    "failures_reported",
    "failures_inherited",
    "silent_attempts_reported",
    "successes_reported",
    "orders_kept_for_the_first_proxy",
    "orders_filtered",
    "orders_rejected",
    "orders_unjudged",
    "reused_ids_refused",
    "versions_accepted",
    "versions_begun_anew",
    "version_conflicts",
    "keys_read",
    "keys_erased",
    "erasures_repeated",
    "letters_replayed",
    "letters_replayed_to_all",
    "events_replayed_twice",
    "keys_read_after_replays",
    "versions_accepted_after_replays",
    "replays_passed_by_later_proxies",
    "replays_passed_by_subscribers",
    "expecting_publishes_repeated",
    "rivals_for_ids_refused",
    "jobs_outliving_a_leader",
    "late_verdicts_judged",
    "consumers_vanished",
    "fault:kill",
    "fault:power-cut",
    "fault:power-cut-midway",
    "fault:power-cut-at-removal",
    "fault:restart",
    "fault:partition",
    "fault:one-way-partition",
    "fault:partial-partition",
    "fault:bridge-partition",
    "fault:ring-partition",
    "fault:clients-cut-off",
    "fault:stall-large",
    "stalled_leaders_replaced",
    "fault:storm",
    "fault:bad-link",
    "fault:slow-disk",
    "fault:failing-sync",
    "fault:full-disk",
    "waited_for_room",
    "fault:clock-jump",
    "slow_disks",
    "long_links",
    "bits_flipped",
    "logs_lost",
    "quarantined",
    "replaced",
    "mended",
    "rotted",
    "transferred",
    "joined",
    "snapshots_received",
    "removed",
];

/// Coverage that even a single seed must reach.
const ALWAYS: &[&str] = &["accepted_answers", "deliveries"];

/// Paths that no batch of [`Needed::enough_seeds`] misses by chance. All others count as rare.
const COMMON: &[&str] = &[
    "accepted_answers",
    "deliveries",
    "settled",
    "statuses",
    ON_TRUE_TIME,
    "fault:kill",
    "fault:power-cut",
    "fault:restart",
    "fault:partition",
];

impl Needed {
    /// The required coverage that `seeds` seeds did not reach.
    pub fn missed(&self, coverage: &Coverage, seeds: u64) -> Vec<&'static str> {
        match self.excused(coverage, seeds) {
            Some(_) => Vec::new(),
            None => self.absent(coverage, seeds),
        }
    }

    /// The one rare path that `seeds` seeds did not reach, if they may pass without it.
    pub fn excused(&self, coverage: &Coverage, seeds: u64) -> Option<&'static str> {
        match self.absent(coverage, seeds)[..] {
            [path] if seeds < EVERY_PATH_SEEDS && !COMMON.contains(&path) => Some(path),
            _ => None,
        }
    }

    fn absent(&self, coverage: &Coverage, seeds: u64) -> Vec<&'static str> {
        let needed = if seeds < self.enough_seeds { ALWAYS } else { self.everything };
        let absent = needed.iter().filter(|key| !coverage.contains_key(**key));
        let is_too_rare = |(key, one_in): &&(&str, u64)| {
            seeds >= self.enough_seeds && coverage.get(*key).unwrap_or(&0) * one_in < seeds
        };
        absent.chain(self.shares.iter().filter(is_too_rare).map(|(key, _)| key)).copied().collect()
    }
}

/// In a line: how much was published, delivered and filtered, and how often which fault began.
pub fn described(coverage: &Coverage) -> String {
    let (faults, rest): (Vec<_>, Vec<_>) =
        coverage.iter().partition(|(key, _)| key.starts_with("fault:"));
    let of = |key: &str| rest.iter().find(|(name, _)| *name == key).map_or(0, |(_, count)| **count);
    let begun: u64 = faults.iter().map(|(_, count)| **count).sum();
    let all = [
        "accepted_answers",
        "deliveries",
        "deliveries_marked",
        "filtered",
        "filter_edits",
        "quarantined",
    ];
    let counts: Vec<String> = all.iter().map(|key| format!("{} {key}", of(key))).collect();
    format!("{}, {begun} faults of {} kinds", counts.join(", "), faults.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_never_happened_is_named() {
        let mut coverage: Coverage = MUST_HAPPEN.iter().map(|key| (key.to_string(), 2)).collect();
        let missed = |coverage: &Coverage, seeds| OF_CLUSTERS.missed(coverage, seeds);
        coverage.insert(ON_TRUE_TIME.into(), 24);
        assert_eq!(missed(&coverage, 100), [ON_TRUE_TIME]);
        coverage.insert(ON_TRUE_TIME.into(), 25);
        assert!(missed(&coverage, 100).is_empty());
        coverage.remove("fault:kill");
        assert_eq!(missed(&coverage, 100), ["fault:kill"]);
        assert!(missed(&coverage, 1).is_empty());
        assert_eq!(missed(&Coverage::new(), 1), ALWAYS);
        let text = described(&coverage);
        assert!(
            text.starts_with("2 accepted_answers") && text.contains("faults of 17 kinds"),
            "{text}"
        );
    }
}
