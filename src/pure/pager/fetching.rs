//! Brings the records of sealed pages to those who need them: by a load, as copies, or in a survey.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Budget, PagePlace, PageTask, Pager, Round, SEALS_MAX, Work, sealed_at};
use crate::dispatch::{Need, PageRead};
use crate::machine::{Channel, Command, PageRecords, RecordCopies, SealedPage};
use crate::machine_pair::slot_view;
use crate::types::{Seq, SeqRanges};

/// The loads that may be under way at one time, and the reads with their copies.
const LOADS_MAX: usize = 2;
const READS_MAX: usize = 16;
/// The pages that one check searches for unneeded copies.
const PRUNED_MAX: usize = 8;
/// A reader that takes a whole share from a page with at most this many keys will need most of it.
const KEYS_READ_THROUGH: usize = 2;

/// What is needed of one sealed page.
#[derive(Debug, Default)]
pub(super) struct Want {
    pub load: bool,
    pub survey: bool,
    /// The events whose records somebody waits for.
    records: BTreeSet<Seq>,
    /// Whether one of them goes on with the following ones.
    is_sequential: bool,
}

/// The pages of which something is needed, in the order of asking.
#[derive(Debug, Default)]
pub(super) struct Wants {
    order: VecDeque<PagePlace>,
    by_page: BTreeMap<PagePlace, Want>,
}

impl Wants {
    pub fn of(&mut self, place: PagePlace) -> &mut Want {
        self.by_page.entry(place).or_insert_with(|| {
            self.order.push_back(place);
            Want::default()
        })
    }
}

/// Whether a load would keep the page. One that has lost an event ends, and its payloads are written again.
fn is_complete(channel: &Channel, sealed: &SealedPage) -> bool {
    sealed.gone(channel.history_start()) == 0
}

impl Pager {
    pub(super) fn note(&mut self, round: &Round, PageRead { channel: id, seq, need }: PageRead) {
        let Some(channel) = round.machines.replicated().channel(id) else { return };
        if let Some(sealed) = channel.sealed_at(seq) {
            let place = (id, sealed.page.range.first);
            match need {
                Need::Nothing | Need::Following => {}
                Need::Page => self.wanted.of(place).load = true,
                Need::Survey => self.wanted.of(place).survey = true,
                Need::Record | Need::NextRecord => {
                    let want = self.wanted.of(place);
                    want.records.insert(seq);
                    want.is_sequential |= need == Need::NextRecord;
                }
            }
            return;
        }
        // A page that is far ahead of a reader is not its next one.
        let loaded = channel.loaded_from(seq).take(2);
        for page in loaded.filter(|page| page.range.first <= seq + page.range.len()) {
            self.loaded.entry((id, page.range.first)).or_insert((round.now, round.now)).1 =
                round.now;
        }
        // Reading ahead must not displace a page that is in use.
        if need == Need::Following
            && 2 * self.readers.pages <= round.budget.loaded_max()
            && let Some(next) = channel.sealed_from(seq).next()
            && next.page.range.first <= seq + next.page.range.len()
            && is_complete(channel, next)
        {
            self.wanted.of((id, next.page.range.first)).load = true;
        }
    }

    /// Begins the loads and reads for which there is room.
    pub(super) fn fetch(&mut self, round: &mut Round) {
        self.failed.retain(|_, due| *due > round.now);
        for place in std::mem::take(&mut self.wanted.order) {
            let Some(want) = self.wanted.by_page.remove(&place) else { continue };
            if let Some(waiting) = self.begin(round, place, want) {
                *self.wanted.of(place) = waiting;
            }
        }
    }

    /// Begins the task that serves a want, or returns that if it has to wait.
    fn begin(&mut self, round: &mut Round, place: PagePlace, mut want: Want) -> Option<Want> {
        let (channel, sealed) = sealed_at(round.machines.replicated(), place)?;
        if self.work.contains_key(&place) || self.failed.contains_key(&place) {
            return Some(want);
        }
        want.records.retain(|seq| channel.is_sealed(*seq));
        let loaded_max = round.budget.loaded_max();
        let prefers_load =
            want.is_sequential && is_complete(channel, sealed) && self.readers.pages <= loaded_max;
        if want.load || (prefers_load && !want.records.is_empty()) {
            let loading = self.count_work(|work| matches!(work, Work::Load));
            // Loads wait while sealing lags behind.
            if loading >= LOADS_MAX || self.loaded.len() + loading >= loaded_max + SEALS_MAX {
                return Some(want);
            }
            self.work.insert(place, Work::Load);
            round.tasks.push(PageTask::Load(place));
        } else if want.survey || !want.records.is_empty() {
            if self.count_work(|work| matches!(work, Work::Read(_) | Work::Copy))
                >= READS_MAX.min(loaded_max)
            {
                return Some(want);
            }
            self.work.insert(place, Work::Read(want));
            round.tasks.push(PageTask::Read(place));
        }
        None
    }

    /// Surveys the pages that have been read, and copies the records that are wanted.
    pub(super) fn use_arrived(&mut self, round: &mut Round) {
        for (place, id, records) in std::mem::take(&mut self.arrived) {
            let Some(Work::Read(mut want)) = self.work.remove(&place) else { continue };
            let found = sealed_at(round.machines.replicated(), place);
            let Some((channel, sealed)) = found.filter(|(_, sealed)| sealed.page.id == id) else {
                continue;
            };
            if let Some(later) = self.wanted.by_page.get_mut(&place) {
                want.survey |= std::mem::take(&mut later.survey);
            }
            let range = sealed.page.range;
            round.dispatcher.page_read(place.0, range);
            if want.survey {
                let all = Vec::from_iter(records.iter().map(|(seq, slot)| (seq, slot_view(slot))));
                let shares = round.budget.shares(self.readers);
                round.dispatcher.survey(
                    round.machines,
                    place.0,
                    (range, &all),
                    shares,
                    round.log_time,
                );
            }
            if !want.records.is_empty() {
                self.copy(round, (channel, sealed), Some(&records), &want.records);
            }
        }
    }

    /// Drops the copies that readers have left behind, once there are many.
    pub(super) fn prune_copies(&mut self, round: &mut Round) {
        let channels = self.census.paged(round.machines.replicated());
        let pages = channels
            .flat_map(|channel| channel.sealed_from(0).map(move |sealed| (channel, sealed)));
        let pages: Vec<_> = pages.filter(|(_, sealed)| sealed.copies().len() > 0).collect();
        let copies: usize = pages.iter().map(|(_, sealed)| sealed.copies().len()).sum();
        if copies <= round.budget.copies_max() {
            return;
        }
        let place_of =
            |(channel, sealed): &(&Channel, &SealedPage)| (channel.id(), sealed.page.range.first);
        let (earlier, later) =
            pages.split_at(pages.partition_point(|page| Some(place_of(page)) <= self.pruned));
        for page in later.iter().chain(earlier).take(PRUNED_MAX) {
            self.pruned = Some(place_of(page));
            if !self.work.contains_key(&place_of(page)) {
                self.copy(round, *page, None, &BTreeSet::new());
            }
        }
    }

    /// Whether so many more records fit into the budget, even if all loaded pages end.
    fn has_room_for(&self, budget: Budget, events: u64) -> bool {
        let wanted = self.wanted.by_page.values().filter(|want| want.load).count();
        let pages = self.loaded.len() + self.count_work(|work| matches!(work, Work::Load)) + wanted;
        pages < budget.loaded_max()
            && self.census.total() + pages as u64 * budget.page_events() + events
                <= budget.records_max
    }

    /// Gives a page the copies that are needed next, as far as there are `records`, and drops its others.
    fn copy(
        &mut self,
        round: &mut Round,
        (channel, sealed): (&Channel, &SealedPage),
        records: Option<&PageRecords>,
        asked: &BTreeSet<Seq>,
    ) {
        let range = sealed.page.range;
        let place = (channel.id(), range.first);
        let of_copies = || sealed.copies().map(|(_, slot)| slot.order_key).collect();
        let keys = records.map_or_else(of_copies, PageRecords::order_keys);
        let share = round.budget.shares(self.readers).each;
        let mut needed =
            round.dispatcher.upcoming_in(round.machines, place.0, (range, &keys), share);
        needed.insert_all(&asked.iter().copied().collect());
        let mut unneeded = SeqRanges::new();
        if let Some(delivered) = self.records_in_use(round, place.0, range) {
            needed.insert_all(&delivered);
            let spare = sealed.copies().filter(|(_, slot)| sealed.may_drop(slot, round.log_time));
            unneeded = spare.map(|(seq, _)| seq).filter(|seq| !needed.contains(*seq)).collect();
        }
        let missing = needed
            .iter()
            .flat_map(|run| run.first..=run.last)
            .filter(|seq| channel.is_sealed(*seq));
        let with_record =
            |seq| Some((seq, records?.get(seq)?, records?.provenances.get(&seq).cloned()));
        let records: Vec<_> = missing.filter_map(with_record).collect();
        let is_read_through = keys.len() <= KEYS_READ_THROUGH && records.len() >= share;
        let is_load_cheaper = records.len() as u64 > sealed.page.events / 2
            || (is_read_through && self.has_room_for(round.budget, sealed.page.events));
        if is_load_cheaper && is_complete(channel, sealed) {
            // The whole page takes less of the log and of memory.
            self.wanted.of(place).load = true;
        } else if !records.is_empty() || !unneeded.is_empty() {
            let copies = RecordCopies {
                channel: place.0,
                page: (sealed.page.id, range.first),
                records,
                unneeded,
            };
            self.work.insert(place, Work::Copy);
            round
                .tasks
                .push(PageTask::Propose(place, Box::new(Command::CopyRecords(Box::new(copies)))));
        }
    }
}
