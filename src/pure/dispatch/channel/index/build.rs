//! Adds a backlog to an index, one slice at a time: at first the pending events, and later the history that a proxy
//! goes back into.

use std::collections::BTreeMap;

use super::{EventIndex, lately_after};
use crate::dispatch::{SlotView, StateView};
use crate::types::{ChannelId, ProxyId, Seq, SeqRange, SeqRanges, Timestamp, limits};

/// The progress of an index's first pass over its channel.
#[derive(Debug, Clone, Copy)]
pub(super) struct Build {
    next: Seq,
    began: Timestamp,
    /// The settled events that it has taken because they started lately.
    started: u64,
}

impl EventIndex {
    pub(super) fn begin_build(&mut self, proxies: Vec<ProxyId>, now: Timestamp) {
        self.build = Some(Build { next: 0, began: now, started: 0 });
        self.built_for = proxies.into_iter().collect();
    }

    /// Whether [`EventIndex::unstarted`] may lack events.
    pub fn is_being_built(&self) -> bool {
        self.build.is_some()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.build.is_none() && self.omitted.is_empty()
    }

    /// Has the omitted events added that a new proxy among these waits for.
    pub fn cover(&mut self, view: &impl StateView, proxies: &[ProxyId]) {
        let new = proxies.iter().filter(|id| !self.built_for.contains(id));
        let first = new.filter_map(|id| view.next_unsettled(*id, 0)).min();
        let Some(first) = first.filter(|first| *first < self.complete_from) else { return };
        self.omitted.insert_range(SeqRange { first, last: self.complete_from - 1 });
        self.complete_from = first;
    }

    /// Adds events that the index lacks, one for each of the steps that are `left`.
    pub fn complete(&mut self, view: &impl StateView, channel: ChannelId, left: &mut usize) {
        self.continue_build(view, channel, left);
        while let Some(range) = self.first_omitted() {
            let before = *left;
            let rest = self.add_older(view, channel, range, left);
            self.kept += before - *left;
            self.omitted.remove_range(range);
            if let Some(first) = rest {
                return self.omitted.insert_range(SeqRange { first, ..range });
            }
        }
    }

    fn first_omitted(&self) -> Option<SeqRange> {
        self.omitted.iter().next()
    }

    /// Indexes the events that are pending, or whose start is still to be reported.
    ///
    /// Of the settled events that started lately it takes only the oldest. Those leave the history
    /// first, and then the index alone can tell a resumed subscriber of the gap.
    fn continue_build(&mut self, view: &impl StateView, channel: ChannelId, left: &mut usize) {
        'pass: while let Some(mut build) = self.build.take() {
            let after = match self.omitted_lately {
                Some(_) => build.began,
                None => lately_after(build.began),
            };
            for (seq, slot) in view.active(channel, build.next, after) {
                build.next = seq;
                if *left == 0 {
                    (self.build, self.complete_from) = (Some(build), seq);
                    return;
                }
                let has_started = slot.waiting == 0 && slot.start <= build.began;
                if has_started && build.started == limits::HISTORY_EVENTS {
                    (self.build, self.omitted_lately) = (Some(build), Some((seq, build.began)));
                    continue 'pass;
                }
                build.started += u64::from(has_started);
                *left -= 1;
                self.enter(seq, &slot);
            }
            self.complete_from = self.known;
            self.kept += std::mem::take(&mut self.entered);
        }
    }

    /// Adds up to `left` events of a range, whose start times have passed. Returns the first that it has not added.
    pub(super) fn add_older(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        range: SeqRange,
        left: &mut usize,
    ) -> Option<Seq> {
        // Gathered apart and merged, because each insertion would shift the ranges behind it.
        let mut older = EventIndex::default();
        let mut events =
            view.marked(channel, range.first).take_while(|(seq, _)| *seq <= range.last);
        for (seq, slot) in events.by_ref().take(*left) {
            older.enter(seq, &SlotView { start: Timestamp(0), ..slot });
        }
        *left -= older.entered;
        merge(&mut self.priorities, older.priorities);
        merge(&mut self.stops, older.stops);
        self.with_priority.insert_all(&older.with_priority);
        self.with_stop.insert_all(&older.with_stop);
        events.next().map(|(seq, _)| seq)
    }
}

fn merge<K: Ord>(classes: &mut BTreeMap<K, SeqRanges>, more: BTreeMap<K, SeqRanges>) {
    for (key, events) in more {
        classes.entry(key).or_default().insert_all(&events);
    }
}
