//! The forms in which a replica stores its entries, votes and snapshots. `offline` reads and writes them
//! without a replica.

pub(crate) use super::payload::cache::EntryEvents;
pub(crate) use super::payload::lookup::page_keys;
pub(crate) use super::raft::config::{
    Proposal, RaftLeaderId, RaftMembership, RaftPayload, RaftVote,
};
pub(crate) use super::raft::entry::{EntryError, entry_id, log_id, unpack};
pub(crate) use super::snapshot::build::{SnapshotHeader, add_payloads, live_keys};
pub(crate) use super::snapshot::sources::Sources;
