//! The values that commands carry. Log entries hold them, so they cannot change.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::types::{ChannelId, FilterError, LaneId, Name, Outcome, ProxyId, Seq, SeqRanges, Side};

/// The results of evaluating the filters of one proxy. They take effect in one step.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct FilterResults {
    pub proxy: ProxyId,
    /// The filter revision under which the events were evaluated. Results of another revision than
    /// the proxy's are ignored.
    pub revision: u64,
    /// Events that did not pass.
    pub filtered: SeqRanges,
    /// Events that become dead letters because their evaluation failed, each with its reason.
    pub dead_letters: Vec<(Seq, String)>,
    /// Events whose evaluation failed. Those below an earlier `evaluated` are not counted again.
    pub errors: SeqRanges,
    /// The last of those failures.
    pub latest_error: Option<FilterError>,
    /// Every failure below this sequence is in these or in earlier results.
    pub evaluated: Seq,
    /// Every event below this sequence is settled now, or has passed.
    pub watermark: Seq,
}

/// The proxies that get a replayed dead letter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplayTo {
    /// Only the proxy that dead-lettered it; the others settle it as `skipped` at once.
    #[default]
    Proxy,
    /// All proxies of the channel it came from.
    All,
}

/// The object that a command changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    Channel(ChannelId),
    Admin(ChannelId, Side, Name),
    Proxy(ProxyId),
    Lane(LaneId),
}

/// Which lane to open.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum LaneTarget {
    /// A new, nameless lane.
    Fresh,
    /// The lane of this name in the channel, created if there is none.
    Named(Name),
    /// An existing lane; refused with `unknown_lane` if it expired.
    Existing(LaneId),
    /// A lane that the opener already had; refused with `lane_fenced` if another client has it now.
    Reopened(LaneId),
}

/// Consecutive events of one lane.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Publish {
    pub channel: ChannelId,
    pub lane: LaneId,
    pub epoch: u32,
    /// Lane sequence of the first event; lane sequences count from 1.
    pub first_sequence: u64,
    /// How many events the block holds.
    pub count: u32,
    /// The events: per event `u32` length (little endian), then its bytes. Checked by the session
    /// before it is proposed, and shared with the frame it came in.
    pub events: Bytes,
}

/// Settlements of one proxy. Sequences never offered to the proxy are ignored.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Settle {
    pub proxy: ProxyId,
    /// The revision of the proxy under which the policy settlements (`filtered`, `expired`,
    /// `discarded`) were made. They are ignored if the definition has changed since.
    pub revision: u64,
    /// The fencing token under which an exclusive proxy's consumer settled; an outdated one is
    /// refused. 0 if no consumer settled or the proxy is not exclusive.
    pub fencing: u64,
    /// Parts in order; if two name the same sequence the first wins.
    pub parts: Vec<SettlePart>,
}

/// Sequences with one outcome.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SettlePart {
    pub outcome: Outcome,
    pub sequences: SeqRanges,
    /// For `dead_lettered`: why, in words (kept beside the dead letter).
    pub reason: String,
}
