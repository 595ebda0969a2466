//! Consumers that take no event after some sequence, as `sub --until` does.
//!
//! While every consumer has such an end, the proxy leaves out the events that none of them takes. Otherwise
//! it keeps its order, and a consumer is passed over while the next event lies beyond its end.

use std::collections::BTreeMap;

use super::queue::Queue;
use super::window::WindowEntry;
use crate::dispatch::{ConsumerKey, Dispatcher};
use crate::types::{ProxyId, Seq, SeqRange, SeqRanges, limits};

/// The most events that are remembered as set aside. Of further ones, only what the log has is known.
const SET_ASIDE_MAX: usize = limits::PROXY_IN_FLIGHT_AND_RETRYING as usize;

/// The ends of a proxy's consumers. Each is the first sequence that is not taken.
#[derive(Debug)]
pub(crate) struct Ends {
    pub(super) of_consumer: BTreeMap<ConsumerKey, Seq>,
    /// No consumer takes an event from this sequence on.
    pub(super) farthest: Seq,
    /// The entries of such events that have left the window, so that they fill neither it nor their keys.
    /// Their next delivery goes on from these.
    pub(crate) set_aside: BTreeMap<Seq, WindowEntry>,
}

impl Default for Ends {
    fn default() -> Ends {
        Ends { of_consumer: BTreeMap::new(), farthest: Seq::MAX, set_aside: BTreeMap::new() }
    }
}

impl Ends {
    fn of(&self, consumer: ConsumerKey) -> Seq {
        self.of_consumer.get(&consumer).copied().unwrap_or(Seq::MAX)
    }

    /// The end of this consumer, if another one takes later events.
    pub(super) fn early_end(&self, consumer: ConsumerKey) -> Option<Seq> {
        Some(self.of(consumer)).filter(|end| *end < self.farthest)
    }

    /// Forgets settled events.
    pub(super) fn settled(&mut self, events: &SeqRanges) {
        if !self.set_aside.is_empty() {
            for range in events.iter().filter(|range| !range.is_empty()) {
                self.set_aside.extract_if(range.first..=range.last, |_, _| true).for_each(drop);
            }
        }
    }
}

impl Dispatcher {
    /// Gives a consumer no event after `last` for as long as it is attached.
    pub fn end_after(&mut self, proxy: ProxyId, consumer: ConsumerKey, last: Seq) {
        self.report(proxy, |queue| {
            if queue.attached.contains_key(&consumer) {
                let end = queue.ends.of(consumer).min(last.saturating_add(1));
                queue.ends.of_consumer.insert(consumer, end);
            }
        });
    }
}

impl Queue {
    /// Finds the farthest end anew. If it returns true, all events must be considered again.
    pub fn follow_ends(&mut self) -> bool {
        let farthest = match self.ends.of_consumer.is_empty() {
            true => None,
            false => self.receivers().map(|consumer| self.ends.of(consumer)).max(),
        };
        let farthest = farthest.unwrap_or(Seq::MAX);
        std::mem::replace(&mut self.ends.farthest, farthest) != farthest
    }

    /// Leaves out an event that no consumer takes. The cursors find it again when the farthest end moves.
    pub(super) fn set_aside(&mut self, seq: Seq, was_delivered: bool) {
        if let Some(entry) = self.window.get(seq)
            && self.ends.set_aside.len() < SET_ASIDE_MAX
        {
            self.ends.set_aside.insert(seq, *entry);
        }
        if was_delivered {
            self.withdraw(SeqRange::one(seq));
        }
        self.release_keys(SeqRange::one(seq));
    }
}
