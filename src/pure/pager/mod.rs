//! Decides which pages the leader seals and loads, and which of their records it copies.
//!
//! While the channels have more records in memory than the budget allows, the oldest pages of the largest
//! channel are sealed (`sealing`). A long channel that grows has its newest pages sealed instead (`newest`). Records
//! come back in three ways (`fetching`):
//!
//! - A *load* brings back a whole page, for a reader that goes through it or when trimming, a filter or a move
//!   task needs it. Only so many pages stay loaded: the one that was used longest ago is sealed again.
//! - *Copies* are the few records that a reader needs next. They serve keys and ranks that are spread over many
//!   pages, and more readers than there can be loaded pages. All share an eighth of the budget.
//! - A *survey* shows the records to the leader's proxies, and writes nothing to the log.
//!
//! Within the budget, a check counts only the channels that have changed or have pages (`census`).
//!
//! All of this is the leader's policy. The machine checks each command, and the dispatcher waits for any
//! record that it lacks, so a poor choice costs time and never an event.

mod census;
mod fetching;
mod needs;
mod newest;
mod sealing;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use self::census::Census;
use self::fetching::{Want, Wants};
use self::newest::LongChannels;
use self::sealing::Fronts;
use crate::dispatch::{Dispatcher, Readers, Shares};
use crate::machine::{Channel, Command, Machine, Page, PageRecords, SealedPage};
use crate::machine_pair::MachinePair;
use crate::types::{ChannelId, PayloadKey, Seq, SeqRange, SeqRanges, Timestamp, limits};

/// The seals that may be under way at one time.
const SEALS_MAX: usize = 4;
/// The interval of the checks of the budget, and that of the search for pages that no reader asks for.
const CHECK_MS: u64 = 250;
const SEARCH_MS: u64 = 1_000;
/// The pause after a page could not be read, or after a search for a page to seal has found none.
const RETRY_MS: u64 = 2_000;

/// A page by its channel and its first sequence.
pub type PagePlace = (ChannelId, Seq);

/// Work for the driver, which reports the end of each to [`Pager::ended`].
#[derive(Debug)]
pub enum PageTask {
    /// Propose this `SealPage` or `CopyRecords`.
    Propose(PagePlace, Box<Command>),
    /// Read the page's records, and propose its `LoadPage`.
    Load(PagePlace),
    /// Read the page's records, and report them.
    Read(PagePlace),
}

/// How a task has ended.
#[derive(Debug)]
pub enum TaskEnd {
    Done,
    /// The verified records of the page with this id.
    Read(PayloadKey, PageRecords),
    /// The command was refused.
    Refused,
    /// No member can read the page's records.
    Unreadable,
    /// Only a member that does not answer may have them.
    Unavailable,
}

/// What the leader may keep in memory. A small budget makes small pages, and keeps few of them loaded.
#[derive(Debug, Clone, Copy)]
pub struct Budget {
    /// The records outside pages.
    pub records_max: u64,
    /// The size of the cache of payloads.
    pub cached_bytes: u64,
}

impl Budget {
    fn page_events(self) -> u64 {
        (self.records_max / 16).clamp(1, limits::PAGE_EVENTS)
    }

    fn loaded_max(self) -> usize {
        (self.records_max / self.page_events() / 2).clamp(4, limits::LOADED_PAGES_MAX as u64)
            as usize
    }

    /// The copies that all readers share.
    fn copies_max(self) -> usize {
        usize::try_from((self.records_max / 8).max(Page::LEN_MIN)).unwrap_or(usize::MAX)
    }

    fn shares(self, readers: Readers) -> Shares {
        let most = (self.page_events().max(Page::LEN_MIN) / 8) as usize;
        Shares { each: (self.copies_max() / readers.all.max(1)).clamp(1, most), most }
    }
}

/// A task that is under way.
#[derive(Debug)]
enum Work {
    /// With about the number of records that it takes out of the budget: none if the page is loaded.
    Seal(SeqRange, u64),
    Load,
    Read(Want),
    Copy,
}

/// The inputs and the result of one call of [`Pager::plan`].
struct Round<'a> {
    machines: &'a MachinePair<'a>,
    dispatcher: &'a mut Dispatcher,
    budget: Budget,
    /// The time of the pager's own timers, and that of the events. Only tests tell them apart.
    now: Timestamp,
    log_time: Timestamp,
    tasks: Vec<PageTask>,
}

/// The soft state of paging in one tenure.
#[derive(Debug, Default)]
pub struct Pager {
    /// A page has one task at a time.
    work: BTreeMap<PagePlace, Work>,
    wanted: Wants,
    /// The records that have been read since the last plan.
    arrived: Vec<(PagePlace, PayloadKey, PageRecords)>,
    /// When each loaded page was first seen, and when it was last used.
    loaded: BTreeMap<PagePlace, (Timestamp, Timestamp)>,
    /// The pages whose records could not be fetched, and when each is tried again.
    failed: BTreeMap<PagePlace, Timestamp>,
    census: Census,
    readers: Readers,
    fronts: Fronts,
    long: LongChannels,
    /// The events whose records were not in memory when the tenure began. No earlier leader has them in flight.
    sealed_at_start: Option<BTreeMap<ChannelId, SeqRanges>>,
    /// The page that was last searched for unneeded copies.
    pruned: Option<PagePlace>,
    check_due: Timestamp,
    search_due: Timestamp,
    /// No new page is made before this time.
    seal_from: Timestamp,
    /// Whether there is work even if nothing else happens.
    is_active: bool,
    /// Whether a task has ended since the last plan.
    has_news: bool,
}

impl Pager {
    /// The pager of a tenure that begins at `now`. It makes no page while consumers may still claim what an
    /// earlier leader gave them.
    pub fn new(now: Timestamp) -> Pager {
        let seal_from = now.plus_millis(limits::CLAIM_WAIT_MS);
        Pager { check_due: now, seal_from, is_active: true, ..Pager::default() }
    }

    /// Notes that the state of these channels has changed.
    pub fn changed(&mut self, channels: &BTreeSet<ChannelId>) {
        channels.iter().for_each(|id| self.census.note_change(*id));
    }

    /// When to call [`Pager::plan`] although nothing has happened.
    pub fn next_due(&self) -> Option<Timestamp> {
        self.is_active.then_some(self.check_due)
    }

    /// Whether [`Pager::plan`] may have anything to do.
    pub fn is_due(&self, dispatcher: &Dispatcher, now: Timestamp) -> bool {
        self.has_news
            || self.check_due <= now
            || self.long.is_due(now)
            || dispatcher.has_page_reads()
    }

    /// Returns the tasks to begin. Call it after a poll.
    pub fn plan(
        &mut self,
        machines: &MachinePair,
        dispatcher: &mut Dispatcher,
        budget: Budget,
        now: Timestamp,
    ) -> Vec<PageTask> {
        self.run(Round { machines, dispatcher, budget, now, log_time: now, tasks: Vec::new() })
    }

    fn run(&mut self, mut round: Round) -> Vec<PageTask> {
        let machine = round.machines.replicated();
        let now = round.now;
        self.sealed_at_start.get_or_insert_with(|| sealed_events(machine));
        if std::mem::take(&mut self.has_news) || self.check_due <= now {
            self.census.update(machine);
            if self.census.has_pages() || self.census.total() > round.budget.records_max {
                let mut large = self.census.large(machine);
                self.readers = round.dispatcher.readers(&mut large, &|id, seq| {
                    Some(machine.channel(id)?.page_at(seq)?.range.first)
                });
            }
        }
        for read in round.dispatcher.take_page_reads() {
            self.note(&round, read);
        }
        self.use_arrived(&mut round);
        if self.check_due <= now {
            self.check_due = now.plus_millis(CHECK_MS);
            self.find_loaded(machine, now);
            self.is_active = self.census.has_pages();
            if self.is_active && self.search_due <= now {
                self.search_due = now.plus_millis(SEARCH_MS);
                for place in needs::pages_to_load(machine, &self.census, round.log_time) {
                    self.wanted.of(place).load = true;
                }
                for place in needs::pages_to_expire(&mut round, &self.census) {
                    self.wanted.of(place).survey = true;
                }
            }
            self.seal_loaded(&mut round);
            self.seal_new(&mut round);
            self.prune_copies(&mut round);
        } else if self.long.is_due(now) {
            self.seal_newest(&mut round);
        }
        self.fetch(&mut round);
        round.tasks
    }

    /// Takes in the end of a task.
    pub fn ended(
        &mut self,
        machine: &Machine,
        dispatcher: &mut Dispatcher,
        (place, end): (PagePlace, TaskEnd),
        now: Timestamp,
    ) {
        self.has_news = true;
        self.census.note_change(place.0);
        if let Some((_, sealed)) = sealed_at(machine, place) {
            let range = sealed.page.range;
            match end {
                TaskEnd::Unreadable => dispatcher.page_unreadable(place.0, range),
                TaskEnd::Unavailable => dispatcher.page_unavailable(place.0, range),
                _ => dispatcher.wake_all(place.0),
            }
        }
        if let TaskEnd::Read(id, records) = end {
            return self.arrived.push((place, id, records));
        }
        match (self.work.remove(&place), end) {
            (Some(Work::Load), TaskEnd::Done) => {
                self.check_due = now;
                // More pages may have fallen due than one search has taken.
                self.search_due = self.search_due.min(now.plus_millis(SEARCH_MS / 4));
            }
            (Some(Work::Seal(..)), TaskEnd::Done) => self.check_due = now,
            (Some(Work::Seal(..)), _) => self.check_due = now.plus_millis(CHECK_MS),
            (_, TaskEnd::Done) => {}
            (work, _) => {
                self.failed.insert(place, now.plus_millis(RETRY_MS));
                // Readers may have passed the page, and would not ask again.
                let want = self.wanted.of(place);
                want.survey = true;
                want.load |= matches!(work, Some(Work::Load));
            }
        }
    }

    /// The events of a range whose records must stay in memory: those that are delivered, or that a consumer of
    /// an earlier leader may still claim. `None` if that may be all of them.
    fn records_in_use(&self, round: &Round, id: ChannelId, range: SeqRange) -> Option<SeqRanges> {
        let mut in_use = round.dispatcher.delivered_in(round.machines, id, range)?;
        if round.dispatcher.awaits_claims(id) {
            let sealed = self.sealed_at_start.as_ref()?.get(&id)?.within(range);
            if sealed.is_empty() {
                return None;
            }
            let mut claimable = SeqRanges::from_iter([range]);
            claimable.remove_all(&sealed);
            in_use.insert_all(&claimable);
        }
        Some(in_use)
    }

    fn count_work(&self, is_counted: fn(&Work) -> bool) -> usize {
        self.work.values().filter(|work| is_counted(work)).count()
    }
}

/// The page at this place, if it is sealed.
fn sealed_at(machine: &Machine, (id, first): PagePlace) -> Option<(&Channel, &SealedPage)> {
    let channel = machine.channel(id)?;
    Some((channel, channel.sealed_at(first)?))
}

/// The events of each channel that lie in sealed pages and have no copy.
fn sealed_events(machine: &Machine) -> BTreeMap<ChannelId, SeqRanges> {
    let of_channel = |channel: &Channel| {
        let pages = || channel.sealed_from(0);
        let mut events: SeqRanges = pages().map(|sealed| sealed.page.range).collect();
        events
            .remove_all(&pages().flat_map(|sealed| sealed.copies()).map(|(seq, _)| seq).collect());
        (channel.id(), events)
    };
    machine.channels().filter(|channel| channel.sealed_pages() > 0).map(of_channel).collect()
}
