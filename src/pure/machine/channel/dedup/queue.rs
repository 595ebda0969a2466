//! The remembered keys of a channel in the order of their events. Clones share its chunks, so a
//! snapshot does not copy a million keys while the machine is locked.

use std::collections::VecDeque;
use std::sync::Arc;

use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Keys per chunk. It is small in tests, so that they cross many borders.
const CHUNK_KEYS: usize = if cfg!(test) { 8 } else { 1024 };

/// A queue that is serialized as a plain list.
#[derive(Debug, Clone)]
pub(in crate::machine) struct Queue<T> {
    /// Every chunk but the last is full, and none is empty.
    chunks: VecDeque<Arc<Vec<T>>>,
    /// How many keys of the first chunk have left the queue: fewer than it has.
    gone: usize,
    len: usize,
}

impl<T> Default for Queue<T> {
    fn default() -> Queue<T> {
        Queue { chunks: VecDeque::new(), gone: 0, len: 0 }
    }
}

impl<T: Copy> Queue<T> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn front(&self) -> Option<&T> {
        self.chunks.front()?.get(self.gone)
    }

    pub fn back(&self) -> Option<&T> {
        self.chunks.back()?.last()
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.iter().flat_map(|chunk| chunk.iter()).skip(self.gone)
    }

    /// The entry at a position, counted from the front.
    pub fn get(&self, position: usize) -> Option<&T> {
        let at = self.gone + position;
        self.chunks.get(at / CHUNK_KEYS)?.get(at % CHUNK_KEYS)
    }

    pub fn get_mut(&mut self, position: usize) -> Option<&mut T> {
        let at = self.gone + position;
        Arc::make_mut(self.chunks.get_mut(at / CHUNK_KEYS)?).get_mut(at % CHUNK_KEYS)
    }

    /// The number of entries at the front for which `is_before` holds. It must hold for no later one.
    pub fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let whole = self.chunks.partition_point(|chunk| chunk.last().is_some_and(&is_before));
        let Some(chunk) = self.chunks.get(whole) else { return self.len };
        (whole * CHUNK_KEYS + chunk.partition_point(is_before)).saturating_sub(self.gone)
    }

    pub fn push_back(&mut self, entry: T) {
        match self.chunks.back_mut().filter(|chunk| chunk.len() < CHUNK_KEYS) {
            Some(chunk) => Arc::make_mut(chunk).push(entry),
            None => self.chunks.push_back(Arc::new(vec![entry])),
        }
        self.len += 1;
    }

    pub fn pop_front(&mut self) -> Option<T> {
        let entry = *self.front()?;
        (self.gone, self.len) = (self.gone + 1, self.len - 1);
        if self.front().is_none() {
            self.chunks.pop_front();
            self.gone = 0;
        }
        Some(entry)
    }
}

impl<T: Copy + Serialize> Serialize for Queue<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.len))?;
        self.iter().try_for_each(|entry| list.serialize_element(entry))?;
        list.end()
    }
}

impl<'de, T: Copy + Deserialize<'de>> Deserialize<'de> for Queue<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Queue<T>, D::Error> {
        let list = Vec::<T>::deserialize(deserializer)?;
        let chunks = list.chunks(CHUNK_KEYS).map(|chunk| Arc::new(chunk.to_vec())).collect();
        Ok(Queue { chunks, gone: 0, len: list.len() })
    }
}
