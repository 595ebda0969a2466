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
    /// base is complete.
    pub restorable_until_ms: Option<u64>,
    /// The age of that moment, or else the time since the archiver's first report.
    pub lag_ms: u64,
    /// Whether the lag is five minutes or more.
    pub is_late: bool,
}

/// An archiver's report to the cluster. Its times are those of the log.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveProgress {
    pub index: u64,
    pub time: Timestamp,
    pub restorable: Option<Timestamp>,
}
