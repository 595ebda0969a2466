//! What the building of a snapshot needs from a running node, or from a restore.

use std::sync::atomic::AtomicBool;

use crate::core::consensus::payload::lookup::PayloadError;
use crate::core::storage::{EventStore, SpillSegments};
use crate::types::{Payload, PayloadKey};

/// Reads payloads wherever they are.
pub(crate) type Read<'a> = dyn Fn(&[PayloadKey]) -> Vec<Result<Payload, PayloadError>> + 'a;

pub(crate) struct Sources<'a> {
    pub store: &'a EventStore,
    pub read: &'a Read<'a>,
    pub spill: Option<&'a SpillSegments>,
    /// The bytes of entries after which the next snapshot is due.
    pub interval: u64,
    /// Whether the last snapshot failed for lack of space.
    pub lacks_space: bool,
    /// Is set if the snapshot lacks the room to copy all survivors out of page files.
    pub has_survivors_left: &'a AtomicBool,
}
