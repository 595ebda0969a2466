//! Grants, renews and ends the leases of a proxy's events.

use super::Queue;
use crate::dispatch::proxy::window::State;
use crate::dispatch::{ConsumerKey, Failure, StateView};
use crate::planted::{Bug, planted};
use crate::types::{Seq, SeqRange, Timestamp};

/// Leases are scanned at most this many times per lease duration.
const LEASE_GRAINS: u64 = 64;
/// Bounds on the interval between those scans, in milliseconds.
const LEASE_GRAIN_MS: (u64, u64) = (1, 1000);

impl Queue {
    /// Restarts the leases of these events, each with its own length.
    pub fn touch(&mut self, range: SeqRange, from: Option<ConsumerKey>, now: Timestamp) {
        self.hear_from(from);
        let is_pulled = |key| self.records.protected.get(&key).is_some_and(|by| by.pulls);
        let pulls = from.is_none_or(is_pulled);
        let usual = self.lease_from(now);
        let theirs: Vec<Seq> = self.window.range(range).map(|slot| slot.seq).collect();
        for seq in theirs {
            let Some(slot) = self.window.get_mut(seq) else { continue };
            if let State::InFlight { consumer, due, .. } = &mut slot.state
                && from.is_none_or(|c| c == *consumer)
            {
                *due = slot.length_ms.map_or(usual, |ms| now.plus_millis(ms.into()));
                if slot.has_record && (pulls || slot.length_ms.is_some()) {
                    self.record(seq);
                }
            }
        }
    }

    /// Lets a lease end in `length_ms`, and records that. Without a length it lasts the proxy's
    /// `ack_wait`, or as long as before if a longer time was chosen.
    pub fn touch_by_token(&mut self, seq: Seq, length_ms: Option<u32>, now: Timestamp) {
        self.hear_from(None);
        let end = self.lease_of(length_ms, now);
        let Some(slot) = self.window.get_mut(seq) else { return };
        let State::InFlight { consumer, due, .. } = &mut slot.state else { return };
        if length_ms.is_some() || slot.length_ms.is_none() || *due < end {
            (*due, slot.length_ms) = (end, length_ms);
        }
        if self.records.protected.contains_key(consumer) {
            self.record(seq);
        }
    }

    /// The end of a lease of the proxy's `ack_wait` that is granted now.
    pub fn lease_from(&mut self, now: Timestamp) -> Timestamp {
        self.lease_of(None, now)
    }

    /// The end of a lease that is granted now, of this length or else of the proxy's `ack_wait`.
    pub fn lease_of(&mut self, length_ms: Option<u32>, now: Timestamp) -> Timestamp {
        let length_ms = length_ms.map_or(self.definition.service.ack_wait_ms, u64::from);
        self.lease_until(now.plus_millis(length_ms))
    }

    /// Schedules the lease scan for a lease that ends at `due`, and returns that time.
    pub fn lease_until(&mut self, due: Timestamp) -> Timestamp {
        self.holder_state.note_lease(due);
        self.lease_check = Some(self.lease_check.map_or(due, |check| check.min(due)));
        due
    }

    /// Scans all leases. This is rare enough (see `LEASE_GRAINS`) to be cheaper than keeping them
    /// sorted at every delivery and touch.
    pub(super) fn expire_leases(&mut self, view: &impl StateView, now: Timestamp) {
        let mut expired = Vec::new();
        let mut earliest: Option<Timestamp> = None;
        for slot in self.window.iter() {
            match slot.state {
                State::InFlight { consumer, due, .. } if due <= now => {
                    let failure = match slot.length_ms {
                        Some(0) => Failure::Unexplained,
                        _ if self.records.awaited.contains(&consumer) => Failure::ConnectionLost,
                        _ => Failure::LeaseExpired,
                    };
                    expired.push((slot.seq, consumer, due, failure));
                }
                State::InFlight { due, .. } => {
                    earliest = Some(earliest.map_or(due, |e| e.min(due)));
                }
                _ => {}
            }
        }
        let (least, most) = LEASE_GRAIN_MS;
        let grain = (self.definition.service.ack_wait_ms / LEASE_GRAINS).clamp(least, most);
        self.lease_check = earliest.map(|due| due.max(now.plus_millis(grain)));
        if planted(Bug::LeasesNeverEnd) {
            return;
        }
        let awaits_demand = !expired.is_empty() && view.dead_letters_on_demand(self.id);
        for (seq, consumer, due, failure) in expired {
            if self.blames_holder(consumer, due) {
                self.requeue(seq, None);
            } else if awaits_demand && self.window.get(seq).is_some_and(|slot| slot.is_lenient) {
                self.count_failure(seq, self.after_lease(seq, now), failure);
            } else {
                self.fail(seq, self.after_lease(seq, now), failure);
            }
        }
    }
}
