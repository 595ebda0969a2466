//! A copy of the state, for reads that take too long for its lock.

use super::MachinePair;
use crate::core::machine::Machine;

/// The machines of a [`MachinePair`] at one moment. Making it copies a pointer for each channel,
/// proxy and lane; their data is shared until it changes.
pub(crate) struct StateCopy {
    replicated: Machine,
    transient: Option<Machine>,
}

impl StateCopy {
    pub fn of(machines: MachinePair<'_>) -> StateCopy {
        StateCopy {
            replicated: machines.replicated().clone(),
            transient: machines.transient.cloned(),
        }
    }

    pub fn machines(&self) -> MachinePair<'_> {
        MachinePair::new(&self.replicated, self.transient.as_ref())
    }
}
