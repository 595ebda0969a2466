//! The machine's replies to commands. They are neither stored nor sent, so [`Reply`] can grow.

use serde::{Deserialize, Serialize};

use super::TransactionResult;
use crate::types::{
    BridgeId, ChannelId, LaneId, Name, Outcome, ProxyId, Rejection, Seq, SeqRange, Tenure,
    Timestamp,
};

/// The answer to one command.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply {
    /// Deterministically refused; nothing changed. `tenure_lost` here is definite: the command
    /// took no effect.
    Rejected(Rejection),
    TenureBegun {
        tenure: Tenure,
    },
    ChannelCreated {
        channel: ChannelId,
    },
    ProxyReady {
        proxy: ProxyId,
        revision: u64,
        start_seq: Seq,
        created: bool,
    },
    LaneOpened {
        lane: LaneId,
        epoch: u32,
        /// The epoch since which only this client has opened the lane.
        held_since: u32,
        last_sequence: u64,
    },
    Published(Published),
    Settled(Settled),
    Checkpoint {
        index: u64,
        hash: u64,
    },
    /// A definition changed. Once the leader has applied entry `index`, the new definition governs
    /// all events. `next_seq` is the first sequence accepted after the change.
    Changed {
        index: u64,
        next_seq: Seq,
    },
    /// Success without a result.
    Done,
    /// The result for each dead letter, in the order of the command.
    Letters(Vec<DeadLetterRun>),
    /// The current token of an exclusive proxy.
    Held {
        fencing: u64,
    },
    /// The proxies that were deleted.
    Expired(Vec<(ProxyId, ChannelId, Name)>),
    BridgeDefined {
        bridge: BridgeId,
    },
    /// The result of a transaction. Unlike `Rejected`, a refusal names the item at fault.
    Transacted(TransactionResult),
    Cancelled(Cancellation),
}

/// The result of cancelling a subject.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Cancellation {
    pub cancelled: Option<Seq>,
    /// The event that is no longer kept as the subject's last.
    pub forgotten: Option<Seq>,
    /// If this time came before the command was applied, the cancelled event may have been delivered.
    pub deliverable_from: Timestamp,
}

/// Consecutive dead letters with the same result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DeadLetterRun {
    /// Their sequences in the dead-letter channel.
    pub letters: SeqRange,
    pub fate: DeadLetterEffect,
}

/// The result of replaying or dropping dead letters.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum DeadLetterEffect {
    /// They are events of `channel` again, from sequence `first` on.
    Replayed {
        channel: ChannelId,
        first: Seq,
    },
    Dropped,
    /// No such dead letters exist.
    Unknown,
    /// The dead letters were left in place.
    Refused(Rejection),
}

/// The result of a publish on a known lane and epoch (otherwise the reply is `Rejected`): accepted
/// runs in lane order, then possibly a refusal of the rest (`channel_full`, `out_of_sequence`).
/// After a refusal the lane expects the first refused sequence again.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Published {
    pub runs: Vec<PublishRun>,
    pub refused: Option<Rejection>,
}

/// Consecutive lane sequences that lie consecutively in the channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishRun {
    pub first_sequence: u64,
    pub count: u32,
    /// Channel sequence of the first event; 0 if it was accepted but its sequence is no longer
    /// known.
    pub first_seq: Seq,
    /// Accepted by an earlier command; this is its original place.
    pub duplicate: bool,
}

/// The result of a settlement.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Settled {
    /// Events this command settled, of any outcome.
    pub settled: u64,
    /// Sequences that were already settled, perhaps by an earlier part of this command. Their
    /// outcome is known while an earlier event is unsettled.
    pub already: Vec<(SeqRange, Option<Outcome>)>,
    /// Events whose policy settlement was ignored because the definition changed; they are still
    /// pending.
    pub stale: u64,
    /// Where dead letters went: the dead-letter channel and their sequences there.
    pub dead_letters: Option<(ChannelId, SeqRange)>,
}
