//! The admin value that describes a channel's remembered ids.

use serde::{Deserialize, Serialize};

/// The result of `dedup`: how much of its `dedup_window` a channel remembers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct DedupReport {
    /// The ids in memory, some of which may have expired.
    pub ids: u64,
    /// The effective `dedup_ids`.
    pub ids_max: u64,
    /// The time from the oldest of the ids to the newest, in milliseconds.
    pub span_ms: u64,
    /// The effective `dedup_window`, in milliseconds.
    pub window_ms: u64,
    /// The ids that were forgotten within their window, since the answering node loaded its state.
    pub forgotten_early: u64,
}
