//! The hold on a restored or recovered cluster.
//!
//! Its users may have been removed since its data was written, and its original may still run. So it accepts
//! only root, and runs no webhook, schedule or bridge, until an operator releases it. The machine only
//! stores the hold: the nodes enforce it.

use super::state_hash::{self, HashKind};
use super::{Command, Machine, Reply};
use crate::types::{Cause, Rejection};

crate::machine::commands! { |machine, place|
    ReleaseHold {} => {
        run: Ok(machine.release_hold()),
        since: 19, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

impl Machine {
    /// Holds the cluster. It runs offline, and first begins level 19, because older builds know no hold.
    pub fn hold_cluster(&mut self) -> Result<(), Rejection> {
        self.run_offline(&Command::BeginProtocol19)?;
        self.is_held = true;
        self.begin_archives_again();
        Ok(())
    }

    /// Whether the cluster waits for its release.
    pub fn is_held(&self) -> bool {
        self.is_held
    }

    /// Refuses while the cluster is held.
    pub fn check_released(&self) -> Result<(), Rejection> {
        if self.is_held { Err(Cause::Held.rejection()) } else { Ok(()) }
    }

    fn release_hold(&mut self) -> Reply {
        self.is_held = false;
        Reply::Done
    }

    /// The term of the hold in the state hash.
    pub(super) fn hold_term(&self) -> Option<u64> {
        self.is_held.then(|| state_hash::of_words(HashKind::ClusterHold, [1]))
    }
}
