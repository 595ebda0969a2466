//! The remembered keys of a channel in the order of their events. Clones share its chunks, so a
//! snapshot does not copy a million keys while the machine is locked.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Seen;
use crate::types::Seq;

/// Keys per chunk. It is small in tests, so that they cross many borders.
const CHUNK_KEYS: usize = if cfg!(test) { 8 } else { 1024 };

/// A queue that is serialized as a plain list.
#[derive(Debug, Clone, Default)]
pub(super) struct Queue {
    /// Every chunk but the last is full, and none is empty.
    chunks: VecDeque<Arc<Vec<Seen>>>,
    /// How many keys of the first chunk have left the queue: fewer than it has.
    gone: usize,
    len: usize,
}

impl Queue {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn front(&self) -> Option<&Seen> {
        self.chunks.front()?.get(self.gone)
    }

    pub fn back(&self) -> Option<&Seen> {
        self.chunks.back()?.last()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Seen> {
        self.chunks.iter().flat_map(|chunk| chunk.iter()).skip(self.gone)
    }

    /// The entry of an event that is in the queue.
    pub fn get(&self, seq: Seq) -> Option<&Seen> {
        let is_before = |chunk: &Arc<Vec<Seen>>| chunk.last().is_some_and(|last| last.seq < seq);
        let chunk = self.chunks.get(self.chunks.partition_point(is_before))?;
        chunk.get(chunk.binary_search_by_key(&seq, |seen| seen.seq).ok()?)
    }

    pub fn push_back(&mut self, seen: Seen) {
        match self.chunks.back_mut().filter(|chunk| chunk.len() < CHUNK_KEYS) {
            Some(chunk) => Arc::make_mut(chunk).push(seen),
            None => self.chunks.push_back(Arc::new(vec![seen])),
        }
        self.len += 1;
    }

    pub fn pop_front(&mut self) -> Option<Seen> {
        let seen = *self.front()?;
        (self.gone, self.len) = (self.gone + 1, self.len - 1);
        if self.front().is_none() {
            self.chunks.pop_front();
            self.gone = 0;
        }
        Some(seen)
    }
}

impl Serialize for Queue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.len))?;
        self.iter().try_for_each(|seen| list.serialize_element(seen))?;
        list.end()
    }
}

impl<'de> Deserialize<'de> for Queue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Queue, D::Error> {
        let list = Vec::<Seen>::deserialize(deserializer)?;
        let chunks = list.chunks(CHUNK_KEYS).map(|chunk| Arc::new(chunk.to_vec())).collect();
        Ok(Queue { chunks, gone: 0, len: list.len() })
    }
}
