//! A consumer's part in leases: claiming them after a reconnection, and the terms of its pulls.

use std::time::Duration;

use super::{AttachState, Consumer, Fetch, Mode};
use crate::types::{ConsumerIdentity, limits};
use crate::wire::{Claim, Delivery, LeaseTerms, Pull, PullLeased, PullNamed};

/// The ranges of deliveries that a pull consumer remembers. Its claim only frees the events of a pull
/// whose answer was lost, and those are mostly the latest.
const PULLED_RANGES_MAX: usize = 1024;

impl Consumer {
    /// Remembers deliveries for the next claim.
    pub(super) fn hold(&mut self, deliveries: &[Delivery]) {
        let ranges_max = match self.mode {
            Mode::Push => limits::CREDIT_EVENTS_MAX as usize,
            Mode::Pull => PULLED_RANGES_MAX,
        };
        self.settling.hold(deliveries, ranges_max);
    }

    /// The claim for a new connection, if this is a durable consumer that will attach again.
    pub(in crate::client) fn claim(&self, identity: ConsumerIdentity) -> Option<Claim> {
        if self.failed.is_some() || self.attach_state == AttachState::Leaving {
            return None;
        }
        Some(Claim { identity, pulls: self.mode == Mode::Pull, ..self.settling.claim()? })
    }

    /// Sets the terms of the pulls that follow.
    pub(in crate::client) fn set_terms(&mut self, terms: LeaseTerms) {
        self.terms = terms;
        if let Some(length_ms) = terms.length_ms.filter(|ms| *ms > 0) {
            self.renewals.expect_lease(Duration::from_millis(length_ms));
        }
    }

    /// Whether the lease of a delivery may have ended, at this machine's time since 1970.
    pub(in crate::client) fn may_have_lost(&mut self, delivery: &Delivery, wall: Duration) -> bool {
        self.renewals.may_have_ended(delivery.now, wall)
    }

    /// Sets the id and the worker of the pulls that follow.
    pub(in crate::client) fn name_pulls(&mut self, id: Option<u64>, worker: Option<String>) {
        self.pull_id = id;
        self.worker = worker;
    }

    pub(in crate::client) fn named(&self, pull: Pull) -> PullNamed {
        let named =
            PullNamed::new(PullLeased::new(pull, self.terms), self.pull_id, self.worker.clone());
        PullNamed { rule: self.pull_rule, ..named }
    }

    /// Drops what has arrived of an unfinished pull with an id, so that the pull is sent again. No
    /// claim would free the rest of its events.
    pub(super) fn forget_partial_answer(&mut self) {
        if self.pull_id.is_some() && self.fetch.as_mut().is_some_and(Fetch::restart_if_asked) {
            let seqs = self.received.drain(..).map(|delivery| delivery.seq).collect();
            self.settling.forget_held(&seqs);
        }
    }
}
