//! The formats of an archive's objects, other than the files of its bases.
//!
//! ```text
//! 0   4   magic: "AQAL" for a piece of the log, "AQAB" for a base or a plan
//! 4   u32 crc32 of the rest
//! 8   u16 version (1)
//! 10  ..  postcard of [`ArchivedLog`], or JSON of [`ArchivedBase`]
//! ```

use bytes::{Buf, Bytes};
use serde::{Deserialize, Serialize};

use super::OfflineError;
use super::backup::BackupHead;
use crate::core::consensus::stored::{Proposal, RaftPayload, unpack};
use crate::core::machine::{Batch, Calendar};
use crate::core::storage::{Entry, StorageError};
use crate::types::{ClusterId, EntryId, Timestamp};

const LOG_MAGIC: &[u8; 4] = b"AQAL";
const BASE_MAGIC: &[u8; 4] = b"AQAB";
const VERSION: u16 = 1;
const CRC_END: usize = 8;
const FIXED_BYTES: usize = 10;

/// A time of the log, with the calendar that the cluster had then.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogTime {
    pub time: Timestamp,
    calendar: Vec<u8>,
}

impl LogTime {
    pub fn new(time: Timestamp, calendar: &Calendar) -> LogTime {
        LogTime { time, calendar: calendar.encode() }
    }

    pub fn calendar(&self) -> Calendar {
        Calendar::decode(&self.calendar).unwrap_or_default()
    }
}

/// A log entry, as a node stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedEntry {
    pub id: EntryId,
    kind: u8,
    body: Bytes,
}

impl From<Entry> for ArchivedEntry {
    fn from(Entry { id, kind, body }: Entry) -> ArchivedEntry {
        ArchivedEntry { id, kind, body }
    }
}

impl ArchivedEntry {
    pub(super) fn entry(&self) -> Entry {
        Entry { id: self.id, kind: self.kind, body: self.body.clone() }
    }

    /// The memory that it takes in a map, with the map's own.
    pub(super) fn memory_bytes(&self) -> usize {
        self.body.len() + 3 * size_of::<ArchivedEntry>()
    }

    /// Its commands, if it has any that this build can read.
    pub fn batch(&self) -> Option<Batch> {
        match unpack(self.entry()).ok()?.payload {
            RaftPayload::Normal(Proposal(bytes)) => Batch::decode(bytes).ok(),
            _ => None,
        }
    }

    /// The time of its commands.
    pub fn stamp(&self) -> Option<Timestamp> {
        self.batch().map(|batch| batch.stamp)
    }
}

/// Consecutive committed entries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedLog {
    pub cluster: ClusterId,
    /// The release of the node that has applied them.
    pub release: String,
    /// The entry before the first.
    pub after: EntryId,
    pub entries: Vec<ArchivedEntry>,
    /// The state hash after the last entry, if that was the newest one.
    pub hash: Option<u64>,
    /// The log up to the last entry has all that was acknowledged before this time.
    pub until: LogTime,
}

impl ArchivedLog {
    /// The most entries in one piece.
    pub const ENTRIES_MAX: u64 = 1 << 16;

    pub fn last(&self) -> EntryId {
        self.entries.last().map_or(self.after, |entry| entry.id)
    }

    pub fn encode(&self) -> Vec<u8> {
        // Plain data into memory: postcard has nothing to refuse here.
        with_checksum(postcard::to_extend(self, fixed(LOG_MAGIC)).unwrap_or_default())
    }

    /// `name` is what errors call the object.
    pub fn decode(name: &str, bytes: &[u8]) -> Result<ArchivedLog, OfflineError> {
        let damaged = |detail: String| StorageError::corrupt(name, detail);
        let log: ArchivedLog = postcard::from_bytes(content(LOG_MAGIC, name, bytes)?)
            .map_err(|error| damaged(error.to_string()))?;
        let follows = |(nth, entry): (u64, &ArchivedEntry)| {
            log.after.index.checked_add(nth) == Some(entry.id.index)
        };
        if !(1..).zip(&log.entries).all(follows) {
            return Err(damaged("its entries are not consecutive".into()).into());
        }
        Ok(log)
    }
}

/// A backup whose files are separate objects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedBase {
    pub head: BackupHead,
    /// A time after its last entry. The archiver stores the log up to then before it completes the base.
    pub taken: LogTime,
    /// The archiver had stored the log without a gap from the entry after this index. So what is missing from
    /// there to the base has been lost in the store.
    pub log_after: u64,
    /// The id of the key of its files, in an encrypted archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<u64>,
}

impl ArchivedBase {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = fixed(BASE_MAGIC);
        bytes.extend(serde_json::to_vec(self).unwrap_or_default());
        with_checksum(bytes)
    }

    /// `name` is what errors call the object.
    pub fn decode(name: &str, bytes: &[u8]) -> Result<ArchivedBase, OfflineError> {
        serde_json::from_slice(content(BASE_MAGIC, name, bytes)?)
            .map_err(|error| StorageError::corrupt(name, error.to_string()).into())
    }
}

/// Whether an object begins as a base, a plan or a piece of the log does in clear.
pub fn is_archived_record(bytes: &[u8]) -> bool {
    bytes.starts_with(BASE_MAGIC) || bytes.starts_with(LOG_MAGIC)
}

fn fixed(magic: &[u8; 4]) -> Vec<u8> {
    [&magic[..], &[0; 4], &VERSION.to_le_bytes()].concat()
}

fn with_checksum(mut bytes: Vec<u8>) -> Vec<u8> {
    if let Some((first, rest)) = bytes.split_at_mut_checked(CRC_END) {
        first[4..].copy_from_slice(&crc32fast::hash(rest).to_le_bytes());
    }
    bytes
}

/// Verifies an object, and returns what follows its fixed part.
fn content<'a>(magic: &[u8; 4], name: &str, bytes: &'a [u8]) -> Result<&'a [u8], StorageError> {
    let Some(mut rest) = bytes.strip_prefix(magic).filter(|_| bytes.len() >= FIXED_BYTES) else {
        return Err(StorageError::corrupt(name, "it is cut short, or is no object of an archive"));
    };
    if rest.get_u32_le() != crc32fast::hash(rest) {
        return Err(StorageError::corrupt(name, "wrong checksum"));
    }
    match rest.get_u16_le() {
        VERSION => Ok(rest),
        0 => Err(StorageError::corrupt(name, "version 0 was never written")),
        newer => Err(StorageError::newer(name, newer.into(), VERSION.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::NodeId;

    fn piece() -> ArchivedLog {
        let id = |index| EntryId { term: 2, node: NodeId(1), index };
        ArchivedLog {
            cluster: ClusterId(7),
            release: "0.6.0".into(),
            after: id(4),
            entries: vec![ArchivedEntry { id: id(5), kind: 0, body: Bytes::new() }],
            hash: Some(9),
            until: LogTime::new(Timestamp(3), &Calendar::default()),
        }
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_damage() {
        let bytes = piece().encode();
        assert_eq!(ArchivedLog::decode("it", &bytes).unwrap(), piece());
        let is_damage = |bytes: &[u8]| matches!(ArchivedLog::decode("it", bytes), Err(OfflineError::Storage(error)) if error.is_corruption());
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(is_damage(&flipped), "bit {bit}");
            assert!(is_damage(&bytes[..bit / 8]), "{} bytes", bit / 8);
        }
    }

    #[test]
    fn a_newer_version_is_no_damage() {
        let mut bytes = piece().encode();
        bytes[CRC_END] += 1;
        let error = ArchivedLog::decode("it", &with_checksum(bytes)).unwrap_err();
        assert!(matches!(error, OfflineError::Storage(error) if !error.is_corruption()));
    }
}
