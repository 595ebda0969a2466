//! How a consumer ends: it drains while jobs are guarded, detaches, and resends its last verdicts.

use std::time::Duration;

use super::{AttachState, Consumer, Mode};
use crate::types::{Code, Rejection, Seq};

impl Consumer {
    /// Stops taking events. Returns true while the consumer must stay attached, because a detach would
    /// end the leases that guards cover. Meanwhile it releases what arrives.
    pub(in crate::client) fn drain(&mut self, batch: &mut u64) -> bool {
        self.is_draining = self.renewals.has_guards()
            && self.options.name.is_some()
            && self.failed.is_none()
            && self.attach_state != AttachState::Leaving;
        if self.is_draining {
            self.fetch = None;
        }
        if self.is_draining && !self.received.is_empty() {
            let unwanted: Vec<Seq> = self.received.drain(..).map(|delivery| delivery.seq).collect();
            self.stale.clear();
            self.release(&unwanted, batch);
        }
        self.is_draining
    }

    pub(in crate::client) fn is_draining(&self) -> bool {
        self.is_draining
    }

    /// Detaches the consumer. Returns whether a `Detach` must be sent.
    pub fn leave(&mut self) -> bool {
        let known = matches!(self.attach_state, AttachState::Attached | AttachState::Asked);
        if self.needs_confirmed_detach && matches!(self.attach_state, AttachState::Absent(_)) {
            self.fetch = None;
            return false;
        }
        self.attach_state = AttachState::Leaving;
        self.settling.refuse_orphans();
        if self.mode == Mode::Pull {
            self.untaken.extend(self.received.iter().map(|delivery| delivery.seq));
        }
        self.received.clear();
        known
    }

    /// Handles a connection that was lost before the detach was confirmed.
    pub(in crate::client) fn detach_lost(&mut self) {
        if self.needs_confirmed_detach {
            self.attach_state = AttachState::Absent(Duration::ZERO);
            self.fetch = None;
        }
    }

    /// Whether it waits for a connection on which it will attach.
    pub(in crate::client) fn is_absent(&self) -> bool {
        self.failed.is_none() && matches!(self.attach_state, AttachState::Absent(_))
    }

    /// Gives the verdicts that are unconfirmed now the consumer's deadline.
    pub(in crate::client) fn limit_settling(&mut self, now: Duration) {
        self.settle_by = Some(now.saturating_add(self.options.deadline));
    }

    /// Gives up the verdicts if that deadline has passed. Returns whether it did.
    pub(super) fn give_up_settling(&mut self, now: Duration) -> bool {
        let is_idle = self.settling.is_idle();
        if self.settle_by.take_if(|by| is_idle || *by <= now).is_none() || is_idle {
            return false;
        }
        let (count, deadline) = (self.settling.totals().unconfirmed(), self.options.deadline);
        let message = format!("no leader confirmed the last {count} verdicts within {deadline:?}");
        let hint = "their events may be delivered again";
        self.settling.give_up(&Rejection::new(Code::NoLeader, message).hint(hint));
        true
    }

    /// Whether the consumer was released and has nothing left to send.
    pub fn is_over(&self) -> bool {
        // This runs for every consumer at every message, so the cheap tests come first.
        !self.is_held
            && self.attach_state == AttachState::Leaving
            && (self.failed.is_some() || self.settling.is_idle())
    }
}
