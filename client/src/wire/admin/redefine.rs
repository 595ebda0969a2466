//! Admin values about changes that are made in one step.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::types::{Forecast, LossKind, Name};

/// The kinds of losses that a caller has agreed to, each with its channel.
#[doc(hidden)]
pub type AcceptedLosses = BTreeSet<(LossKind, Option<Name>)>;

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
