//! The messages by which a client learns the members' addresses, and that its events came too late.

use serde::{Deserialize, Serialize};

use crate::types::{LaneId, Timestamp};

/// Asks for [`MemberAddresses`], now and after each change.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WatchMembers {}

/// Where the cluster's members take clients.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberAddresses {
    /// The advertised client addresses, as `HOST:PORT`.
    pub addresses: Vec<String>,
}

impl MemberAddresses {
    /// The message with these addresses.
    pub fn new(addresses: Vec<String>) -> MemberAddresses {
        MemberAddresses { addresses }
    }
}

/// Events of a lane that were accepted although their stop time had passed in the cluster's time.
/// The message precedes their `PublishAck`, and leaves out duplicates.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExpiredOnArrival {
    /// The lane.
    pub lane: LaneId,
    /// The lane's epoch.
    pub epoch: u32,
    /// The number of such events.
    pub count: u64,
    /// The lane sequence of the last one.
    pub last_sequence: u64,
    /// The cluster's time when that event arrived.
    pub cluster_time: Timestamp,
    /// How far the cluster's time was ahead of the leader's clock, in milliseconds.
    pub ahead_ms: u64,
}

impl std::fmt::Display for ExpiredOnArrival {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        use std::time::{Duration, UNIX_EPOCH};
        // The end of the year 9999, after which a time cannot be written.
        let seconds = (self.cluster_time.0 / 1_000_000).min(253_402_300_799);
        let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(seconds));
        write!(f, "the stop time had passed on arrival, so the event expires undelivered: ")?;
        write!(f, "the cluster's time was {time}")?;
        match Duration::from_secs(self.ahead_ms / 1000) {
            Duration::ZERO => write!(f, ", as on its leader's clock"),
            ahead => {
                let ahead = aqueduct_types::parse::format_duration(ahead);
                write!(f, ", {ahead} ahead of its leader's clock")
            }
        }
    }
}
