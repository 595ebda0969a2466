//! Deduplication of bridged events by their origin, so that an event arriving over two paths is
//! accepted once.
//!
//! When two global channels connect two clusters, the second carries the events that the first has
//! not confirmed, and the first may deliver its copies much later. Neither knows of the other, so
//! there is no floor below which everything has arrived. Accepted sequences are stored as runs
//! instead, of which there are few.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::history::SenderHistory;
use crate::machine::state_hash::{self, HashKind};
use crate::types::limits::ORIGIN_RUNS_MAX;
#[cfg(not(test))]
use crate::types::limits::REMOTE_PROXIES_MAX;
use crate::types::{ChannelId, ClusterId, HopPosition, ProxyId, SeqRange, SeqRanges, Timestamp};

/// Few, so that tests get there.
#[cfg(test)]
const REMOTE_PROXIES_MAX: usize = 3;

#[derive(Debug, Clone, Serialize, Deserialize)]
struct OriginRecord {
    taken: SeqRanges,
    history: SenderHistory<SeqRanges>,
    used: Timestamp,
}

/// The events that a channel accepted, by origin cluster and the proxy through which they left it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct OriginDedup(BTreeMap<(ClusterId, ProxyId), OriginRecord>);

impl OriginDedup {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the event with this position in its origin cluster was accepted.
    pub fn has(&self, cluster: ClusterId, place: HopPosition) -> bool {
        let Some(origin) = self.0.get(&(cluster, place.proxy)) else { return false };
        let taken = origin.history.of(&origin.taken, place.seq, place.accepted);
        taken.is_some_and(|taken| taken.contains(place.seq))
    }

    /// Records an accepted event. Beyond the limits, the least recently used origin or the older
    /// half of an origin's runs is forgotten.
    pub fn take(&mut self, cluster: ClusterId, place: HopPosition, now: Timestamp) {
        let HopPosition { proxy, seq, accepted } = place;
        if !self.0.contains_key(&(cluster, proxy)) && self.0.len() >= REMOTE_PROXIES_MAX {
            let oldest = self.0.iter().min_by_key(|(key, origin)| (origin.used, **key));
            let oldest = oldest.map(|(key, _)| *key);
            oldest.and_then(|oldest| self.0.remove(&oldest));
        }
        let begun = || OriginRecord {
            taken: SeqRanges::new(),
            history: SenderHistory::new(seq, accepted),
            used: now,
        };
        let origin = self.0.entry((cluster, proxy)).or_insert_with(begun);
        origin.used = now;
        let taken = origin.history.enter(&mut origin.taken, (seq, accepted), SeqRanges::new());
        taken.insert(seq);
        if taken.range_count() > ORIGIN_RUNS_MAX {
            let kept = taken.iter().nth(ORIGIN_RUNS_MAX / 2).map_or(0, |kept| kept.first);
            taken.remove_range(SeqRange { first: 0, last: kept.saturating_sub(1) });
        }
    }

    /// Whether decoded origins are ones that this code can have written.
    pub fn is_sound(&self) -> bool {
        self.0.len() <= REMOTE_PROXIES_MAX
    }

    /// This part of the state hash.
    pub fn hash(&self, channel: ChannelId) -> u64 {
        let terms =
            self.0.iter().map(|origin| state_hash::of_value(HashKind::Origin, &(channel, origin)));
        terms.fold(0, u64::wrapping_add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_without_end_are_forgotten_from_the_oldest_on() {
        let mut origins = OriginDedup::default();
        let cluster = ClusterId(1);
        let place = |seq| HopPosition { proxy: ProxyId(3), seq, accepted: Timestamp(seq) };
        let last = 2 * ORIGIN_RUNS_MAX as u64 + 3;
        (1..=last).step_by(2).for_each(|seq| origins.take(cluster, place(seq), Timestamp(1)));
        assert!(!origins.has(cluster, place(1)) && !origins.has(cluster, place(last - 1)));
        assert!(origins.has(cluster, place(last)));
        assert!(origins.has(cluster, place(last - ORIGIN_RUNS_MAX as u64)));
        let runs = origins.0.values().map(|origin| origin.taken.range_count());
        assert!(runs.sum::<usize>() <= ORIGIN_RUNS_MAX);
    }
}
