//! The replies of release 11c9717. Its programs match on all of them, so they cannot grow.

use serde::{Deserialize, Serialize};

use crate::machine::{Batch, DeadLetterRun, Machine, Published, Reply as Current, Settled};
use crate::types::{BridgeId, ChannelId, LaneId, Name, ProxyId, Rejection, Seq, Tenure};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Reply {
    Rejected(Rejection),
    TenureBegun { tenure: Tenure },
    ChannelCreated { channel: ChannelId },
    ProxyReady { proxy: ProxyId, revision: u64, start_seq: Seq, created: bool },
    LaneOpened { lane: LaneId, epoch: u32, held_since: u32, last_sequence: u64 },
    Published(Published),
    Settled(Settled),
    Checkpoint { index: u64, hash: u64 },
    Changed { index: u64, next_seq: Seq },
    Done,
    Letters(Vec<DeadLetterRun>),
    Held { fencing: u64 },
    Expired(Vec<(ProxyId, ChannelId, Name)>),
    BridgeDefined { bridge: BridgeId },
}

/// A `match` that converts the variants that both enums have, followed by the given arms.
macro_rules! convert {
    ($reply:ident, $from:ident => $to:ident, { $($arms:tt)* }) => {
        match $reply {
            $from::Rejected(value) => $to::Rejected(value),
            $from::TenureBegun { tenure } => $to::TenureBegun { tenure },
            $from::ChannelCreated { channel } => $to::ChannelCreated { channel },
            $from::ProxyReady { proxy, revision, start_seq, created } => {
                $to::ProxyReady { proxy, revision, start_seq, created }
            }
            $from::LaneOpened { lane, epoch, held_since, last_sequence } => {
                $to::LaneOpened { lane, epoch, held_since, last_sequence }
            }
            $from::Published(value) => $to::Published(value),
            $from::Settled(value) => $to::Settled(value),
            $from::Checkpoint { index, hash } => $to::Checkpoint { index, hash },
            $from::Changed { index, next_seq } => $to::Changed { index, next_seq },
            $from::Done => $to::Done,
            $from::Letters(value) => $to::Letters(value),
            $from::Held { fencing } => $to::Held { fencing },
            $from::Expired(value) => $to::Expired(value),
            $from::BridgeDefined { bridge } => $to::BridgeDefined { bridge },
            $($arms)*
        }
    };
}

/// The reply to a newer command says only whether that succeeded.
impl From<Current> for Reply {
    fn from(reply: Current) -> Reply {
        convert!(reply, Current => Reply, {
            Current::Transacted(Err(refused)) => Reply::Rejected(refused.rejection),
            Current::Transacted(Ok(_)) | Current::Cancelled(_) => Reply::Done,
        })
    }
}

impl From<Reply> for Current {
    fn from(reply: Reply) -> Current {
        convert!(reply, Reply => Current, {})
    }
}

impl Machine {
    #[doc(hidden)]
    pub fn apply(&mut self, index: u64, batch: &Batch) -> Vec<Reply> {
        self.apply_batch(index, batch).into_iter().map(Reply::from).collect()
    }
}
