//! The requests that sessions send to delivery.

use crate::core::dispatch::{Attachment, Mode};
use crate::types::{ConsumerIdentity, ProxyId, Seq};
use crate::wire::{Claim, PullNamed, Settle, SettleReported};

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
    /// Keeps the leases of a consumer that is about to attach. Not answered.
    Claim { session: SessionId, claim: Claim },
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
    Pull { session: SessionId, pull: PullNamed },
    /// Settles deliveries of this or an earlier tenure. Answered by `SettleConfirmed`, unless it
    /// only extends leases. With a lease it applies to that one delivery and is always answered.
    Settle { session: SessionId, settlement: Box<SettleReported> },
    /// Deliveries whose payloads could not be read. Those of a durable proxy are tried again
    /// later, which is no failed attempt; the credit they took (`bytes` in all) goes back.
    Unreadable { consumer: ConsumerId, proxy: Option<ProxyId>, sequences: Vec<Seq>, bytes: u64 },
    /// The client detaches the consumer. Answered by `Closed`.
    Detach { consumer: ConsumerId },
}

/// Which leases of a session's consumers outlive the leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum SessionKind {
    /// All of them.
    #[default]
    Claiming,
    /// None: the client is a part of this leader, such as a webhook. A handover waits for the events
    /// that it has pulled.
    Internal,
}

impl Request {
    /// Whether the answer is a `SettleConfirmed`.
    pub fn is_confirmed(&self) -> bool {
        let Request::Settle { settlement, .. } = self else { return false };
        settlement.lease.is_some() || has_verdict(&settlement.settle)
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
