//! A *page* is a range of whole chunks of one channel, whose slots can leave memory.
//!
//! The slots of its retained events are its *records*. They enter the log as one payload, so storage keeps,
//! checks and repairs them like an event. The payload's body is the byte 1, and then postcard of a list of
//! chunks, each with its number and its shape.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::chunk::{Chunk, Thin};
use super::live::LiveRun;
use crate::machine::state_hash::{self, HashKind};
use crate::types::{PayloadKey, SeqRange, Timestamp, TypeId};

const RECORDS_VERSION: u8 = 1;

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
    /// The hash term of all of the above; derived.
    #[serde(skip)]
    pub(super) term: u64,
}

impl Page {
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

    /// The most bytes that this many of its events can have.
    pub(super) fn bytes_of(&self, events: u64) -> u64 {
        events.saturating_mul(self.largest.into()).min(self.bytes)
    }

    pub(super) fn resum(&mut self) {
        self.term = state_hash::of_value(HashKind::Page, self);
    }
}

pub(super) fn encode_records(chunks: &[(u64, &Chunk)]) -> Vec<u8> {
    let shaped: Vec<_> =
        chunks.iter().map(|(number, chunk)| (number, chunk, &chunk.thin)).collect();
    // Chunks always serialize. If they did not, the machine would refuse the empty records.
    postcard::to_extend(&shaped, vec![RECORDS_VERSION]).unwrap_or_default()
}

/// The chunks without their derived fields. `None` if this code cannot have written the bytes.
pub(super) fn decode_records(records: &[u8]) -> Option<Vec<(u64, Chunk)>> {
    let shaped: Vec<(u64, Chunk, Option<Box<Thin>>)> =
        postcard::from_bytes(records.strip_prefix(&[RECORDS_VERSION])?).ok()?;
    let with_shape = |(number, mut chunk, thin): (u64, Chunk, _)| {
        chunk.thin = thin;
        chunk.is_sound().then_some((number, chunk))
    };
    shaped.into_iter().map(with_shape).collect()
}

/// The payloads of the events in a page's records. `None` if the bytes are not records.
pub fn page_runs(records: &[u8]) -> Option<Vec<LiveRun>> {
    Some(decode_records(records)?.iter().flat_map(|(_, chunk)| chunk.runs()).collect())
}
