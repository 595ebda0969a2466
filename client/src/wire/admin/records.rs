//! The admin value that says where the records of a channel's events are.

use serde::{Deserialize, Serialize};

/// The result of `records`: how many retained events of a channel take memory. An event's record has its
/// size, type and times, and not its body.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RecordsReport {
    /// The retained events whose records are in each node's memory.
    pub in_memory: u64,
    /// The retained events whose records are only on disk.
    pub on_disk: u64,
    /// The pages that hold the records that are only on disk.
    pub pages: u64,
}
