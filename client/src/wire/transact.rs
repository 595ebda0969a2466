//! The messages of a transaction.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::codec::{Payload, WireError, put_head, take_head};
use crate::types::{Code, Name, Placement, ProxyId, Rejection, Seq, TransactionItem, limits};

/// Acknowledges and publishes events, all or none. Answered by `Transacted`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Transact {
    /// The request id, repeated in the answer.
    pub request: u64,
    /// A repeat by the same user has the same id.
    pub id: u128,
    /// The events to acknowledge, each with its proxy and its fencing token.
    pub acks: Vec<(ProxyId, Seq, u64)>,
    /// The channel and the name that proxies of `acks` must have.
    pub proxy_names: BTreeSet<(ProxyId, Name, Name)>,
    /// The channel of each event.
    pub channels: Vec<Name>,
    /// The unvalidated events, which follow the head as in a [`Publish`](super::Publish).
    #[serde(skip)]
    pub events: Bytes,
}

impl Transact {
    /// Refuses a transaction that has no items, or too many.
    pub fn check_counts(acks: usize, events: usize) -> Result<(), Rejection> {
        let max = limits::TRANSACTION_ITEMS_MAX;
        if (1..=max).contains(&acks.max(events)) {
            return Ok(());
        }
        let message = format!("the transaction acknowledges {acks} events and publishes {events}");
        Err(Rejection::new(Code::BadRequest, message)
            .hint(format!("give it at least one item, and at most {max} of each kind")))
    }
}

impl Payload for Transact {
    const KIND: u8 = 0x27;

    fn encode_body(&self) -> Vec<Bytes> {
        vec![Bytes::from(put_head(Vec::new(), self)), self.events.clone()]
    }

    fn decode_body(body: Bytes) -> Result<Transact, WireError> {
        let (head, used) = take_head::<Transact>(Self::KIND, &body)?;
        Ok(Transact { events: body.slice(used..), ..head })
    }
}

/// A transaction that takes effect only if keys have expected versions. Answered by `Transacted`.
///
/// A conflict is the refusal `out_of_sequence`, with the key's version in `expected`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TransactIf {
    /// The transaction, whose events follow the head.
    pub transact: Transact,
    /// The indexes of some of its events, ascending, each with the version that the event's key must have.
    pub versions: Vec<(u32, Seq)>,
}

impl TransactIf {
    /// Creates the message.
    pub fn new(transact: Transact, versions: Vec<(u32, Seq)>) -> TransactIf {
        TransactIf { transact, versions }
    }
}

impl Payload for TransactIf {
    const KIND: u8 = 0x29;

    fn encode_body(&self) -> Vec<Bytes> {
        vec![Bytes::from(put_head(Vec::new(), self)), self.transact.events.clone()]
    }

    fn decode_body(body: Bytes) -> Result<TransactIf, WireError> {
        let (mut message, used) = take_head::<TransactIf>(Self::KIND, &body)?;
        message.transact.events = body.slice(used..);
        Ok(message)
    }
}

/// The answer to `Transact` and `TransactIf`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Transacted {
    /// The id of the request.
    pub request: u64,
    /// Where each event lies.
    pub accepted: Vec<Placement>,
    /// Whether an earlier request with this id has committed the transaction.
    pub repeated: bool,
    /// Why nothing has changed. Only with `tenure_lost` is that uncertain.
    pub refused: Option<Rejection>,
    /// The item that caused the refusal.
    pub at: Option<TransactionItem>,
}
