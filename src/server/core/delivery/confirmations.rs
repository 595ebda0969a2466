//! Tracks the sessions that wait for their settlements to commit.

use std::collections::BTreeMap;

use super::request::SessionId;
use crate::core::machine::Settled;
use crate::types::{ProxyId, Rejection, SeqRanges};
use crate::wire::SettleConfirmed;

/// A session's settlement that awaits confirmation.
#[derive(Debug)]
pub(super) struct Waiter {
    pub session: SessionId,
    pub batch: u64,
    /// The events that it settles.
    pub sequences: SeqRanges,
    /// How many of them the proxy was ever offered.
    pub offered: u64,
    /// Events that it could not settle, because another consumer or user has them now.
    pub late: SeqRanges,
}

/// A proposal of the dispatcher that awaits its reply.
#[derive(Debug)]
pub(super) struct ProposalInFlight {
    pub proxy: ProxyId,
    /// The proxy's number for it.
    pub proposal: u64,
    /// The settlements to confirm with its outcome; none if it only counts attempts.
    pub waiters: Vec<Waiter>,
}

/// Unconfirmed settlements. Each waits for its proxy's next proposal, then for that proposal's
/// reply. After a temporary refusal it waits for the next proposal again.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    waiting: BTreeMap<ProxyId, Vec<Waiter>>,
    flights: BTreeMap<u64, ProposalInFlight>,
}

impl Confirmations {
    /// Queues a waiter for the proxy's next settlement.
    pub fn wait(&mut self, proxy: ProxyId, waiter: Waiter) {
        self.waiting.entry(proxy).or_default().push(waiter);
    }

    /// Takes the waiters for the settlement that is about to be proposed.
    pub fn take(&mut self, proxy: ProxyId) -> Vec<Waiter> {
        self.waiting.remove(&proxy).unwrap_or_default()
    }

    /// Takes only the waiters that settle nothing: they wait for the delays, which are proposed
    /// first.
    pub fn take_delay_waiters(&mut self, proxy: ProxyId) -> Vec<Waiter> {
        let (delayers, others): (_, Vec<_>) =
            self.take(proxy).into_iter().partition(|waiter| waiter.offered == 0);
        others.into_iter().for_each(|waiter| self.wait(proxy, waiter));
        delayers
    }

    /// Records a submitted proposal under its token.
    pub fn submitted(&mut self, token: u64, flight: ProposalInFlight) {
        self.flights.insert(token, flight);
    }

    /// Whether all proposals with a lower token have their reply.
    pub fn is_answered_before(&self, token: u64) -> bool {
        self.flights.range(..token).next().is_none()
    }

    /// Removes the proposal with this token, whose reply has come.
    pub fn finish(&mut self, token: u64) -> Option<ProposalInFlight> {
        self.flights.remove(&token)
    }

    /// Requeues the waiters of a proposal that will be retried, ahead of later ones.
    pub fn wait_again(&mut self, mut flight: ProposalInFlight) {
        if flight.waiters.is_empty() {
            return;
        }
        let waiting = self.waiting.entry(flight.proxy).or_default();
        flight.waiters.append(waiting);
        *waiting = flight.waiters;
    }

    /// Drops the waiters of a session that has ended. Its settlements still commit.
    pub fn forget(&mut self, session: SessionId) {
        let flying = self.flights.values_mut().map(|flight| &mut flight.waiters);
        for waiters in self.waiting.values_mut().chain(flying) {
            waiters.retain(|waiter| waiter.session != session);
        }
        self.waiting.retain(|_, waiters| !waiters.is_empty());
    }
}

impl ProposalInFlight {
    /// The confirmations for all of its waiters.
    pub fn confirm(
        self,
        outcome: &Result<Settled, Rejection>,
    ) -> impl Iterator<Item = (SessionId, SettleConfirmed)> {
        let proxy = self.proxy;
        self.waiters.into_iter().map(move |waiter| {
            let session = waiter.session;
            (session, waiter.confirm(proxy, outcome))
        })
    }
}

impl Waiter {
    fn confirm(self, proxy: ProxyId, outcome: &Result<Settled, Rejection>) -> SettleConfirmed {
        let batch = self.batch;
        match outcome {
            Ok(settled) => {
                let own = |(range, winner): &(_, Option<_>)| {
                    let parts: Vec<_> = self.sequences.overlap(*range).collect();
                    let winner = *winner;
                    parts.into_iter().map(move |part| (part, winner))
                };
                let mut already: Vec<_> = settled.already.iter().flat_map(own).collect();
                let before: u64 = already.iter().map(|(range, _)| range.len()).sum();
                already.extend(self.late.iter().map(|range| (range, None)));
                let settled = self.offered.saturating_sub(before);
                SettleConfirmed { batch, proxy, settled, already, refused: None }
            }
            Err(rejection) => SettleConfirmed {
                batch,
                proxy,
                settled: 0,
                already: Vec::new(),
                refused: Some(rejection.clone()),
            },
        }
    }
}
