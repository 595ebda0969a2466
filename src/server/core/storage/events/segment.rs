//! Segments: immutable files of events, which are found by payload key.
//!
//! ```text
//! 0   4  magic "AQSG"
//! 4   u16 version (1; 2 if they are not in the order of keys), u16 zero
//! 8   .. events, in blocks (a block is only a unit of reading); see [`layout`]
//!     .. index: postcard of [`Index`], columns over all events; in version 2 after that of [`EventOffsets`]
//!    -24 u64 offset of the index, u32 its length, u32 its crc32
//!    -8  u32 crc32 of the 16 bytes before, 4 bytes magic "AQSE"
//! ```
//!
//! An event is a [`record`].
//!
//! [`layout`]: super::layout

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::files::{self, FileInfo};
use super::keys::Keys;
use super::layout::{Block, EventOffsets, Layout, LayoutBuilder};
use super::manifest::SegmentInfo;
use super::record;
use crate::core::storage::error::StorageError;
use crate::support::env::disk::Disk;
use crate::support::log::warn;
use crate::support::planted::{Bug, planted};
use crate::types::{LaneId, Payload, PayloadKey, Timestamp};

mod draft;

pub use draft::Draft;

const MAGIC: &[u8; 4] = b"AQSG";
const HEAD_BYTES: usize = 8;
/// Of segments whose events are in the order of keys.
const SORTED: u16 = 1;
const MIXED: u16 = 2;
const END_MAGIC: &[u8; 4] = b"AQSE";
const FOOTER_BYTES: u64 = 24;

/// The in-memory index of a segment: its keys and the positions of its blocks.
#[derive(Debug)]
pub struct Segment {
    /// Unique in this process.
    pub id: u64,
    pub info: SegmentInfo,
    pub keys: Keys,
    layout: Layout,
    /// The event count and result of the last [`Segment::live_bytes`] call.
    measured: Mutex<(u64, u64)>,
}

/// The leading columns of [`Index`], which stay in memory.
type Head = (Vec<Block>, Keys);

/// A segment's index on disk: the columns of [`Head`], then metadata of each event that can be read
/// without reading the event.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Index {
    blocks: Vec<Block>,
    keys: Keys,
    lanes: Vec<LaneId>,
    sequences: Vec<u64>,
    accepted: Vec<Timestamp>,
    priorities: Vec<i16>,
    timeouts_ms: Vec<u32>,
    sizes: Vec<u32>,
}

impl Segment {
    /// Writes events as a segment; its content is durable on return.
    pub fn write(
        disk: &dyn Disk,
        name: String,
        events: &BTreeMap<PayloadKey, Payload>,
    ) -> Result<Segment, StorageError> {
        Draft::begin(disk, name, files::write_at)?.finish(disk, events)
    }

    /// Writes events as a segment that is durable only after [`Segment::sync`].
    pub fn write_unsynced(
        disk: &dyn Disk,
        name: String,
        events: &BTreeMap<PayloadKey, Payload>,
    ) -> Result<Segment, StorageError> {
        Draft::begin(disk, name, files::write_unsynced_at)?.finish(disk, events)
    }

    /// Makes its content durable.
    pub fn sync(&self, disk: &dyn Disk) -> Result<(), StorageError> {
        let name = &self.info.file.name;
        if planted(Bug::FilesNotSynced) {
            return Ok(());
        }
        disk.sync(&files::path(name)).map_err(StorageError::io(format!("syncing {name}")))
    }

    /// Opens a segment and verifies its index. Reads the events only to rebuild a damaged index.
    pub fn open(disk: &dyn Disk, info: SegmentInfo) -> Result<Segment, StorageError> {
        // Decode only the columns that stay in memory; the others would take most of the time.
        let (offsets, head): (_, Head) = match read_index(disk, &info.file)? {
            Ok(known) => known,
            Err(detail) => {
                warn!(segment = info.file.name, detail, "index damaged: rebuilt");
                let (offsets, Index { blocks, keys, .. }) = rebuild(disk, &info.file)?;
                (offsets, (blocks, keys))
            }
        };
        let found = head.1.count();
        if found != info.events {
            let detail = format!("{found} of {} events found", info.events);
            return Err(StorageError::corrupt(format!("segment {}", info.file.name), detail));
        }
        Ok(Segment::new(info, offsets, head))
    }

    /// Opens a segment received from a peer, which no manifest describes yet.
    pub fn adopt(disk: &dyn Disk, file: FileInfo) -> Result<Segment, StorageError> {
        let corrupt = |detail| StorageError::corrupt(format!("segment {}", file.name), detail);
        let (offsets, head): (_, Head) = read_index(disk, &file)?.map_err(corrupt)?;
        let info = SegmentInfo { events: head.1.count(), file };
        Ok(Segment::new(info, offsets, head))
    }

    /// Opens the readable part of a segment in a damaged store, and describes any damage.
    pub fn salvage(
        disk: &dyn Disk,
        name: &str,
        named: Option<SegmentInfo>,
    ) -> Result<(Segment, Option<String>), StorageError> {
        let events = named.as_ref().map(|info| info.events);
        let file = match named {
            Some(info) => info.file,
            None => files::found(disk, name)?,
        };
        let ((offsets, index), mut wrong) = match read_index::<Index>(disk, &file)? {
            Ok(known) => (known, None),
            Err(detail) => (rebuild(disk, &file)?, Some(detail)),
        };
        let found = index.keys.count();
        if let Some(events) = events.filter(|events| *events != found) {
            let before = wrong.take().map(|wrong| format!("{wrong}: ")).unwrap_or_default();
            wrong = Some(format!("{before}{found} of {events} events found"));
        }
        let wrong = wrong.map(|wrong| format!("segment {name}: {wrong}"));
        let head = (index.blocks, index.keys);
        Ok((Segment::new(SegmentInfo { file, events: found }, offsets, head), wrong))
    }

    fn new(info: SegmentInfo, offsets: EventOffsets, (blocks, keys): Head) -> Segment {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let id = NEXT.fetch_add(1, Ordering::Relaxed);
        let measured = Mutex::new((info.events, info.file.len));
        Segment { id, info, layout: Layout::new(blocks, offsets, &keys), keys, measured }
    }

    /// Whether the `living` events take less than half of the file.
    pub fn is_sparse(&self, disk: &dyn Disk, living: &Keys) -> bool {
        self.live_bytes(disk, living) * 2 < self.info.file.len
    }

    /// The share of the file, in bytes, that the `living` events take. That set only shrinks, so
    /// the index is read only when its size changes. If the index is unreadable, all events count
    /// as equally large.
    pub fn live_bytes(&self, disk: &dyn Disk, living: &Keys) -> u64 {
        let mut measured = self.measured.lock();
        if measured.0 != living.count() {
            let (part, all) = match read_index::<Index>(disk, &self.info.file) {
                Ok(Ok((_, index))) => (index.bytes_of(living), index.bytes_of(&index.keys)),
                _ => (living.count(), self.info.events),
            };
            *measured = (living.count(), self.info.file.len.saturating_mul(part) / all.max(1));
        }
        measured.1
    }

    /// About the memory that it takes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Segment>() + self.keys.memory_bytes() + self.layout.memory_bytes()
    }

    /// Whether the segment holds events of entries after `index`.
    pub fn is_beyond(&self, index: u64) -> bool {
        self.keys.last().is_some_and(|key| key.index > index)
    }

    /// Where the block of a key lies in the file, if the segment holds it.
    pub fn block_of(&self, key: PayloadKey) -> Option<Range<u64>> {
        self.layout.block_of(key, &self.keys)
    }

    /// The part of the file that holds the first of these ascending keys; see
    /// [`Layout::blocks_of`].
    pub fn blocks_of(&self, wanted: &[PayloadKey], most: u64) -> Option<Range<u64>> {
        self.layout.blocks_of(wanted, most, &self.keys)
    }
}

/// The metadata that a segment's index holds for one event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexEntry {
    lane: LaneId,
    sequence: u64,
    accepted: Timestamp,
    priority: i16,
    timeout_ms: u32,
    size: u32,
}

impl IndexEntry {
    /// Computes the index entry of an event.
    pub fn of(payload: &Payload) -> IndexEntry {
        IndexEntry {
            lane: payload.lane,
            sequence: payload.sequence,
            accepted: payload.accepted,
            priority: payload.event.qos().priority,
            timeout_ms: payload.event.qos().timeout_ms,
            size: payload.event.len() as u32,
        }
    }
}

/// Reads the index entries of a segment; empty if the index is damaged.
pub fn index_entries(
    disk: &dyn Disk,
    file: &FileInfo,
) -> Result<BTreeMap<PayloadKey, IndexEntry>, StorageError> {
    let Ok((_, index)) = read_index::<Index>(disk, file)? else { return Ok(BTreeMap::new()) };
    let one = |(at, key): (usize, PayloadKey)| {
        let known = IndexEntry {
            lane: *index.lanes.get(at)?,
            sequence: *index.sequences.get(at)?,
            accepted: *index.accepted.get(at)?,
            priority: *index.priorities.get(at)?,
            timeout_ms: *index.timeouts_ms.get(at)?,
            size: *index.sizes.get(at)?,
        };
        Some((key, known))
    };
    Ok(index.keys.iter().enumerate().filter_map(one).collect())
}

impl Index {
    /// Bytes of the records of these events.
    fn bytes_of(&self, keys: &Keys) -> u64 {
        let sizes = self.keys.iter().zip(&self.sizes).filter(|(key, _)| keys.contains(*key));
        sizes.map(|(_, size)| u64::from(*size) + record::FIXED_BYTES as u64).sum()
    }

    /// Adds an event to all columns but that of blocks. Keys ascend.
    fn add(&mut self, key: PayloadKey, payload: &Payload) {
        self.keys.push(key);
        self.lanes.push(payload.lane);
        self.sequences.push(payload.sequence);
        self.accepted.push(payload.accepted);
        self.priorities.push(payload.event.qos().priority);
        self.timeouts_ms.push(payload.event.qos().timeout_ms);
        self.sizes.push(payload.event.len() as u32);
    }
}

/// Reads and verifies the index, and decodes the event offsets and the leading columns that `T`
/// covers. The inner error describes damage.
fn read_index<T: DeserializeOwned>(
    disk: &dyn Disk,
    file: &FileInfo,
) -> Result<Result<(EventOffsets, T), String>, StorageError> {
    let path = files::path(&file.name);
    let failed = || StorageError::io(format!("reading segment {}", file.name));
    let len = disk.len(&path).map_err(failed())?;
    if len != file.len || len < HEAD_BYTES as u64 + FOOTER_BYTES {
        return Ok(Err(format!("it has {len} bytes instead of {}", file.len)));
    }
    let head = disk.read(&path, 0, HEAD_BYTES).map_err(failed())?;
    let version = u16::from_le_bytes([head[4], head[5]]);
    if head[..4] != MAGIC[..] || ![SORTED, MIXED].contains(&version) || head[6..] != [0, 0] {
        // The file's checksum in the manifest distinguishes a newer version from a flipped bit.
        if head[..4] == MAGIC[..] && version > MIXED && files::verify(disk, &path, file).is_ok() {
            let what = format!("segment {}", file.name);
            return Err(StorageError::newer(what, version.into(), MIXED.into()));
        }
        return Ok(Err("wrong magic or version".into()));
    }
    let footer = disk.read(&path, len - FOOTER_BYTES, FOOTER_BYTES as usize).map_err(failed())?;
    let (fixed, mut end) = footer.split_at(16);
    if crc32fast::hash(fixed) != end.get_u32_le() || end != END_MAGIC {
        return Ok(Err("wrong footer".into()));
    }
    let mut fixed = fixed;
    let (at, columns, crc) = (fixed.get_u64_le(), fixed.get_u32_le(), fixed.get_u32_le());
    if at.checked_add(u64::from(columns)) != Some(len - FOOTER_BYTES) {
        return Ok(Err("the footer does not point at the index".into()));
    }
    let columns = disk.read(&path, at, columns as usize).map_err(failed())?;
    if crc32fast::hash(&columns) != crc {
        return Ok(Err("wrong checksum of the index".into()));
    }
    let offsets = match version {
        SORTED => Ok((EventOffsets::default(), &columns[..])),
        _ => postcard::take_from_bytes(&columns),
    };
    let decoded = offsets.and_then(|(offsets, rest)| {
        postcard::take_from_bytes(rest).map(|(decoded, _)| (offsets, decoded))
    });
    Ok(decoded.map_err(|error| error.to_string()))
}

/// Rebuilds the index from the events, up to the first damaged one.
fn rebuild(disk: &dyn Disk, file: &FileInfo) -> Result<(EventOffsets, Index), StorageError> {
    let failed = StorageError::io(format!("reading segment {}", file.name));
    let mut rest = Bytes::from(disk.read_all(&files::path(&file.name)).map_err(failed)?);
    let len = rest.len();
    let (mut builder, mut events) = (LayoutBuilder::default(), BTreeMap::new());
    rest.advance(HEAD_BYTES.min(len));
    let mut offset = len - rest.len();
    while let Some((key, event)) = record::next(&mut rest) {
        let size = event.len();
        let Some(payload) = record::decode(event) else { break };
        builder.add(key, offset as u64, size as u64);
        events.insert(key, payload);
        offset += size;
    }
    let (blocks, offsets) = builder.finish();
    let mut index = Index { blocks, ..Index::default() };
    events.iter().for_each(|(key, payload)| index.add(*key, payload));
    Ok((offsets, index))
}

#[cfg(test)]
mod tests {
    use super::super::reader::Reader;
    use super::*;
    use crate::support::env::disk::MemDisk;
    use crate::types::Event;

    fn payload(sequence: u64, body: Vec<u8>) -> Payload {
        let event = Event { priority: 3, timeout_ms: 9, ..Event::of_body(body) }.encode().unwrap();
        Payload { lane: LaneId { index: 1, position: 2 }, sequence, accepted: Timestamp(77), event }
    }

    fn write(disk: &MemDisk, count: u32, body: usize) -> Segment {
        let key = |position| PayloadKey { index: 4, position };
        let events = (0..count).map(|n| (key(n), payload(u64::from(n), vec![n as u8; body])));
        Segment::write(disk, "seg-1-1".into(), &events.collect()).unwrap()
    }

    fn read(disk: &MemDisk, segment: &Segment, position: u32) -> Result<Payload, StorageError> {
        let key = PayloadKey { index: 4, position };
        Reader::new(disk).event(segment, &[key]).map(|(_, payload)| payload)
    }

    #[test]
    fn golden_bytes() {
        let disk = MemDisk::new();
        write(&disk, 1, 2);
        let bytes = disk.read_all("events/seg-1-1").unwrap();
        let golden = b"AQSG\x01\0\0\0\
            \x14L\xc9\xda\x04\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\0\0\0\0M\0\0\0\0\0\0\0\x0e\0\0\0\
            \x01\0\x03\0\x09\0\0\0\0\0\0\0\0\0\
            \x01\x04\0\x08>\x01\x04\0\x01\x01\x01\x02\x01\0\x01M\x01\x06\x01\x09\x01\x0eF\
            \0\0\0\0\0\0\0\x16\0\0\0\x96i0\x15(p6FAQSE";
        assert_eq!(&bytes[..], golden);
    }

    #[test]
    fn events_are_found_in_their_blocks() {
        let disk = MemDisk::new();
        for (count, body) in [(1, 0), (200, 300), (3, 40_000)] {
            let written = write(&disk, count, body);
            let opened = Segment::open(&disk, written.info.clone()).unwrap();
            assert_eq!((&opened.keys, &opened.layout), (&written.keys, &written.layout));
            for n in 0..count {
                assert_eq!(
                    read(&disk, &opened, n).unwrap(),
                    payload(u64::from(n), vec![n as u8; body])
                );
            }
            assert!(read(&disk, &opened, count).is_err());
        }
    }

    /// A consumer that takes events by priority or deadline reads few others.
    #[test]
    fn events_of_a_class_lie_together() {
        let disk = MemDisk::new();
        for (classes, read_at_once) in [(1, 1), (3, 3), (16, 16), (17, 1)] {
            let event = |n: u32| {
                let (priority, timeout_ms) = ((n * 7 % classes) as i16 - 5, n * 7 % classes);
                let event = Event { priority, timeout_ms, ..Event::of_body(vec![n as u8; 900]) };
                Payload { event: event.encode().unwrap(), ..payload(u64::from(n), Vec::new()) }
            };
            let key = |n: u32| PayloadKey { index: u64::from(n / 60), position: n % 60 };
            let events: BTreeMap<_, _> = (0..1_500).map(|n| (key(n), event(n))).collect();
            let all: Vec<PayloadKey> = events.keys().copied().collect();
            let written = Segment::write(&disk, "seg-1-1".into(), &events).unwrap();
            let opened = Segment::open(&disk, written.info.clone()).unwrap();
            assert_eq!(opened.layout, written.layout);
            let (offsets, Index { blocks, keys, .. }) = rebuild(&disk, &written.info.file).unwrap();
            let rebuilt = Segment::new(written.info.clone(), offsets, (blocks, keys));
            for segment in [&opened, &rebuilt] {
                let mut reader = Reader::new(&disk);
                for (at, payload) in events.values().enumerate() {
                    assert_eq!(reader.event(segment, &all[at..]).unwrap().1, *payload);
                }
            }
            let one: Vec<PayloadKey> = all.iter().copied().step_by(classes as usize).collect();
            let most = crate::types::limits::BLOCKS_READ_BYTES as u64;
            let len = |keys: &[PayloadKey]| {
                let part = opened.blocks_of(keys, most).unwrap();
                part.end - part.start
            };
            assert!(len(&all) > most * 9 / 10, "{classes} classes: {} bytes", len(&all));
            let (few, all) = (len(&one), len(&all));
            assert!(few <= all / read_at_once + 32_768, "{classes} classes: {few} of {all} bytes");
        }
    }

    #[test]
    fn a_flipped_bit_is_repaired_or_named() {
        let disk = MemDisk::new();
        let written = write(&disk, 3, 10);
        let bits = disk.len("events/seg-1-1").unwrap() as usize * 8;
        for bit in 0..bits {
            disk.flip_bit("events/seg-1-1", bit);
            let opened = Segment::open(&disk, written.info.clone()).unwrap();
            for n in 0..3 {
                match read(&disk, &opened, n) {
                    Ok(found) => assert_eq!(found, payload(u64::from(n), vec![n as u8; 10])),
                    Err(error) => assert!(error.to_string().contains("4."), "{error}"),
                }
            }
            disk.flip_bit("events/seg-1-1", bit);
        }
    }
}
