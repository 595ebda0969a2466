//! A leader that dies, falls silent or hands over is replaced in time. Judged where the rules name a time,
//! of faults that come one after the other.
//!
//! What counts is the longest time without any acknowledgement, from a fault's beginning to the first one after
//! its end. A busy machine makes some late, so most of each kind must be.

use std::collections::BTreeMap;

use super::{Invariant, Rules};
use crate::history::{Outcome, Record, Stage, What};

#[derive(Default)]
pub(super) struct ReplacedInTime {
    ms_max: Option<u64>,
    /// The name of the fault that is timed, and its stage.
    fault: Option<(String, Stage)>,
    /// Since when nothing was acknowledged in it.
    since: u64,
    /// The longest gap of each fault, by name.
    gaps_ms: BTreeMap<String, Vec<u64>>,
}

impl ReplacedInTime {
    pub fn new(rules: &Rules) -> ReplacedInTime {
        ReplacedInTime { ms_max: rules.failover_ms_max, ..ReplacedInTime::default() }
    }
}

impl Invariant for ReplacedInTime {
    fn name(&self) -> &'static str {
        "replaced-in-time"
    }

    fn judges(&self, what: &What) -> bool {
        self.ms_max.is_some() && matches!(what, What::Fault { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let gaps = self.fault.as_ref().and_then(|(name, _)| self.gaps_ms.get_mut(name));
        if let Some(longest) = gaps.and_then(|gaps| gaps.last_mut()) {
            *longest = (*longest).max(record.at.saturating_sub(self.since) / 1000);
        }
        match &record.what {
            What::Fault { fault, stage, .. } if self.ms_max.is_some() => {
                if *stage == Stage::Begin {
                    self.gaps_ms.entry(fault.clone()).or_default().push(0);
                    self.since = record.at;
                }
                self.fault = Some((fault.clone(), *stage));
            }
            What::Published { outcome: Outcome::Ok(_), .. } => {
                self.since = record.at;
                self.fault.take_if(|(_, stage)| *stage == Stage::End);
            }
            // Suppliers stop when the faults are over.
            What::Phase { .. } => self.fault = None,
            _ => {}
        }
        Ok(())
    }

    fn finish(&mut self, _: bool) -> Vec<String> {
        let Some(most) = self.ms_max else { return Vec::new() };
        let objection = |(name, gaps): (&String, &Vec<u64>)| {
            let late = gaps.iter().filter(|ms| **ms > most).count();
            (late > gaps.len() / 2)
                .then(|| format!("failovers by {name} took more than {most} ms: {gaps:?}"))
        };
        self.gaps_ms.iter().filter_map(objection).collect()
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        self.gaps_ms
            .values()
            .flatten()
            .max()
            .map(|ms| ("longest_gap_ms", *ms))
            .into_iter()
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    /// One answer is on its way when each fault begins; the next comes so much later, after its end.
    fn gaps(faults: &[(&str, u64)]) -> Story {
        faults.iter().fold(story(), |story, (name, ms)| {
            let fault = |stage| What::Fault {
                fault: name.to_string(),
                targets: vec![1],
                stage,
                detail: String::new(),
            };
            let story = story.wait(5_000).then(fault(Stage::Begin)).published(1, 1);
            story.wait(ms / 2).then(fault(Stage::End)).wait(ms / 2).published(2, 2)
        })
    }

    #[test]
    fn catches_a_kind_of_fault_that_mostly_takes_too_long() {
        let judge =
            || ReplacedInTime::new(&Rules { failover_ms_max: Some(300), ..Rules::default() });
        holds(judge(), gaps(&[("kill", 890), ("kill", 40), ("kill", 300)]));
        catches(judge(), gaps(&[("pause", 400), ("kill", 40), ("kill", 40)]), "by pause");
    }
}
