//! A pending event corrupted on one node's disk is repaired byte for byte, even though no client
//! reads it.

use super::Invariant;
use crate::history::{Record, What};

pub(super) struct RotRepaired;

impl Invariant for RotRepaired {
    fn name(&self) -> &'static str {
        "rot-repaired"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Rotted { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        match &record.what {
            What::Rotted { node, file, repaired: false } => {
                Err(format!("node {node} still lacks the event that was damaged in {file}"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    #[test]
    fn catches_an_event_that_stays_damaged() {
        let rotted =
            |repaired| story().then(What::Rotted { node: 2, file: "seg".into(), repaired });
        holds(RotRepaired, rotted(true));
        catches(RotRepaired, rotted(false), "node 2 still lacks");
    }
}
