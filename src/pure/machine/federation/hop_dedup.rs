//! Deduplication of bridged events by their last hop, so that a channel accepts each once.
//!
//! A *hop* leads from a durable proxy of another cluster into this channel. The sender repeats
//! unanswered events, on other lanes and after any failure of either side, so the accepted
//! sequences are replicated state. Every sequence below a floor is done: the sender's proxy has
//! settled it, or it was accepted here.
//!
//! A cluster whose disks were rolled back reuses sequences. A known sequence with a later timestamp
//! therefore begins a new history, and is not refused.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::history::SenderHistory;
use super::origin_dedup::OriginDedup;
use crate::machine::proxy::settled::Settled;
use crate::machine::state_hash::{self, HashKind};
#[cfg(not(test))]
use crate::types::limits::REMOTE_PROXIES_MAX;
use crate::types::{ChannelId, ClusterId, Outcome, ProxyId, Route, Seq, SeqRange, Timestamp};

/// Few, so that tests get there.
#[cfg(test)]
const REMOTE_PROXIES_MAX: usize = 3;

#[derive(Debug, Clone, Serialize, Deserialize)]
struct HopRecord {
    /// By the sender's sequences: `acked` were accepted here, `skipped` never arrived.
    taken: Settled,
    used: Timestamp,
}

/// A sending cluster and its proxy.
type Sender = (ClusterId, ProxyId);

/// State kept only for senders that report their acceptance times.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Dated {
    histories: BTreeMap<Sender, SenderHistory<Settled>>,
    origins: OriginDedup,
}

impl Dated {
    pub fn is_empty(&self) -> bool {
        self.histories.is_empty() && self.origins.is_empty()
    }
}

/// The dedup state of all hops into one channel.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct HopDedup {
    present: BTreeMap<Sender, HopRecord>,
    /// Serialized in a separate snapshot section, which builds before protocol version 11 lack.
    #[serde(skip)]
    pub(crate) dated: Dated,
}

impl HopDedup {
    pub fn is_empty(&self) -> bool {
        self.present.is_empty()
    }

    /// Whether the event of this route is a duplicate: it was accepted over any path, or is below
    /// the sender's floor.
    pub fn has(&self, route: &Route) -> bool {
        let Route { proxy, seq, accepted, floor, .. } = *route;
        let sender = (route.sender(), proxy);
        let taken = self.present.get(&sender).map(|hop| &hop.taken);
        let taken = match self.dated.histories.get(&sender).filter(|_| accepted > Timestamp(0)) {
            Some(history) => taken.and_then(|taken| history.of(taken, seq, accepted)),
            None => taken,
        };
        // The floor covers only this hop: an event that reached the sender over another path may be
        // new here.
        seq < floor
            || taken.is_some_and(|taken| taken.is_settled(seq))
            || route.first_place().is_some_and(|(first, at)| self.dated.origins.has(first, at))
    }

    /// Whether a former proxy had already delivered or skipped this event. An event accepted later
    /// than all that it delivered is new whatever its sequence, because the channel may have been
    /// recreated.
    pub fn passed(&self, sender: Sender, seq: Seq, accepted: Timestamp) -> bool {
        let history = self.dated.histories.get(&sender).filter(|known| known.reaches(accepted));
        let known = history.zip(self.present.get(&sender));
        let taken = known.and_then(|(history, hop)| history.of(&hop.taken, seq, accepted));
        taken.is_some_and(|taken| taken.is_settled(seq))
    }

    /// Records the event of a route as accepted. Beyond [`limits::REMOTE_PROXIES_MAX`] the least
    /// recently used hop is forgotten.
    ///
    /// [`limits::REMOTE_PROXIES_MAX`]: crate::types::limits::REMOTE_PROXIES_MAX
    pub fn take(&mut self, route: &Route, now: Timestamp) {
        let sender = (route.sender(), route.proxy);
        if !self.present.contains_key(&sender) && self.present.len() >= REMOTE_PROXIES_MAX {
            let oldest = self.present.iter().min_by_key(|(key, hop)| (hop.used, **key));
            if let Some(oldest) = oldest.map(|(key, _)| *key) {
                self.present.remove(&oldest);
                self.dated.histories.remove(&oldest);
            }
        }
        let none = || Settled::new(route.proxy, 1);
        let begun = || HopRecord { taken: none(), used: now };
        let HopRecord { taken, used } = self.present.entry(sender).or_insert_with(begun);
        *used = now;
        if route.accepted == Timestamp(0) {
            return note(taken, route);
        }
        let event = (route.seq, route.accepted);
        let begun = || SenderHistory::new(route.seq, route.accepted);
        let history = self.dated.histories.entry(sender).or_insert_with(begun);
        note(history.enter(taken, event, none()), route);
        if let Some((cluster, place)) = route.first_place() {
            self.dated.origins.take(cluster, place, now);
        }
    }

    /// Whether the decoded state is one that this code can have written.
    pub fn is_sound(&self) -> bool {
        let sound = |(key, hop): (&Sender, &HopRecord)| hop.taken.is_sound(key.1);
        let sound_former = |(key, history): (&Sender, &SenderHistory<Settled>)| {
            self.present.contains_key(key)
                && history.former().is_none_or(|former| former.is_sound(key.1))
        };
        self.present.len() <= REMOTE_PROXIES_MAX
            && self.present.iter().all(sound)
            && self.dated.histories.iter().all(sound_former)
            && self.dated.origins.is_sound()
    }

    /// This part of the state hash.
    pub fn hash(&self, channel: ChannelId) -> u64 {
        let term = |((sender, proxy), hop): (&Sender, &HopRecord)| {
            let words = [channel.0, sender.0, proxy.0, hop.used.0, hop.taken.hash()];
            state_hash::of_words(HashKind::Crossing, words)
        };
        let history = |((sender, proxy), history): (&Sender, &SenderHistory<Settled>)| {
            let [seq, accepted, end] = history.marks();
            let former = history.former().map_or(0, Settled::hash);
            let words = [channel.0, sender.0, proxy.0, seq, accepted, end, former];
            state_hash::of_words(HashKind::History, words)
        };
        let present = self.present.iter().map(term).fold(0, u64::wrapping_add);
        let histories = self.dated.histories.iter().map(history).fold(present, u64::wrapping_add);
        histories.wrapping_add(self.dated.origins.hash(channel))
    }
}

/// Marks the event of a route as accepted, and everything below its floor as done.
fn note(taken: &mut Settled, route: &Route) {
    while let Some(range) = taken.unsettled_from(0, route.floor.saturating_sub(1)) {
        taken.settle(range, Outcome::Skipped);
    }
    if !taken.is_settled(route.seq) {
        taken.settle(SeqRange::one(route.seq), Outcome::Acked);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::HopPosition;

    /// As where a second global channel carried what the first had, and that is back, however late.
    #[test]
    fn what_comes_two_ways_is_taken_once() {
        let place = HopPosition { proxy: ProxyId(1), seq: 5, accepted: Timestamp(7) };
        let over = |global: u64, seq| Route {
            accepted: Timestamp(9),
            first: Some(place),
            ..Route::plain(&[1, global], 3, seq)
        };
        let mut hop_dedup = HopDedup::default();
        hop_dedup.take(&over(2, 40), Timestamp(1));
        assert!(hop_dedup.has(&over(4, 8)));
        assert!(hop_dedup.has(&Route { accepted: Timestamp(7), ..Route::plain(&[1], 1, 5) }));
        assert!(!hop_dedup.has(&Route { first: None, ..over(4, 8) }), "nobody knows which it is");
    }
}
