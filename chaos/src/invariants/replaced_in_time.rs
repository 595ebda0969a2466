//! When a leader dies, goes silent or hands over, service resumes in time for suppliers and for
//! each consumer. Checked only if the rules set a limit, and for faults that do not overlap.
//!
//! The measure is the longest gap between acknowledgements, or deliveries, from the beginning of a
//! fault to the first one after its end. A busy machine delays some failovers, so only most of each
//! kind must meet the limit.

use std::collections::BTreeMap;

use super::{Invariant, Rules};
use crate::history::{Outcome, Record, Stage, What};

pub(super) struct ReplacedInTime {
    acks: Option<Gaps>,
    delivery_ms_max: Option<u64>,
    /// By consumer.
    deliveries: BTreeMap<String, Gaps>,
}

/// The longest interruption that each fault caused in an otherwise steady stream.
#[derive(Default)]
struct Gaps {
    ms_max: u64,
    /// The name of the fault that is timed, and its stage.
    fault: Option<(String, Stage)>,
    /// The start of the current gap.
    since: u64,
    /// The longest gap of each fault, by name.
    gaps_ms: BTreeMap<String, Vec<u64>>,
}

impl Gaps {
    fn of_at_most(ms_max: u64) -> Gaps {
        Gaps { ms_max, ..Gaps::default() }
    }

    /// `came` says whether the record is an acknowledgement or delivery that ends a gap.
    fn observe(&mut self, record: &Record, came: bool) {
        let gaps = self.fault.as_ref().and_then(|(name, _)| self.gaps_ms.get_mut(name));
        if let Some(longest) = gaps.and_then(|gaps| gaps.last_mut()) {
            *longest = (*longest).max(record.at.saturating_sub(self.since) / 1000);
        }
        match &record.what {
            What::Fault { fault, stage, .. } => {
                if *stage == Stage::Begin {
                    self.gaps_ms.entry(fault.clone()).or_default().push(0);
                    self.since = record.at;
                }
                self.fault = Some((fault.clone(), *stage));
            }
            // Suppliers stop when the faults are over.
            What::Phase { .. } => self.fault = None,
            _ if came => {
                self.since = record.at;
                self.fault.take_if(|(_, stage)| *stage == Stage::End);
            }
            _ => {}
        }
    }

    fn objections(&self, whom: &str) -> Vec<String> {
        let most = self.ms_max;
        let objection = |(name, gaps): (&String, &Vec<u64>)| {
            let late = gaps.iter().filter(|ms| **ms > most).count();
            (late > gaps.len() / 2).then(|| {
                format!("failovers by {name} held {whom} up for more than {most} ms: {gaps:?}")
            })
        };
        self.gaps_ms.iter().filter_map(objection).collect()
    }

    fn longest(&self) -> Option<u64> {
        self.gaps_ms.values().flatten().copied().max()
    }
}

impl ReplacedInTime {
    pub fn new(rules: &Rules) -> ReplacedInTime {
        let acks = rules.failover_ms_max.map(Gaps::of_at_most);
        ReplacedInTime { acks, delivery_ms_max: rules.delivery_ms_max, deliveries: BTreeMap::new() }
    }
}

impl Invariant for ReplacedInTime {
    fn name(&self) -> &'static str {
        "replaced-in-time"
    }

    fn judges(&self, what: &What) -> bool {
        (self.acks.is_some() || self.delivery_ms_max.is_some())
            && matches!(what, What::Fault { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let what = &record.what;
        if let (What::Subscribed { consumer, .. }, Some(most)) = (what, self.delivery_ms_max) {
            self.deliveries.insert(consumer.clone(), Gaps::of_at_most(most));
        }
        if let Some(acks) = &mut self.acks {
            acks.observe(record, matches!(what, What::Published { outcome: Outcome::Ok(_), .. }));
        }
        for (name, gaps) in &mut self.deliveries {
            gaps.observe(
                record,
                matches!(what, What::Delivered { consumer, .. } if consumer == name),
            );
        }
        Ok(())
    }

    fn finish(&mut self, _: bool) -> Vec<String> {
        let suppliers = self.acks.iter().flat_map(|gaps| gaps.objections("suppliers"));
        let consumers = self.deliveries.iter().flat_map(|(name, gaps)| gaps.objections(name));
        suppliers.chain(consumers).collect()
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        let acks = self.acks.as_ref().and_then(Gaps::longest);
        let deliveries = self.deliveries.values().filter_map(Gaps::longest).max();
        let figures = [("longest_gap_ms", acks), ("longest_delivery_gap_ms", deliveries)];
        figures.into_iter().filter_map(|(name, ms)| Some((name, ms?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    /// One answer is on its way when each fault begins; the next comes so much later, after its end.
    fn gaps(faults: &[(&str, u64)]) -> HistoryBuilder {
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

    #[test]
    fn catches_a_consumer_that_waits_long_after_suppliers_are_served() {
        let judge =
            || ReplacedInTime::new(&Rules { delivery_ms_max: Some(600), ..Rules::default() });
        let after = |ms| {
            let story = story().subscribed(0).fault(Stage::Begin).delivered(1, 1).wait(50);
            story.published(2, 2).fault(Stage::End).wait(ms).delivered(2, 2).wait(5_000).ask(1)
        };
        holds(judge(), after(550));
        catches(judge(), after(560), "held w up");
    }
}
