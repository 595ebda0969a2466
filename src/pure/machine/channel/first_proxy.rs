//! The events that wait for a channel's first proxy.
//!
//! Events that are accepted while a channel has no proxy are *unclaimed*, and the next proxy that names no start
//! begins with them. Unless somebody has chosen what the channel keeps, it *holds* them: they are not trimmed, and
//! count towards the queue limits. Both end after [`limits::FIRST_PROXY_WAIT_MS`]. An event that has expired is held
//! only as long as an earlier one is.
//!
//! No proxy can come while events lie in a backup. So the wait of those that a restored or recovered cluster has
//! taken over begins again with the first event that this cluster accepts in their channel.
//!
//! The private proxy of an unnamed consumer is no proxy in this sense: whoever only looks takes nothing away.

use super::Channel;
use super::slot::Tally;
use crate::machine::old_rules::OldRule;
use crate::types::{Discard, History, QosKey, Seq, Timestamp, limits};

/// The history of a channel that sets no limit.
const DEFAULT_HISTORY: History =
    History { events: limits::HISTORY_EVENTS, bytes: limits::HISTORY_BYTES, age_ms: 0 };

/// The label of a channel that CreateQueue has made.
const MADE_BY_SQS: &str = "aws:sqs:OwnsChannel";

impl Channel {
    fn sets_history_limit(&self) -> bool {
        let value = |key| self.qos.value(key);
        value(QosKey::HISTORY_EVENTS).or(value(QosKey::HISTORY_BYTES)).is_some()
            || [QosKey::RETENTION, QosKey::HISTORY_AGE].into_iter().any(|key| value(key) > Some(0))
    }

    /// Whether somebody has chosen its history. The defaults that an upgrade has written are no such choice.
    pub fn has_chosen_history(&self) -> bool {
        self.sets_history_limit() && self.admission.history != DEFAULT_HISTORY
    }

    /// Whether its events are meant for proxies, because nobody has chosen what it keeps without one.
    pub fn needs_proxy(&self) -> bool {
        self.is_ordinary()
            && (!self.has_chosen_history() || self.has_history_of_sqs())
            && !self.keeps_last()
    }

    /// Whether its new events wait for a first proxy, whatever the limits of the history are.
    pub fn holds_unclaimed(&self) -> bool {
        self.slots.unclaimed_from().is_some() && self.would_hold_unclaimed()
    }

    /// Whether none of its settings says what it keeps.
    pub(super) fn would_hold_unclaimed(&self) -> bool {
        self.is_ordinary()
            && (!self.sets_history_limit() || self.has_history_of_sqs())
            && !self.keeps_last()
    }

    /// Whether its only limit is the one with which CreateQueue of SQS has made it. That keeps no deleted message,
    /// and is nobody's choice for those that were never received.
    pub(in crate::machine) fn has_history_of_sqs(&self) -> bool {
        let others = [QosKey::HISTORY_BYTES, QosKey::RETENTION, QosKey::HISTORY_AGE];
        self.qos.value(QosKey::HISTORY_EVENTS) == Some(0)
            && others.into_iter().all(|key| self.qos.value(key).is_none())
            && self.labels().contains_key(MADE_BY_SQS)
    }

    /// The events that it holds for its first proxy.
    pub fn unclaimed(&self) -> Tally {
        if self.holds_unclaimed() { self.slots.unclaimed() } else { Tally::default() }
    }

    /// The sequence from which nothing may leave the history.
    pub fn held_from(&self) -> Seq {
        self.slots.first_unclaimed().filter(|_| self.holds_unclaimed()).unwrap_or(Seq::MAX)
    }

    /// Whether a first proxy would begin with this retained event, if it came now and in time.
    pub(in crate::machine) fn is_unclaimed(&self, seq: Seq) -> bool {
        self.slots.first_unclaimed().is_some_and(|first| first <= seq)
    }

    /// Where a proxy begins that names no start.
    pub(in crate::machine) fn default_start(&self, now: Timestamp) -> Seq {
        let from = self.slots.unclaimed_from().filter(|_| !self.admission.best_effort);
        let oldest = Timestamp(now.0.saturating_sub(limits::FIRST_PROXY_WAIT_MS * 1000));
        let first = from.and_then(|from| {
            let young = self.retained_since(oldest).unwrap_or(self.next_seq());
            self.next_retained(if young <= self.first_own_seq() { from } else { young.max(from) })
        });
        first.unwrap_or(self.next_seq())
    }

    /// The first sequence after those that earlier clusters have accepted; 0 if there are none.
    pub(super) fn first_own_seq(&self) -> Seq {
        self.predecessors().last().map_or(0, |(last, _)| last.saturating_add(1))
    }

    /// Whether it has a proxy other than private ones.
    pub(in crate::machine) fn has_named_proxy(&self) -> bool {
        self.proxies.keys().any(|name| !name.is_own())
    }

    /// Makes the events from now on unclaimed, if it has no proxy. With `includes_earlier`, the earlier ones are
    /// unclaimed too, if none of them has met a proxy.
    pub(in crate::machine) fn begin_unclaimed(&mut self, includes_earlier: bool) {
        if self.slots.level.follows(OldRule::EventsWaitForNoProxy)
            || self.is_system()
            || self.is_attempts()
            || self.slots.unclaimed_from().is_some()
            || self.has_named_proxy()
        {
            return;
        }
        let are_all_unclaimed = includes_earlier && self.no_interest == self.accepted;
        let from = if are_all_unclaimed { self.first_seq() } else { self.next_seq() };
        self.slots.set_unclaimed_from(Some(from));
    }

    /// Whether [`Channel::end_unclaimed`] is due.
    pub(in crate::machine) fn has_got_first_proxy(&self) -> bool {
        self.slots.unclaimed_from().is_some() && self.has_named_proxy()
    }

    /// Makes the unclaimed events ordinary history. Those that a proxy has begun with stay pending.
    pub(in crate::machine) fn end_unclaimed(&mut self, now: Timestamp) {
        self.slots.set_unclaimed_from(None);
        self.trim(now);
    }

    /// The first event that a limit which discards the oldest lets wait.
    fn first_undiscarded(&self) -> Seq {
        match self.discard_limit() {
            limit @ 1.. if self.admission.discard == Discard::Fifo => {
                self.next_seq().saturating_sub(limit)
            }
            _ => 0,
        }
    }

    /// Stops holding the events that have waited long enough.
    pub(super) fn expire_unclaimed(&mut self, now: Timestamp) {
        if self.holds_unclaimed() {
            self.slots.expire_unclaimed(self.first_undiscarded(), self.first_own_seq(), now);
        }
    }

    /// Ends the wait of the events that are too old, also if it does not hold them.
    pub(in crate::machine) fn end_overdue_waits(&mut self, now: Timestamp) {
        self.slots.expire_unclaimed(0, self.first_own_seq(), now);
    }

    /// Whether [`Channel::expire_unclaimed`] has anything to do.
    pub(super) fn has_expired_unclaimed(&self, now: Timestamp) -> bool {
        self.holds_unclaimed()
            && self.slots.unclaimed_after_expiry(
                self.first_undiscarded(),
                self.first_own_seq(),
                now,
            ) > self.slots.first_unclaimed()
    }
}
