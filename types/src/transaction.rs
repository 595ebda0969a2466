//! The values in the answer to a transaction.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Seq;

/// Where an accepted event lies in its channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Placement {
    /// The event's sequence in the channel.
    pub seq: Seq,
    /// Whether the channel had the event already. `seq` is then that of the first.
    pub duplicate: bool,
}

impl Placement {
    /// Creates a placement.
    pub fn new(seq: Seq, duplicate: bool) -> Placement {
        Placement { seq, duplicate }
    }
}

/// One item of a transaction, by its index among those of its kind, from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum TransactionItem {
    /// A delivery to acknowledge.
    Ack(u32),
    /// An event to publish.
    Publish(u32),
}

impl fmt::Display for TransactionItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TransactionItem::Ack(index) => write!(f, "ack[{index}]"),
            TransactionItem::Publish(index) => write!(f, "publish[{index}]"),
        }
    }
}
