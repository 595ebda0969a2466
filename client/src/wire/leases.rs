//! The client messages that keep leases and choose their length.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{LeaseRule, Pull, SettleDelivery, SettleReported};
use crate::types::{Code, ConsumerIdentity, Lease, ProxyId, Rejection, Seq, SeqRanges, limits};

/// Says which deliveries of earlier connections a consumer has, ahead of its verdicts and its
/// `Attach`. It keeps their leases, and its other leases end. Not answered.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Claim {
    /// The client's id and the consumer's handle, as in `Attach`.
    pub identity: ConsumerIdentity,
    /// The proxy that made the deliveries.
    pub proxy: ProxyId,
    /// The fencing token of the deliveries if the proxy is exclusive, otherwise 0.
    pub fencing: u64,
    /// Whether the consumer pulls. Its claim then creates and renews no lease, because another client
    /// may have settled the delivery by token.
    pub pulls: bool,
    /// The claim says nothing about events before this sequence.
    pub from: Seq,
    /// The deliveries without a confirmed verdict: at most [`limits::SETTLE_EVENTS_MAX`] events.
    pub held: Vec<Held>,
}

/// Deliveries that share a tenure and a delivery number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Held {
    /// The tenure and the delivery number.
    pub lease: Lease,
    /// The events' channel sequences.
    #[serde(with = "super::ranges")]
    pub sequences: SeqRanges,
}

impl Held {
    /// The deliveries of `sequences` under `lease`.
    pub fn new(lease: Lease, sequences: SeqRanges) -> Held {
        Held { lease, sequences }
    }
}

/// What a pull asks of the leases of its events. The default is the proxy's `ack_wait`, and an answer
/// that does not wait for the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeaseTerms {
    /// The length of the leases in milliseconds, at most [`limits::LEASE_MS_MAX`]. A lease of 0 ends
    /// at once, and its delivery counts as a failed attempt.
    pub length_ms: Option<u64>,
    /// Whether the events come only after their leases are committed. Then no change of leader gives
    /// them to another consumer, however soon it happens. It costs one commit.
    pub commit: bool,
}

impl LeaseTerms {
    /// Sets the length of the leases.
    #[must_use]
    pub fn length(self, length: Duration) -> LeaseTerms {
        let length_ms = u64::try_from(length.as_micros().div_ceil(1000)).unwrap_or(u64::MAX);
        LeaseTerms { length_ms: Some(length_ms), ..self }
    }

    /// Sets whether the events come only after their leases are committed.
    #[must_use]
    pub fn commit(self, commit: bool) -> LeaseTerms {
        LeaseTerms { commit, ..self }
    }

    /// Checks the length.
    ///
    /// # Errors
    /// `bad_request` if it exceeds [`limits::LEASE_MS_MAX`].
    pub fn check(self) -> Result<LeaseTerms, Rejection> {
        match self.length_ms {
            Some(ms) if ms > limits::LEASE_MS_MAX => {
                Err(Rejection::new(Code::BadRequest, format!("a lease of {ms} ms is too long"))
                    .hint("ask for at most 12 hours, and renew the lease for longer work"))
            }
            _ => Ok(self),
        }
    }
}

/// A `Pull` with terms for its leases, and answered like one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PullLeased {
    /// The request for events.
    pub pull: Pull,
    /// The terms of their leases.
    pub terms: LeaseTerms,
}

impl PullLeased {
    /// The message for `pull` under `terms`.
    pub fn new(pull: Pull, terms: LeaseTerms) -> PullLeased {
        PullLeased { pull, terms }
    }
}

/// A `PullLeased` with an id or its worker's name, and answered like one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PullNamed {
    /// The request for events, and the terms of their leases.
    pub leased: PullLeased,
    /// A later pull of this user and proxy with the same id gets the deliveries of this one that are
    /// still in flight. If this one still waits, it then fails with `fenced`.
    pub id: Option<u64>,
    /// Who holds the leases, in words for people.
    pub worker: Option<String>,
    /// The rule under which its events will be settled.
    ///
    /// With `order_by_key` and [`LeaseTerms::commit`], a strict pull takes several events of a key, in
    /// their order. No other pull gets an event of that key while one of them is in flight.
    /// Under a redrive policy, an event of a lenient pull becomes a dead letter only at the next pull.
    pub rule: LeaseRule,
}

impl PullNamed {
    /// The message for `leased` with this id and worker.
    pub fn new(leased: PullLeased, id: Option<u64>, worker: Option<String>) -> PullNamed {
        PullNamed { leased, id, worker, rule: LeaseRule::Native }
    }
}

/// Settlements, and pulls whose leases share their commit. Each part is checked and answered as a
/// message of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SettleAndPull {
    /// The settlements, which are carried out first.
    pub settlements: Vec<SettleReported>,
    /// The requests for the next events.
    pub pulls: Vec<PullNamed>,
}

impl SettleAndPull {
    /// The most settlements, and the most pulls. A message with more ends its connection.
    pub const PARTS_MAX: usize = 32;

    /// The message with these parts.
    pub fn new(settlements: Vec<SettleReported>, pulls: Vec<PullNamed>) -> SettleAndPull {
        SettleAndPull { settlements, pulls }
    }
}

/// A `SettleDelivery` whose touch gives the lease a chosen length, and answered like one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TouchDelivery {
    /// The delivery, and the touch of its event.
    pub delivery: SettleDelivery,
    /// The lease ends this many milliseconds from now, at most [`limits::LEASE_MS_MAX`].
    pub length_ms: u64,
}

impl TouchDelivery {
    /// The message that lets the lease of `delivery` end in `length_ms`.
    pub fn new(delivery: SettleDelivery, length_ms: u64) -> TouchDelivery {
        TouchDelivery { delivery, length_ms }
    }
}

/// The last message of a relayed connection whose client has gone, sent by the relaying node. If the
/// connection ends without it, the node has gone and the client may come back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Hangup {}
