//! What the dispatcher tells the pager, which seals and loads pages, and what it is told.
//!
//! A proxy, a plain subscriber or a filter that needs the record of a sealed event keeps its position, and
//! reports the sequence. All owners of the channel are woken when records arrive.

use std::collections::BTreeSet;

use super::channel::pages::StopCheck;
use super::owner::Owner;
use super::{Dispatcher, SlotView, StateView};
use crate::types::{ChannelId, OrderKey, Seq, SeqRange, SeqRanges, Timestamp};

/// A position at which somebody reads a channel that has pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageRead {
    pub channel: ChannelId,
    pub seq: Seq,
    pub need: Need,
}

/// What a reader needs at its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// It has had the record, and goes on elsewhere.
    Nothing,
    /// It has had the record, and goes on with the following ones.
    Following,
    /// It waits for the record.
    Record,
    /// It waits for the record, and then goes on with the following ones.
    NextRecord,
    /// It waits for a survey of the page.
    Survey,
    /// It waits until the page is loaded.
    Page,
}

/// Who reads the channels that have pages, or may get one.
#[derive(Debug, Clone, Copy, Default)]
pub struct Readers {
    /// The proxies, subscribers, keys and cursors of pages that share the copies.
    pub all: usize,
    /// The pages in which somebody reads in the order of sequences.
    pub pages: usize,
}

/// How many copies of records a reader may have.
#[derive(Debug, Clone, Copy)]
pub struct Shares {
    pub each: usize,
    /// For a page that has a proxy's most urgent events; not less than `each`.
    pub most: usize,
}

impl Dispatcher {
    /// Whether [`Dispatcher::take_page_reads`] has any.
    pub fn has_page_reads(&self) -> bool {
        !self.page_reads.is_empty()
    }

    /// Takes the reads since the last call.
    pub fn take_page_reads(&mut self) -> Vec<PageRead> {
        std::mem::take(&mut self.page_reads)
    }

    /// The events of a range that were delivered or given up, and are not settled. Their records may be
    /// needed at any moment.
    /// `None` while the dispatcher has not seen all events of the range.
    pub fn delivered_in(
        &self,
        view: &impl StateView,
        channel: ChannelId,
        range: SeqRange,
    ) -> Option<SeqRanges> {
        let index = self.indexes.get(&channel)?;
        if !index.knows_until(range.last + 1) || index.is_being_built() {
            return None;
        }
        let mut seqs = Vec::new();
        for proxy in view.proxies(channel) {
            seqs.extend(view.attempted(proxy));
            seqs.extend(self.window_of(proxy).map(|entry| entry.seq));
            // One settlement can have dead letters in more pages than stay loaded.
            if let Some(queue) = self.queues.get(&proxy) {
                let letters = queue.unproposed.dead_letters().chain(queue.proposals.dead_letters());
                seqs.extend(
                    letters
                        .flat_map(|events| events.overlap(range))
                        .flat_map(|run| run.first..=run.last),
                );
            }
        }
        seqs.retain(|seq| (range.first..=range.last).contains(seq));
        seqs.sort_unstable();
        Some(seqs.into_iter().collect())
    }

    /// Whether a channel's discards wait for the claims of what an earlier leader has delivered.
    pub(crate) fn awaits_claims(&self, channel: ChannelId) -> bool {
        self.indexes.get(&channel).is_some_and(|index| index.claims_until.is_some())
    }

    /// The number of events in a range that have yet to start.
    pub(crate) fn unstarted_in(&self, channel: ChannelId, range: SeqRange) -> u64 {
        self.indexes.get(&channel).map_or(0, |index| index.unstarted().count_in(range))
    }

    fn owners(&self, channel: ChannelId) -> impl Iterator<Item = Owner> {
        self.by_channel.get(&channel).into_iter().flatten().copied()
    }

    /// Counts the readers of some channels. `page_of` gives the first sequence of an event's page, sealed or loaded.
    pub(crate) fn readers(
        &self,
        channels: &mut dyn Iterator<Item = ChannelId>,
        page_of: &dyn Fn(ChannelId, Seq) -> Option<Seq>,
    ) -> Readers {
        let mut all = 0;
        let mut pages = BTreeSet::new();
        for channel in channels {
            for owner in self.owners(channel) {
                let position = match owner {
                    Owner::Proxy(id) => self.queues.get(&id).and_then(|queue| {
                        all += queue.scattered_readers();
                        queue.position()
                    }),
                    Owner::Volatile(key) => self.cursors.get(&key).map(|cursor| cursor.position()),
                };
                if let Some(first) = position.and_then(|seq| page_of(channel, seq)) {
                    all += 1;
                    pages.insert((channel, first));
                }
            }
        }
        Readers { all, pages: pages.len() }
    }

    /// The events of a range with these keys that are among the next `share` of any reader.
    pub(crate) fn upcoming_in(
        &self,
        view: &impl StateView,
        channel: ChannelId,
        (range, keys): (SeqRange, &BTreeSet<OrderKey>),
        share: usize,
    ) -> SeqRanges {
        let mut upcoming = SeqRanges::new();
        let mut seqs = Vec::new();
        for owner in self.owners(channel) {
            match owner {
                Owner::Proxy(id) => {
                    let Some(queue) = self.queues.get(&id) else { continue };
                    queue.add_upcoming(view, (range, keys), share, &mut seqs);
                    seqs.retain(|seq| (range.first..=range.last).contains(seq));
                    seqs.sort_unstable();
                    upcoming.insert_all(&seqs.drain(..).collect());
                }
                Owner::Volatile(key) => {
                    let Some(first) = self.cursors.get(&key).map(|cursor| cursor.position()) else {
                        continue;
                    };
                    upcoming.insert_range(SeqRange { first, last: first + share as u64 - 1 });
                }
            }
        }
        upcoming.within(range)
    }

    /// Shows the proxies all records of a sealed page, which stays sealed. They note ranks and keys, and expire
    /// events.
    pub(crate) fn survey(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        (range, records): (SeqRange, &[(Seq, SlotView)]),
        shares: Shares,
        now: Timestamp,
    ) {
        let stops = || records.iter().filter(|(_, slot)| slot.stop > Timestamp(0));
        let stopped: SeqRanges =
            stops().filter(|(_, slot)| slot.stop <= now).map(|(seq, _)| *seq).collect();
        let mut next_stop = stops().map(|(_, slot)| slot.stop).filter(|stop| *stop > now).min();
        let proxies = view.proxies(channel);
        if self.expire(view, channel, &proxies, &stopped) {
            // Some are in flight, or their settlement may fail.
            next_stop = Some(now);
        }
        for id in proxies {
            if let Some(queue) = self.queues.get_mut(&id) {
                queue.survey(view, (range, records), shares, now);
            }
        }
        if let Some(index) = self.indexes.get_mut(&channel).filter(|_| stops().next().is_some()) {
            index.pages.stop_checks.insert(range.first, StopCheck { at: now, next: next_stop });
        }
    }

    /// The sealed pages of a channel that may have expired events, each after the time since which it may.
    pub(crate) fn pages_to_expire(
        &mut self,
        view: &impl StateView,
        channel: ChannelId,
        now: Timestamp,
    ) -> Vec<(Option<Timestamp>, Seq)> {
        let Some(index) = self.indexes.get_mut(&channel) else { return Vec::new() };
        index.pages.stop_checks.retain(|first, _| view.sealed_at(channel, *first).is_some());
        let due = index.pages.stops_due(view, (channel, &view.proxies(channel)), now);
        // The pager tries unreadable pages again by itself, and they must not keep the others waiting.
        let readable =
            due.into_iter().filter(|(first, _)| !index.pages.unreadable.contains(*first));
        readable.map(|(first, check)| (check.next.max(Some(check.at)), first)).collect()
    }

    /// Reports that the records of a sealed page have been read.
    pub(crate) fn page_read(&mut self, channel: ChannelId, range: SeqRange) {
        if let Some(index) = self.indexes.get_mut(&channel) {
            index.pages.set_readable(range);
            self.resume_after_read(channel);
        }
    }

    /// Reports that no member can read the records of a sealed page. Until that changes, later events pass it.
    pub fn page_unreadable(&mut self, channel: ChannelId, range: SeqRange) {
        if let Some(index) = self.indexes.get_mut(&channel) {
            index.pages.lost.insert_range(range);
        }
        self.page_unavailable(channel, range);
    }

    /// The same, while a member that does not answer may have them. Plain subscribers wait then.
    pub(crate) fn page_unavailable(&mut self, channel: ChannelId, range: SeqRange) {
        if let Some(index) = self.indexes.get_mut(&channel) {
            index.pages.unreadable.insert_range(range);
            self.resume_after_read(channel);
        }
    }

    /// Wakes the channel's owners, and its discards if they wait.
    fn resume_after_read(&mut self, channel: ChannelId) {
        self.wake_all(channel);
        if self.indexes.get(&channel).is_some_and(|index| index.pages.discards_wait_since.is_some())
        {
            self.stale.insert(channel);
        }
    }
}
