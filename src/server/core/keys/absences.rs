//! Remembers where long searches have found no event of a key.
//!
//! The index has only hashes, so a search reads every event of another key with the same hash. With this record
//! it does so once, and a repeat of a request that has timed out goes on where that one has ended. An event never
//! gains a key, so an absence stays true.

use std::collections::VecDeque;
use std::ops::Range;

use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_128;

use crate::types::{ChannelId, Seq};

/// Beyond this many absences, the oldest is forgotten.
const ABSENCES_MAX: usize = 256;

/// A channel, and a long hash of a key. The key itself must not outlast its erasure.
type Owner = (ChannelId, u128);

/// Ranges of sequences in which a key has no event, except perhaps replays.
#[derive(Default)]
pub(super) struct Absences(Mutex<VecDeque<(Owner, Range<Seq>)>>);

impl Absences {
    /// The known absence that includes `seq`.
    pub fn around(&self, channel: ChannelId, key: &str, seq: Seq) -> Option<Range<Seq>> {
        let owner = (channel, xxh3_128(key.as_bytes()));
        let all = self.0.lock();
        let found = all.iter().find(|(of, range)| *of == owner && range.contains(&seq));
        found.map(|(_, range)| range.clone())
    }

    /// Records an absence, and joins it with those that it touches.
    pub fn add(&self, channel: ChannelId, key: &str, mut new: Range<Seq>) {
        let owner = (channel, xxh3_128(key.as_bytes()));
        let mut all = self.0.lock();
        all.retain(|(of, range)| {
            let touches = *of == owner && range.start <= new.end && new.start <= range.end;
            if touches {
                new = new.start.min(range.start)..new.end.max(range.end);
            }
            !touches
        });
        if all.len() == ABSENCES_MAX {
            all.pop_front();
        }
        all.push_back((owner, new));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absences_of_one_key_are_joined_and_the_oldest_is_forgotten() {
        let (absences, channel) = (Absences::default(), ChannelId(1));
        for range in [10..20, 30..40, 20..30, 50..60] {
            absences.add(channel, "a", range);
        }
        let found = [9, 10, 40, 59].map(|seq| absences.around(channel, "a", seq));
        assert_eq!(found, [None, Some(10..40), None, Some(50..60)]);
        assert_eq!(absences.around(channel, "b", 10), None);
        assert_eq!(absences.around(ChannelId(2), "a", 10), None);
        (1..ABSENCES_MAX).for_each(|n| absences.add(channel, &n.to_string(), 1..2));
        assert_eq!([10, 50].map(|seq| absences.around(channel, "a", seq)), [None, Some(50..60)]);
    }
}
