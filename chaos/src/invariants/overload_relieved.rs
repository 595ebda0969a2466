//! A leader that a fault slows down is replaced exactly once, and the median latency of publishes
//! returns to at most twice the normal. Checked only if the rules set a time, for the first fault.
//!
//! The normal latency is that before the fault. The later one is that of the events published in the
//! last [`WINDOW`] of the time; one that is never accepted counts as infinitely slow.

use std::collections::BTreeMap;
use std::ops::Range;

use super::rules::micros;
use super::{Invariant, Rules};
use crate::history::{EventId, Outcome, Phase, Record, Stage, What};

/// The time over which a latency during the fault is measured, in microseconds.
const WINDOW: u64 = 5_000_000;
/// An earlier change of leader is an election by timeout, which proves nothing about handovers.
const HANDOVER_AFTER: u64 = 8_000_000;

#[derive(Default)]
pub(super) struct OverloadRelieved {
    within: Option<u64>,
    /// When the phase of faults began.
    started: u64,
    /// When the fault began, and the nodes that it hit.
    fault: Option<(u64, Vec<u64>)>,
    /// When each event was published, and its latency once it is accepted.
    events: BTreeMap<EventId, (u64, Option<u64>)>,
    /// The highest term that was seen served.
    term: u64,
    /// The leaders elected since the fault began, each with the time since then.
    successors: Vec<(u64, u64)>,
}

impl OverloadRelieved {
    pub fn new(rules: &Rules) -> OverloadRelieved {
        OverloadRelieved { within: rules.relieved_within.map(micros), ..Default::default() }
    }

    /// The median latency of the events published in this time.
    fn median(&self, time: Range<u64>) -> Option<u64> {
        let events = self.events.values().filter(|(at, _)| time.contains(at));
        let mut latencies: Vec<u64> = events.map(|(_, took)| took.unwrap_or(u64::MAX)).collect();
        latencies.sort_unstable();
        latencies.get(latencies.len() / 2).copied()
    }

    /// The latencies before the fault, at its beginning, and at the time limit.
    fn latencies(&self) -> Option<[Option<u64>; 3]> {
        let began = self.fault.as_ref()?.0;
        let limit = began + self.within?;
        let times =
            [self.started..began, began..began + WINDOW, limit.saturating_sub(WINDOW)..limit];
        Some(times.map(|time| self.median(time)))
    }
}

impl Invariant for OverloadRelieved {
    fn name(&self) -> &'static str {
        "overload-relieved"
    }

    fn judges(&self, what: &What) -> bool {
        self.within.is_some() && matches!(what, What::Fault { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        match &record.what {
            _ if self.within.is_none() => {}
            What::Phase { phase: Phase::Faults } => self.started = record.at,
            What::Fault { targets, stage: Stage::Begin, .. } => {
                self.fault.get_or_insert((record.at, targets.clone()));
            }
            What::Publish { event, .. } => {
                self.events.entry(*event).or_insert((record.at, None));
            }
            What::Published { event, outcome: Outcome::Ok(_) } => {
                if let Some((at, took)) = self.events.get_mut(event) {
                    took.get_or_insert(record.at.saturating_sub(*at));
                }
            }
            What::Node { node, view } if view.tenure.is_some() && view.term > self.term => {
                self.term = view.term;
                if let Some((began, _)) = &self.fault {
                    self.successors.push((*node, record.at.saturating_sub(*began)));
                }
                if let [.., (before, _), _] = self.successors[..] {
                    return Err(format!("leadership moved again, from node {before} to {node}"));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn finish(&mut self, drained: bool) -> Vec<String> {
        // A run that broke off may not have reached the time limit.
        let (Some((_, slow)), Some(within), true) = (&self.fault, self.within, drained) else {
            return Vec::new();
        };
        let mut objections = Vec::new();
        let seconds = within / 1_000_000;
        if !self.successors.iter().any(|(node, after)| !slow.contains(node) && *after <= within) {
            objections.push(format!("the overloaded leader was not replaced within {seconds} s"));
        }
        match self.latencies() {
            Some([Some(normal), _, Some(later)]) if later <= normal.saturating_mul(2) => {}
            Some([Some(normal), _, Some(later)]) if later < u64::MAX => objections.push(format!(
                "after {seconds} s a publish takes {later} µs, and normally {normal} µs"
            )),
            _ => objections.push(format!("few publishes before the fault or after {seconds} s")),
        }
        objections
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        let names = ["latency_normal_us", "latency_overloaded_us", "latency_relieved_us"];
        let latencies = names.into_iter().zip(self.latencies().unwrap_or_default());
        let after = self.successors.first().map(|(_, after)| *after);
        let handover = [
            ("replaced_after_ms", after.map(|after| after / 1000)),
            ("overloads_handed_over", after.map(|after| u64::from(after >= HANDOVER_AFTER))),
        ];
        let known = |(name, figure): (_, Option<u64>)| Some((name, figure?));
        latencies.chain(handover).filter_map(known).filter(|(_, n)| *n < u64::MAX).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::invariants::testing::*;

    fn judge() -> OverloadRelieved {
        let relieved_within = Some(Duration::from_secs(30));
        OverloadRelieved::new(&Rules { relieved_within, ..Rules::default() })
    }

    /// Node 1 leads, and a publish takes 10 ms. After the fault these nodes are elected, and 27 s
    /// after it event 2 is published.
    fn run(successors: &[u64]) -> HistoryBuilder {
        let story = story().phase(Phase::Faults).leads(1, 1).publish(1).wait(10).published(1, 1);
        let story = story.fault(Stage::Begin).wait(11_000).leads(1, 1);
        let story = successors.iter().zip(2..).fold(story, |s, (node, term)| s.leads(*node, term));
        story.wait(16_000).publish(2)
    }

    #[test]
    fn catches_a_leader_that_stays_or_flaps_and_latency_that_stays_high() {
        let took = |successors, ms| run(successors).wait(ms).published(2, 2);
        holds(judge(), took(&[2], 20));
        catches(judge(), took(&[2], 21), "takes 21001 µs, and normally 10001 µs");
        catches(judge(), run(&[2]), "few publishes");
        catches(judge(), took(&[], 10), "was not replaced within 30 s");
        catches(judge(), took(&[1], 10), "was not replaced");
        catches(judge(), took(&[2, 3], 10), "moved again, from node 2 to 3");
    }
}
