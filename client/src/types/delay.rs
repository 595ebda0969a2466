//! The wait of an event between a failed delivery and the next.

use serde::{Deserialize, Serialize};

use super::Timestamp;

/// How long an event waits at one proxy, after a nack or by `redelivery_delay`. Of two for one event
/// the greater is the later word.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Delay {
    /// It is not delivered before.
    pub until: Timestamp,
    /// Its deliveries that failed: how far it is in a list of pauses.
    pub failed: u32,
}
