//! How a durable proxy waits for sealed pages.
//!
//! It chooses its next event as if all records were in memory, and stops if that one's is not.

use std::collections::BTreeSet;

use super::next::Source;
use super::place_set::Place;
use super::queue::Queue;
use super::ranked_pages::{RankedPages, UNKNOWN, has_ranks};
use crate::dispatch::channel::index::EventIndex;
use crate::dispatch::{Need, PageRead, Shares, SlotView, StateView};
use crate::types::{ChannelId, Order, OrderKey, ProxyId, Seq, SeqRange, SeqRanges, Timestamp};

/// A proxy that has to wait also asks for what this many further keys or pages need.
const ASKED_AHEAD: usize = 32;

/// A proxy's soft state about pages.
#[derive(Debug, Default)]
pub(crate) struct ProxyPages {
    pub(super) ranked: RankedPages,
    /// The revision of the channel's pages that `ranked` follows.
    revision: Option<u64>,
    /// The channel's count of repairs when the cursors were last restarted for one.
    repairs: u64,
    /// The event at which it reads in the order of sequences.
    position: Option<Seq>,
    /// The sealed event whose key it has asked for, and the keys of the page that was last read for that.
    asked_key: Option<Seq>,
    keys: Vec<(Seq, OrderKey)>,
    /// The event that it took last in this turn.
    taken: Option<(Seq, Need)>,
    /// What it needs of sealed pages, as far as this turn has found.
    awaited: Vec<(Seq, Need)>,
    /// Whether its last search for a delivery ended at a sealed page.
    pub is_stalled: bool,
    /// Since when its discards wait for surveys.
    pub discards_wait_since: Option<Timestamp>,
    /// Whether this turn has found a sealed page of which only some events are too old.
    pub awaits_timeouts: bool,
    /// With `order_by_key`, sealed events that are being settled. Any key may be theirs, so all keys wait.
    pub unknown_keys: SeqRanges,
}

impl ProxyPages {
    /// Asks for something of the page of a sealed event.
    pub fn ask_for(&mut self, seq: Seq, need: Need) {
        if self.awaited.last() != Some(&(seq, need)) {
            self.awaited.push((seq, need));
        }
    }

    /// Asks for what the next delivery needs.
    pub fn stall_at(&mut self, seq: Seq, need: Need) {
        self.is_stalled = true;
        self.ask_for(seq, need);
    }

    /// Forgets the ranks in all pages.
    pub fn restart(&mut self) {
        self.ranked = RankedPages::default();
        self.revision = None;
    }

    fn ask_for_unread(&mut self) {
        self.awaited.extend(self.ranked.unread().take(ASKED_AHEAD).map(|seq| (seq, Need::Survey)));
    }
}

/// The first event that is pending for a proxy in one of the channel's sealed pages.
pub(crate) fn first_sealed(
    view: &impl StateView,
    (channel, proxy): (ChannelId, ProxyId),
) -> Option<Seq> {
    let mut seq = view.next_unsettled(proxy, 0)?;
    loop {
        let page = view.sealed_from(channel, seq)?;
        if page.range.first <= seq {
            return Some(seq);
        }
        seq = view.next_unsettled(proxy, page.range.first)?;
    }
}

impl Queue {
    /// Begins a turn: has the events of loaded and repaired pages considered again.
    pub fn follow_pages(&mut self, view: &impl StateView, index: &EventIndex) {
        self.pages.is_stalled = false;
        self.pages.awaits_timeouts = false;
        if std::mem::replace(&mut self.pages.repairs, index.pages.repairs) != index.pages.repairs {
            self.restart_cursors();
        }
        let service = self.definition.service;
        let is_known =
            self.pages.revision.replace(index.pages.revision) == Some(index.pages.revision);
        if is_known || service.order == Order::Fifo {
            return;
        }
        let sealed = |from| view.sealed_from(self.definition.channel, from);
        let first = view.next_unsettled(self.id, 0).and_then(sealed);
        let pages = std::iter::successors(first, |page| sealed(page.range.last + 1));
        let pages = pages.filter(|page| has_ranks(&service, page));
        if self.pages.ranked.set_pages(pages.map(|page| page.range)) {
            self.restart_progress();
        }
    }

    /// Asks for the page that may have the next delivery.
    pub(super) fn stall_at_unread_page(&mut self, (rank, seq): Place) {
        self.pages.stall_at(seq, Need::Survey);
        if rank == UNKNOWN {
            self.pages.ask_for_unread();
        } else {
            self.pages.ask_for(seq, Need::Record);
        }
    }

    /// The key of an unread event. Asks for its page if that is needed.
    pub(super) fn key_or_ask(
        &mut self,
        view: &impl StateView,
        seq: Seq,
        source: Source,
    ) -> Option<OrderKey> {
        let pages = &mut self.pages;
        if source != Source::UnreadPage {
            if let Some(slot) = view.slot(self.definition.channel, seq) {
                return Some(slot.order_key);
            }
            if let Ok(at) = pages.keys.binary_search_by_key(&seq, |(seq, _)| *seq) {
                let key = pages.keys[at].1;
                if at + 1 == pages.keys.len() {
                    pages.keys = Vec::new();
                }
                return Some(key);
            }
            pages.asked_key = Some(seq);
        }
        pages.ask_for(seq, Need::Survey);
        None
    }

    /// Whether a new delivery of this event has to wait for a page.
    pub(super) fn awaits_page(
        &mut self,
        view: &impl StateView,
        index: &EventIndex,
        seq: Seq,
        source: Source,
    ) -> bool {
        if !index.pages.exist {
            return false;
        }
        let is_sequential = matches!(source, Source::Cursor | Source::Passed);
        if is_sequential {
            self.pages.position = Some(seq);
        }
        let is_sealed = |seq: &Seq| view.is_sealed(self.definition.channel, *seq);
        if is_sealed(&seq) {
            // Later events pass it, and the cursors find it again after the repair.
            if index.pages.unreadable.contains(seq) && !self.definition.service.by_key {
                return false;
            }
            let reads_on = source == Source::Cursor && !self.key_order.rules.is_fair;
            self.pages.stall_at(seq, if reads_on { Need::NextRecord } else { Need::Record });
            let heads = self.key_order.heads().take(ASKED_AHEAD).filter(is_sealed);
            self.pages.awaited.extend(heads.map(|seq| (seq, Need::Record)));
            return true;
        }
        self.pages.taken = Some((seq, if is_sequential { Need::Following } else { Need::Nothing }));
        let is_settling = |range| self.settling.overlap(range).next().is_some();
        if self.pages.unknown_keys.iter().any(is_settling) {
            return true;
        }
        self.pages.unknown_keys = SeqRanges::new();
        false
    }

    /// Asks for the record of a resting key's next event, so that the key need not wait for it after its rest.
    pub(super) fn prepare_next_of(&mut self, view: &impl StateView, key: OrderKey) {
        if self.rest_end(key).is_some()
            && let Some(seq) = self.key_order.events_of(key).next()
            && view.is_sealed(self.definition.channel, seq)
        {
            self.pages.ask_for(seq, Need::Record);
        }
    }

    /// Ends a turn, and reports where the proxy has read and what it waits for.
    pub fn report_reads(&mut self, reads: &mut Vec<PageRead>) {
        let channel = self.definition.channel;
        let needs = self.pages.awaited.drain(..).chain(self.pages.taken.take());
        reads.extend(needs.map(|(seq, need)| PageRead { channel, seq, need }));
    }

    /// Takes the ranks and keys that it lacks from the records of a sealed page.
    pub fn survey(
        &mut self,
        view: &impl StateView,
        (range, records): (SeqRange, &[(Seq, SlotView)]),
        shares: Shares,
        now: Timestamp,
    ) {
        if self.pages.asked_key.take_if(|seq| (range.first..=range.last).contains(seq)).is_some() {
            self.pages.keys = records.iter().map(|(seq, slot)| (*seq, slot.order_key)).collect();
        }
        self.rank_page(view, (range, records), shares, now);
    }

    /// Where its consumers read in the order of sequences.
    pub fn position(&self) -> Option<Seq> {
        self.pages.position.filter(|_| !self.attached.is_empty())
    }

    /// The number of its keys and pages that need a share of the copies.
    pub fn scattered_readers(&self) -> usize {
        self.key_order.waiting_keys() + self.pages.ranked.len()
    }

    /// Adds the events that it needs next, at least as far as they lie in a page with these keys.
    pub fn add_upcoming(
        &self,
        view: &impl StateView,
        (range, keys): (SeqRange, &BTreeSet<OrderKey>),
        share: usize,
        seqs: &mut Vec<Seq>,
    ) {
        let next = |from| view.next_unsettled(self.id, from).filter(|seq| *seq <= range.last);
        let position = self.position().filter(|seq| seq + share as u64 > range.first);
        seqs.extend(
            std::iter::successors(position.and_then(next), |seq| next(seq + 1)).take(share),
        );
        seqs.extend(self.passed.by_rank().take(share));
        seqs.extend(self.pages.ranked.next_in(range.first));
        if self.key_order.waiting() > 0 {
            seqs.extend(keys.iter().flat_map(|key| self.key_order.events_of(*key).take(share)));
        }
    }
}
