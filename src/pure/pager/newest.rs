//! Seals the newest events of a long channel in place of its oldest, so that each is written only twice.
//!
//! A snapshot has long since copied the oldest events from the log to segments, and their page would be a third
//! write. The newest are still in the cache of payloads, and go from there to their page file. The oldest then
//! keep their records in memory until they are settled or trimmed, which is also where a backlog is read first.

use super::sealing::may_become_page;
use super::{Budget, Pager, Round};
use crate::machine::{Channel, Page};
use crate::types::{ChannelId, SeqRange, Timestamp};

/// The least time between two searches. A page must be sealed before its events leave the cache.
const SEARCH_MS: u64 = 10;
/// A search covers the events of this many pages at a channel's end.
const PAGES_SEARCHED: u64 = 4;
/// A channel is long if it has at least one of this many parts of the budget in memory, or has pages.
const LONG_ONE_IN: u64 = 8;

/// The channels whose newest events are sealed.
#[derive(Debug, Default)]
pub(super) struct LongChannels {
    ids: Vec<ChannelId>,
    due: Timestamp,
}

impl LongChannels {
    /// Whether a search may find something, if events have arrived.
    pub fn is_due(&self, now: Timestamp) -> bool {
        !self.ids.is_empty() && self.due <= now
    }
}

/// Whether a channel is long, and its oldest records are of events that have left the cache.
fn is_long(channel: &Channel, budget: Budget) -> bool {
    let (records, retained) = (channel.records_in_memory(), channel.retained());
    channel.can_seal()
        && (channel.sealed_pages() > 0 || records >= budget.records_max / LONG_ONE_IN)
        && records.saturating_mul(retained.bytes / retained.events.max(1)) > budget.cached_bytes
}

impl Pager {
    /// Finds the long channels. There are none while a quarter of the budget is free.
    pub(super) fn find_long(&mut self, round: &Round) {
        let machine = round.machines.replicated();
        self.long.ids.clear();
        if self.census.total() > round.budget.records_max / 4 * 3 {
            let long =
                |id: &ChannelId| machine.channel(*id).is_some_and(|c| is_long(c, round.budget));
            self.long.ids.extend(self.census.large(machine).filter(long));
        }
    }

    /// Seals the full ranges that follow a long channel's newest page. If the budget is exceeded, it also makes
    /// the first such page. The later ones do not wait for that, because their events would leave the cache.
    pub(super) fn seal_newest(&mut self, round: &mut Round) {
        self.long.due = round.now.plus_millis(SEARCH_MS);
        if round.now < self.seal_from {
            return;
        }
        let machine = round.machines.replicated();
        let events = round.budget.page_events();
        for channel in self.long.ids.clone().into_iter().filter_map(|id| machine.channel(id)) {
            let from =
                channel.next_seq().saturating_sub(PAGES_SEARCHED * events.max(Page::LEN_MIN));
            let mut begun = None;
            for range in channel.page_ranges_from(from, events) {
                let before = range.first - 1;
                let follows_page = begun == Some(before) || channel.page_at(before).is_some();
                let is_newest = range.last + range.len() + 1 >= channel.next_seq();
                if (follows_page || (is_newest && self.excess(round.budget) > 0))
                    && self.may_begin_seal()
                    && !self.fronts.reach(channel, range)
                    && may_become_page(round, channel, range)
                    && !is_read_next(round, channel, range)
                    && self.seal(round, channel, range, events.min(range.len()))
                {
                    begun = Some(range.last);
                }
            }
        }
    }
}

/// Whether a reader is about to need a record of a range.
fn is_read_next(round: &Round, channel: &Channel, range: SeqRange) -> bool {
    let keys = channel.order_keys_in(range);
    !round.dispatcher.upcoming_in(round.machines, channel.id(), (range, &keys), 1).is_empty()
}
