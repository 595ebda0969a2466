//! Admin values about the subjects of events.

use serde::{Deserialize, Serialize};

use crate::types::Seq;

/// The result of `subjects cancel`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct SubjectCancelled {
    /// The delayed event that was cancelled. There is none if its start time had come.
    pub cancelled: Option<Seq>,
    /// The event that is no longer kept as the subject's last.
    pub forgotten: Option<Seq>,
    /// Whether a consumer may have the cancelled event: its start time came during the request, or a
    /// bridge ignores start times.
    pub may_have_been_delivered: bool,
}
