//! Events that came over bridges: a channel takes each of them once.
//!
//! A *crossing* leads from a durable proxy of another cluster into this channel. Its sender repeats
//! what it has no answer for, over other lanes and after any failure of either side; so what was taken
//! is a fact here. Below a floor all is told: the sender's proxy has settled it there, or it was taken.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::history::SenderHistory;
use super::origin_dedup::OriginDedup;
use crate::machine::proxy::settled::Settled;
use crate::machine::state_hash::{self, HashKind};
#[cfg(not(test))]
use crate::types::limits::CROSSINGS_MAX;
use crate::types::{ChannelId, ClusterId, Outcome, ProxyId, Route, Seq, SeqRange, Timestamp};

/// Few, so that tests get there.
#[cfg(test)]
const CROSSINGS_MAX: usize = 3;

#[derive(Debug, Clone, Serialize, Deserialize)]
struct HopRecord {
    /// By sequences of the sender's proxy: `acked` was taken here, `skipped` never came.
    taken: Settled,
    used: Timestamp,
}

/// Who sends: a cluster, and its proxy.
type Sender = (ClusterId, ProxyId);

/// What is known only of senders that say when they accepted their events.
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

/// The crossings into one channel.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct HopDedup {
    present: BTreeMap<Sender, HopRecord>,
    /// Written apart: builds of before protocol version 11 know of none.
    #[serde(skip)]
    pub(crate) dated: Dated,
}

impl HopDedup {
    pub fn is_empty(&self) -> bool {
        self.present.is_empty()
    }

    /// Whether the event of this route was taken before, whatever way it came, or needs not be any more.
    pub fn has(&self, route: &Route) -> bool {
        let Route { proxy, seq, accepted, floor, .. } = *route;
        let sender = (route.sender(), proxy);
        let taken = self.present.get(&sender).map(|crossing| &crossing.taken);
        let taken = match self.dated.histories.get(&sender).filter(|_| accepted > Timestamp(0)) {
            Some(history) => taken.and_then(|taken| history.of(taken, seq, accepted)),
            None => taken,
        };
        // The floor is about this way alone: what came another way to the cluster before may be new here.
        seq < floor
            || taken.is_some_and(|taken| taken.is_settled(seq))
            || route.first_place().is_some_and(|(first, at)| self.dated.origins.has(first, at))
    }

    /// Whether a proxy that is gone was done with this event. One that was accepted after all that it
    /// brought is unknown to it, whatever its sequence: the channel may have been made anew.
    pub fn passed(&self, sender: Sender, seq: Seq, accepted: Timestamp) -> bool {
        let history = self.dated.histories.get(&sender).filter(|known| known.reaches(accepted));
        let known = history.zip(self.present.get(&sender));
        let taken =
            known.and_then(|(history, crossing)| history.of(&crossing.taken, seq, accepted));
        taken.is_some_and(|taken| taken.is_settled(seq))
    }

    /// The event of this route was answered as accepted. Beyond [`limits::CROSSINGS_MAX`] the
    /// crossing used longest ago is forgotten.
    ///
    /// [`limits::CROSSINGS_MAX`]: crate::types::limits::CROSSINGS_MAX
    pub fn take(&mut self, route: &Route, now: Timestamp) {
        let sender = (route.sender(), route.proxy);
        if !self.present.contains_key(&sender) && self.present.len() >= CROSSINGS_MAX {
            let oldest = self.present.iter().min_by_key(|(key, crossing)| (crossing.used, **key));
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

    /// Whether decoded crossings are ones that this code can have written.
    pub fn is_sound(&self) -> bool {
        let sound = |(key, crossing): (&Sender, &HopRecord)| crossing.taken.is_sound(key.1);
        let sound_former = |(key, history): (&Sender, &SenderHistory<Settled>)| {
            self.present.contains_key(key)
                && history.former().is_none_or(|former| former.is_sound(key.1))
        };
        self.present.len() <= CROSSINGS_MAX
            && self.present.iter().all(sound)
            && self.dated.histories.iter().all(sound_former)
            && self.dated.origins.is_sound()
    }

    /// Hash of all facts.
    pub fn hash(&self, channel: ChannelId) -> u64 {
        let fact = |((sender, proxy), crossing): (&Sender, &HopRecord)| {
            let words = [channel.0, sender.0, proxy.0, crossing.used.0, crossing.taken.hash()];
            state_hash::of_words(HashKind::Crossing, words)
        };
        let history = |((sender, proxy), history): (&Sender, &SenderHistory<Settled>)| {
            let [seq, accepted, end] = history.marks();
            let former = history.former().map_or(0, Settled::hash);
            let words = [channel.0, sender.0, proxy.0, seq, accepted, end, former];
            state_hash::of_words(HashKind::History, words)
        };
        let present = self.present.iter().map(fact).fold(0, u64::wrapping_add);
        let histories = self.dated.histories.iter().map(history).fold(present, u64::wrapping_add);
        histories.wrapping_add(self.dated.origins.hash(channel))
    }
}

/// Writes down that the event of a route was taken, and that nothing below its floor is to come.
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
        let mut crossings = HopDedup::default();
        crossings.take(&over(2, 40), Timestamp(1));
        assert!(crossings.has(&over(4, 8)));
        assert!(crossings.has(&Route { accepted: Timestamp(7), ..Route::plain(&[1], 1, 5) }));
        assert!(!crossings.has(&Route { first: None, ..over(4, 8) }), "nobody knows which it is");
    }
}
