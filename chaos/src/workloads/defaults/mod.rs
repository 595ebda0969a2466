//! Orders on a channel with nothing but default settings, whose workers start late.
//!
//! The actors keep what they have seen, and [`judge`] compares that after the drain.

mod actors;
mod judge;

use serde::{Deserialize, Serialize};

pub(super) use actors::{OrderActor, read_letters};
pub use judge::{Amount, Order, Seen, judge};

use crate::history::ClusterView;

/// The name of the channel and of its proxy.
pub const CHANNEL: &str = "defaults";
/// The key of the notes that have a [`Seen`] as JSON.
pub const SEEN_NOTE: &str = "orders_seen";
pub(super) const INVARIANT: &str = "defaults-lose-nothing";

/// How the workload begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DefaultsSpec {
    /// The orders that are published at once, before the steady ones.
    pub burst: u32,
    /// The workers first connect this long after the supplier.
    pub late_ms: u64,
}

/// Whether this is the workload's channel, or that of its dead letters.
pub fn has_channel(name: &str) -> bool {
    name.split('.').next() == Some(CHANNEL)
}

/// Whether the workers have their proxy, and nothing is pending there.
pub(super) fn is_drained(view: &ClusterView) -> bool {
    let channel = view.channels.iter().find(|channel| channel.name == CHANNEL);
    channel.and_then(|channel| channel.proxies.first()).is_some_and(|proxy| proxy.pending == 0)
}
