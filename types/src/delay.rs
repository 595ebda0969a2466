//! The delay of an event between a failed delivery and the next.

use serde::{Deserialize, Serialize};

use super::Timestamp;

/// A pending redelivery delay of one event at one proxy, set by a nack or by `redelivery_delay`. Of
/// two delays for the same event, the greater is the more recent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Delay {
    /// The earliest time of the next delivery.
    pub until: Timestamp,
    /// The number of failed deliveries, which selects the entry of `redelivery_delay`.
    pub failed: u32,
}
