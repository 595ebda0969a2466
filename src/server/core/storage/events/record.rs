//! The record format of one event, in segments and in transfers between nodes. A record carries its
//! own key and checksum.
//!
//! Little endian: u32 crc32 of the rest, u64 and u32 payload key, u64 and u32 lane, u64 sequence,
//! u64 accepted, u32 length, bytes.

use bytes::{Buf, BufMut, Bytes};

use crate::support::planted::{Bug, planted};
use crate::types::limits::EVENT_BYTES_CEILING;
use crate::types::{EventBytes, LaneId, Payload, PayloadKey, Timestamp};

/// Size of a record's header.
pub const FIXED_BYTES: usize = 48;

/// The length of the record of an event.
pub fn len(payload: &Payload) -> usize {
    FIXED_BYTES + payload.event.len()
}

/// Appends the record of an event.
pub fn encode(key: PayloadKey, payload: &Payload, to: &mut Vec<u8>) {
    let start = to.len();
    to.put_u32_le(0);
    to.put_u64_le(key.index);
    to.put_u32_le(key.position);
    to.put_u64_le(payload.lane.index);
    to.put_u32_le(payload.lane.position);
    to.put_u64_le(payload.sequence);
    to.put_u64_le(payload.accepted.0);
    to.put_u32_le(payload.event.len() as u32);
    to.put_slice(payload.event.as_bytes());
    let crc = crc32fast::hash(&to[start + 4..]);
    to[start..start + 4].copy_from_slice(&crc.to_le_bytes());
}

/// Returns the key and length of the record at the start of `bytes`, without verifying it.
pub fn measure(bytes: &[u8]) -> Option<(PayloadKey, usize)> {
    let mut fixed = bytes.get(..FIXED_BYTES)?;
    fixed.advance(4);
    let key = PayloadKey { index: fixed.get_u64_le(), position: fixed.get_u32_le() };
    fixed.advance(28);
    let end = FIXED_BYTES.checked_add(fixed.get_u32_le() as usize)?;
    (end <= bytes.len()).then_some((key, end))
}

/// Splits off the next record without verifying it, and returns its key and bytes.
pub fn next(rest: &mut Bytes) -> Option<(PayloadKey, Bytes)> {
    measure(rest).map(|(key, len)| (key, rest.split_to(len)))
}

/// Decodes a record that [`next`] split off; `None` if it is damaged.
pub fn decode(bytes: Bytes) -> Option<Payload> {
    let mut fixed = bytes.get(..FIXED_BYTES)?;
    let crc = fixed.get_u32_le();
    let mut is_intact = crc == crc32fast::hash(bytes.get(4..)?);
    if planted(Bug::EventCrcIgnored) {
        is_intact = true;
    }
    if !is_intact {
        return None;
    }
    fixed.advance(12);
    let lane = LaneId { index: fixed.get_u64_le(), position: fixed.get_u32_le() };
    let (sequence, accepted) = (fixed.get_u64_le(), Timestamp(fixed.get_u64_le()));
    let event = EventBytes::check(bytes.slice(FIXED_BYTES..), EVENT_BYTES_CEILING).ok()?;
    Some(Payload { lane, sequence, accepted, event })
}
