//! Decides which pages the leader seals and loads.
//!
//! While the channels have more records in memory than the budget allows, the oldest pages of the largest
//! channel are sealed. A page is loaded for a reader that waits for it or is about to, and when trimming,
//! expiry, a move task or erasure needs its records. Only so many pages stay loaded: the one that was used
//! longest ago is sealed again, so many readers take turns.
//!
//! All of this is the leader's policy. The machine checks each command, and the dispatcher waits for any
//! record that it lacks, so a poor choice costs time and never an event.

mod needs;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::dispatch::{Dispatcher, PageRead};
use crate::machine::{Channel, Command, Machine};
use crate::machine_pair::MachinePair;
use crate::types::{ChannelId, Seq, SeqRange, Timestamp, limits};

/// The seals and the loads that may be under way at one time.
const SEALS_MAX: usize = 4;
const LOADS_MAX: usize = 2;
/// The pages that are loaded ahead of a reader.
const PAGES_AHEAD: usize = 2;
/// A loaded page stays at least this long, so that whoever has asked for it can read it.
const LOADED_MS_MIN: u64 = 200;
/// A loaded page that nobody has used for this long is sealed again.
const IDLE_MS: u64 = 60_000;
/// The interval of the checks of the budget, and that of the search for pages that no reader asks for.
const CHECK_MS: u64 = 250;
const SEARCH_MS: u64 = 1_000;
/// The pause after a load has failed, or after a search for a page to seal has found none.
const RETRY_MS: u64 = 2_000;

/// A page by its channel and its first sequence.
pub type PagePlace = (ChannelId, Seq);

/// Work for the driver, which reports the end of each to [`Pager::ended`].
#[derive(Debug)]
pub enum PageTask {
    /// Propose this `SealPage`.
    Seal(PagePlace, Box<Command>),
    /// Read the page's records, and propose its `LoadPage`.
    Load(PagePlace),
}

/// How a task has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TaskEnd {
    Done,
    /// The command was refused.
    Refused,
    /// The page's records cannot be read.
    Unreadable,
}

/// The sizes that follow from the budget. A small budget makes small pages, and keeps few of them loaded.
#[derive(Debug, Clone, Copy)]
struct Sizes {
    page_events: u64,
    loaded_max: usize,
}

impl Sizes {
    fn of(records_max: u64) -> Sizes {
        let page_events = (records_max / 16).clamp(1, limits::PAGE_EVENTS);
        let loaded_max = (records_max / page_events / 2).clamp(4, limits::LOADED_PAGES_MAX as u64);
        Sizes { page_events, loaded_max: loaded_max as usize }
    }
}

/// The soft state of paging in one tenure.
#[derive(Debug)]
pub struct Pager {
    /// The seals under way, each with its range and whether its page is new.
    sealing: BTreeMap<PagePlace, (SeqRange, bool)>,
    loading: BTreeSet<PagePlace>,
    /// The sealed pages that somebody waits for, in the order of asking.
    wanted: VecDeque<PagePlace>,
    /// The sealed pages ahead of readers. They are loaded while nobody waits.
    ahead: VecDeque<PagePlace>,
    /// When each loaded page was first seen, and when it was last used.
    loaded: BTreeMap<PagePlace, (Timestamp, Timestamp)>,
    /// The pages whose load has failed, and when each is tried again.
    failed: BTreeMap<PagePlace, Timestamp>,
    check_due: Timestamp,
    search_due: Timestamp,
    /// No new page is made before this time.
    seal_from: Timestamp,
    /// Whether there is work even if nothing else happens.
    is_active: bool,
}

impl Pager {
    /// The pager of a tenure that begins at `now`. It makes no page while consumers may still claim what an
    /// earlier leader gave them.
    pub fn new(now: Timestamp) -> Pager {
        Pager {
            sealing: BTreeMap::new(),
            loading: BTreeSet::new(),
            wanted: VecDeque::new(),
            ahead: VecDeque::new(),
            loaded: BTreeMap::new(),
            failed: BTreeMap::new(),
            check_due: now,
            search_due: now,
            seal_from: now.plus_millis(limits::CLAIM_WAIT_MS),
            is_active: true,
        }
    }

    /// When to call [`Pager::plan`] although nothing has happened.
    pub fn next_due(&self) -> Option<Timestamp> {
        self.is_active.then_some(self.check_due)
    }

    /// Whether [`Pager::plan`] may have anything to do.
    pub fn is_due(&self, dispatcher: &Dispatcher, now: Timestamp) -> bool {
        self.check_due <= now || dispatcher.has_page_reads()
    }

    /// Returns the tasks to begin. Call it after a poll. `records_max` is the budget; without one, nothing is
    /// sealed.
    pub fn plan(
        &mut self,
        machines: &MachinePair,
        dispatcher: &mut Dispatcher,
        records_max: Option<u64>,
        now: Timestamp,
    ) -> Vec<PageTask> {
        let machine = machines.replicated();
        for read in dispatcher.take_page_reads() {
            self.note(machine, read, now);
        }
        let sizes = Sizes::of(records_max.unwrap_or(u64::MAX));
        let mut tasks = Vec::new();
        if self.check_due <= now {
            self.check_due = now.plus_millis(CHECK_MS);
            self.find_loaded(machine, now);
            self.is_active = machine.pages().next().is_some();
            if self.is_active && self.search_due <= now {
                self.search_due = now.plus_millis(SEARCH_MS);
                needs::pages_to_load(machine, now).into_iter().for_each(|place| self.want(place));
            }
            if let Some(records_max) = records_max {
                self.seal_loaded(machines, dispatcher, sizes, now, &mut tasks);
                self.seal_new(machines, dispatcher, records_max, now, &mut tasks);
            }
        }
        self.load(machine, sizes, now, &mut tasks);
        tasks
    }

    /// Takes in the end of a task.
    pub fn ended(
        &mut self,
        machine: &Machine,
        dispatcher: &mut Dispatcher,
        (place, end): (PagePlace, TaskEnd),
        now: Timestamp,
    ) {
        let was_loading = self.loading.remove(&place);
        self.sealing.remove(&place);
        self.check_due = now;
        match end {
            TaskEnd::Done if was_loading && self.wanted.is_empty() => {
                // More pages may have fallen due than one search has taken.
                self.search_due = self.search_due.min(now.plus_millis(SEARCH_MS / 4));
            }
            TaskEnd::Done => {}
            _ if was_loading => drop(self.failed.insert(place, now.plus_millis(RETRY_MS))),
            _ => self.check_due = now.plus_millis(CHECK_MS),
        }
        let sealed = machine.channel(place.0).and_then(|channel| channel.sealed_at(place.1));
        if let Some(sealed) = sealed.filter(|_| end == TaskEnd::Unreadable) {
            dispatcher.page_unreadable(place.0, sealed.page.range);
        }
    }

    fn note(&mut self, machine: &Machine, read: PageRead, now: Timestamp) {
        let Some(channel) = machine.channel(read.channel) else { return };
        let id = channel.id();
        if let Some(sealed) = channel.sealed_at(read.seq).filter(|_| read.waits) {
            self.want((id, sealed.page.range.first));
        }
        let loaded = channel.loaded_from(read.seq).take(1 + PAGES_AHEAD).map(|page| (page, false));
        let sealed =
            channel.sealed_from(read.seq).take(1 + PAGES_AHEAD).map(|sealed| (&sealed.page, true));
        let mut near: Vec<_> = loaded.chain(sealed).collect();
        near.sort_by_key(|(page, _)| page.range.first);
        // Pages that are far ahead of a reader are not its next ones.
        let mut reach = read.seq;
        for (page, is_sealed) in near.into_iter().take(1 + PAGES_AHEAD) {
            if page.range.first > reach + page.range.len() {
                break;
            }
            reach = page.range.last;
            let place = (id, page.range.first);
            if !is_sealed {
                self.loaded.entry(place).or_insert((now, now)).1 = now;
            } else if page.range.first > read.seq && !self.ahead.contains(&place) {
                self.ahead.push_front(place);
                self.ahead.truncate(2 * PAGES_AHEAD);
            }
        }
    }

    fn want(&mut self, place: PagePlace) {
        if !self.wanted.contains(&place) {
            self.wanted.push_back(place);
        }
    }

    /// Follows the loaded pages, which others load too, and which end when they lose an event.
    fn find_loaded(&mut self, machine: &Machine, now: Timestamp) {
        let known = std::mem::take(&mut self.loaded);
        for channel in machine.channels() {
            for page in channel.loaded_from(0) {
                let place = (channel.id(), page.range.first);
                if channel.can_seal_again(page.range)
                    && !needs::must_stay(machine, channel, page.range)
                {
                    self.loaded.insert(place, known.get(&place).copied().unwrap_or((now, now)));
                }
            }
        }
    }

    fn load(&mut self, machine: &Machine, sizes: Sizes, now: Timestamp, tasks: &mut Vec<PageTask>) {
        let due: Vec<_> = self.failed.extract_if(.., |_, due| *due <= now).collect();
        due.into_iter().for_each(|(place, _)| self.want(place));
        // Loads wait while sealing lags behind.
        let limit = sizes.loaded_max + SEALS_MAX;
        while self.loading.len() < LOADS_MAX && self.loaded.len() + self.loading.len() < limit {
            let may_read_ahead = sizes.loaded_max > 2 * PAGES_AHEAD;
            let ahead = || self.ahead.pop_back().filter(|_| may_read_ahead);
            let Some(place) = self.wanted.pop_front().or_else(ahead) else { return };
            let is_sealed = machine
                .channel(place.0)
                .is_some_and(|channel| channel.sealed_at(place.1).is_some());
            let is_busy = self.failed.contains_key(&place) || self.loading.contains(&place);
            if self.sealing.contains_key(&place) {
                // Its seal has been applied, and the answer is on its way.
                self.failed.insert(place, now.plus_millis(1));
            } else if is_sealed && !is_busy {
                self.loading.insert(place);
                tasks.push(PageTask::Load(place));
            }
        }
    }

    /// Seals the loaded pages that are idle, or are too many.
    fn seal_loaded(
        &mut self,
        machines: &MachinePair,
        dispatcher: &Dispatcher,
        sizes: Sizes,
        now: Timestamp,
        tasks: &mut Vec<PageTask>,
    ) {
        let staying = self.loaded.iter().filter(|(place, _)| !self.sealing.contains_key(place));
        let mut pages: Vec<_> =
            staying.map(|(place, (since, used))| (*used, *since, *place)).collect();
        pages.sort_unstable();
        let mut excess = pages.len().saturating_sub(sizes.loaded_max);
        for (used, since, (id, first)) in pages {
            let is_due = excess > 0 || used.plus_millis(IDLE_MS) <= now;
            if !is_due || since.plus_millis(LOADED_MS_MIN) > now || self.sealing.len() >= SEALS_MAX
            {
                continue;
            }
            let Some(channel) = machines.replicated().channel(id) else { continue };
            let Some(page) = channel.loaded_from(first).next() else { continue };
            if self.seal(machines, dispatcher, (channel, page.range), false, tasks) {
                excess = excess.saturating_sub(1);
            }
        }
    }

    /// Makes new pages while the records outside pages exceed the budget.
    fn seal_new(
        &mut self,
        machines: &MachinePair,
        dispatcher: &Dispatcher,
        records_max: u64,
        now: Timestamp,
        tasks: &mut Vec<PageTask>,
    ) {
        let machine = machines.replicated();
        let all = machine.channels().map(Channel::records_in_memory);
        if all.sum::<u64>() <= records_max {
            return;
        }
        let outside_pages = |channel: &Channel| {
            let loaded = channel.loaded_from(0).map(|page| page.events);
            channel.records_in_memory().saturating_sub(loaded.sum())
        };
        let channels = machine.channels().filter(|channel| channel.can_seal());
        let mut channels: Vec<_> =
            channels.map(|channel| (outside_pages(channel), channel)).collect();
        channels.sort_by_key(|(records, _)| std::cmp::Reverse(*records));
        let events = Sizes::of(records_max).page_events;
        let under_way = self.sealing.values().filter(|(_, is_new)| *is_new).count() as u64;
        let records = channels.iter().map(|(records, _)| records).sum::<u64>();
        let mut excess = records.saturating_sub(records_max + under_way * events);
        self.is_active |= excess > 0;
        if excess == 0 || now < self.seal_from {
            return;
        }
        for (_, channel) in channels {
            for range in channel.page_ranges(events) {
                if excess == 0 || self.sealing.len() >= SEALS_MAX {
                    return;
                }
                if needs::may_seal_first(machine, channel, range, now)
                    && self.seal(machines, dispatcher, (channel, range), true, tasks)
                {
                    excess = excess.saturating_sub(events);
                }
            }
        }
        if self.sealing.is_empty() {
            self.seal_from = now.plus_millis(RETRY_MS);
        }
    }

    /// Begins to seal a range, unless a part of it is being sealed or too many of its events are delivered.
    fn seal(
        &mut self,
        machines: &MachinePair,
        dispatcher: &Dispatcher,
        (channel, range): (&Channel, SeqRange),
        is_new: bool,
        tasks: &mut Vec<PageTask>,
    ) -> bool {
        let id = channel.id();
        let mut earlier = self.sealing.range((id, 0)..=(id, range.last));
        if earlier.any(|(_, (other, _))| other.last >= range.first) {
            return false;
        }
        let keep = dispatcher.delivered_in(machines, id, range);
        // Copies take four times the memory of records.
        let keep = keep.filter(|keep| !is_new || keep.count() <= range.len() / 4);
        let Some(command) = keep.and_then(|keep| channel.seal_command(range, keep)) else {
            return false;
        };
        self.sealing.insert((id, range.first), (range, is_new));
        tasks.push(PageTask::Seal((id, range.first), Box::new(command)));
        true
    }
}
