//! The requests that sessions send to delivery.

use crate::core::dispatch::{Attachment, Mode};
use crate::types::{ConsumerIdentity, Lease, ProxyId, Seq};
use crate::wire::{Claim, PullLeased, PullNamed, Settle, SettleReported, TouchDelivery};

/// A session of this node; never reused while the node runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u64);

/// A consumer: its session, and the client's handle for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConsumerId {
    pub session: SessionId,
    pub handle: u32,
}

/// A request to delivery. Answers arrive through the session's outbox.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    /// Deliver to this consumer from now on.
    Attach {
        consumer: ConsumerId,
        attachment: Attachment,
        mode: Mode,
        /// The consumer's identity across all its connections.
        member: ConsumerIdentity,
        /// The channel holds dead letters, which are delivered with their origin.
        dead_letters: bool,
    },
    /// Grants a push consumer more credit.
    Credit { consumer: ConsumerId, events: u32, bytes: u64 },
    /// Requests events for a pull consumer. Answered by `PullDone`.
    Pull { consumer: ConsumerId, request: u32, events_max: u32, bytes_max: u64, wait_ms: u64 },
    /// Settles deliveries of this or an earlier tenure. Answered by `SettleConfirmed`, unless it
    /// only extends leases. With `lease` it applies to that one delivery and is always answered.
    Settle { session: SessionId, settle: Settle, lease: Option<Lease> },
    /// Deliveries whose payloads could not be read. Those of a durable proxy are tried again
    /// later, which is no failed attempt; the credit they took (`bytes` in all) goes back.
    Unreadable { consumer: ConsumerId, proxy: Option<ProxyId>, sequences: Vec<Seq>, bytes: u64 },
    /// The client detaches the consumer. Answered by `Closed`.
    Detach { consumer: ConsumerId },
}

/// A request of protocol version 14 or later. It keeps its order among the session's other requests.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum LeaseRequest {
    /// Keeps the leases of a consumer that is about to attach. Not answered.
    Claim(Claim),
    /// Like [`Request::Pull`].
    Pull(PullLeased),
    /// The same, with an id or a worker.
    NamedPull(PullNamed),
    /// Like [`Request::Settle`] with a lease.
    Touch(TouchDelivery),
    /// Like [`Request::Settle`], with reasons or a worker's name.
    Reported(Box<SettleReported>),
}

impl LeaseRequest {
    /// Whether it is a pull that must not be answered before its leases are committed.
    pub fn asks_to_commit(&self) -> bool {
        match self {
            LeaseRequest::Pull(leased) => leased.terms.commit,
            LeaseRequest::NamedPull(named) => named.leased.terms.commit || named.id.is_some(),
            _ => false,
        }
    }

    /// Whether the answer is a `SettleConfirmed`.
    pub fn is_confirmed(&self) -> bool {
        match self {
            LeaseRequest::Reported(of) => of.lease.is_some() || has_verdict(&of.settle),
            other => matches!(other, LeaseRequest::Touch(_)),
        }
    }
}

/// Which leases of a session's consumers outlive the leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum SessionKind {
    /// Those of pulled events. The client cannot claim pushed ones.
    #[default]
    Older,
    /// All of them.
    Claiming,
    /// None: the client is a part of this leader, such as a webhook. A handover waits for the events
    /// that it has pulled.
    Internal,
}

impl Request {
    /// Whether the answer is a `SettleConfirmed`.
    pub fn is_confirmed(&self) -> bool {
        let Request::Settle { settle, lease, .. } = self else { return false };
        lease.is_some() || has_verdict(settle)
    }
}

/// Whether a settlement has nothing but acks.
pub(super) fn is_ack(settle: &Settle) -> bool {
    settle.nacks.is_empty() && settle.terms.is_empty() && settle.touches.is_empty()
}

/// Whether a settlement does more than extend leases.
pub(super) fn has_verdict(settle: &Settle) -> bool {
    !(settle.acks.is_empty() && settle.nacks.is_empty() && settle.terms.is_empty())
}
