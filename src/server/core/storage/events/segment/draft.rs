//! Writing a segment incrementally: events are appended as they come, and the index follows the
//! last one.

use std::collections::BTreeMap;

use bytes::BufMut;
use crc32fast::Hasher;

use super::super::files::{self, FileInfo};
use super::super::layout::{self, LayoutBuilder};
use super::super::manifest::SegmentInfo;
use super::super::record;
use super::{END_MAGIC, HEAD_BYTES, Index, MAGIC, MIXED, SORTED, Segment};
use crate::core::storage::error::StorageError;
use crate::support::env::disk::Disk;
use crate::types::limits::BLOCKS_READ_BYTES;
use crate::types::{Payload, PayloadKey};

type Events = BTreeMap<PayloadKey, Payload>;
/// The write function: [`files::write_at`] or [`files::write_unsynced_at`].
type Write = fn(&dyn Disk, &str, u64, &[u8]) -> Result<(), StorageError>;

/// A partly written segment. Its methods consume it on failure, so that nothing is appended to a
/// file whose sync has failed.
pub struct Draft {
    name: String,
    write: Write,
    builder: LayoutBuilder,
    index: Index,
    len: u64,
    /// Checksum of the bytes after the header, whose version is known only at the end.
    crc: Hasher,
}

impl Draft {
    /// Creates the file, without events.
    pub fn begin(disk: &dyn Disk, name: String, write: Write) -> Result<Draft, StorageError> {
        files::create(disk, &name, &head(SORTED))?;
        let (builder, index, crc) = Default::default();
        Ok(Draft { name, write, builder, index, len: HEAD_BYTES as u64, crc })
    }

    /// Appends events. Their keys must be greater than all keys written so far.
    pub fn append(mut self, disk: &dyn Disk, events: &Events) -> Result<Draft, StorageError> {
        let bytes = self.encode(disk, events)?;
        self.put(disk, &bytes)?;
        Ok(self)
    }

    /// Appends the last events, if any, and writes the index and the footer.
    pub fn finish(mut self, disk: &dyn Disk, events: &Events) -> Result<Segment, StorageError> {
        let mut bytes = self.encode(disk, events)?;
        let (blocks, offsets) = std::mem::take(&mut self.builder).finish();
        self.index.blocks = blocks;
        let (version, columns) = match offsets.is_empty() {
            true => (SORTED, postcard::to_stdvec(&self.index)),
            false => (MIXED, postcard::to_stdvec(&(&offsets, &self.index))),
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
        Ok(Segment::new(SegmentInfo { file, events: keys.count() }, offsets, (blocks, keys)))
    }

    /// Writes the events' records, and returns the last piece unwritten. One small buffer is
    /// reused, because allocating memory for a whole segment takes longer than filling it.
    fn encode(&mut self, disk: &dyn Disk, events: &Events) -> Result<Vec<u8>, StorageError> {
        let mut bytes = Vec::new();
        for group in layout::group_events(events) {
            if (bytes.len() + BLOCKS_READ_BYTES) as u64 > files::PIECE_BYTES {
                self.put(disk, &bytes)?;
                bytes.clear();
            }
            self.builder.begin_group();
            for (key, payload) in group {
                self.builder.add(key, self.len + bytes.len() as u64, record::len(payload) as u64);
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
