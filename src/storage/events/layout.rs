//! Where the events of a segment lie in its file.
//!
//! They lie in blocks, which are what is read, in the order of their keys. But a consumer may take them
//! by priority or by when they end, and would read ten times what it wants if ten priorities were mixed.
//! So where events themselves ask for a few different things, those that ask for one lie together within a
//! shelf, as much as is read at once. In the order of keys whole shelves are read then, and in another
//! order parts of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::keys::Keys;
use super::record;
use crate::types::limits::{BLOCK_BYTES_MAX, BLOCKS_READ_BYTES};
use crate::types::{Payload, PayloadKey};

/// With more classes in a shelf than this, its events stay in the order of keys: blocks would be small.
const CLASSES_MAX: usize = 16;

/// Events in the order in which they are written.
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

/// Puts events on shelves, on each of them by class if there are a few.
pub fn shelve(events: &BTreeMap<PayloadKey, Payload>) -> Vec<BlockGroup<'_>> {
    let (mut shelves, mut room) = (Vec::<BlockGroup<'_>>::new(), 0);
    for (key, payload) in events {
        let len = record::len(payload);
        match shelves.last_mut().filter(|_| len <= room) {
            Some(shelf) => shelf.push((*key, payload)),
            None => {
                shelves.push(vec![(*key, payload)]);
                room = BLOCKS_READ_BYTES;
            }
        }
        room = room.saturating_sub(len);
    }
    shelves.iter_mut().for_each(sort);
    shelves
}

fn sort(shelf: &mut BlockGroup<'_>) {
    let class = |(_, payload): &(PayloadKey, &Payload)| {
        let qos = payload.event.qos();
        (qos.priority, qos.stop_ms, qos.timeout_ms)
    };
    let mut classes = BTreeSet::new();
    for event in shelf.iter() {
        classes.insert(class(event));
        if classes.len() > CLASSES_MAX {
            return;
        }
    }
    if classes.len() > 1 {
        shelf.sort_by_cached_key(class);
    }
}

/// What is noted of events while they are written, or found in a file.
#[derive(Debug, Default)]
pub struct LayoutBuilder {
    blocks: Vec<Block>,
    /// Of each event the number of its block.
    places: Vec<(PayloadKey, u32)>,
    /// Whether they do not lie in the order of keys.
    is_mixed: bool,
    /// The first block of each shelf.
    shelves: Vec<u32>,
}

/// Where events lie that are not in the order of keys; nothing if they are.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventOffsets {
    /// Of each event, in the order of keys, the number of its block.
    blocks: Vec<u32>,
    /// The first block of each shelf.
    shelves: Vec<u32>,
}

impl EventOffsets {
    /// Whether the events lie in the order of their keys.
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }
}

impl LayoutBuilder {
    /// The next event is the first on a shelf.
    pub fn begin_shelf(&mut self) {
        self.shelves.push(self.blocks.len() as u32);
    }

    /// An event lies here, behind all others.
    pub fn add(&mut self, key: PayloadKey, offset: u64, len: u64) {
        let goes_on = self.places.last().is_none_or(|(last, _)| *last < key);
        self.is_mixed |= !goes_on;
        let is_apart = self.shelves.last() == Some(&(self.blocks.len() as u32)) || !goes_on;
        let fits =
            |block: &&mut Block| !is_apart && u64::from(block.len) + len <= BLOCK_BYTES_MAX as u64;
        match self.blocks.last_mut().filter(fits) {
            Some(block) => block.len += len as u32,
            None => self.blocks.push(Block { first: key, offset, len: len as u32 }),
        }
        self.places.push((key, self.blocks.len() as u32 - 1));
    }

    /// All blocks, and where events lie in them.
    pub fn finish(mut self) -> (Vec<Block>, EventOffsets) {
        if !self.is_mixed {
            return (self.blocks, EventOffsets::default());
        }
        self.places.sort_unstable();
        let blocks = self.places.into_iter().map(|(_, block)| block).collect();
        (self.blocks, EventOffsets { blocks, shelves: self.shelves })
    }
}

/// What is kept in memory of that.
#[derive(Debug, PartialEq, Eq)]
pub struct Layout {
    blocks: Vec<Block>,
    places: EventOffsets,
    /// How many events come before each run of keys, if there are places.
    before: Vec<u32>,
}

impl Layout {
    /// Of a segment with these keys.
    pub fn new(blocks: Vec<Block>, places: EventOffsets, keys: &Keys) -> Layout {
        let before = if places.is_empty() { Vec::new() } else { keys.before_runs() };
        Layout { blocks, places, before }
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

    /// The part of the file that holds the first of these `wanted`, ascending keys: whole blocks, as many
    /// as `most` bytes allow, and that of the first key at least. Of a shelf where classes lie apart what is
    /// wanted of it, and what lies between.
    pub fn blocks_of(&self, wanted: &[PayloadKey], most: u64, keys: &Keys) -> Option<Range<u64>> {
        let first = self.block_of(*wanted.first()?, keys)?;
        if !self.places.is_empty() {
            let shelf_of = |block: &usize| {
                self.places.shelves.partition_point(|first| *first as usize <= *block)
            };
            let shelf = shelf_of(&self.number_of(*wanted.first()?, keys)?);
            let blocks = wanted.iter().map_while(|key| self.number_of(*key, keys));
            let blocks = blocks.take_while(|block| shelf_of(block) == shelf);
            let ranges = blocks.filter_map(|block| self.blocks.get(block)).map(Block::range);
            let all = ranges.fold(first.clone(), |all, block| {
                all.start.min(block.start)..all.end.max(block.end)
            });
            // An index that was made anew knows no shelves.
            return Some(if shelf > 0 && all.end - all.start <= most { all } else { first });
        }
        let near = self.blocks.partition_point(|block| block.range().end <= first.start + most);
        let (end, last) = (self.blocks.get(near).map(|block| block.first), keys.last());
        let within = |key: &&PayloadKey| end.is_none_or(|end| **key < end) && Some(**key) <= last;
        let last = wanted.iter().take_while(within).last();
        let last = last.and_then(|key| self.block_of(*key, keys));
        Some(first.start..last.map_or(first.end, |last| last.end.max(first.end)))
    }
}
