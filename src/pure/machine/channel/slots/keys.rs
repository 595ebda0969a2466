//! Finds the slots of a key, and erases slots.

use std::sync::Arc;

use super::{Slots, first_of, place, slot_term};
use crate::machine::channel::slot::Slot;
use crate::types::{OrderKey, Seq, SeqRange};

impl Slots {
    /// The events with this key in a range that is not empty and not sealed. They are retained and not erased.
    pub fn with_key(&self, key: OrderKey, range: SeqRange) -> impl Iterator<Item = Seq> + '_ {
        let seqs = self.chunks_in(range).flat_map(move |(number, chunk)| {
            chunk.places_of(key).map(move |place| first_of(number) + place as u64)
        });
        seqs.filter(move |seq| (range.first..=range.last).contains(seq))
            .filter(|seq| self.get(*seq).is_some_and(|slot| !slot.is_erased()))
    }

    /// Takes the payload from an event that only the history retains. Its page is not sealed.
    pub fn erase(&mut self, seq: Seq) {
        let Some(old) = self.get(seq) else { return };
        let (number, offset) = place(seq);
        let Some(chunk) = self.chunks.get_mut(&number).map(Arc::make_mut) else { return };
        chunk.erase(offset);
        for sum in [&mut chunk.sum, &mut self.sum] {
            sum.remove(slot_term(self.channel, seq, &old));
            sum.add(slot_term(self.channel, seq, &Slot { size: 0, ..old }));
        }
        self.history_bytes -= u64::from(old.size);
        self.shrink_older_history(seq, old.size.into());
        self.retained.bytes -= u64::from(old.size);
        self.subjects.drop_event(seq);
        // Backups copy a page's files whole, so its other events must get new ones.
        self.pages.end_loaded(seq);
    }
}
