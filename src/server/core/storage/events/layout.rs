//! The order and positions of events within a segment file.
//!
//! Events are stored in blocks, the unit of reading, normally in key order. But a consumer may take
//! events by priority or deadline, and with ten priorities mixed it would read ten times what it
//! needs. So events are split into groups of the size of one read, and a group with only a few
//! classes (priority, stop time, timeout) is sorted by class. Reading in key order then fetches
//! whole groups, and reading in another order fetches parts of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::keys::Keys;
use super::record;
use crate::types::limits::{BLOCK_BYTES_MAX, BLOCKS_READ_BYTES};
use crate::types::{Payload, PayloadKey};

/// A group with more classes than this stays in key order, because its blocks would be small.
const CLASSES_MAX: usize = 16;
/// The read-ahead ends before more unwanted bytes than this, which cost more than another read.
const GAP_BYTES_MAX: u64 = 2 * BLOCK_BYTES_MAX as u64;

/// The events of one group, in the order in which they are written.
pub type BlockGroup<'a> = Vec<(PayloadKey, &'a Payload)>;

/// A piece of a segment that is read at once. Within it keys ascend.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Block {
    /// The first key in it.
    first: PayloadKey,
    offset: u64,
    len: u32,
}

impl Block {
    fn range(&self) -> Range<u64> {
        self.offset..self.offset + u64::from(self.len)
    }
}

/// Splits events into groups, and sorts each group that has few classes by class.
pub fn group_events(events: &BTreeMap<PayloadKey, Payload>) -> Vec<BlockGroup<'_>> {
    let (mut groups, mut room) = (Vec::<BlockGroup<'_>>::new(), 0);
    for (key, payload) in events {
        let len = record::len(payload);
        match groups.last_mut().filter(|_| len <= room) {
            Some(group) => group.push((*key, payload)),
            None => {
                groups.push(vec![(*key, payload)]);
                room = BLOCKS_READ_BYTES;
            }
        }
        room = room.saturating_sub(len);
    }
    groups.iter_mut().for_each(sort);
    groups
}

fn sort(group: &mut BlockGroup<'_>) {
    let class = |(_, payload): &(PayloadKey, &Payload)| {
        let qos = payload.event.qos();
        (qos.priority, qos.stop_ms, qos.timeout_ms)
    };
    let mut classes = BTreeSet::new();
    for event in group.iter() {
        classes.insert(class(event));
        if classes.len() > CLASSES_MAX {
            return;
        }
    }
    if classes.len() > 1 {
        group.sort_by_cached_key(class);
    }
}

/// Builds the layout while events are written, or while a file is scanned.
#[derive(Debug, Default)]
pub struct LayoutBuilder {
    blocks: Vec<Block>,
    /// The block number of each event.
    places: Vec<(PayloadKey, u32)>,
    /// Whether some events are out of key order.
    is_mixed: bool,
    /// The first block of each group.
    groups: Vec<u32>,
}

/// The block numbers of events that are not stored in key order. Empty if they are.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventOffsets {
    /// The block number of each event, in key order.
    blocks: Vec<u32>,
    /// The first block of each group. The field keeps its serialized name.
    shelves: Vec<u32>,
}

impl EventOffsets {
    /// Whether the events lie in the order of their keys.
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }
}

impl LayoutBuilder {
    /// Starts a new group with the next event.
    pub fn begin_group(&mut self) {
        self.groups.push(self.blocks.len() as u32);
    }

    /// Adds the event at `offset`, which follows all others in the file.
    pub fn add(&mut self, key: PayloadKey, offset: u64, len: u64) {
        let goes_on = self.places.last().is_none_or(|(last, _)| *last < key);
        self.is_mixed |= !goes_on;
        let is_apart = self.groups.last() == Some(&(self.blocks.len() as u32)) || !goes_on;
        let fits =
            |block: &&mut Block| !is_apart && u64::from(block.len) + len <= BLOCK_BYTES_MAX as u64;
        match self.blocks.last_mut().filter(fits) {
            Some(block) => block.len += len as u32,
            None => self.blocks.push(Block { first: key, offset, len: len as u32 }),
        }
        self.places.push((key, self.blocks.len() as u32 - 1));
    }

    /// Returns the blocks and the events' block numbers.
    pub fn finish(mut self) -> (Vec<Block>, EventOffsets) {
        if !self.is_mixed {
            return (self.blocks, EventOffsets::default());
        }
        self.places.sort_unstable();
        let blocks = self.places.into_iter().map(|(_, block)| block).collect();
        (self.blocks, EventOffsets { blocks, shelves: self.groups })
    }
}

/// The in-memory layout of a segment.
#[derive(Debug, PartialEq, Eq)]
pub struct Layout {
    blocks: Vec<Block>,
    places: EventOffsets,
    /// The number of events before each run of keys. Empty for a segment in key order.
    before: Vec<u32>,
}

impl Layout {
    /// Creates the layout of a segment with these keys.
    pub fn new(blocks: Vec<Block>, places: EventOffsets, keys: &Keys) -> Layout {
        let before = if places.is_empty() { Vec::new() } else { keys.before_runs() };
        Layout { blocks, places, before }
    }

    /// About the memory that it takes.
    pub fn memory_bytes(&self) -> usize {
        size_of_val(&self.blocks[..])
            + size_of_val(&self.places.blocks[..])
            + size_of_val(&self.before[..])
    }

    /// The number of a key's block, if it is one of `keys`.
    fn number_of(&self, key: PayloadKey, keys: &Keys) -> Option<usize> {
        match self.places.is_empty() {
            true => self.blocks.partition_point(|block| block.first <= key).checked_sub(1),
            false => Some(*self.places.blocks.get(keys.place(key, &self.before)?)? as usize),
        }
    }

    /// Where the block of a key lies in the file, if it is one of `keys`.
    pub fn block_of(&self, key: PayloadKey, keys: &Keys) -> Option<Range<u64>> {
        self.blocks.get(self.number_of(key, keys)?).map(Block::range)
    }

    /// The range to read for `wanted[0]`, with read-ahead for the other ascending keys. It covers
    /// whole blocks, at least that of the first key, and otherwise at most `most` bytes. In key
    /// order it ends before a long stretch of unwanted blocks. In a group sorted by class it spans
    /// the group's wanted blocks and all between them, because the keys go back and forth there.
    pub fn blocks_of(&self, wanted: &[PayloadKey], most: u64, keys: &Keys) -> Option<Range<u64>> {
        let first = self.block_of(*wanted.first()?, keys)?;
        if !self.places.is_empty() {
            let group_of = |block: &usize| {
                self.places.shelves.partition_point(|first| *first as usize <= *block)
            };
            let group = group_of(&self.number_of(*wanted.first()?, keys)?);
            let blocks = wanted.iter().map_while(|key| self.number_of(*key, keys));
            let blocks = blocks.take_while(|block| group_of(block) == group);
            let ranges = blocks.filter_map(|block| self.blocks.get(block)).map(Block::range);
            let all = ranges.fold(first.clone(), |all, block| {
                all.start.min(block.start)..all.end.max(block.end)
            });
            // A rebuilt index has no groups.
            return Some(if group > 0 && all.end - all.start <= most { all } else { first });
        }
        let near = self.blocks.partition_point(|block| block.range().end <= first.start + most);
        let (end, last) = (self.blocks.get(near).map(|block| block.first), keys.last());
        let within = |key: &&PayloadKey| end.is_none_or(|end| **key < end) && Some(**key) <= last;
        let (mut number, mut range) = (self.number_of(*wanted.first()?, keys)?, first);
        for key in wanted.iter().take_while(within) {
            while self.blocks.get(number + 1).is_some_and(|next| next.first <= *key) {
                number += 1;
            }
            let block = self.blocks[number].range();
            if block.start > range.end + GAP_BYTES_MAX {
                break;
            }
            range.end = block.end;
        }
        Some(range)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_read_ahead_ends_before_a_long_stretch_of_unwanted_blocks() {
        const BLOCK: u64 = BLOCK_BYTES_MAX as u64;
        let key = |index: u64| PayloadKey { index, position: 0 };
        let mut builder = LayoutBuilder::default();
        (0..40).for_each(|number| builder.add(key(number), number * BLOCK, BLOCK));
        let (blocks, places) = builder.finish();
        let keys: Keys = (0..40).map(key).collect();
        let layout = Layout::new(blocks, places, &keys);
        for (wanted, read) in [
            (vec![1, 15], 1..2),
            (vec![1, 2, 5, 9, 10], 1..6),
            (vec![38, 39, 50], 38..40),
            (vec![5, 6, 2], 5..7),
            ((0..40).collect(), 0..16),
        ] {
            let wanted: Vec<_> = wanted.into_iter().map(key).collect();
            let range = layout.blocks_of(&wanted, 16 * BLOCK, &keys);
            assert_eq!(range, Some(read.start * BLOCK..read.end * BLOCK), "{wanted:?}");
        }
    }
}
