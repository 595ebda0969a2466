//! Compares the nodes' clocks with the cluster's time, and says which of them is wrong.
//!
//! Only the leader knows the cluster's time: a follower sees it in log entries, and an idle cluster
//! writes none. So all nodes are asked at once.

use std::time::{Duration, Instant};

use crate::types::{Code, NodeId, Rejection, advice};
use crate::wire::admin::{ClockOffset, ClockReport, ClockWarning, Overview};

/// Clocks that differ by more than this disagree. `deploy/monitoring/alerts.yml` has the same number.
const TOLERANCE_MS: u64 = 5_000;
/// An answer that took longer says too little about when its clock was read.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);
/// The cluster's time takes this many times an offset to make up for it.
const SLEW_PARTS: u64 = 10;
/// Waiting for longer than this is no advice.
const WAIT_MAX_MS: u64 = 30 * DAY_MS;
const DAY_MS: u64 = 86_400_000;
const MANUAL: &str = "see docs/operate/clocks.md";

/// The times that one node told, as they were when all were asked.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading {
    wall_ms: i64,
    cluster_ms: Option<i64>,
}

impl Reading {
    /// From an answer that has just arrived. `began` is the same for all nodes, and `sent` is when this
    /// one's request left.
    pub fn new(times: &Overview, began: Instant, sent: Instant) -> Option<Reading> {
        let round_trip = sent.elapsed();
        let late = (sent.duration_since(began) + round_trip / 2).as_millis() as i64;
        let at_start = |ms| i64::try_from(ms).unwrap_or(i64::MAX) - late;
        let (wall_ms, cluster_ms) = (at_start(times.time_ms), times.cluster_time_ms.map(at_start));
        (round_trip <= ROUND_TRIP_MAX).then_some(Reading { wall_ms, cluster_ms })
    }
}

/// The offsets of the nodes, and what they mean.
pub(super) fn report(readings: &[(NodeId, Reading)]) -> ClockReport {
    let mut report = ClockReport::default();
    // A deposed leader may not know it yet, and its time is the earlier one.
    let times = readings.iter().filter_map(|(node, reading)| Some((reading.cluster_ms?, *node)));
    let Some((cluster_ms, leader)) = times.max() else { return report };
    for (node, reading) in readings {
        report.offsets.push(ClockOffset::new(*node, reading.wall_ms.saturating_sub(cluster_ms)));
    }
    report.warnings = warnings(&report.offsets, leader);
    report
}

/// Clocks on which most nodes agree are taken to be right. If there are none, the cluster's time is.
fn warnings(offsets: &[ClockOffset], leader: NodeId) -> Vec<ClockWarning> {
    let mut sorted: Vec<i64> = offsets.iter().map(|clock| clock.offset_ms).collect();
    sorted.sort_unstable();
    let Some(&median) = sorted.get(sorted.len() / 2) else { return Vec::new() };
    let agrees = |clock: &ClockOffset, with: i64| clock.offset_ms.abs_diff(with) <= TOLERANCE_MS;
    let most: Vec<_> = offsets.iter().filter(|c| agrees(c, median)).map(|c| c.node).collect();
    let (right, named) = match 2 * most.len() > offsets.len() {
        true => (median, clocks_of(&most)),
        false => (0, "the cluster's time".to_string()),
    };
    let of_cluster = (right.unsigned_abs() > TOLERANCE_MS).then(|| {
        let message = format!("the cluster's time is {} {named}", apart(right.saturating_neg()));
        warning(None, message, cluster_hint(right))
    });
    let of_nodes = offsets.iter().filter(|clock| !agrees(clock, right)).map(|clock| {
        let (node, apart) = (clock.node, apart(clock.offset_ms.saturating_sub(right)));
        let hint = match node == leader {
            true => {
                concat!("it is the leader, so the cluster's time drifts towards it by 6 minutes an hour; \
                 set that clock, or run ", advice!(cluster_transfer))
            }
            false => "set that clock before the node becomes the leader",
        };
        warning(Some(node), format!("the clock of node {node} is {apart} {named}"), hint.into())
    });
    of_cluster.into_iter().chain(of_nodes).collect()
}

/// The median of the offsets. Refused where one wrong clock could decide it.
pub(crate) fn median_offset_ms(offsets: &[ClockOffset], members: usize) -> Result<i64, Rejection> {
    let mut sorted: Vec<i64> = offsets.iter().map(|clock| clock.offset_ms).collect();
    sorted.sort_unstable();
    let count = sorted.len();
    if count <= members / 2 {
        let message = format!("only {count} of {members} nodes told their time within a second");
        return Err(Rejection::new(Code::NotAllowed, message)
            .hint("start the nodes that are down, and try again"));
    }
    let median = sorted[(count - 1) / 2];
    let gap_ms = median.abs_diff(sorted[count / 2]);
    if gap_ms > TOLERANCE_MS {
        let message =
            format!("half of the clocks are {} or more ahead of the others", span(gap_ms));
        return Err(Rejection::new(Code::NotAllowed, message)
            .hint(concat!(advice!(status), " shows the clocks; set those that are wrong")));
    }
    Ok(median)
}

fn cluster_hint(offset_ms: i64) -> String {
    let wait_ms = offset_ms.unsigned_abs().saturating_mul(SLEW_PARTS);
    let (effect, remedy) = if offset_ms > 0 {
        let remedy =
            concat!(advice!(cluster_set_time), " or a change of leader sets the cluster's time");
        ("late", remedy.to_string())
    } else if wait_ms <= WAIT_MAX_MS {
        let wait = span(wait_ms);
        (
            "early",
            format!("run {}, or the time is right in {wait} by itself", advice!(cluster_set_time)),
        )
    } else {
        ("early", concat!("run ", advice!(cluster_set_time)).to_string())
    };
    format!(
        "start and stop times of events pass that much too {effect}, and setting the time does not \
         change that for the events that wait now. Set any clock that is wrong. If none is, \
         {remedy}; {MANUAL}"
    )
}

fn warning(node: Option<NodeId>, message: String, hint: String) -> ClockWarning {
    let mut warning = ClockWarning::default();
    (warning.node, warning.message, warning.hint) = (node, message, hint);
    warning
}

fn clocks_of(nodes: &[NodeId]) -> String {
    let mut ids: Vec<_> = nodes.iter().map(NodeId::to_string).collect();
    match (ids.pop().unwrap_or_default(), ids.join(", ")) {
        (only, others) if others.is_empty() => format!("the clock of node {only}"),
        (last, others) => format!("the clocks of nodes {others} and {last}"),
    }
}

fn apart(ms: i64) -> String {
    format!("{} {}", span(ms.unsigned_abs()), if ms > 0 { "ahead of" } else { "behind" })
}

/// A duration, rounded to the largest unit of which it has two.
fn span(ms: u64) -> String {
    let units = [("days", DAY_MS), ("hours", 3_600_000), ("minutes", 60_000)];
    let fits = |(_, size): &(&str, u64)| ms >= 2 * size - size / 20;
    let (unit, size) = units.into_iter().find(fits).unwrap_or(("seconds", 1_000));
    format!("{} {unit}", ms.saturating_add(size / 2) / size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warnings_say_what_is_wrong() {
        const HOUR: i64 = 3_600_000;
        // The offsets of nodes 1, 2 and so on. Node 1 leads.
        let cases: [(&[i64], &[&[&str]]); 10] = [
            (&[0, 4_000, -900], &[]),
            (
                &[3_000 - 2 * HOUR],
                &[&["time is 2 hours ahead of the clock of node 1", "in 20 hours"]],
            ),
            (&[-HOUR, -HOUR, 9 - HOUR], &[&["60 minutes ahead of the clocks of nodes 1, 2 and 3"]]),
            (&[-8_760 * HOUR], &[&["365 days ahead", "set-time"]]),
            (&[7_000, 7_000], &[&["time is 7 seconds behind", "too late", "a change of leader"]]),
            (
                &[0, 0, -3 * HOUR],
                &[&["node 3 is 3 hours behind the clocks of nodes 1 and 2", "before"]],
            ),
            (
                &[2 * HOUR, -HOUR, -HOUR],
                &[
                    &["ahead of the clocks of nodes 2 and 3"],
                    &["node 1 is 3 hours ahead", "it is the leader"],
                ],
            ),
            (&[0, 9_000], &[&["node 2 is 9 seconds ahead of the cluster's time"]]),
            (&[i64::MIN, i64::MAX], &[&["node 1", "behind"], &["node 2", "ahead"]]),
            (&[i64::MIN], &[&["set-time"]]),
        ];
        for (offsets, wanted) in cases {
            let clocks = (1..).zip(offsets).map(|(id, ms)| ClockOffset::new(NodeId(id), *ms));
            let found = warnings(&clocks.collect::<Vec<_>>(), NodeId(1));
            assert_eq!(found.len(), wanted.len(), "{offsets:?}: {found:?}");
            for (ClockWarning { message, hint, .. }, parts) in found.iter().zip(wanted) {
                let text = format!("{message}: {hint}");
                assert!(parts.iter().all(|part| text.contains(part)), "{offsets:?}: {text}");
            }
        }
    }

    #[test]
    fn the_median_needs_a_majority_and_no_tie() {
        for (offsets, members, median) in [
            (&[7][..], 1, Some(7)),
            (&[-90_000, 8, 7], 3, Some(7)),
            (&[8, 7], 3, Some(7)),
            (&[-90_000, 7], 3, None),
            (&[7], 3, None),
            (&[], 1, None),
        ] {
            let clocks: Vec<_> =
                offsets.iter().map(|ms| ClockOffset::new(NodeId(1), *ms)).collect();
            assert_eq!(median_offset_ms(&clocks, members).ok(), median, "{offsets:?}");
        }
    }
}
