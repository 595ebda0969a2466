//! What a channel tells about the keys of its events. Its records have only their hashes.

use std::ops::Range;

use super::Channel;
use super::page::PageRecords;
use super::slot::Slot;
use crate::machine::old_rules::OldRule;
use crate::types::{OrderKey, QosKey, Seq, SeqRange, limits};

/// The hashes of some events' keys. Erased events, and those without a key, are left out.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct KeyedEvents {
    /// Ascending by sequence.
    pub events: Vec<(OrderKey, Seq)>,
    /// They are all such events before this sequence.
    pub next: Seq,
}

fn keyed((seq, slot): (Seq, Slot)) -> Option<(OrderKey, Seq)> {
    (!slot.order_key.is_none() && !slot.is_erased()).then_some((slot.order_key, seq))
}

impl Channel {
    /// Whether it has `index_keys`, and is of a kind to which that applies.
    pub fn indexes_keys(&self) -> bool {
        self.qos.value(QosKey::INDEX_KEYS) == Some(1) && self.is_ordinary()
    }

    /// The sequence under which an event was first published: that of the original for a replay, and for a dead
    /// letter that of its job.
    pub fn first_seq_of_job(&self, seq: Seq, slot: &Slot) -> Seq {
        match self.dead_letter(seq) {
            Some(letter) => letter.seq.saturating_sub(slot.since_first()),
            None if slot.is_replay() => seq.saturating_sub(slot.since_first()),
            None => seq,
        }
    }

    /// The number of its events that were ever erased.
    pub fn erased(&self) -> u64 {
        self.erased
    }

    /// Whether an event is retained, and not known to be erased.
    pub fn has_payload(&self, seq: Seq) -> bool {
        self.retains(seq) && !self.slot(seq).is_some_and(|slot| slot.is_erased())
    }

    /// The first events of a range, or `only` those with one hash.
    ///
    /// # Errors
    /// The first retained event, if its page is sealed. [`PageRecords::keyed_events`] then has the answer.
    pub fn keyed_events(
        &self,
        range: Range<Seq>,
        only: Option<OrderKey>,
    ) -> Result<KeyedEvents, Seq> {
        let Range { start: first, end: next } = self.first_in_memory(range)?;
        if first == next {
            return Ok(KeyedEvents { events: Vec::new(), next });
        }
        let events = match only {
            Some(key) => {
                let seqs = self.slots.with_key(key, SeqRange { first, last: next - 1 });
                seqs.map(|seq| (key, seq)).collect()
            }
            None => {
                let slots = self.slots_from(first).take_while(|(seq, _)| *seq < next);
                slots.filter_map(keyed).collect()
            }
        };
        Ok(KeyedEvents { events, next })
    }

    /// The records of the first events of a range that have payloads, and the sequence that follows them.
    ///
    /// # Errors
    /// The first retained event, if its page is sealed and is not `page`.
    pub fn first_slots(
        &self,
        range: Range<Seq>,
        page: Option<&PageRecords>,
    ) -> Result<(Vec<(Seq, Slot)>, Seq), Seq> {
        let (mut slots, next) = match self.first_in_memory(range.clone()) {
            Ok(span) => {
                let slots = self.slots_from(span.start).take_while(|(seq, _)| *seq < span.end);
                (Vec::from_iter(slots), span.end)
            }
            Err(first) => {
                let page = page.filter(|page| page.get(first).is_some()).ok_or(first)?;
                let slots = page.iter().filter(|(seq, _)| (first..range.end).contains(seq));
                let slots = Vec::from_iter(slots);
                let next = slots.last().map_or(first, |(seq, _)| *seq) + 1;
                (slots, next)
            }
        };
        slots.retain(|(seq, slot)| !slot.is_erased() && self.retains(*seq));
        Ok((slots, next))
    }

    /// At most a page of sequences, from the first retained one of a range up to the next sealed page.
    ///
    /// # Errors
    /// That first sequence, if its page is sealed.
    fn first_in_memory(&self, range: Range<Seq>) -> Result<Range<Seq>, Seq> {
        let Some(first) = self.next_retained(range.start).filter(|first| *first < range.end) else {
            return Ok(range.end..range.end);
        };
        let sealed = self.sealed_from(first).next().map_or(Seq::MAX, |next| next.page.range.first);
        if sealed <= first {
            return Err(first);
        }
        Ok(first..range.end.min(sealed).min(first.saturating_add(limits::PAGE_EVENTS)))
    }

    /// Whether an event from `since` on, other than a replay, has this hash, or the records in memory cannot tell quickly.
    pub(in crate::machine) fn may_have_key_since(&self, key: OrderKey, since: Seq) -> bool {
        let range = SeqRange { first: since, last: self.next_seq() - 1 };
        let counts = |seq: Seq| {
            self.slots.level.follows(OldRule::ReplaysAreHistory)
                || self.first_seq_of_replay(seq).is_none()
        };
        !range.is_empty()
            && (range.len() > limits::UNINDEXED_EVENTS_MAX
                || self.sealed_from(since).next().is_some()
                || self.slots.with_key(key, range).any(counts))
    }
}

impl PageRecords {
    /// Like [`Channel::keyed_events`], for a range that begins in this page. It may name events that are no
    /// longer retained.
    pub fn keyed_events(&self, range: Range<Seq>, only: Option<OrderKey>) -> KeyedEvents {
        let mut found = KeyedEvents { events: Vec::new(), next: range.start + 1 };
        for (seq, slot) in self.iter().filter(|(seq, _)| range.contains(seq)) {
            let is_wanted = |(key, _): &(OrderKey, Seq)| only.is_none_or(|only| only == *key);
            found.events.extend(keyed((seq, slot)).filter(is_wanted));
            found.next = seq + 1;
        }
        found
    }
}
