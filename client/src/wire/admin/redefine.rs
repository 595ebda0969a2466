//! Admin values about changes that are made in one step, and the consent to losses.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::AdminServiceRequest;
use crate::types::{Forecast, LossKind, Name};

/// The kinds of losses that a caller has agreed to, each with its channel.
#[doc(hidden)]
pub type AcceptedLosses = BTreeSet<(LossKind, Option<Name>)>;

impl AdminServiceRequest {
    /// The only losses that this change may cause as a side effect. `None` if it accepts all, as one from a
    /// client of protocol 18 does, or if it has no side effects.
    #[doc(hidden)]
    pub fn accepted_losses(&self) -> Option<&AcceptedLosses> {
        match self {
            Self::SetQos { accepted, .. }
            | Self::Subscribe { accepted, .. }
            | Self::SetFilter { accepted, .. }
            | Self::Seek { accepted, .. }
            | Self::UpdateBridge { accepted, .. }
            | Self::SetQuota { accepted, .. } => accepted.as_ref(),
            _ => None,
        }
    }
}

/// The result of changes that were made in one step.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Redefined {
    /// What the leader expected just before it made them, and its warnings afterwards.
    pub forecast: Forecast,
    /// The indexes of the schedules that were already as requested.
    pub unchanged: Vec<usize>,
}
