//! A proxy's type filter: finds the events that do not match and settles them as `filtered`.
//!
//! A proxy is notified only of new events that match ([`Queue::want`]), and the gaps between them
//! are filtered, so no event is examined once per proxy. Only events older than the proxy's soft
//! state or its current subscription are scanned, in runs of one type.
//!
//! `filtered` settlements are batched for [`limits::FILTER_PAUSE_MS`], unless the proxy has
//! something else to settle or the channel is near its limit.

use super::pending::PendingSettlements;
use crate::dispatch::channel::index::EventIndex;
use crate::dispatch::owner::Owner;
use crate::dispatch::proxy::queue::Queue;
use crate::dispatch::{Need, PageView, StateView};
use crate::types::{Outcome, Seq, SeqRange, SeqRanges, limits};

/// The progress of a proxy's filter through the channel.
#[derive(Debug)]
pub(crate) struct TypeFilter {
    /// Events before this sequence have been filtered.
    scanned: Seq,
    /// From this sequence on, `wanted` holds every matching event.
    notified_from: Seq,
    wanted: SeqRanges,
    /// Waiting `filtered` settlements must be proposed now.
    flush_requested: bool,
}

impl TypeFilter {
    /// A filter that starts at `start` and is notified of matches from `notified_from` on.
    pub fn new(start: Seq, notified_from: Seq) -> TypeFilter {
        TypeFilter {
            scanned: start,
            notified_from,
            wanted: SeqRanges::new(),
            flush_requested: true,
        }
    }

    /// Whether `filtered` settlements must be proposed even with nothing else to settle.
    pub fn is_due(&self, unproposed: &PendingSettlements) -> bool {
        self.flush_requested || unproposed.filtered_ranges() >= limits::FILTER_RANGES_MAX
    }

    pub fn has_scanned(&self, seq: Seq) -> bool {
        seq < self.scanned
    }

    /// Rewinds the filter to `from`.
    pub fn rewind(&mut self, from: Seq) {
        self.scanned = self.scanned.min(from);
        self.flush_requested = true;
    }

    /// Has the waiting `filtered` settlements proposed without delay.
    pub fn request_flush(&mut self) {
        self.flush_requested = true;
    }
}

impl Queue {
    /// Notes new matching events. Calls come in sequence order.
    pub fn want(&mut self, range: SeqRange) {
        let type_filter = &mut self.type_filter;
        type_filter.wanted.insert_range(range);
        // A proxy that cannot settle now drops the list and scans these events later.
        if type_filter.wanted.range_count() > limits::SETTLING_RANGES_MAX {
            type_filter.notified_from = range.last + 1;
            type_filter.wanted = SeqRanges::new();
        }
    }

    /// Filters all unsettled events again after the subscription changed. Notifications cover
    /// events from `notified_from` on.
    pub fn restart_filter(&mut self, notified_from: Seq) {
        let filtered = self.unproposed.take_filtered();
        self.reconsider(filtered);
        self.type_filter = TypeFilter::new(self.definition.start_seq, notified_from);
    }

    /// Filters again the events whose `filtered` settlement was dropped.
    pub fn reconsider(&mut self, mut events: SeqRanges) {
        self.unproposed.ranges().for_each(|range| events.remove_range(range));
        self.proposals.ranges().for_each(|range| events.remove_range(range));
        let Some(first) = events.first() else { return };
        self.type_filter.rewind(first);
        for range in events.iter() {
            self.settling.remove_range(range);
            // An event that did not fit into `settling` may have been delivered since.
            let mut idle = SeqRanges::from_iter([self.progress.passed(range)]);
            self.window.range(range).for_each(|slot| idle.remove_range(SeqRange::one(slot.seq)));
            idle.iter().for_each(|range| self.passed.release(range));
        }
    }

    /// Settles the events that do not match. Returns true if there are more to scan.
    pub fn apply_filter(&mut self, view: &impl StateView, index: &EventIndex) -> bool {
        let end = index.notified();
        if !index.interests.has_patterns(Owner::Proxy(self.id)) || self.type_filter.scanned >= end {
            return false;
        }
        let notified_from = self.type_filter.notified_from.min(end);
        if self.scan(view, index, notified_from) {
            return true;
        }
        if self.type_filter.scanned < notified_from || self.is_settling_much() {
            return false;
        }
        let (wanted, from) =
            (std::mem::take(&mut self.type_filter.wanted), self.type_filter.scanned);
        let mut gaps = SeqRanges::from_iter([SeqRange { first: from, last: end - 1 }]);
        gaps.remove_all(&wanted);
        gaps.iter().for_each(|gap| self.end_pending(view, gap, Outcome::Filtered));
        (self.type_filter.scanned, self.type_filter.notified_from) = (end, end);
        false
    }

    /// Whether unwanted events may still be pending in pages. They must not cause discards, or expire.
    pub fn is_scanning_pages(&self, index: &EventIndex) -> bool {
        index.pages.exist
            && index.interests.has_patterns(Owner::Proxy(self.id))
            && self.type_filter.scanned < index.notified()
    }

    /// Settles those of some events that do not match, and returns those that are known to match.
    pub fn keep_wanted(
        &mut self,
        view: &impl StateView,
        index: &EventIndex,
        events: &SeqRanges,
    ) -> SeqRanges {
        if !self.definition.selects_by_type {
            return events.clone();
        }
        self.apply_filter(view, index);
        let mut wanted = SeqRanges::new();
        // The scan may be behind, and it has left out what was in flight.
        for seq in view.unsettled_among(self.id, events).iter().flat_map(|run| run.first..=run.last)
        {
            match view.slot(self.definition.channel, seq) {
                Some(slot) if !self.wants(index, &slot) => {
                    self.end_pending(view, SeqRange::one(seq), Outcome::Filtered)
                }
                None if !self.type_filter.has_scanned(seq) => {}
                _ => wanted.insert(seq),
            }
        }
        wanted
    }

    /// Scans the unsettled events before `end`. Returns true if there are more and the scan can
    /// continue at once.
    fn scan(&mut self, view: &impl StateView, index: &EventIndex, end: Seq) -> bool {
        let (owner, channel) = (Owner::Proxy(self.id), self.definition.channel);
        let mut budget = self.slice.steps;
        while self.type_filter.scanned < end {
            let run =
                view.unsettled_from(self.id, self.type_filter.scanned).filter(|r| r.first < end);
            let Some(run) = run else {
                self.type_filter.scanned = end;
                break;
            };
            let mut run = SeqRange { last: run.last.min(end - 1), ..run };
            match view.sealed_from(channel, run.first) {
                Some(page) if page.range.first <= run.first => {
                    let rest = SeqRange { last: page.range.last.min(end - 1), ..run };
                    self.type_filter.scanned = run.first;
                    if budget == 0
                        || self.is_settling_much()
                        || !self.scan_page(view, index, &page, rest)
                    {
                        return budget == 0;
                    }
                    budget -= 1;
                    self.type_filter.scanned = rest.last + 1;
                    continue;
                }
                Some(page) => run.last = run.last.min(page.range.first - 1),
                None => {}
            }
            for (stretch, kind) in view.types_in(channel, run) {
                if budget == 0 || self.is_settling_much() {
                    self.type_filter.scanned = stretch.first;
                    return budget == 0;
                }
                budget -= 1;
                if !index.interests.wants(owner, kind) {
                    self.end_pending(view, stretch, Outcome::Filtered);
                }
            }
            self.type_filter.scanned = run.last + 1;
        }
        false
    }

    /// Settles the `rest` of a sealed page if the proxy wants none of its types. Returns false, and asks for
    /// the page, if it wants some and not others.
    fn scan_page(
        &mut self,
        view: &impl StateView,
        index: &EventIndex,
        page: &PageView,
        rest: SeqRange,
    ) -> bool {
        let wants = |(kind, _): &&(_, _)| index.interests.wants(Owner::Proxy(self.id), *kind);
        let wanted = page.types.iter().filter(wants).count();
        if wanted == 0 {
            self.end_pending(view, rest, Outcome::Filtered);
        } else if wanted < page.types.len() && !index.pages.unreadable.contains(rest.first) {
            self.pages.ask_for(rest.first, Need::Page);
            return false;
        }
        true
    }

    /// Whether so many settlements are outstanding that the scan must wait.
    pub fn is_settling_much(&self) -> bool {
        self.settling.range_count() >= limits::SETTLING_RANGES_MAX / 2
    }

    /// Settles one event that does not match and that the scan missed.
    pub fn filter_out(&mut self, event: Seq) {
        self.settle_by_policy(SeqRange::one(event), Outcome::Filtered);
        self.type_filter.request_flush();
    }

    /// Resumes batching `filtered` settlements once the backlog is scanned and proposed.
    pub fn resume_batching(&mut self, index: &EventIndex) {
        if self.type_filter.scanned >= index.notified() && self.unproposed.filtered_ranges() == 0 {
            self.type_filter.flush_requested = false;
        }
    }
}
