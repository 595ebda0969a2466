//! Which delivery of an event somebody speaks of.

use serde::{Deserialize, Serialize};

use super::Tenure;

/// One delivery of an event to a consumer of a durable proxy, told from those before and after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lease {
    /// That of the leader that delivered it: the next one counts anew.
    pub tenure: Tenure,
    /// The how many-eth delivery of the event it was, as the consumer was told.
    pub delivery: u32,
}
