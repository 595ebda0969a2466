//! A consumer's part in leases: claiming them after a reconnection, and the terms of its pulls.

use std::time::Duration;

use super::{AttachState, Consumer, Mode};
use crate::types::{ConsumerIdentity, limits};
use crate::wire::{Claim, Delivery, LeaseTerms};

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

    /// The terms of its pulls, unless they are the default.
    pub(in crate::client) fn terms(&self) -> Option<LeaseTerms> {
        Some(self.terms).filter(|terms| *terms != LeaseTerms::default())
    }
}
