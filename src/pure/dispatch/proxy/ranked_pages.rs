//! Keeps priority and deadline order across sealed pages.
//!
//! The channel's index lacks sealed events, so the cursors of `progress` skip each sealed page whose events
//! may differ in rank. Such a page has a cursor of its own: its few most urgent events, as its records have
//! shown. A proxy waits for a page only if that could beat its best event in memory.

use std::collections::{BTreeMap, BTreeSet};

use super::next::Source;
use super::place_set::Place;
use super::progress::Scope;
use super::queue::Queue;
use crate::dispatch::channel::index::{Rank, rank};
use crate::dispatch::{PageView, Shares, SlotView, StateView};
use crate::types::{Order, ProxyQos, Seq, SeqRange, Timestamp};

/// The rank at which a page stands until it has been read.
pub(super) const UNKNOWN: Rank = Rank::MIN;

/// Whether a page may have events that are not of the ordinary rank.
pub(super) fn has_ranks(service: &ProxyQos, page: &PageView) -> bool {
    match service.order {
        Order::Fifo => false,
        Order::Priority => page.has_priorities,
        Order::Deadline => page.first_stop.is_some() || service.timeout_ms > 0,
    }
}

#[derive(Debug)]
struct PageCursor {
    range: SeqRange,
    /// The next events, the most urgent last.
    next: Vec<Place>,
    /// None of its other events comes before this place. `None` if there are no others.
    rest: Option<Place>,
}

impl PageCursor {
    fn unread(range: SeqRange) -> PageCursor {
        PageCursor { range, next: Vec::new(), rest: Some((UNKNOWN, range.first)) }
    }

    fn head(&self) -> Option<Place> {
        self.next.last().copied().or(self.rest)
    }
}

/// The cursors of one proxy in the sealed pages with ranks.
#[derive(Debug, Default)]
pub(crate) struct RankedPages {
    /// By the last sequence of the page.
    cursors: BTreeMap<Seq, PageCursor>,
    heads: BTreeSet<Place>,
}

impl RankedPages {
    /// The number of pages that have events left.
    pub fn len(&self) -> usize {
        self.heads.len()
    }

    pub fn first_rank(&self) -> Option<Rank> {
        self.heads.first().map(|(rank, _)| *rank)
    }

    /// A sequence in each page that has never been read.
    pub fn unread(&self) -> impl Iterator<Item = Seq> {
        self.heads.iter().take_while(|(rank, _)| *rank == UNKNOWN).map(|(_, seq)| *seq)
    }

    fn at(&self, seq: Seq) -> Option<&PageCursor> {
        let (_, cursor) = self.cursors.range(seq..).next()?;
        (cursor.range.first <= seq).then_some(cursor)
    }

    /// The range of this event's page, if that has a cursor.
    pub fn around(&self, seq: Seq) -> Option<SeqRange> {
        self.at(seq).map(|cursor| cursor.range)
    }

    /// The next events of this event's page.
    pub fn next_in(&self, seq: Seq) -> impl Iterator<Item = Seq> {
        self.at(seq).into_iter().flat_map(|cursor| &cursor.next).map(|(_, seq)| *seq)
    }

    fn change(&mut self, seq: Seq, edit: impl FnOnce(&mut PageCursor)) {
        let Some((_, cursor)) = self.cursors.range_mut(seq..).next() else { return };
        if let Some(head) = cursor.head() {
            self.heads.remove(&head);
        }
        edit(cursor);
        self.heads.extend(cursor.head());
    }

    /// Advances past the head of a page.
    pub fn pass(&mut self, seq: Seq) {
        self.change(seq, |cursor| {
            cursor.next.pop();
            if cursor.next.is_empty() {
                cursor.next.shrink_to_fit();
            }
        });
    }

    /// Has the page of this event read again.
    pub fn rewind(&mut self, seq: Seq) {
        self.change(seq, |cursor| *cursor = PageCursor::unread(cursor.range));
    }

    /// Gives exactly these pages a cursor. Returns whether another one had events left.
    pub fn set_pages(&mut self, pages: impl Iterator<Item = SeqRange>) -> bool {
        let mut known = std::mem::take(&mut self.cursors);
        for range in pages {
            let is_known = known.get(&range.last).is_some_and(|cursor| cursor.range == range);
            let cursor = is_known.then(|| known.remove(&range.last)).flatten();
            self.cursors.insert(range.last, cursor.unwrap_or_else(|| PageCursor::unread(range)));
        }
        self.heads = self.cursors.values().filter_map(PageCursor::head).collect();
        known.values().any(|cursor| cursor.head().is_some())
    }
}

impl Queue {
    /// The first unread event in the pages with ranks.
    pub(super) fn first_in_pages(
        &mut self,
        view: &impl StateView,
        scope: Scope,
    ) -> Option<(Place, Source)> {
        // Ordered keys cannot pass events whose keys are unknown.
        let counts = |(_, seq): &&Place| {
            *seq < scope.end
                && (scope.service.by_key || !scope.index.pages.unreadable.contains(*seq))
        };
        while !self.key_order.is_full() {
            let place @ (_, seq) = *self.pages.ranked.heads.iter().find(counts)?;
            let PageCursor { range, next, .. } = self.pages.ranked.at(seq)?;
            if !next.is_empty() {
                if self.is_unread(view, seq) {
                    return Some((place, Source::Page));
                }
                self.pages.ranked.pass(seq);
            } else if view.next_unsettled(self.id, range.first).is_some_and(|seq| seq <= range.last)
            {
                return Some((place, Source::UnreadPage));
            } else {
                self.pages.ranked.change(seq, |cursor| cursor.rest = None);
            }
        }
        None
    }

    fn is_unread(&self, view: &impl StateView, seq: Seq) -> bool {
        let is_known = || {
            self.window.holds(seq)
                || self.settling.contains(seq)
                || self.passed.contains(seq)
                || self.key_order.waits(seq)
                || self.is_excluded(seq)
        };
        seq < self.ends.farthest && view.is_pending(self.id, seq) && !is_known()
    }

    /// Finds a page's next events in its records, if its cursor has none left.
    pub(super) fn rank_page(
        &mut self,
        view: &impl StateView,
        (range, records): (SeqRange, &[(Seq, SlotView)]),
        shares: Shares,
        now: Timestamp,
    ) {
        let is_due = |cursor: &PageCursor| {
            cursor.range == range && cursor.next.is_empty() && cursor.rest.is_some()
        };
        if !self.pages.ranked.at(range.first).is_some_and(is_due) {
            return;
        }
        let service = self.definition.service;
        let mut places = Vec::new();
        for (seq, slot) in records {
            // The index releases an event at its start time.
            if (service.start_time_supported && slot.start > now) || !self.is_unread(view, *seq) {
                continue;
            }
            let place = (rank(&service, slot), *seq);
            if self.key_order.rules.is_fair && self.may_read_ahead(*seq) {
                self.key_order.wait(place, slot.order_key);
            } else {
                places.push(place);
            }
        }
        places.sort_unstable();
        // A page may take more than its share for as long as it beats all others.
        let is_other = |(_, seq): &&Place| !(range.first..=range.last).contains(seq);
        let rival = self.pages.ranked.heads.iter().find(is_other);
        let leading = places.partition_point(|place| rival.is_none_or(|rival| place < rival));
        let count = leading.clamp(shares.each, shares.most).min(places.len());
        self.pages.ranked.change(range.first, |cursor| {
            cursor.next = places[..count].iter().rev().copied().collect();
            cursor.rest = places.get(count).copied();
        });
    }
}
