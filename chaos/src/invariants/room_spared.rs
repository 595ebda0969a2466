//! The remaining space of a nearly full disk is reserved for work that frees space. Checked only if
//! the rules say that a filled disk stays low on space whatever its node frees, and only after the
//! nodes have had time to notice.
//!
//! While a majority has space, a node that is low on space does not lead. While no majority has
//! space, publishes are refused and consumers keep settling; the load must leave them a backlog to
//! settle.

use std::collections::BTreeSet;

use super::{Invariant, Rules};
use crate::history::{EventId, Outcome, Record, Verdict, What};

/// Microseconds allowed for nodes to check their disks, inform each other and hand over leadership.
const NOTICED_AFTER: u64 = 4_000_000;
/// Further microseconds within which a consumer must settle something.
const SETTLED_WITHIN: u64 = 3_000_000;

#[derive(Default)]
pub(super) struct RoomSpared {
    asked: bool,
    shortage: Option<Shortage>,
    /// Events published so far. A resend of one may be acknowledged as a duplicate.
    published: BTreeSet<EventId>,
    judged: u64,
}

struct Shortage {
    nodes: Vec<u64>,
    /// The nodes that have space are not a majority.
    is_general: bool,
    noticed_at: u64,
    /// Events first published since then.
    late: BTreeSet<EventId>,
    has_settled: bool,
}

impl RoomSpared {
    pub fn new(rules: &Rules) -> RoomSpared {
        RoomSpared { asked: rules.filled_is_short, ..RoomSpared::default() }
    }

    fn end(&mut self, at: u64) -> Result<(), String> {
        let long = |shortage: &Shortage| at >= shortage.noticed_at + SETTLED_WITHIN;
        let Some(shortage) = self.shortage.take().filter(long) else { return Ok(()) };
        self.judged += 1;
        match shortage.has_settled {
            true => Ok(()),
            false => {
                Err(format!("nothing was settled while nodes {:?} were short", shortage.nodes))
            }
        }
    }
}

impl Invariant for RoomSpared {
    fn name(&self) -> &'static str {
        "room-spared"
    }

    fn judges(&self, what: &What) -> bool {
        self.asked && matches!(what, What::Filled { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        if !self.asked {
            return Ok(());
        }
        let noticed = self.shortage.as_mut().filter(|shortage| record.at >= shortage.noticed_at);
        match (&record.what, noticed) {
            (What::Filled { nodes, .. }, _) if nodes.is_empty() => return self.end(record.at),
            (What::Filled { nodes, of }, _) => {
                self.shortage = Some(Shortage {
                    nodes: nodes.clone(),
                    is_general: 2 * nodes.len() >= *of,
                    noticed_at: record.at + NOTICED_AFTER,
                    late: BTreeSet::new(),
                    has_settled: false,
                });
            }
            (What::Publish { event, .. }, noticed) => {
                if let (true, Some(shortage)) = (self.published.insert(*event), noticed) {
                    shortage.late.insert(*event);
                }
            }
            (What::Published { event, outcome: Outcome::Ok(_) }, Some(shortage))
                if shortage.is_general && shortage.late.contains(event) =>
            {
                let nodes = &shortage.nodes;
                return Err(format!("event {event} was accepted while nodes {nodes:?} were short"));
            }
            // A nack may be confirmed without the log.
            (
                What::Settled { verdict: Verdict::Ack, outcome: Outcome::Ok(()), .. },
                Some(shortage),
            ) => {
                shortage.has_settled = true;
            }
            (What::Node { node, view }, Some(shortage))
                if !shortage.is_general
                    && view.tenure.is_some()
                    && shortage.nodes.contains(node) =>
            {
                return Err(format!("node {node} leads although it is short, and others are not"));
            }
            _ => {}
        }
        Ok(())
    }

    fn figures(&self) -> Vec<(&'static str, u64)> {
        self.asked.then_some(("shortages_judged", self.judged)).into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    fn one() -> RoomSpared {
        RoomSpared::new(&Rules { filled_is_short: true, ..Rules::default() })
    }

    fn filled(story: HistoryBuilder, nodes: &[u64]) -> HistoryBuilder {
        story.then(What::Filled { nodes: nodes.to_vec(), of: 3 })
    }

    #[test]
    fn catches_a_short_leader_where_others_have_room() {
        let short = |nodes| filled(story(), nodes).leads(1, 1).wait(4_000);
        holds(one(), short(&[1]).leads(2, 2).event(1, 1));
        holds(one(), short(&[1, 2]).leads(1, 1));
        catches(one(), short(&[1]).leads(1, 1), "node 1 leads");
    }

    #[test]
    fn catches_an_event_that_is_accepted_where_no_majority_has_room() {
        let short = || filled(story(), &[1, 2]).publish(1).wait(4_000);
        holds(one(), short().event(1, 1));
        holds(one(), filled(short().publish(2), &[]).published(2, 1));
        catches(one(), short().event(2, 1), "event 2 was accepted");
    }

    #[test]
    fn catches_settlements_that_stand_still() {
        let short = || filled(story(), &[1, 2, 3]).acks(&[1]).wait(7_000);
        holds(one(), filled(short().acks(&[2]), &[]));
        let nacked = short().settled(&[2], Verdict::Nack, Outcome::Ok(()));
        catches(one(), filled(nacked, &[]), "nothing was settled");
    }
}
