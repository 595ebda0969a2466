//! The records of leases and jobs, as the log and snapshots hold them. The dispatcher writes them, the
//! machine keeps them, and the next leader's dispatcher reads them.

mod jobs;
mod table;

use serde::{Deserialize, Serialize};

pub use self::jobs::{Attempt, DELETED_TEXT, FailedAttempts, Failure, FailureRecord, JobRecords};
pub use self::table::RunTable;
use crate::types::{ConsumerIdentity, Lease, Timestamp};

/// The lease records of one proxy's events.
pub type LeaseTable = RunTable<LeaseRecord>;

/// What a later leader must know about the latest delivery of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LeaseRecord {
    pub lease: Lease,
    /// The attempts that have failed.
    pub failed: u32,
    /// `None` once the lease has ended. The record then keeps the delivery number from falling.
    pub holder: Option<Holder>,
}

/// The consumer that has an event, and the terms of its lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Holder {
    /// The consumer, or the id of its pull: see `dispatch/proxy/repeats.rs`.
    pub identity: ConsumerIdentity,
    /// The lease belongs to a token, and needs no claim.
    pub pulled: bool,
    /// The fencing token of an exclusive proxy, otherwise 0.
    pub fencing: u64,
    /// The end of the lease. 0 for a pushed event with the proxy's `ack_wait`: its claim renews the
    /// lease, so its renewals need no record.
    pub until: Timestamp,
    /// The length that a pull or a touch has chosen, in milliseconds.
    pub length_ms: Option<u32>,
}
