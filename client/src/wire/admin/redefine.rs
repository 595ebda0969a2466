//! Admin values about changes that are made in one step, and the consent to losses.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::AdminServiceRequest;
use crate::types::{Forecast, LossKind, Name};

/// The kinds of losses that a caller has agreed to, each with its channel.
#[doc(hidden)]
pub type AcceptedLosses = BTreeSet<(LossKind, Option<Name>)>;

/// What a single change may lose as a side effect. A request without it may lose nothing.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LossConsent {
    /// Whatever it does.
    All,
    /// Only these.
    Only(AcceptedLosses),
}

impl LossConsent {
    /// The consent to these losses, or with `None` to all.
    pub fn of(accepted: Option<AcceptedLosses>) -> LossConsent {
        accepted.map_or(LossConsent::All, LossConsent::Only)
    }
}

impl AdminServiceRequest {
    /// The argument `accepted` of a change that can lose events as a side effect. Release 0.6.0 neither sends
    /// nor forwards a value for it.
    #[doc(hidden)]
    pub fn loss_consent(&self) -> Option<&Option<LossConsent>> {
        match self {
            Self::SetQos { accepted, .. }
            | Self::Subscribe { accepted, .. }
            | Self::SetFilter { accepted, .. }
            | Self::Seek { accepted, .. }
            | Self::UpdateBridge { accepted, .. }
            | Self::SetQuota { accepted, .. } => Some(accepted),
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
