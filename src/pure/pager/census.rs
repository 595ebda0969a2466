//! Follows the records and pages of the channels, so that a check visits only those that have changed or have
//! pages.

use std::collections::{BTreeMap, BTreeSet};

use crate::machine::{Channel, Machine, Page};
use crate::types::ChannelId;

/// What the channels had when each was last counted.
///
/// Trimming reports no change. So `records` and `large` may overstate a channel without pages, and the others
/// are counted at every update.
#[derive(Debug, Default)]
pub(super) struct Census {
    has_counted_all: bool,
    changed: BTreeSet<ChannelId>,
    /// The records outside pages, for the channels that have some and can seal them.
    records: BTreeMap<ChannelId, u64>,
    total: u64,
    large: BTreeSet<ChannelId>,
    /// The channels with sealed or loaded pages.
    paged: BTreeSet<ChannelId>,
    /// How often a channel was counted.
    #[cfg(test)]
    pub visits: u64,
}

impl Census {
    /// Has a channel counted at the next update.
    pub fn note_change(&mut self, id: ChannelId) {
        self.changed.insert(id);
    }

    /// Counts the channels that have changed or have pages, and the first time all.
    pub fn update(&mut self, machine: &Machine) {
        let mut due = std::mem::take(&mut self.changed);
        due.extend(&self.paged);
        if !std::mem::replace(&mut self.has_counted_all, true) {
            due.extend(machine.channels().map(Channel::id));
        }
        due.into_iter().for_each(|id| self.count(machine, id));
    }

    /// At least the records that new pages could take.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// The channels that have such records, each after their exact number.
    pub fn recount<'a>(&mut self, machine: &'a Machine) -> Vec<(u64, &'a Channel)> {
        let known: Vec<ChannelId> = self.records.keys().copied().collect();
        known.into_iter().for_each(|id| self.count(machine, id));
        let all = self.records.iter();
        all.filter_map(|(id, records)| Some((*records, machine.channel(*id)?))).collect()
    }

    /// Whether any channel has a page.
    pub fn has_pages(&self) -> bool {
        !self.paged.is_empty()
    }

    /// The channels with sealed or loaded pages.
    pub fn paged<'a>(&self, machine: &'a Machine) -> impl Iterator<Item = &'a Channel> {
        self.paged.iter().filter_map(move |id| machine.channel(*id))
    }

    /// The channels that have a sealed page, or enough events for one.
    pub fn large(&self, machine: &Machine) -> impl Iterator<Item = ChannelId> {
        self.large.iter().copied().filter(move |id| machine.channel(*id).is_some_and(is_large))
    }

    fn count(&mut self, machine: &Machine, id: ChannelId) {
        #[cfg(test)]
        {
            self.visits += 1;
        }
        let channel = machine.channel(id);
        let records = channel.filter(|channel| channel.can_seal()).map_or(0, outside_pages);
        let counted =
            if records > 0 { self.records.insert(id, records) } else { self.records.remove(&id) };
        self.total = self.total - counted.unwrap_or(0) + records;
        let memberships = [
            (&mut self.large, channel.is_some_and(is_large)),
            (&mut self.paged, channel.is_some_and(has_pages)),
        ];
        for (set, belongs) in memberships {
            if belongs {
                set.insert(id);
            } else {
                set.remove(&id);
            }
        }
    }
}

fn outside_pages(channel: &Channel) -> u64 {
    let loaded = channel.loaded_from(0).map(|page| page.events);
    channel.records_in_memory().saturating_sub(loaded.sum())
}

fn is_large(channel: &Channel) -> bool {
    channel.sealed_pages() > 0 || channel.retained().events >= Page::LEN_MIN
}

fn has_pages(channel: &Channel) -> bool {
    channel.sealed_pages() > 0 || channel.loaded_from(0).next().is_some()
}
