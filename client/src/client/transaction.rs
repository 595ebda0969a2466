//! [`Transaction`]: acknowledgements and events that take effect together.

use std::collections::BTreeSet;
use std::time::Duration;

use thiserror::Error;
use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_128;

use super::shared::Shared;
use super::{Client, DeliveryToken};
use crate::types::{
    Code, EventBytes, Name, Placement, ProxyId, Rejection, Seq, TransactionItem, limits,
};
use crate::wire::{EventsBlockBuilder, Payload, Transact};

const DEADLINE: Duration = Duration::from_secs(30);
/// What an expected version can add to a message.
const VERSION_BYTES_MAX: usize = 16;

/// Deliveries to acknowledge and events to publish, all or none. [`Client::transact`] sends it.
///
/// It commits only while every event to acknowledge is pending. So of two workers with the same job, only
/// one publishes. Without acknowledgements it is an atomic batch.
#[derive(Debug, Clone, Default)]
pub struct Transaction {
    pub(super) id: Option<u128>,
    acks: Vec<DeliveryToken>,
    proxy_names: BTreeSet<(ProxyId, Name, Name)>,
    pub(super) events: Vec<(Name, EventBytes)>,
    pub(super) versions: Vec<(u32, Seq)>,
    deadline: Option<Duration>,
    pub(super) waits_for_room: bool,
}

/// The result of a transaction that has taken effect.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Committed {
    /// Where each event lies, in the order of [`Transaction::publish`].
    pub accepted: Vec<Placement>,
    /// Whether this is the answer to an earlier request with the same id, such as one before a failover.
    pub repeated: bool,
}

/// Why a transaction was not confirmed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{}: {rejection}", if *.is_unknown { "outcome unknown" } else { "refused" })]
#[non_exhaustive]
pub struct TransactionError {
    /// The cause.
    pub rejection: Rejection,
    /// The item at fault, if it is a single one.
    pub at: Option<TransactionItem>,
    /// Whether the transaction may have taken effect. Otherwise nothing has changed.
    pub is_unknown: bool,
    /// The version that the key of the event `at` has, if the transaction was refused for expecting another.
    pub conflict: Option<Seq>,
}

impl From<Rejection> for TransactionError {
    fn from(rejection: Rejection) -> TransactionError {
        TransactionError { rejection, at: None, is_unknown: false, conflict: None }
    }
}

impl Transaction {
    /// Creates an empty transaction. Each call of [`Client::transact`] gives it a new id.
    pub fn new() -> Transaction {
        Transaction::default()
    }

    /// Creates an empty transaction that any client of this user can repeat, to get the first answer.
    /// With other deliveries or events, the id is refused as `bad_request`.
    pub fn with_id(id: impl Into<String>) -> Transaction {
        Transaction { id: Some(xxh3_128(id.into().as_bytes())), ..Transaction::default() }
    }

    /// Adds a delivery to acknowledge. Its lease may have ended.
    pub fn ack(&mut self, token: DeliveryToken) -> &mut Transaction {
        self.acks.push(token);
        self
    }

    /// Like [`Transaction::ack`], for a token that must be one of this proxy.
    pub fn ack_at(&mut self, channel: Name, proxy: Name, token: DeliveryToken) -> &mut Transaction {
        self.proxy_names.insert((token.proxy, channel, proxy));
        self.ack(token)
    }

    /// Adds an event to publish.
    pub fn publish(&mut self, channel: Name, event: EventBytes) -> &mut Transaction {
        self.events.push((channel, event));
        self
    }

    /// Adds an event to publish if its key has this version before the transaction. A key's version is the
    /// sequence of its last event, or 0. The channel needs `index_keys=true`.
    pub fn publish_expecting(
        &mut self,
        channel: Name,
        event: EventBytes,
        version: Seq,
    ) -> &mut Transaction {
        self.versions.push((self.events.len() as u32, version));
        self.publish(channel, event)
    }

    /// Sets how long [`Client::transact`] tries. Default: 30 s. A retry that is in flight at that
    /// moment may take longer, as with [`PublishOptions::deadline`](super::PublishOptions::deadline).
    pub fn deadline(&mut self, deadline: Duration) -> &mut Transaction {
        self.deadline = Some(deadline);
        self
    }

    pub(super) fn time_limit(&self) -> Duration {
        self.deadline.unwrap_or(DEADLINE)
    }

    /// Keeps trying until the deadline after a [retryable](Code::retryable) refusal, such as `channel_full`.
    pub fn wait_for_room(&mut self) -> &mut Transaction {
        self.waits_for_room = true;
        self
    }

    /// The message, without its ids.
    fn message(&self) -> Result<Transact, Rejection> {
        Transact::check_counts(self.acks.len(), self.events.len())?;
        let mut message = Transact {
            // The longest, so that the size is an upper bound.
            request: u64::MAX,
            id: u128::MAX,
            acks: self.acks.iter().map(|token| (token.proxy, token.seq, token.fencing)).collect(),
            proxy_names: self.proxy_names.clone(),
            channels: self.events.iter().map(|(channel, _)| channel.clone()).collect(),
            ..Transact::default()
        };
        let head: usize = message.encode_body().iter().map(|part| part.len()).sum();
        let head = head + VERSION_BYTES_MAX * self.versions.len();
        check_size("names and tokens", head, limits::MESSAGE_HEAD_BYTES_MAX)?;
        let events = self.events.iter().map(|(_, event)| event);
        let tail: usize = events.clone().map(|event| size_of::<u32>() + event.len()).sum();
        check_size("events", head + tail, limits::TRANSACTION_BYTES_MAX)?;
        let mut block = EventsBlockBuilder::sized_for(events.clone());
        events.for_each(|event| block.push(event));
        message.events = block.finish().into_bytes();
        Ok(message)
    }
}

fn check_size(what: &str, bytes: usize, max: usize) -> Result<(), Rejection> {
    if bytes <= max {
        return Ok(());
    }
    let message = format!("the transaction's {what} take {bytes} bytes, and the limit is {max}");
    Err(Rejection::new(Code::EventTooLarge, message)
        .hint("split it, or publish references to the data"))
}

impl Client {
    /// Commits a transaction. Through a failover it is sent again, and takes effect once. If the future
    /// is dropped, it may still take effect.
    ///
    /// # Errors
    /// After a refusal, the deliveries keep their leases.
    /// - `already_settled`, `fenced`, `lease_ended` or `unknown_proxy`: a delivery is no longer the caller's.
    /// - `out_of_sequence`, with [`TransactionError::conflict`]: a key does not have its expected version.
    /// - What refuses a publish, such as `channel_full`.
    /// - `bad_request` if an event would be left out as the duplicate of another one with other content.
    /// - `not_allowed` for a missing right, and for best-effort channels, dead letters and `@system`.
    /// - `no_leader` after the deadline.
    pub async fn transact(&self, transaction: &Transaction) -> Result<Committed, TransactionError> {
        commit(&self.client_guard.shared, transaction).await
    }
}

pub(super) async fn commit(
    shared: &Shared,
    transaction: &Transaction,
) -> Result<Committed, TransactionError> {
    let message = transaction.message()?;
    let deadline = shared.now().saturating_add(transaction.time_limit());
    let (answer, answered) = oneshot::channel();
    let request = shared.lock().conversation.transact(message, transaction, deadline, answer);
    let _queued = Queued { shared, request };
    shared.wake.notify_one();
    answered.await.expect("the conversation answers every transaction that is still queued")
}

/// Removes a transaction from the conversation on drop.
struct Queued<'a> {
    shared: &'a Shared,
    request: u64,
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.shared.lock().conversation.abandon_transaction(self.request);
    }
}
