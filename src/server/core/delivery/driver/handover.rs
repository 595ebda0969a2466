//! Prepares a planned change of leader, so that the next one repeats nothing that a consumer holds.
//!
//! Webhooks are stopped first, and their open requests get time to end, while other consumers go on.
//! Then all durable consumers are stopped, and every open lease is recorded. The node is ready when
//! those records, the settlements made before them and the notes of `job_history` are committed.

use super::Driver;
use crate::core::dispatch::ConsumerKey;
use crate::support::planted::{Bug, planted};
use crate::types::{ProxyId, Timestamp};

/// How long open webhook requests may take to end.
const WEBHOOK_WAIT_MS: u64 = 2_000;

/// The progress of a handover.
#[derive(Debug)]
pub(super) enum Handover {
    /// Webhooks have until this time to end their requests.
    Draining(Timestamp),
    Committing {
        /// The batches of records to wait for.
        batches: Vec<(ProxyId, u64)>,
        /// The settlements to wait for have lower tokens. `None` while some are not proposed.
        token: Option<u64>,
    },
    Ready,
}

impl Driver {
    /// Begins to prepare a handover, unless that has begun.
    pub(in crate::core::delivery) fn begin_handover(&mut self, now: Timestamp) {
        if self.handover.is_none() {
            self.set_handover(Some(Handover::Draining(now.plus_millis(WEBHOOK_WAIT_MS))));
        }
    }

    /// Resumes deliveries after a handover that did not happen.
    pub(in crate::core::delivery) fn cancel_handover(&mut self) {
        self.set_handover(None);
    }

    pub(in crate::core::delivery) fn is_ready_to_hand_over(&self) -> bool {
        matches!(self.handover, Some(Handover::Ready)) && !self.dispatcher.is_storing_attempts()
    }

    /// The time at which the handover goes on without further input.
    pub(super) fn handover_due(&self) -> Option<Timestamp> {
        if let Some(Handover::Draining(until)) = self.handover { Some(until) } else { None }
    }

    fn set_handover(&mut self, handover: Option<Handover>) {
        self.handover = handover;
        let keys: Vec<ConsumerKey> = self.consumers.keys().copied().collect();
        keys.into_iter().for_each(|key| self.pause_for_handover(key));
    }

    /// Stops or resumes the deliveries to a consumer, as the handover requires.
    pub(super) fn pause_for_handover(&mut self, key: ConsumerKey) {
        let is_paused = match self.handover {
            None => false,
            Some(Handover::Draining(_)) => self.consumers.get(&key).is_some_and(|c| c.is_webhook),
            Some(_) => self.proxy_of(key).is_some(),
        };
        self.dispatcher.set_paused(key, is_paused);
    }

    /// Records all leases once the webhooks are done. Call it before the dispatcher is polled.
    pub(super) fn end_draining(&mut self, now: Timestamp) {
        let Some(until) = self.handover_due() else { return };
        let is_busy = |key: &ConsumerKey| {
            self.proxy_of(*key).is_some_and(|proxy| self.dispatcher.has_events(proxy, *key))
        };
        let mut webhooks = self.consumers.iter().filter(|(_, c)| c.is_webhook).map(|(key, _)| key);
        if now < until && webhooks.any(is_busy) {
            return;
        }
        if planted(Bug::HandoverUnprepared) {
            return self.handover = Some(Handover::Ready);
        }
        let batches = self.dispatcher.record_all();
        self.set_handover(Some(Handover::Committing { batches, token: None }));
    }

    /// Finds out whether everything is committed. Call it after the actions of a poll.
    pub(super) fn end_committing(&mut self) {
        let Some(Handover::Committing { batches, token }) = &mut self.handover else { return };
        batches.retain(|(proxy, batch)| !self.dispatcher.is_committed(*proxy, *batch));
        *token = token.or(Some(self.next_token)).filter(|_| !self.dispatcher.has_unproposed());
        if batches.is_empty()
            && token.is_some_and(|token| self.confirmations.is_answered_before(token))
        {
            self.handover = Some(Handover::Ready);
        }
    }
}
