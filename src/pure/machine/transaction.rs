//! The command that acknowledges and publishes in one step, and its results.

use serde::{Deserialize, Serialize};

use super::Publish;
use crate::types::{
    ChannelId, Code, Name, OrderKey, Placement, ProxyId, Rejection, Seq, TransactionItem,
};

/// Acknowledgements and events that take effect together, or not at all.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Transact {
    pub id: TransactionId,
    /// The events to acknowledge, each with its proxy and its fencing token.
    pub acks: Vec<(ProxyId, Seq, u64)>,
    /// One for each event. The lane is no stored one, and only labels the event.
    pub publishes: Vec<Publish>,
}

/// What the leader has found out about a key. No replica has to consult its index to check that it still holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expectation {
    pub channel: ChannelId,
    pub key: OrderKey,
    /// The key's last event before `since`, or 0.
    pub version: Seq,
    /// The channel's next sequence and its count of erased events, when the leader began to look.
    pub since: Seq,
    pub erased: u64,
}

/// What the repeats of a transaction have in common.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TransactionId {
    pub user: Name,
    /// Chosen by the client.
    pub number: u128,
    /// A hash of the acknowledgements and of the events' channels and contents, which reveals a number
    /// that is used twice by mistake.
    pub digest: u64,
}

/// The answer to a transaction that has taken effect.
#[derive(Debug, Clone, PartialEq)]
pub struct TransactionCommitted {
    pub accepted: Vec<Placement>,
    /// Whether an earlier command had the effect.
    pub repeated: bool,
}

/// Why a transaction has changed nothing.
#[derive(Debug, Clone, PartialEq)]
pub struct TransactionRefused {
    pub at: Option<TransactionItem>,
    pub rejection: Rejection,
}

pub type TransactionResult = Result<TransactionCommitted, TransactionRefused>;

impl TransactionRefused {
    /// An [`Expectation`] may no longer hold. The leader looks again, so no client gets this.
    pub fn stale() -> TransactionRefused {
        Rejection::new(Code::OutOfSequence, "a key may have changed since the leader looked").into()
    }

    pub fn is_stale(&self) -> bool {
        self.rejection.code == Code::OutOfSequence && self.at.is_none()
    }

    pub fn of_ack(index: usize, rejection: Rejection) -> TransactionRefused {
        TransactionRefused { at: Some(TransactionItem::Ack(index as u32)), rejection }
    }

    pub fn of_event(index: usize, rejection: Rejection) -> TransactionRefused {
        TransactionRefused { at: Some(TransactionItem::Publish(index as u32)), rejection }
    }
}

impl From<Rejection> for TransactionRefused {
    fn from(rejection: Rejection) -> TransactionRefused {
        TransactionRefused { at: None, rejection }
    }
}
