//! The settings of a replica, and their defaults.

use std::time::Duration;

use crate::core::consensus::disk::monitor::SpaceOptions;
use crate::core::consensus::member::Member;
use crate::core::consensus::payload::scrub::Pace;
use crate::core::consensus::raft::config::Timing;
use crate::types::limits;
use crate::wire::PROTOCOL_VERSION;
use aqueduct_client::unstable::debug_without_token;

/// The settings of a replica.
#[derive(Clone)]
pub struct Options {
    /// This node's id and addresses. The id must match the data directory.
    pub member: Member,
    /// The cluster token; empty if the cluster has none.
    pub token: String,
    pub timing: Timing,
    /// Bytes of entries applied after which the next snapshot is built.
    pub snapshot_log_bytes: u64,
    /// Capacity of the payload cache in bytes.
    pub payload_cache_bytes: usize,
    /// The scrub's rate and interval.
    pub scrub: Pace,
    /// How much disk space to keep free.
    pub space: SpaceOptions,
    /// Rate limit for sending a snapshot.
    pub snapshot_bytes_per_s: u64,
    /// The time within which deleted events leave the files. Zero means that there is no limit.
    pub erase_within: Duration,
    /// The records of events that stay in memory before the leader seals the oldest.
    pub event_records_max: u64,
    /// If this node founds a cluster, the newest protocol version that the other founders speak.
    pub founders_version: u16,
}

debug_without_token!(Options {
    member,
    timing,
    snapshot_log_bytes,
    payload_cache_bytes,
    scrub,
    space,
    snapshot_bytes_per_s,
    erase_within,
    event_records_max,
    founders_version
});

impl Options {
    /// The default options for `member`.
    pub fn new(member: Member) -> Options {
        Options {
            member,
            token: String::new(),
            timing: Timing::default(),
            snapshot_log_bytes: 64 << 20,
            payload_cache_bytes: 64 << 20,
            scrub: Pace {
                bytes_per_s: limits::SCRUB_BYTES_PER_S,
                pause: Duration::from_millis(limits::SCRUB_PAUSE_MS),
            },
            space: SpaceOptions { floor: 0, ballast: 0, reserve: limits::ROOM_TO_OPEN_BYTES },
            snapshot_bytes_per_s: limits::SNAPSHOT_BYTES_PER_S,
            erase_within: Duration::ZERO,
            event_records_max: limits::EVENT_RECORDS_MAX,
            founders_version: PROTOCOL_VERSION,
        }
    }
}
