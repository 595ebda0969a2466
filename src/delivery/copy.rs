//! A copy of the state, for reads that take too long for its lock.

use super::view::MachinePair;
use crate::machine::Machine;

/// The machines of a [`MachinePair`] at one moment. Making it copies a pointer for each channel,
/// proxy and lane; their data is shared until it changes.
pub(crate) struct StateCopy {
    facts: Machine,
    transient: Option<Machine>,
}

impl StateCopy {
    pub fn of(machines: MachinePair<'_>) -> StateCopy {
        StateCopy { facts: machines.facts.clone(), transient: machines.transient.cloned() }
    }

    pub fn machines(&self) -> MachinePair<'_> {
        MachinePair { facts: &self.facts, transient: self.transient.as_ref() }
    }
}
