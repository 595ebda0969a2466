//! The key by which a channel detects duplicate events across lanes.

use std::fmt;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

/// A 128-bit hash of an event's source and id. A channel treats an event as a duplicate if it
/// accepted the same key within its `dedup_window`, on any lane.
///
/// Among a billion different events, the chance of any collision is below 10^-20.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DedupKey(pub u128);

impl DedupKey {
    /// Computes the key from a source and an id, as in CloudEvents.
    pub fn of(source: &str, id: &str) -> DedupKey {
        // The length prefix keeps different pairs from having the same bytes.
        let length = (source.len() as u64).to_le_bytes();
        DedupKey(xxh3_128(&[&length[..], source.as_bytes(), id.as_bytes()].concat()))
    }
}

impl fmt::Display for DedupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}
