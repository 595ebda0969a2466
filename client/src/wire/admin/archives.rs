//! Admin values about archives.

use serde::{Deserialize, Serialize};

use crate::types::Timestamp;

/// How far an archive reaches, as its archiver has last reported.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ArchiveReport {
    /// Where the archive is.
    pub url: String,
    /// The last log entry that the archiver has read and stored.
    pub index: u64,
    /// The newest moment that can be restored, in milliseconds since the Unix epoch. `None` until the first
    /// base is complete, and while the archive lacks objects.
    pub restorable_until_ms: Option<u64>,
    /// The age of that moment, or else the time since the archiver's first report.
    pub lag_ms: u64,
    /// Whether the lag is five minutes or more.
    pub is_late: bool,
    /// Whether the store lacks objects that the newest moment needs. A new base ends that.
    #[serde(default)]
    pub lacks_objects: bool,
    /// Why the archiver does not delete old moments, if it should. Erased events stay in the archive meanwhile.
    #[serde(default)]
    pub pruning_failure: Option<String>,
}

/// An archiver's report to the cluster. Its times are those of the log.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveProgress {
    pub index: u64,
    pub time: Timestamp,
    pub restorable: Option<Timestamp>,
    /// The cluster remembers this until a report has `restorable`.
    #[serde(default)]
    pub lacks_objects: bool,
    /// How pruning has last ended. `None` leaves what the cluster knows, as before the first attempt.
    #[serde(default)]
    pub pruning: Option<Result<(), String>>,
}

/// A piece of the log, for an archiver.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPiece {
    pub base64: String,
    /// The last entry with commands before the piece, if the node still has it.
    #[serde(default)]
    pub follows: Option<EntryMark>,
}

/// The content of a log entry with commands. Disks that were set back give the same ids to other entries.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryMark {
    pub index: u64,
    pub stamp: Timestamp,
    pub crc: u32,
}
