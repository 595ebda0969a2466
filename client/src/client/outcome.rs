//! The results of publishing, and connection events.

use std::time::Duration;

use thiserror::Error;

use crate::types::{Cause, ClusterId, LaneId, Name, NodeId, Rejection, Seq, SeqRange};

/// The common outcome of consecutive events of a lane. Ranges are reported in lane order, without
/// gaps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AckRange {
    /// The lane sequence of the first event.
    pub first_sequence: u64,
    /// The number of events.
    pub count: u32,
    /// The outcome of all of them.
    pub fate: PublishOutcome,
}

/// The outcome of publishing the events of an [`AckRange`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PublishOutcome {
    /// The events were accepted at consecutive channel sequences. They are on the disks of a
    /// majority, unless the channel is best-effort.
    Accepted {
        /// The channel sequence of the first event, or 0 if it is no longer known.
        first_seq: Seq,
        /// Whether an earlier attempt was accepted. `first_seq` is then the original sequence.
        duplicate: bool,
    },
    /// The events were certainly not accepted.
    Refused(Rejection),
    /// The events were sent but not answered, and may or may not have been accepted.
    Unknown(Rejection),
}

impl AckRange {
    /// The lane sequence after the last event.
    pub fn end(&self) -> u64 {
        self.first_sequence + u64::from(self.count)
    }

    /// Extends this range by `next` if both were accepted alike and are consecutive in the lane and
    /// the channel. Returns whether it did.
    pub fn join(&mut self, next: &AckRange) -> bool {
        let PublishOutcome::Accepted { first_seq, duplicate } = &self.fate else { return false };
        let count = u64::from(self.count);
        let follows = if *first_seq == 0 { 0 } else { *first_seq + count };
        let fate = PublishOutcome::Accepted { first_seq: follows, duplicate: *duplicate };
        let joins = next.first_sequence == self.end() && next.fate == fate;
        match self.count.checked_add(next.count) {
            Some(sum) if joins => self.count = sum,
            _ => return false,
        }
        true
    }
}

/// The acknowledgement of an accepted event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ack {
    /// The lane that the event was published on.
    pub lane: LaneId,
    /// The event's sequence on the lane.
    pub sequence: u64,
    /// The event's sequence in the channel, or 0 if it is no longer known.
    pub seq: Seq,
    /// Whether the event had been accepted before. `seq` is then the original sequence.
    pub duplicate: bool,
}

/// The error for an event that was not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PublishError {
    /// The event was certainly not accepted.
    #[error("refused: {0}")]
    Refused(Rejection),
    /// The event was sent but not answered, and may have been accepted. Publishing it again can
    /// duplicate it, unless it has the same lane and lane sequence, or a dedup key.
    #[error("outcome unknown: {0}")]
    Unknown(Rejection),
}

impl PublishError {
    /// The underlying rejection.
    pub fn rejection(&self) -> &Rejection {
        match self {
            PublishError::Refused(rejection) | PublishError::Unknown(rejection) => rejection,
        }
    }
}

/// A change in the state of the connection, from [`Client::observe`](super::Client::observe).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConnectionEvent {
    /// The client has connected, and is about to resume its lanes and consumers.
    Connected {
        /// The address that was dialled.
        server: String,
        /// The serving node. If `server` relays, this is the leader.
        node: NodeId,
        /// The cluster's id.
        cluster: ClusterId,
    },
    /// The connection was lost or could not be made. The next attempt follows after `retry_in`.
    /// `cause` is that of the rejection with which a server has refused or closed the connection.
    Reconnecting { reason: String, cause: Option<Cause>, retry_in: Duration },
    /// A plain subscriber of `channel` missed events that are no longer retained.
    Gap { channel: Name, missed: SeqRange },
    /// The client has closed and will not reconnect.
    Closed { reason: String },
}
