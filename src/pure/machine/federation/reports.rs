//! The latest report of each cluster, replicated so that a new leader also knows about clusters
//! that are unreachable.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::types::{Name, Timestamp, TokenDigest};

/// The sender of a report: a member cluster's token digest, if it has one, and its name.
pub type ReporterId = (Option<TokenDigest>, Name);

/// A stored report and the time when it was stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterReportRecord {
    pub at: Timestamp,
    /// Opaque here.
    pub report: Bytes,
}
