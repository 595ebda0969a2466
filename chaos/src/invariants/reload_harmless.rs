//! A reload of certificates closes no connection and causes no election.

use super::Invariant;
use crate::history::{Record, What};

pub(super) struct ReloadHarmless;

impl Invariant for ReloadHarmless {
    fn name(&self) -> &'static str {
        "reload-harmless"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::AfterReload { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let What::AfterReload { closed, terms: [before, after] } = &record.what else {
            return Ok(());
        };
        if before != after {
            return Err(format!("the term went from {before} to {after} during a reload"));
        }
        let closed = closed.iter().map(|(node, port)| format!("port {port} of node {node}"));
        match closed.collect::<Vec<_>>().join(", ") {
            none if none.is_empty() => Ok(()),
            closed => Err(format!("connections closed during a reload, at {closed}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    #[test]
    fn catches_an_election_and_a_closed_connection() {
        let after = |closed, terms| story().then(What::AfterReload { closed, terms });
        holds(ReloadHarmless, after(vec![], [4, 4]));
        catches(ReloadHarmless, after(vec![], [4, 5]), "from 4 to 5");
        catches(ReloadHarmless, after(vec![(2, 7401)], [4, 4]), "port 7401 of node 2");
    }
}
