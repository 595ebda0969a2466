//! Checks the messages that claim leases or choose their length, and passes them on.

use super::consumers::check_settle;
use super::protocol::{Session, Step};
use super::view::View;
use crate::core::access::Principal;
use crate::core::delivery::LeaseRequest;
use crate::types::{Code, Rejection, limits};
use crate::wire::{
    Claim, LeaseTerms, PullLeased, PullNamed, SettleAndPull, SettleReported, TouchDelivery,
};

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
            self.step(Step::Ask(LeaseRequest::Claim(claim)));
        }
    }

    pub(super) fn pull_leased(&mut self, leased: PullLeased) {
        match self.check_pull(&leased.pull).and(leased.terms.check()) {
            Ok(_) => self.step(Step::Ask(LeaseRequest::Pull(leased))),
            Err(rejection) => self.fail(leased.pull.request, rejection),
        }
    }

    pub(super) fn pull_named(&mut self, mut named: PullNamed, principal: &Principal) {
        // So that nobody gets another's deliveries by using the same id.
        named.id = match principal {
            Principal::User(user) => named.id.map(|id| user.scoped_client(id)),
            Principal::Cluster(_) => None,
            Principal::Root | Principal::Node => named.id,
        };
        let PullLeased { pull, terms, .. } = named.leased;
        match self.check_pull(&pull).and(terms.check()) {
            Ok(_) => self.step(Step::Ask(LeaseRequest::NamedPull(named))),
            Err(rejection) => self.fail(pull.request, rejection),
        }
    }

    pub(super) fn settle_reported(&mut self, reported: SettleReported) {
        let mut terms = LeaseTerms::default();
        terms.length_ms = reported.length_ms;
        match check_settle(&reported.settle, reported.lease.is_some()).and(terms.check()) {
            Ok(_) => self.step(Step::Ask(LeaseRequest::Reported(Box::new(reported)))),
            Err(rejection) => self.refuse_settle(&reported.settle, rejection),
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
        let first = self.steps.len();
        both.settlements.into_iter().for_each(|part| self.on_message(part.into(), view));
        both.pulls.into_iter().for_each(|part| self.on_message(part.into(), view));
        let mut requests = Vec::new();
        for step in self.steps.split_off(first) {
            match step {
                Step::Ask(request) => requests.push(request),
                refusal => self.steps.push(refusal),
            }
        }
        self.step(Step::SettleAndPull(requests));
    }

    /// Whether the last message may have many answers. The outbox must count them before more is read.
    pub(super) fn ends_burst(&self) -> bool {
        matches!(self.steps.last(), Some(Step::SettleAndPull(_)))
    }

    pub(super) fn touch(&mut self, touch: TouchDelivery) {
        let (settle, mut terms) = (&touch.delivery.settle, LeaseTerms::default());
        terms.length_ms = Some(touch.length_ms);
        match check_settle(settle, true).and(terms.check()) {
            Ok(_) => self.step(Step::Ask(LeaseRequest::Touch(touch))),
            Err(rejection) => self.refuse_settle(settle, rejection),
        }
    }
}
