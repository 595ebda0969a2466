//! Reading events out of segments.
//!
//! For keys in ascending order, neighbouring blocks are read together and each block is scanned
//! once, however few of its events are wanted. This matters for delivery orders other than sequence
//! order, which take a few events from every block.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::segment::Segment;
use super::store::{EventStore, State};
use super::{files, record};
use crate::core::storage::error::StorageError;
use crate::support::env::disk::{Disk, OpenFile};
use crate::types::limits::BLOCKS_READ_BYTES;
use crate::types::{Payload, PayloadKey};

/// Finds records, and keeps the blocks read last.
pub(super) struct Reader<'a> {
    disk: &'a dyn Disk,
    /// The open file, with the id of its segment.
    file: Option<(u64, Box<dyn OpenFile>)>,
    /// The range of the file that was read last.
    part: Range<u64>,
    /// A buffer that starts with the bytes of that range.
    bytes: Vec<u8>,
    /// The last hit in each block: the block's offset, the key, and the next record's offset.
    found: Vec<(usize, PayloadKey, usize)>,
}

impl<'a> Reader<'a> {
    pub fn new(disk: &'a dyn Disk) -> Reader<'a> {
        Reader { disk, file: None, part: 0..0, bytes: Vec::new(), found: Vec::new() }
    }

    /// Returns the unverified record of `keys[0]`, which the segment must hold. The remaining keys,
    /// ascending, guide the read-ahead.
    pub fn record(
        &mut self,
        segment: &Segment,
        keys: &[PayloadKey],
    ) -> Result<&[u8], StorageError> {
        let Some(key) = keys.first().copied() else { return Ok(&[]) };
        let damaged = |detail: &str| StorageError::CorruptEvent { key, detail: detail.to_string() };
        let block = segment.block_of(key).ok_or_else(|| damaged("it has no block"))?;
        if !self.holds(segment, &block) {
            self.fill(segment, &block, keys)?;
        }
        let start = (block.start - self.part.start) as usize;
        let end = start + (block.end - block.start) as usize;
        let latest = match self.found.iter().rposition(|(block, ..)| *block == start) {
            Some(known) => known,
            None => {
                self.found.push((start, PayloadKey::default(), start));
                self.found.len() - 1
            }
        };
        let (_, before, next) = self.found[latest];
        let mut at = if before < key { next } else { start };
        while let Some((found, len)) = record::measure(&self.bytes[at..end]) {
            at += len;
            if found == key {
                self.found[latest] = (start, key, at);
                return Ok(&self.bytes[at - len..at]);
            }
        }
        Err(damaged("it is not in its block"))
    }

    fn holds(&self, segment: &Segment, block: &Range<u64>) -> bool {
        let is_open = self.file.as_ref().is_some_and(|(id, _)| *id == segment.id);
        is_open && self.part.start <= block.start && block.end <= self.part.end
    }

    /// Reads the block of the first key, with read-ahead for the others. A truncated, missing or
    /// unreadable (EIO) file is reported as damage to the event.
    fn fill(
        &mut self,
        segment: &Segment,
        block: &Range<u64>,
        keys: &[PayloadKey],
    ) -> Result<(), StorageError> {
        let Some(key) = keys.first().copied() else { return Ok(()) };
        let wanted = segment.blocks_of(keys, BLOCKS_READ_BYTES as u64);
        let mut read = self.read(segment, wanted.as_ref().unwrap_or(block));
        if read.as_ref().is_err_and(files::is_damage) {
            // Damage in the read-ahead must not fail this event.
            read = self.read(segment, block);
        }
        read.map_err(|error| match files::is_damage(&error) {
            true => StorageError::CorruptEvent { key, detail: error.to_string() },
            false => StorageError::io(format!("reading {}", segment.info.file.name))(error),
        })
    }

    fn read(&mut self, segment: &Segment, range: &Range<u64>) -> io::Result<()> {
        self.part = 0..0;
        self.found.clear();
        let file = match self.file.take() {
            Some((id, file)) if id == segment.id => file,
            _ => self.disk.open_file(&files::path(&segment.info.file.name))?,
        };
        let len = (range.end - range.start) as usize;
        if self.bytes.len() < len {
            // The old content is not needed, and most reads have a similar size.
            self.bytes = vec![0; len.next_power_of_two()];
        }
        file.read_into(range.start, &mut self.bytes[..len])?;
        (self.file, self.part) = (Some((segment.id, file)), range.clone());
        Ok(())
    }

    /// Returns the record and the verified payload of `keys[0]`, which the segment must hold. The
    /// remaining keys, ascending, guide the read-ahead.
    pub fn event(
        &mut self,
        segment: &Segment,
        keys: &[PayloadKey],
    ) -> Result<(Bytes, Payload), StorageError> {
        let record = Bytes::copy_from_slice(self.record(segment, keys)?);
        let key = keys.first().copied().unwrap_or_default();
        let payload = decode(key, record.clone())?;
        Ok((record, payload))
    }
}

impl EventStore {
    /// Reads and verifies a payload; `None` if the store lacks it. Damage is
    /// [`StorageError::CorruptEvent`].
    pub fn read(&self, key: PayloadKey) -> Result<Option<Payload>, StorageError> {
        self.read_all(&[key]).pop().unwrap_or(Ok(None))
    }

    /// Reads several payloads like [`EventStore::read`]. Fastest with ascending keys.
    pub fn read_all(&self, keys: &[PayloadKey]) -> Vec<Result<Option<Payload>, StorageError>> {
        let read = |state: &State| {
            let mut found = self.read_in(&state.segments, keys);
            self.read_pages(state, keys, &mut found);
            found
        };
        let state = self.state();
        let found = read(&state);
        // A concurrent compaction may have moved them: retry once.
        if found.iter().any(Result::is_err) && !Arc::ptr_eq(&state, &self.state()) {
            return read(&self.state());
        }
        found
    }

    /// Reads payloads from these segments; `None` where one is in none of them. Damage makes a
    /// segment
    /// a suspect.
    pub(super) fn read_in(
        &self,
        segments: &[Arc<Segment>],
        keys: &[PayloadKey],
    ) -> Vec<Result<Option<Payload>, StorageError>> {
        let mut reader = Reader { bytes: self.take_buffer(), ..Reader::new(self.disk()) };
        let mut records = Vec::new();
        let mut holder: Option<&Arc<Segment>> = None;
        let mut places = Vec::with_capacity(keys.len());
        for (at, key) in keys.iter().enumerate() {
            let holds = |segment: &&Arc<Segment>| segment.keys.contains(*key);
            holder = holder.filter(holds).or_else(|| segments.iter().find(holds));
            places.push(holder.map(|segment| {
                let start = records.len();
                let record = reader.record(segment, &keys[at..]);
                let copied = record.map(|record| {
                    if start == 0 {
                        // Most records have a similar size.
                        records.reserve((record.len() * keys.len()).min(2 * BLOCKS_READ_BYTES));
                    }
                    records.extend_from_slice(record);
                });
                (segment, copied, start)
            }));
        }
        self.return_buffer(reader.bytes);
        let records = Bytes::from(records);
        let mut end = records.len();
        let mut payloads = Vec::with_capacity(keys.len());
        for (key, place) in keys.iter().zip(places).rev() {
            payloads.push(match place {
                None => Ok(None),
                Some((segment, found, start)) => {
                    let payload = found.and_then(|()| decode(*key, records.slice(start..end)));
                    if payload.as_ref().is_err_and(StorageError::is_corruption) {
                        self.suspect(&segment.info.file.name);
                    }
                    end = start;
                    payload.map(Some)
                }
            });
        }
        payloads.reverse();
        payloads
    }
}

/// Verifies and decodes a record.
fn decode(key: PayloadKey, record: Bytes) -> Result<Payload, StorageError> {
    let damaged = || StorageError::CorruptEvent { key, detail: "wrong checksum".into() };
    record::decode(record).ok_or_else(damaged)
}
