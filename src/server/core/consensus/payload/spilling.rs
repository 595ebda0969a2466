//! Chooses the events that are saved when they leave the payload cache.
//!
//! A snapshot reads all other retained events back from the log, which is slower than the log can
//! grow. Snapshots would fall behind a burst, and a restart would read all of it.

use std::collections::{BTreeMap, BTreeSet};

use super::cache::Evicted;
use crate::core::machine::{Channel, Command, Machine};
use crate::types::{ChannelId, PayloadKey, limits};

/// A channel's events are scattered if they are at most this fraction of the evicted bytes.
const SCATTERED_ONE_IN: usize = 8;
/// A larger page is left to the snapshot, because no other batch is evicted while it is written.
const WRITTEN_PAGE_BYTES_MAX: u64 = 4 * limits::EVICTION_BYTES as u64;

/// The channels whose events in an evicted batch are saved.
pub(crate) struct ChannelsToSave {
    /// Their events go to a spill segment.
    pub spilled: BTreeSet<ChannelId>,
    /// Their events stay in memory. They are few, but lie among those of busy channels in every
    /// database of the log, and opening a database costs as much as reading all of it.
    pub scattered: BTreeSet<ChannelId>,
    /// The ids and sizes of the pages of the spilled channels whose events go straight to their files.
    pub pages: Vec<(PayloadKey, u64)>,
    /// The events up to this entry are spilled without a sync.
    pub unsynced_up_to: u64,
}

/// The pages of these channels that have evicted or newer events, and were sealed after entry `after`.
pub(crate) fn pages_to_write(
    machine: &Machine,
    channels: &BTreeSet<ChannelId>,
    evicted: &Evicted,
    after: u64,
) -> Vec<(PayloadKey, u64)> {
    let Some((_, oldest)) = evicted.first() else { return Vec::new() };
    let channels = channels.iter().filter_map(|id| machine.channel(*id));
    let pages = channels.flat_map(|channel| channel.sealed_since(oldest.batch.stamp));
    let pages = pages.filter(|page| page.id.index > after && page.bytes <= WRITTEN_PAGE_BYTES_MAX);
    pages.map(|page| (page.id, page.bytes)).collect()
}

/// The channels with scattered events in `evicted` that may still be retained.
pub(crate) fn scattered_channels(machine: &Machine, evicted: &Evicted) -> BTreeSet<ChannelId> {
    let commands = evicted.iter().flat_map(|(_, entry)| &entry.batch.commands);
    let mut bytes = BTreeMap::<ChannelId, usize>::new();
    for publish in commands.flat_map(Command::publishes) {
        *bytes.entry(publish.channel).or_default() += publish.events.len();
    }
    let most = bytes.values().sum::<usize>() / SCATTERED_ONE_IN;
    let last = evicted.last().map_or(0, |(index, _)| *index);
    let retains_older = |id: &ChannelId| {
        let oldest = machine.channel(*id).and_then(|channel| channel.slots_from(0).next());
        oldest.is_some_and(|(_, slot)| slot.key().index <= last)
    };
    let few = bytes.into_iter().filter(|(_, bytes)| *bytes <= most);
    few.map(|(id, _)| id).filter(retains_older).collect()
}

/// The channels whose evicted events will be read again: by a consumer, because the backlog exceeds
/// the cache, or by a snapshot.
///
/// Channels that retain no more than `snapshot_bytes` together are left to the snapshot. It has
/// little to read for them, and many of their events are gone by then.
pub(crate) fn channels_to_spill(
    machine: &Machine,
    evicted: &Evicted,
    cache_bytes: u64,
    snapshot_bytes: u64,
) -> BTreeSet<ChannelId> {
    let commands = evicted.iter().flat_map(|(_, entry)| &entry.batch.commands);
    let ids: BTreeSet<ChannelId> =
        commands.flat_map(Command::publishes).map(|publish| publish.channel).collect();
    let channels = ids.iter().filter_map(|id| machine.channel(*id));
    let last = evicted.last().map_or(0, |(index, _)| *index);
    let mut retaining: Vec<&Channel> = channels.clone().filter(|c| reaches_back(c, last)).collect();
    if retaining.iter().map(|channel| channel.retained().bytes).sum::<u64>() <= snapshot_bytes {
        retaining.clear();
    }
    let backlogs = channels.filter(|channel| channel.pending().bytes > cache_bytes);
    backlogs.chain(retaining).map(Channel::id).collect()
}

/// Whether the channel retains its events back to entry `index`. They are counted from the newest,
/// so a few old ones that nobody settles do not decide.
fn reaches_back(channel: &Channel, index: u64) -> bool {
    let first = channel.next_seq().saturating_sub(channel.retained().events);
    channel.sealed_from(first).next().is_some()
        || channel.slots_from(first).next().is_some_and(|(_, slot)| slot.key().index <= index)
}
