//! A live leader that can reach a majority is not deposed. Checked only where no fault justifies an
//! election.

use super::{Invariant, Rules};
use crate::history::{Record, What};

pub(super) struct LeaderStays {
    asked: bool,
    /// The node and term that were seen to serve last.
    serving: Option<(u64, u64)>,
}

impl LeaderStays {
    pub fn new(rules: &Rules) -> LeaderStays {
        LeaderStays { asked: rules.leader_stays, serving: None }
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
        let What::Node { node, view } = &record.what else { return Ok(()) };
        if !self.asked || view.tenure.is_none() {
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
}
