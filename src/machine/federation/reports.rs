//! What clusters last said of themselves, so that whoever leads next knows it of those that are cut off.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::types::{Name, Timestamp, TokenDigest};

/// Who speaks: a member cluster, by its token, or another by the name that it gives itself.
pub type ReporterId = (Option<TokenDigest>, Name);

/// A report that is remembered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterReportRecord {
    pub at: Timestamp,
    /// Opaque here.
    pub report: Bytes,
}
