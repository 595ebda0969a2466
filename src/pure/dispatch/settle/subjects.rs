//! The leader's part in subjects: it skips superseded and cancelled events that are not in flight, and lets
//! the ack of a unique job free its subject.

use crate::dispatch::StateView;
use crate::dispatch::channel::index::EventIndex;
use crate::dispatch::owner::Owner;
use crate::dispatch::proxy::queue::Queue;
use crate::planted::{Bug, planted};
use crate::types::{Outcome, Seq, SeqRange, SeqRanges, Timestamp, limits};

/// The pause between two checks of acks that wait for filters.
const ACK_CHECK_MS: u64 = 1;

/// A proxy's soft state about subjects.
#[derive(Debug, Default)]
pub(crate) struct Subjects {
    /// Whether it can have events to skip, as of its latest turn.
    pub may_skip: bool,
    /// Events before this sequence have superseded their predecessors, under `revision` of the proxy.
    scanned: Seq,
    revision: u64,
    /// The channel's next sequence at the last scan.
    end: Option<Seq>,
    /// While acks wait for filters: since when, and their next check.
    acks_wait_since: Option<Timestamp>,
    pub ack_check: Option<Timestamp>,
}

impl Queue {
    /// Whether a pending event is cancelled, or superseded by one that this proxy selects.
    pub fn must_skip(&self, view: &impl StateView, index: &EventIndex, seq: Seq) -> bool {
        self.subjects.may_skip
            && (view.obsolete(self.id).is_some_and(|events| events.contains(seq))
                || view
                    .superseding(self.id, seq)
                    .take_while(|newer| *newer < self.watermark())
                    .any(|newer| self.selects(view, index, newer)))
    }

    /// Whether the proxy wants a pending event below its watermark.
    fn selects(&self, view: &impl StateView, index: &EventIndex, seq: Seq) -> bool {
        let slot = view.slot(self.definition.channel, seq);
        !self.is_excluded(seq) && slot.is_some_and(|slot| self.wants(index, &slot))
    }

    /// Skips such events without waiting for a consumer, so that they free their room and their keys.
    /// Returns true if there are more to scan.
    pub fn skip_superseded(&mut self, view: &impl StateView, index: &EventIndex) -> bool {
        let keeps_latest = view.keeps_latest(self.definition.channel);
        let obsolete = view.obsolete(self.id);
        self.subjects.may_skip = keeps_latest || obsolete.is_some();
        if !keeps_latest || self.subjects.revision != self.definition.revision {
            self.subjects.revision = self.definition.revision;
            self.subjects.scanned = 0;
        }
        if index.claims_until.is_some() {
            return false;
        }
        for range in obsolete.into_iter().flat_map(SeqRanges::iter) {
            if self.is_settling_much() {
                return false;
            }
            self.end_pending(view, range, Outcome::Skipped);
        }
        keeps_latest && self.scan_subjects(view, index)
    }

    fn scan_subjects(&mut self, view: &impl StateView, index: &EventIndex) -> bool {
        // New events bring their own steps, so that the scan keeps up with any publisher.
        let end = view.next_seq(self.definition.channel).unwrap_or_default();
        let arrived = self.subjects.end.replace(end).map_or(0, |known| end.saturating_sub(known));
        for _ in 0..self.slice.steps + limits::DISPATCH_EVENTS_MAX.min(arrived as usize) {
            let next = view.next_unsettled(self.id, self.subjects.scanned);
            let Some(newer) =
                next.filter(|seq| *seq < self.watermark() && !self.is_settling_much())
            else {
                return false;
            };
            self.subjects.scanned = newer + 1;
            if !self.selects(view, index, newer) && !planted(Bug::SupersededByUnselected) {
                continue;
            }
            for older in view.superseded_by(self.id, newer) {
                if self.selects(view, index, older) {
                    self.end_pending(view, SeqRange::one(older), Outcome::Skipped);
                    // The scan has dealt with the events that this one supersedes.
                    if view.superseded_by(self.id, older).next().is_some() {
                        break;
                    }
                }
            }
        }
        true
    }

    /// With `keep_first`, holds acks back until the other proxies' filters have committed their results
    /// for those events. A filter that is behind delays them by at most [`limits::FILTER_PAUSE_MS`].
    pub fn hold_acks(&mut self, view: &impl StateView, index: &EventIndex, now: Timestamp) {
        let since = self.subjects.acks_wait_since.unwrap_or(now);
        let is_undecided = |id| {
            let first =
                view.filter(id).and_then(|filter| view.next_unsettled(id, filter.watermark));
            id != self.id
                && !index.filters.is_stalled(Owner::Proxy(id))
                && first.is_some_and(|first| self.unproposed.has_acks_from(first))
        };
        let waits = !index.filters.is_empty()
            && self.unproposed.has_acks()
            && view.keeps_first(self.definition.channel)
            && now < since.plus_millis(limits::FILTER_PAUSE_MS)
            && index.filters.proxies().any(is_undecided);
        self.subjects.acks_wait_since = waits.then_some(since);
        self.subjects.ack_check = waits.then(|| now.plus_millis(ACK_CHECK_MS));
    }
}
