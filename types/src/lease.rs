//! The identity of one delivery of an event.

use serde::{Deserialize, Serialize};

use super::Tenure;

/// Identifies one delivery of an event by a durable proxy, as distinct from earlier and later
/// deliveries of the same event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lease {
    /// The tenure of the leader that made the delivery.
    pub tenure: Tenure,
    /// The delivery number that the consumer received with the event.
    pub delivery: u32,
}
