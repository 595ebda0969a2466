//! Checks claims of leases, and settlements that share a commit with the next pulls.

use super::protocol::{Effect, Session};
use super::view::View;
use crate::core::delivery::Request;
use crate::types::{Code, Rejection, limits};
use crate::wire::{Claim, SettleAndPull};

impl Session {
    /// A claim has no answer, so one beyond the limits ends the session. Each consumer claims once.
    pub(super) fn claim(&mut self, claim: Claim) {
        let events =
            claim.held.iter().fold(0u64, |n, held| n.saturating_add(held.sequences.count()));
        if events > limits::SETTLE_EVENTS_MAX {
            let hint = format!("claim at most {}", limits::SETTLE_EVENTS_MAX);
            let message = format!("a claim of {events} events");
            return self.close(Rejection::new(Code::BadRequest, message).hint(hint));
        }
        let has_room = self.claims.len() < limits::CONSUMERS_PER_SESSION_MAX;
        if has_room && self.claims.insert(claim.identity.consumer) {
            self.effect(Effect::Ask(Request::Claim { session: self.id, claim }));
        }
    }

    /// Checks each part as a message of its own, and passes the accepted ones on in one step.
    pub(super) fn settle_and_pull(&mut self, both: SettleAndPull, view: &impl View) {
        let count = both.settlements.len().max(both.pulls.len());
        if count > SettleAndPull::PARTS_MAX {
            let message = format!("a message has {count} settlements or pulls");
            let hint = format!("send at most {} of each", SettleAndPull::PARTS_MAX);
            return self.close(Rejection::new(Code::BadRequest, message).hint(hint));
        }
        let first = self.effects.len();
        both.settlements.into_iter().for_each(|part| self.on_message(part.into(), view));
        both.pulls.into_iter().for_each(|part| self.on_message(part.into(), view));
        let mut requests = Vec::new();
        for effect in self.effects.split_off(first) {
            match effect {
                Effect::Ask(request) => requests.push(request),
                refusal => self.effects.push(refusal),
            }
        }
        self.effect(Effect::SettleAndPull(requests));
    }

    /// Whether the last message may have many answers. The outbox must count them before more is read.
    pub(super) fn ends_burst(&self) -> bool {
        matches!(self.effects.last(), Some(Effect::SettleAndPull(_)))
    }
}
