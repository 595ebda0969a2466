//! What a channel tells about its pages.

use std::collections::BTreeSet;

use super::Channel;
use super::page::Page;
use super::sealed::SealedPage;
use super::slot::Slot;
use crate::types::{OrderKey, Seq, SeqRange, Start, Timestamp};

impl Channel {
    /// The sealed pages that end at or after `from`, ascending.
    pub fn sealed_from(&self, from: Seq) -> impl Iterator<Item = &SealedPage> {
        self.slots.pages.sealed_from(from)
    }

    /// The sealed pages that have an event of this time or a later one, the newest first.
    pub fn sealed_since(&self, since: Timestamp) -> impl Iterator<Item = &Page> {
        let pages = self.slots.pages.sealed.values().rev().map(|sealed| &sealed.page);
        pages.take_while(move |page| page.last_accepted >= since)
    }

    /// The sealed page whose range has this sequence.
    pub fn sealed_at(&self, seq: Seq) -> Option<&SealedPage> {
        self.slots.pages.sealed_at(seq)
    }

    /// The pages whose records are in memory too, from the one that ends at or after `from` on.
    pub fn loaded_from(&self, from: Seq) -> impl Iterator<Item = &Page> {
        self.slots.pages.loaded_from(from)
    }

    /// The sealed or loaded page whose range has this sequence.
    pub(crate) fn page_at(&self, seq: Seq) -> Option<&Page> {
        self.sealed_at(seq).map(|sealed| &sealed.page).or_else(|| self.slots.pages.loaded_at(seq))
    }

    /// Whether the event is retained, and its page must be loaded before [`Channel::slot`] has it.
    pub fn is_sealed(&self, seq: Seq) -> bool {
        self.sealed_at(seq).is_some() && self.retains(seq) && self.slot(seq).is_none()
    }

    /// The number of retained events whose records are in memory.
    pub fn records_in_memory(&self) -> u64 {
        self.retained().events.saturating_sub(self.slots.pages.sealed_events)
    }

    /// The number of sealed pages.
    pub fn sealed_pages(&self) -> u64 {
        self.slots.pages.sealed.len() as u64
    }

    /// When a retained event was accepted. For a sealed one, it is the time of its page's first event.
    pub fn accepted_since(&self, seq: Seq) -> Option<Timestamp> {
        let sealed = || self.sealed_at(seq).map(|sealed| sealed.page.first_accepted);
        self.slot(seq).map(|slot| slot.accepted).or_else(sealed)
    }

    /// The retained replays of dead letters at or after `from`, ascending.
    pub fn replays_from(&self, from: Seq) -> Vec<Seq> {
        let copies = self.sealed_from(from).flat_map(SealedPage::copies);
        let is_replay =
            |(seq, slot): &(Seq, Slot)| slot.mark.again && *seq >= from && self.retains(*seq);
        let replays = self.marked_from(from).chain(copies).filter(is_replay);
        let mut replays: Vec<Seq> = replays.map(|(seq, _)| seq).collect();
        replays.sort_unstable();
        replays
    }

    /// The same start, with a sequence in place of `last:N`. Replays do not count, because they are no history.
    ///
    /// It loads no page. The searched range at least doubles in each round, so the work is in proportion to the
    /// records in memory from the result on.
    pub fn resolve_last(&self, start: Start) -> Start {
        let Some(mut first) = start.seq_of_last(self.next_seq()) else { return start };
        let (end, mut searched) = (self.next_seq(), self.next_seq());
        while first < searched {
            let from = first.min(searched.saturating_sub(end - searched));
            let is_new = |seq: &&Seq| **seq < searched && self.first_seq_of_replay(**seq).is_some();
            for replay in self.replays_from(from).iter().rev().filter(is_new) {
                if *replay >= first {
                    first = first.saturating_sub(1).max(1);
                }
            }
            searched = from;
        }
        Start::Seq(first)
    }

    /// A sequence in the sealed page within which `start` lies, if that is a time of the log.
    pub fn page_of_start(&self, start: Start) -> Option<Seq> {
        let Start::Time(ms) = start else { return None };
        let time = Timestamp(0).plus_millis(ms);
        let page = &self.slots.sealed_since(time)?.page;
        (page.first_accepted < time).then_some(page.range.first)
    }

    /// The sealed page before which the history's own limits have had to stop.
    pub(crate) fn overdue_page(&self, now: Timestamp) -> Option<&Page> {
        self.slots
            .overdue_page(&self.admission.history, self.untrimmed_from(), now)
            .map(|sealed| &sealed.page)
    }

    /// Whether it can get new pages. The others need the record of each event at any moment.
    pub(crate) fn can_seal(&self) -> bool {
        (self.is_ordinary() || self.is_attempts()) && !self.tracks_subjects()
    }

    /// The ranges that would make new pages of about `events` events, the oldest first.
    pub(crate) fn page_ranges(&self, events: u64) -> impl Iterator<Item = SeqRange> {
        self.page_ranges_from(0, events)
    }

    /// The same without the chunks before that of `from`.
    pub(crate) fn page_ranges_from(
        &self,
        from: Seq,
        events: u64,
    ) -> impl Iterator<Item = SeqRange> {
        self.slots.page_ranges(from, events)
    }

    /// Whether it has reached the limit on types.
    pub(crate) fn is_short_of_types(&self) -> bool {
        !self.slots.offered.has_room_for(1)
    }

    /// Whether a loaded page can be sealed again.
    pub(crate) fn can_seal_again(&self, range: SeqRange) -> bool {
        self.slots.loaded_page(range).is_some()
    }

    /// The keys of the events in a range that is not sealed.
    pub(crate) fn order_keys_in(&self, range: SeqRange) -> BTreeSet<OrderKey> {
        self.slots.chunks_in(range).flat_map(|(_, chunk)| chunk.order_keys()).collect()
    }

    /// The latest start time in a range that is not sealed.
    pub(crate) fn last_start_in(&self, range: SeqRange) -> Timestamp {
        self.slots.last_start_in(range)
    }

    /// A number that rises whenever one of its pages is sealed or loaded.
    pub(crate) fn page_changes(&self) -> u64 {
        self.slots.pages.changes()
    }

    /// The pages that were sealed or loaded since that number was `known`, if they are all remembered.
    pub(crate) fn changed_pages(&self, known: u64) -> Option<Vec<SeqRange>> {
        self.slots.pages.changed_since(known)
    }
}
