//! Chooses the ranges that become pages, and the loaded pages that are sealed again.

use std::collections::BTreeMap;

use super::census::Census;
use super::{Budget, PageTask, Pager, RETRY_MS, Round, SEALS_MAX, Work, needs};
use crate::machine::{Channel, Machine, Page};
use crate::types::{ChannelId, Seq, SeqRange, Timestamp, limits};

/// A loaded page stays at least this long, so that whoever has asked for it can read it.
const LOADED_MS_MIN: u64 = 200;
/// A loaded page that nobody has used for this long is sealed again.
const IDLE_MS: u64 = 60_000;
/// The interval at which the fronts are sampled.
const SAMPLE_MS: u64 = 5_000;
/// A copy takes the memory of this many records.
const COPY_COST: u64 = 4;

/// Where events have lately left each channel: its oldest event, and the start of its history.
#[derive(Debug, Default)]
pub(super) struct Fronts {
    older: BTreeMap<ChannelId, [Seq; 2]>,
    newer: BTreeMap<ChannelId, [Seq; 2]>,
    due: Timestamp,
}

impl Fronts {
    fn of(channel: &Channel) -> [Seq; 2] {
        [channel.first_retained(), channel.history_start()]
    }

    fn sample(&mut self, machine: &Machine, census: &Census, now: Timestamp) {
        if self.due <= now {
            self.due = now.plus_millis(SAMPLE_MS);
            let large = census.large(machine).filter_map(|id| machine.channel(id));
            let fronts = large.map(|channel| (channel.id(), Fronts::of(channel)));
            self.older = std::mem::replace(&mut self.newer, fronts.collect());
        }
    }

    /// Whether a front would be in a range within seconds, at its present speed.
    pub fn reach(&self, channel: &Channel, range: SeqRange) -> bool {
        let older = self.older.get(&channel.id()).into_iter().flatten();
        let reaches = |(&then, now): (&Seq, Seq)| {
            then < now && now <= range.last && range.first <= now + (now - then)
        };
        older.zip(Fronts::of(channel)).any(reaches)
    }
}

impl Pager {
    pub(super) fn may_begin_seal(&self) -> bool {
        self.count_work(|work| matches!(work, Work::Seal(..))) < SEALS_MAX
    }

    /// Follows the loaded pages, which others load too, and which end when they lose an event.
    pub(super) fn find_loaded(&mut self, machine: &Machine, now: Timestamp) {
        let known = std::mem::take(&mut self.loaded);
        for channel in self.census.paged(machine) {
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

    /// Seals the loaded pages that are idle, or are too many.
    pub(super) fn seal_loaded(&mut self, round: &mut Round) {
        let staying = self.loaded.iter().filter(|(place, _)| !self.work.contains_key(place));
        let mut pages: Vec<_> =
            staying.map(|(place, (since, used))| (*used, *since, *place)).collect();
        pages.sort_unstable();
        let mut excess = pages.len().saturating_sub(round.budget.loaded_max());
        for (used, since, (id, first)) in pages {
            let is_due = excess > 0 || used.plus_millis(IDLE_MS) <= round.now;
            if !is_due || since.plus_millis(LOADED_MS_MIN) > round.now || !self.may_begin_seal() {
                continue;
            }
            let Some(channel) = round.machines.replicated().channel(id) else { continue };
            let Some(page) = channel.loaded_from(first).next() else { continue };
            if self.seal(round, channel, page.range, 0) {
                excess = excess.saturating_sub(1);
            }
        }
    }

    /// Makes new pages while the records outside pages exceed the budget.
    pub(super) fn seal_new(&mut self, round: &mut Round) {
        let machine = round.machines.replicated();
        let records_max = round.budget.records_max;
        self.fronts.sample(machine, &self.census, round.now);
        let is_exceeded = self.census.total() > records_max;
        let mut channels = if is_exceeded { self.census.recount(machine) } else { Vec::new() };
        self.find_long(round);
        self.seal_newest(round);
        channels.sort_by_key(|(records, _)| std::cmp::Reverse(*records));
        let budget = round.budget;
        let excess = |pager: &Pager| pager.excess(budget);
        self.is_active |= excess(self) > 0;
        if excess(self) == 0 || round.now < self.seal_from {
            return;
        }
        // Such pages would be loaded again at once, which is worth some memory.
        let spares_fronts = excess(self) < records_max / 2;
        let half =
            |events: &u64| (*events > Page::LEN_MIN).then(|| (events / 2).max(Page::LEN_MIN));
        for events in std::iter::successors(Some(round.budget.page_events()), half) {
            for (_, channel) in &channels {
                for range in channel.page_ranges(events) {
                    if excess(self) == 0 || !self.may_begin_seal() {
                        return;
                    }
                    if !(spares_fronts && self.fronts.reach(channel, range))
                        && may_become_page(round, channel, range)
                    {
                        self.seal(round, channel, range, events.min(range.len()));
                    }
                }
            }
            if self.records_under_way() > 0 {
                return;
            }
        }
        self.seal_from = round.now.plus_millis(RETRY_MS);
    }

    /// The records beyond the budget that no seal is taking out of memory yet.
    pub(super) fn excess(&self, budget: Budget) -> u64 {
        self.census
            .total()
            .saturating_sub(budget.records_max.saturating_add(self.records_under_way()))
    }

    fn records_under_way(&self) -> u64 {
        self.work
            .values()
            .map(|work| if let Work::Seal(_, events) = work { *events } else { 0 })
            .sum()
    }

    /// Begins to seal a range with about so many `new` records, unless a part of it has a task, or a new page
    /// would need too many copies.
    pub(super) fn seal(
        &mut self,
        round: &mut Round,
        channel: &Channel,
        range: SeqRange,
        new: u64,
    ) -> bool {
        let id = channel.id();
        let is_busy =
            self.work.range((id, 0)..=(id, range.last)).any(|((_, first), work)| match work {
                Work::Seal(other, _) => other.last >= range.first,
                _ => *first >= range.first,
            });
        let keep = (!is_busy).then(|| self.records_in_use(round, id, range));
        let Some(mut keep) = keep.flatten() else { return false };
        let keys = channel.order_keys_in(range);
        let share = round.budget.shares(self.readers).each;
        keep.insert_all(&round.dispatcher.upcoming_in(round.machines, id, (range, &keys), share));
        let is_worthwhile = new == 0 || keep.count() <= range.len() / COPY_COST;
        let Some(command) = is_worthwhile.then(|| channel.seal_command(range, keep)).flatten()
        else {
            return false;
        };
        self.work.insert((id, range.first), Work::Seal(range, new));
        round.tasks.push(PageTask::Propose((id, range.first), Box::new(command)));
        true
    }
}

/// Whether a range may become a page. Its delayed events need copies, and so does an order by rank.
pub(super) fn may_become_page(round: &Round, channel: &Channel, range: SeqRange) -> bool {
    let machine = round.machines.replicated();
    let last_start = channel.last_start_in(range);
    let have_all_started = last_start == Timestamp(0)
        || last_start.plus_millis(limits::RESUME_STARTS_MS) <= round.log_time;
    let has_few_delayed = || {
        let most = range.len() / COPY_COST;
        let slots = channel.slots_from(range.first).take_while(|(seq, _)| *seq <= range.last);
        let mut delayed = slots.filter(|(_, slot)| slot.starts_lately(round.log_time));
        round.dispatcher.unstarted_in(channel.id(), range) <= most
            && delayed.nth(most as usize).is_none()
    };
    (have_all_started || has_few_delayed()) && !needs::must_stay(machine, channel, range)
}
