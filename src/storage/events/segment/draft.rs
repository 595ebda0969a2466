//! A segment in the making: events go to its file as they come, and the index follows the last of them.

use std::collections::BTreeMap;

use bytes::BufMut;
use crc32fast::Hasher;

use super::super::files::{self, FileInfo};
use super::super::layout::{self, LayoutBuilder};
use super::super::manifest::SegmentInfo;
use super::super::record;
use super::{END_MAGIC, HEAD_BYTES, Index, MAGIC, MIXED, SORTED, Segment};
use crate::env::disk::Disk;
use crate::storage::error::StorageError;
use crate::types::limits::BLOCKS_READ_BYTES;
use crate::types::{Payload, PayloadKey};

type Events = BTreeMap<PayloadKey, Payload>;
/// How bytes get to an offset of a file: [`files::write_at`] or [`files::write_unsynced_at`].
type Write = fn(&dyn Disk, &str, u64, &[u8]) -> Result<(), StorageError>;

/// See the module. A failure takes it away: nothing goes on in a file whose sync has failed.
pub struct Draft {
    name: String,
    write: Write,
    notes: LayoutBuilder,
    index: Index,
    len: u64,
    /// Of what follows the head, whose version is known only at the end.
    crc: Hasher,
}

impl Draft {
    /// Creates the file, without events.
    pub fn begin(disk: &dyn Disk, name: String, write: Write) -> Result<Draft, StorageError> {
        files::create(disk, &name, &head(SORTED))?;
        let (notes, index, crc) = Default::default();
        Ok(Draft { name, write, notes, index, len: HEAD_BYTES as u64, crc })
    }

    /// Writes events, whose keys must lie behind all that it has.
    pub fn append(mut self, disk: &dyn Disk, events: &Events) -> Result<Draft, StorageError> {
        let bytes = self.encode(disk, events)?;
        self.put(disk, &bytes)?;
        Ok(self)
    }

    /// The same with the last ones, which may be none.
    pub fn finish(mut self, disk: &dyn Disk, events: &Events) -> Result<Segment, StorageError> {
        let mut bytes = self.encode(disk, events)?;
        let (blocks, places) = std::mem::take(&mut self.notes).finish();
        self.index.blocks = blocks;
        let (version, columns) = match places.is_empty() {
            true => (SORTED, postcard::to_stdvec(&self.index)),
            false => (MIXED, postcard::to_stdvec(&(&places, &self.index))),
        };
        let columns =
            columns.map_err(|error| StorageError::corrupt("a segment index", error.to_string()))?;
        let footer = footer(self.len + bytes.len() as u64, &columns);
        bytes.extend(columns);
        bytes.extend(footer);
        if version != SORTED {
            files::write_unsynced_at(disk, &self.name, 0, &head(version))?;
        }
        self.put(disk, &bytes)?;

        let mut crc = Hasher::new();
        crc.update(&head(version));
        crc.combine(&self.crc);
        let file = FileInfo { name: self.name, len: self.len, crc: crc.finalize() };
        let Index { blocks, keys, .. } = self.index;
        Ok(Segment::new(SegmentInfo { file, events: keys.count() }, places, (blocks, keys)))
    }

    /// Writes the records of events but for the last piece, which is returned. All go through one small
    /// buffer: new memory for a whole segment took longer to get than to fill.
    fn encode(&mut self, disk: &dyn Disk, events: &Events) -> Result<Vec<u8>, StorageError> {
        let mut bytes = Vec::new();
        for shelf in layout::shelve(events) {
            if (bytes.len() + BLOCKS_READ_BYTES) as u64 > files::PIECE_BYTES {
                self.put(disk, &bytes)?;
                bytes.clear();
            }
            self.notes.begin_shelf();
            for (key, payload) in shelf {
                self.notes.add(key, self.len + bytes.len() as u64, record::len(payload) as u64);
                record::encode(key, payload, &mut bytes);
            }
        }
        events.iter().for_each(|(key, payload)| self.index.add(*key, payload));
        Ok(bytes)
    }

    fn put(&mut self, disk: &dyn Disk, bytes: &[u8]) -> Result<(), StorageError> {
        (self.write)(disk, &self.name, self.len, bytes)?;
        self.len += bytes.len() as u64;
        self.crc.update(bytes);
        Ok(())
    }
}

fn head(version: u16) -> Vec<u8> {
    [&MAGIC[..], &version.to_le_bytes(), &[0, 0]].concat()
}

fn footer(index_at: u64, columns: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.put_u64_le(index_at);
    bytes.put_u32_le(columns.len() as u32);
    bytes.put_u32_le(crc32fast::hash(columns));
    bytes.put_u32_le(crc32fast::hash(&bytes));
    bytes.put_slice(END_MAGIC);
    bytes
}
