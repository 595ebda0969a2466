//! What a channel's index knows of its pages.

use std::collections::BTreeMap;

use crate::dispatch::StateView;
use crate::types::{ChannelId, ProxyId, Seq, SeqRange, SeqRanges, Timestamp};

/// When the stop times of a sealed page were last looked at.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StopCheck {
    pub at: Timestamp,
    /// The earliest time at which a survey may expire an event. `None` if none can.
    pub next: Option<Timestamp>,
}

#[derive(Debug, Default)]
pub(crate) struct KnownPages {
    /// The channel's count of page changes when it was last read.
    changes: Option<u64>,
    /// Whether the channel has had a sealed page in this tenure. The others skip every check.
    pub exist: bool,
    /// Rises whenever a page is sealed or loaded.
    pub revision: u64,
    /// The sealed pages whose records cannot be read.
    pub unreadable: SeqRanges,
    /// Those of them that every member lacks. Plain subscribers wait for the others.
    pub lost: SeqRanges,
    /// Rises whenever an unreadable page may have become readable.
    pub repairs: u64,
    /// The sequences that were sealed since the index was built.
    pub newly_sealed: u64,
    /// By the first sequence of a sealed page. They hold until a definition of the channel changes.
    pub stop_checks: BTreeMap<Seq, StopCheck>,
    /// Since when the channel's discards wait for surveys.
    pub discards_wait_since: Option<Timestamp>,
}

impl KnownPages {
    pub fn is_current(&self, view: &impl StateView, channel: ChannelId) -> bool {
        self.changes == Some(view.page_changes(channel))
    }

    /// Reads the channel's changes. Returns the pages that were loaded since the last call, or `None` if
    /// those are not known.
    pub fn follow(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        now: Timestamp,
    ) -> Option<Vec<SeqRange>> {
        let changes = view.page_changes(channel);
        let known = self.changes.replace(changes);
        if known == Some(changes) {
            return Some(Vec::new());
        }
        self.exist |= changes > 0 || view.sealed_from(channel, 0).is_some();
        self.revision += 1;
        let Some(mut changed) = known.and_then(|known| view.changed_pages(channel, known)) else {
            self.set_readable(SeqRange { first: 0, last: Seq::MAX });
            self.stop_checks.clear();
            return None;
        };
        changed.iter().for_each(|range| self.set_readable(*range));
        changed.retain(|range| {
            let Some(page) = view.sealed_at(channel, range.first) else { return true };
            self.newly_sealed += range.len();
            if page.first_stop.is_some() {
                // The timers of the index have covered its events so far.
                let check = StopCheck { at: now, next: page.first_stop };
                self.stop_checks.insert(page.range.first, check);
            }
            false
        });
        Some(changed)
    }

    /// The sealed pages, by their first sequences, in which these proxies may wait for an event whose stop time
    /// has come.
    pub fn stops_due(
        &self,
        view: &impl StateView,
        (channel, proxies): (ChannelId, &[ProxyId]),
        now: Timestamp,
    ) -> Vec<(Seq, StopCheck)> {
        let honours =
            |id: &ProxyId| view.proxy(*id).is_some_and(|of| of.service.stop_time_supported);
        let proxies = Vec::from_iter(proxies.iter().copied().filter(honours));
        let next_awaited =
            |from| proxies.iter().filter_map(|id| view.next_unsettled(*id, from)).min();
        let first = next_awaited(0).and_then(|seq| view.sealed_from(channel, seq));
        let pages =
            std::iter::successors(first, |page| view.sealed_from(channel, page.range.last + 1));
        let due = pages.filter_map(|page| {
            let unchecked = StopCheck { at: Timestamp(0), next: Some(page.first_stop?) };
            let check = self.stop_checks.get(&page.range.first).copied().unwrap_or(unchecked);
            let is_due = check.next? <= now && next_awaited(page.range.first)? <= page.range.last;
            is_due.then_some((page.range.first, check))
        });
        due.collect()
    }

    /// Since when discards wait for the surveys of such pages, if they do. Expired events take no room, so a limit
    /// would otherwise discard too many. Later stop times do not prolong a wait, or it might never end.
    pub fn delay_discards(
        &self,
        view: &impl StateView,
        proxies: (ChannelId, &[ProxyId]),
        since: Timestamp,
    ) -> Option<Timestamp> {
        let is_awaited = |(first, check): &(Seq, StopCheck)| {
            check.at < since && !self.unreadable.contains(*first)
        };
        (self.exist && self.stops_due(view, proxies, since).iter().any(is_awaited)).then_some(since)
    }

    pub fn set_readable(&mut self, range: SeqRange) {
        self.repairs += u64::from(self.unreadable.overlap(range).next().is_some());
        self.unreadable.remove_range(range);
        self.lost.remove_range(range);
    }
}
