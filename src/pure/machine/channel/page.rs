//! A *page* is a range of whole chunks of one channel, whose slots can leave memory.
//!
//! The slots of its retained events are its *records*. They enter the log as one payload, so storage keeps,
//! checks and repairs them like an event. The payload's body is the byte 1, and then postcard of a list of
//! chunks, each with its number and its shape. With the byte 2, a map of the events' provenances follows.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::chunk::{Chunk, Thin};
use super::live::LiveRun;
use super::slot::Slot;
use super::slots::{CHUNK_SLOTS, first_of, place};
use crate::machine::state_hash::{self, HashKind};
use crate::types::{
    ChannelId, OrderKey, PayloadKey, Provenance, Seq, SeqRange, SeqRanges, Timestamp, TypeId,
};

const PLAIN: u8 = 1;
const WITH_PROVENANCES: u8 = 2;

/// The decoded records of a page.
#[derive(Debug)]
pub struct PageRecords {
    /// Without their derived fields.
    pub(super) chunks: Vec<(u64, Chunk)>,
    pub provenances: BTreeMap<Seq, Provenance>,
}

impl PageRecords {
    /// All records, ascending. Their waiting counts are zero.
    pub fn iter(&self) -> impl Iterator<Item = (Seq, Slot)> {
        self.chunks.iter().flat_map(|(number, chunk)| {
            chunk.iter(0).map(|(place, slot)| (first_of(*number) + place as u64, slot))
        })
    }

    /// The record of one event.
    pub fn get(&self, seq: Seq) -> Option<Slot> {
        let (number, offset) = place(seq);
        let at = self.chunks.binary_search_by_key(&number, |(number, _)| *number).ok()?;
        self.chunks[at].1.get(offset)
    }

    /// The keys of its events.
    pub(crate) fn order_keys(&self) -> BTreeSet<OrderKey> {
        self.chunks.iter().flat_map(|(_, chunk)| chunk.order_keys()).collect()
    }
}

/// The argument of `CopyRecords`. The leader has verified the records against the page's checksum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordCopies {
    pub channel: ChannelId,
    /// The page's id and first sequence. The command does nothing unless that page is sealed.
    pub page: (PayloadKey, Seq),
    pub records: Vec<(Seq, Slot, Option<Provenance>)>,
    /// The events whose copies may go.
    pub unneeded: SeqRanges,
}

/// What stays in memory of a page. It describes the events that were retained when it was first sealed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Page {
    /// The payload key of its records, which names it on every node.
    pub id: PayloadKey,
    pub range: SeqRange,
    pub events: u64,
    pub bytes: u64,
    /// The size of its largest event.
    pub largest: u32,
    pub first_accepted: Timestamp,
    pub last_accepted: Timestamp,
    /// The earliest stop time, if any event has one.
    pub first_stop: Option<Timestamp>,
    /// The latest stop time, if every event has one.
    pub last_stop: Option<Timestamp>,
    pub has_priorities: bool,
    pub has_starts: bool,
    /// The number of events of each type, the empty type included.
    pub types: Vec<(TypeId, u32)>,
    /// The sum of the hash terms of its chunks.
    pub(super) sum: u64,
    checksum: u64,
    /// Whether its records have the provenances of its events. Serialized in a separate snapshot section.
    #[serde(skip)]
    pub has_provenances: bool,
    /// The hash term of all of the above; derived.
    #[serde(skip)]
    pub(super) term: u64,
}

impl Page {
    /// The sequences in the smallest page.
    pub(crate) const LEN_MIN: u64 = CHUNK_SLOTS;

    /// Summarizes `chunks`, which were decoded from `records`. `None` if they have no event.
    pub(super) fn new(
        id: PayloadKey,
        range: SeqRange,
        records: &[u8],
        chunks: &[(u64, Chunk)],
    ) -> Option<Page> {
        let mut slots = chunks.iter().flat_map(|(_, chunk)| chunk.iter(0)).peekable();
        let first_accepted = slots.peek()?.1.accepted;
        let mut page = Page {
            id,
            range,
            events: 0,
            bytes: 0,
            largest: 0,
            first_accepted,
            last_accepted: first_accepted,
            first_stop: None,
            last_stop: Some(Timestamp(0)),
            has_priorities: false,
            has_starts: false,
            types: Vec::new(),
            sum: chunks.iter().map(|(_, chunk)| chunk.sum.value()).fold(0, u64::wrapping_add),
            checksum: xxh3_64(records),
            has_provenances: records.first() == Some(&WITH_PROVENANCES),
            term: 0,
        };
        let mut types = BTreeMap::<TypeId, u32>::new();
        for (_, slot) in slots {
            page.events += 1;
            page.bytes += u64::from(slot.size);
            page.largest = page.largest.max(slot.size);
            page.last_accepted = slot.accepted;
            let stop = Some(slot.mark.stop).filter(|stop| *stop > Timestamp(0));
            page.first_stop = page.first_stop.into_iter().chain(stop).min();
            page.last_stop = page.last_stop.zip(stop).map(|(last, stop)| last.max(stop));
            page.has_priorities |= slot.mark.priority != 0;
            page.has_starts |= slot.mark.start > slot.accepted;
            *types.entry(slot.kind).or_default() += 1;
        }
        page.types = types.into_iter().collect();
        page.resum();
        Some(page)
    }

    /// Whether these are its records.
    pub(super) fn has_records(&self, records: &[u8]) -> bool {
        xxh3_64(records) == self.checksum
    }

    /// Decodes its records. `None` if the bytes are anything else.
    pub fn decode(&self, records: &[u8]) -> Option<PageRecords> {
        self.has_records(records).then(|| decode_records(records))?
    }

    /// The most bytes that this many of its events can have.
    pub(super) fn bytes_of(&self, events: u64) -> u64 {
        events.saturating_mul(self.largest.into()).min(self.bytes)
    }

    pub(super) fn resum(&mut self) {
        self.term =
            state_hash::of_value(HashKind::Page, self).wrapping_add(self.has_provenances.into());
    }
}

pub(super) fn encode_records(
    chunks: &[(u64, &Chunk)],
    provenances: &BTreeMap<Seq, Provenance>,
) -> Vec<u8> {
    let shaped: Vec<_> =
        chunks.iter().map(|(number, chunk)| (number, chunk, &chunk.thin)).collect();
    let records = if provenances.is_empty() {
        postcard::to_extend(&shaped, vec![PLAIN])
    } else {
        postcard::to_extend(&(shaped, provenances), vec![WITH_PROVENANCES])
    };
    // Chunks always serialize. If they did not, the machine would refuse the empty records.
    records.unwrap_or_default()
}

/// `None` if this code cannot have written the bytes.
pub(super) fn decode_records(records: &[u8]) -> Option<PageRecords> {
    let (version, rest) = records.split_first()?;
    let (shaped, rest): (Vec<_>, _) = postcard::take_from_bytes(rest).ok()?;
    let provenances = match *version {
        PLAIN => BTreeMap::new(),
        WITH_PROVENANCES => postcard::from_bytes(rest).ok()?,
        _ => return None,
    };
    let with_shape = |(number, mut chunk, thin): (u64, Chunk, Option<Box<Thin>>)| {
        chunk.thin = thin;
        chunk.is_sound().then_some((number, chunk))
    };
    let chunks = shaped.into_iter().map(with_shape).collect::<Option<_>>()?;
    Some(PageRecords { chunks, provenances })
}

/// The payloads of the events in a page's records. `None` if the bytes are not records.
pub fn page_runs(records: &[u8]) -> Option<Vec<LiveRun>> {
    Some(decode_records(records)?.chunks.iter().flat_map(|(_, chunk)| chunk.runs()).collect())
}
