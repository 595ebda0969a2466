//! A live leader that can reach a majority is not deposed. Checked only where no fault justifies an
//! election.

use super::rules::micros;
use super::{Invariant, Rules};
use crate::history::{Record, Stage, What};

pub(super) struct LeaderStays {
    asked: bool,
    /// Set if faults justify elections: how long after a fault's end its election may be observed.
    lag: Option<u64>,
    /// Observations before this time do not count.
    counts_from: u64,
    /// The node and term that were seen to serve last.
    serving: Option<(u64, u64)>,
}

impl LeaderStays {
    pub fn new(rules: &Rules) -> LeaderStays {
        LeaderStays {
            asked: rules.leader_stays || rules.leader_stays_between_faults,
            lag: rules.leader_stays_between_faults.then(|| micros(rules.observe_lag)),
            counts_from: 0,
            serving: None,
        }
    }
}

impl Invariant for LeaderStays {
    fn name(&self) -> &'static str {
        "leader-stays"
    }

    fn judges(&self, what: &What) -> bool {
        self.asked && matches!(what, What::Node { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        if let (What::Fault { stage, .. }, Some(lag)) = (&record.what, self.lag) {
            self.serving = None;
            self.counts_from = match stage {
                Stage::Begin => u64::MAX,
                Stage::End => record.at + lag,
            };
        }
        let What::Node { node, view } = &record.what else { return Ok(()) };
        if !self.asked || view.tenure.is_none() || record.at < self.counts_from {
            return Ok(());
        }
        let term = view.term;
        match self.serving.replace((*node, term)).filter(|before| *before != (*node, term)) {
            Some((before, _)) => {
                Err(format!("node {before} was deposed: {node} leads term {term}"))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::NodeView;
    use crate::invariants::testing::*;

    #[test]
    fn catches_an_election_where_there_is_to_be_none() {
        let serves = |term| NodeView { term, tenure: Some(term), ..NodeView::default() };
        let calm = || story().node(1, serves(1)).node(2, NodeView::default()).node(1, serves(1));
        let rules = Rules { leader_stays: true, ..Rules::default() };
        holds(LeaderStays::new(&rules), calm());
        catches(LeaderStays::new(&rules), calm().node(1, serves(2)), "node 1 was deposed");
    }

    #[test]
    fn catches_an_election_between_faults() {
        let rules = Rules { leader_stays_between_faults: true, ..Rules::default() };
        let replaced = || {
            let story = story().leads(1, 1).fault(Stage::Begin).leads(2, 2).fault(Stage::End);
            story.leads(1, 1).wait(2_000).leads(2, 2)
        };
        holds(LeaderStays::new(&rules), replaced());
        catches(LeaderStays::new(&rules), replaced().leads(3, 3), "node 2 was deposed");
    }
}
