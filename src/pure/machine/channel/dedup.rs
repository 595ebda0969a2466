//! Deduplication by key: a channel remembers recent dedup keys and does not accept their repeats as
//! new events.

pub(super) mod index;
mod notes;
mod queue;
mod takers;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use self::index::Index;
pub(in crate::machine) use self::notes::Note;
use self::notes::note_term;
pub(in crate::machine) use self::queue::Queue;
pub(in crate::machine) use self::takers::{TakerChange, Takers};
use crate::machine::state_hash::{self, HashKind, HashSum};
use crate::types::unstable::ContentHash;
use crate::types::{ChannelId, DedupKey, Seq, SeqRange, Timestamp, limits};

/// Keys that one new key displaces while there are more than [`limits::DEDUP_KEYS_MAX`], so that
/// a lower limit or a pause does not hold up one log entry. This and the next number decide what
/// the replicated state is: they cannot change without a protocol version.
const FORGOTTEN_PER_KEY: usize = 4;
/// The same for one sweep, which shrinks a channel that nobody publishes to.
const FORGOTTEN_PER_SWEEP: usize = 32_768;

/// In place of the time of acceptance, it marks a key that was freed. The entry stays, so that
/// an older one with its key does not count again when the state is loaded.
const FREED: Timestamp = Timestamp(u64::MAX);

/// An event with a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Seen {
    key: DedupKey,
    seq: Seq,
    accepted: Timestamp,
}

impl Seen {
    fn is_within(&self, window_ms: u64, now: Timestamp) -> bool {
        self.accepted != FREED && self.accepted.plus_millis(window_ms) > now
    }
}

/// The properties `dedup_window` and `dedup_ids` of a channel.
#[derive(Debug, Clone, Copy)]
pub(in crate::machine) struct Retention {
    pub window_ms: u64,
    pub keys_max: usize,
    /// A sweep ignores a channel with no more keys than this.
    pub unswept: usize,
}

impl Retention {
    fn covers(self, seen: &Seen, now: Timestamp) -> bool {
        seen.is_within(self.window_ms, now)
    }
}

/// How much of its `dedup_window` a channel remembers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DedupUsage {
    /// The keys in memory, some of which may have expired.
    pub keys: u64,
    /// The time from the oldest of them to the newest.
    pub span_ms: u64,
    /// The keys that were forgotten within their window, since this node loaded its state.
    pub forgotten_early: u64,
}

/// A channel's recent dedup keys, oldest first. Beyond its `dedup_ids` the oldest are forgotten;
/// keys older than its `dedup_window` are ignored.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Dedup {
    seen: Queue<Seen>,
    /// The contents of the newest of those events: all that were accepted at level 19 or later. They lie
    /// apart, because padding would make each take 16 bytes. Serialized in a separate snapshot section.
    #[serde(skip)]
    pub(in crate::machine) contents: Queue<ContentHash>,
    /// The takers of the events that have contents. Serialized in a separate snapshot section.
    #[serde(skip)]
    pub(in crate::machine) takers: Queue<Takers>,
    /// In the order of their events. Serialized with the takers.
    #[serde(skip)]
    pub(in crate::machine) notes: Queue<(Seq, Note)>,
    #[serde(skip)]
    pub(super) index: Index,
    #[serde(skip)]
    sum: HashSum,
    /// Neither stored nor hashed, because nodes before protocol version 13 do not count it.
    #[serde(skip)]
    forgotten_early: u64,
}

impl Dedup {
    /// The event that had this key within the window, and its content if that is known.
    pub fn find(
        &self,
        key: DedupKey,
        window_ms: u64,
        now: Timestamp,
    ) -> Option<(Seq, Option<ContentHash>)> {
        let position = self.position_of(self.index.get(key)?);
        let seen = self.seen.get(position).filter(|seen| seen.is_within(window_ms, now))?;
        let content = position.checked_sub(self.without_content());
        Some((seen.seq, content.and_then(|at| self.contents.get(at)).copied()))
    }

    /// The position of the first entry at or after an event.
    fn position_of(&self, seq: Seq) -> usize {
        self.seen.partition_point(|seen| seen.seq < seq)
    }

    /// How many of the oldest keys have no content.
    fn without_content(&self) -> usize {
        self.seen.len().saturating_sub(self.contents.len())
    }

    /// The takers of an event, if its key is remembered and has a count.
    fn takers_of(&self, seq: Seq) -> Option<Takers> {
        let position = self.position_of(seq);
        self.seen.get(position).filter(|seen| seen.seq == seq)?;
        self.takers.get(position.checked_sub(self.without_content())?).copied()
    }

    /// Whether no proxy has run an event or has it now, and it was lost or has expired. An event that `is_unclaimed`
    /// is not lost, because it waits for another proxy.
    pub(super) fn is_undone(&self, seq: Seq, is_unclaimed: bool, now: Timestamp) -> bool {
        self.takers_of(seq).is_some_and(|takers| {
            (takers.is_undone() && !is_unclaimed)
                || (takers.is_empty()
                    && matches!(self.note_of(seq), Some(Note::StopsAt(stop)) if stop <= now))
        })
    }

    /// Lets the keys of these events, or of those that they replay, be used again.
    pub(super) fn free(&mut self, channel: ChannelId, events: SeqRange) {
        for events in self.originals(events).into_iter().chain([events]) {
            for position in
                self.position_of(events.first)..self.position_of(events.last.saturating_add(1))
            {
                self.free_at(channel, position);
            }
        }
    }

    fn free_at(&mut self, channel: ChannelId, position: usize) {
        let Some(seen) = self.seen.get_mut(position) else { return };
        self.sum.remove(seen_term(channel, seen));
        seen.accepted = FREED;
        self.sum.add(seen_term(channel, seen));
    }

    /// Counts a change of one proxy for these events, or for those that they replay. The keys of events that stay
    /// undone are kept, because a proxy may get those back.
    pub(super) fn change_takers(
        &mut self,
        channel: ChannelId,
        events: SeqRange,
        change: TakerChange,
    ) {
        for events in self.originals(events).into_iter().chain([events]) {
            self.change_own_takers(channel, events, change);
        }
    }

    fn change_own_takers(&mut self, channel: ChannelId, events: SeqRange, change: TakerChange) {
        let uncounted = self.without_content();
        let mut position = self.position_of(events.first).max(uncounted);
        while let Some(seq) = self.seen.get(position).map(|seen| seen.seq)
            && seq <= events.last
            && let Some(takers) = self.takers.get_mut(position - uncounted)
        {
            let (before, after) = (*takers, takers.after(change));
            *takers = after;
            self.sum.add(takers_term(channel, seq, after.weight().wrapping_sub(before.weight())));
            position += 1;
        }
    }

    /// Whether a snapshot must hold the takers and the notes.
    pub(in crate::machine) fn has_unusual_takers(&self) -> bool {
        self.notes.front().is_some() || self.takers.iter().any(|takers| *takers != Takers::ONE)
    }

    /// Records an accepted key, and forgets expired and excess ones.
    pub(super) fn insert(
        &mut self,
        channel: ChannelId,
        (key, details): (DedupKey, Option<(ContentHash, Takers)>),
        seq: Seq,
        (retention, now): (Retention, Timestamp),
    ) {
        let with_room = Retention { keys_max: retention.keys_max.saturating_sub(1), ..retention };
        self.forget(channel, (with_room, now), FORGOTTEN_PER_KEY);
        if retention.window_ms == 0 {
            return;
        }
        let seen = Seen { key, seq, accepted: now };
        self.sum.add(seen_term(channel, &seen));
        self.index.set(key, Some(seq));
        self.seen.push_back(seen);
        if let Some((content, takers)) = details {
            self.sum.add(content_term(channel, seq, content));
            self.contents.push_back(content);
            self.sum.add(takers_term(channel, seq, takers.weight()));
            self.takers.push_back(takers);
        }
    }

    /// Whether a sweep would forget keys. Nodes before protocol version 13 sweep none, and never
    /// have more than the default number.
    pub(super) fn needs_sweep(&self, retention: Retention, now: Timestamp) -> bool {
        self.seen.len() > retention.unswept && self.has_excess(retention, now)
    }

    /// Forgets some of the expired and excess keys.
    pub(super) fn sweep(&mut self, channel: ChannelId, retention: Retention, now: Timestamp) {
        if self.needs_sweep(retention, now) {
            self.forget(channel, (retention, now), FORGOTTEN_PER_SWEEP);
        }
    }

    fn has_excess(&self, retention: Retention, now: Timestamp) -> bool {
        self.seen.len() > retention.keys_max
            || self.seen.front().is_some_and(|oldest| !retention.covers(oldest, now))
    }

    /// Forgets expired and excess keys: `most` of them, or all if no more than the default number
    /// are left.
    fn forget(
        &mut self,
        channel: ChannelId,
        (retention, now): (Retention, Timestamp),
        most: usize,
    ) {
        let mut count = 0;
        while (count < most || self.seen.len() <= limits::DEDUP_KEYS_MAX)
            && self.has_excess(retention, now)
            && let Some(gone) = self.seen.pop_front()
        {
            count += 1;
            self.sum.remove(seen_term(channel, &gone));
            if self.contents.len() > self.seen.len()
                && let Some(content) = self.contents.pop_front()
                && let Some(takers) = self.takers.pop_front()
            {
                self.sum.remove(content_term(channel, gone.seq, content));
                self.sum.remove(takers_term(channel, gone.seq, takers.weight()));
            }
            // The key may have been accepted again since.
            if self.index.get(gone.key) == Some(gone.seq) {
                self.index.set(gone.key, None);
                self.forgotten_early += u64::from(retention.covers(&gone, now));
            }
        }
        self.forget_notes(channel);
    }

    pub(super) fn usage(&self) -> DedupUsage {
        let entries = (0..self.seen.len()).filter_map(|position| self.seen.get(position));
        let mut held = entries.filter(|seen| seen.accepted != FREED);
        let ends = held.next().zip(held.next_back());
        DedupUsage {
            keys: self.seen.len() as u64,
            span_ms: ends
                .map_or(0, |(oldest, newest)| newest.accepted.millis_since(oldest.accepted)),
            forgotten_early: self.forgotten_early,
        }
    }

    /// Recomputes the lookup map and the hash sum, and adds the takers that a snapshot leaves out.
    pub fn resum(&mut self, channel: ChannelId) {
        self.index = self.seen.iter().map(|seen| (seen.key, seen.seq)).collect();
        while self.takers.len() < self.contents.len() {
            self.takers.push_back(Takers::ONE);
        }
        let takers = self.seen.iter().skip(self.without_content()).zip(self.takers.iter());
        let takers = takers.map(|(seen, takers)| takers_term(channel, seen.seq, takers.weight()));
        let contents = self.seen.iter().skip(self.without_content()).zip(self.contents.iter());
        let contents = contents.map(|(seen, content)| content_term(channel, seen.seq, *content));
        self.sum = self
            .seen
            .iter()
            .map(|seen| seen_term(channel, seen))
            .chain(contents)
            .chain(takers)
            .chain(self.notes.iter().map(|(seq, note)| note_term(channel, *seq, *note)))
            .collect();
    }

    /// Whether decoded keys are ones that this code can have written.
    pub fn is_sound(&self, next_seq: Seq) -> bool {
        self.seen.len() <= limits::DEDUP_KEYS_CEILING
            && self.contents.len() <= self.seen.len()
            && [0, self.contents.len()].contains(&self.takers.len())
            && self.notes.len() <= limits::DEDUP_KEYS_CEILING
            && self.notes.back().is_none_or(|(last, _)| *last < next_seq)
            && self.notes.iter().is_sorted_by(|one, next| one.0 < next.0)
            && self.seen.back().is_none_or(|last| last.seq < next_seq)
            && self.seen.iter().is_sorted_by(|one, next| one.seq < next.seq)
    }

    pub fn hash(&self) -> u64 {
        self.sum.value()
    }
}

fn seen_term(channel: ChannelId, seen: &Seen) -> u64 {
    let (high, low) = ((seen.key.0 >> 64) as u64, seen.key.0 as u64);
    state_hash::of_words(HashKind::Seen, [channel.0, high, low, seen.seq, seen.accepted.0])
}

/// It is linear in `weight`, so that a change takes one hash.
fn takers_term(channel: ChannelId, seq: Seq, weight: u64) -> u64 {
    state_hash::of_words(HashKind::IdTakers, [channel.0, seq]).wrapping_mul(weight)
}

fn content_term(channel: ChannelId, seq: Seq, content: ContentHash) -> u64 {
    state_hash::of_words(
        HashKind::IdContent,
        [channel.0, seq, u32::from_le_bytes(content.0).into()],
    )
}
