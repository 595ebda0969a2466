//! Admin values about the subjects of events.

use serde::{Deserialize, Serialize};

use crate::types::Seq;

/// The result of `subjects cancel`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct SubjectCancelled {
    /// The event that was cancelled, or the newest of several.
    pub cancelled: Option<Seq>,
    /// The event that is no longer kept as the subject's last.
    pub forgotten: Option<Seq>,
    /// Whether a consumer may have the cancelled event: its start time came before the answer, or a
    /// bridge ignores start times.
    pub may_have_been_delivered: bool,
    /// The subject's events that are still pending, up to 1,000. After `--pending`, these are in flight.
    #[serde(default)]
    pub pending: Vec<Seq>,
}
