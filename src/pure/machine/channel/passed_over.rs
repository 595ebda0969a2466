//! The events that waited for a first proxy, and that the first proxies may not take: those begin later, select
//! only some, or have limits that drop events.
//!
//! If the default history has no room for them, its limits rest until the last of them has waited for
//! [`limits::FIRST_PROXY_WAIT_MS`]. A history has no gaps, so all later events stay as long, up to a bound. They are
//! all ordinary history: they count towards no queue limit, and a quota trims them.

use serde::{Deserialize, Serialize};

use super::Channel;
use crate::machine::Proxy;
use crate::types::{Seq, Timestamp, limits};

/// How far a history may grow for the sake of the events that were passed over.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct PassedOver {
    /// The sequence of the last of them.
    pub last: Seq,
    /// The bytes that the channel retained at that time.
    pub bytes: u64,
}

impl Channel {
    /// Whether the limits of its history rest for events that the first proxies passed over.
    pub fn keeps_passed_over(&self) -> bool {
        self.slots.passed_over.is_some()
    }

    /// Whether a proxy gets all the events that wait for the first one.
    pub(in crate::machine) fn is_all_claimed_by(&self, proxy: &Proxy, now: Timestamp) -> bool {
        let service = proxy.service();
        proxy.selection.interest.is_whole()
            && (service.max_events, service.timeout_ms) == (0, 0)
            && proxy.start_seq() <= self.default_start(now)
    }

    /// Keeps the events that wait for the first proxy beyond that wait, if the history has no room for them.
    pub(in crate::machine) fn pass_over_unclaimed(&mut self) {
        let (waiting, history) = (self.unclaimed(), self.admission.history);
        if waiting.events > history.events || waiting.bytes > history.bytes {
            let (last, bytes) = (self.next_seq().saturating_sub(1), self.retained().bytes);
            self.slots.passed_over = Some(PassedOver { last, bytes });
        }
    }

    /// Whether the limits of the history are due to apply again.
    pub(super) fn has_expired_passed_over(&self, now: Timestamp) -> bool {
        self.slots.passed_over.is_some_and(|PassedOver { last, bytes }| {
            // After a restore, the wait begins again with the first event of the new cluster.
            let young = || self.slots.first_younger(last, limits::FIRST_PROXY_WAIT_MS, now);
            !self.would_hold_unclaimed()
                || self.history_start() > last
                || self.next_seq().saturating_sub(last) > limits::PASSED_OVER_LATER_EVENTS + 1
                || self.retained().bytes.saturating_sub(bytes) > limits::PASSED_OVER_LATER_BYTES
                || young() > last.max(self.first_own_seq())
        })
    }

    /// The sequence from which the limits of the history trim nothing.
    pub(super) fn untrimmed_from(&self) -> Seq {
        if self.keeps_passed_over() { 0 } else { self.held_from() }
    }
}
