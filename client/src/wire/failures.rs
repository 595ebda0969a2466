//! The messages about failed attempts: their reasons, and events that may have killed a worker.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Settle;
use crate::types::{Lease, Seq};

/// A settlement with the reasons of its nacks, or the name of the worker that renews a lease. It is
/// answered like a `SettleDelivery` if it has a `lease`, and otherwise like a `Settle`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SettleReported {
    /// The verdicts.
    pub settle: Settle,
    /// The delivery that the verdict is about, as in `SettleDelivery`.
    pub lease: Option<Lease>,
    /// The new length of that lease, as in `TouchDelivery`.
    pub length_ms: Option<u64>,
    /// The worker that holds the touched events, if that is not this client.
    pub worker: Option<String>,
    /// Why nacked events have failed. The server cuts each reason at
    /// [`REASON_BYTES_MAX`](crate::types::limits::REASON_BYTES_MAX).
    pub reasons: BTreeMap<Seq, String>,
    /// When `lease` counts.
    pub rule: LeaseRule,
}

/// What a verdict does if its lease has ended, or its event was delivered again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LeaseRule {
    /// An ack counts, and a touch is refused.
    #[default]
    Native,
    /// Both are refused, as on a FIFO queue of SQS.
    Strict,
    /// Both count, as on a standard queue of SQS. A touch applies to the event's latest lease, and
    /// resumes it if it has ended.
    Lenient,
}

impl SettleReported {
    /// The message for these verdicts, with nothing added yet.
    pub fn new(settle: Settle, lease: Option<Lease>) -> SettleReported {
        SettleReported {
            settle,
            lease,
            length_ms: None,
            worker: None,
            reasons: BTreeMap::new(),
            rule: LeaseRule::Native,
        }
    }
}

/// Precedes the delivery of an event whose earlier attempts ended without a verdict. The event is alone
/// in its pull. A push consumer is told only of its first suspect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Suspect {
    /// The consumer's handle.
    pub consumer: u32,
    /// The event's sequence in the channel.
    pub seq: Seq,
    /// The delivery that follows.
    pub lease: Lease,
}

impl Suspect {
    /// The message for this delivery.
    pub fn new(consumer: u32, seq: Seq, lease: Lease) -> Suspect {
        Suspect { consumer, seq, lease }
    }
}
