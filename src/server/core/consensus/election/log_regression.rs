//! Detects a follower that has lost entries which it had confirmed.
//!
//! The log's high-water mark trails the log, so a damaged disk can lose the newest entries and
//! still look like one that was merely powered off. The leader therefore sends each follower the
//! last entry that the follower confirmed, and a follower whose log ends earlier quarantines
//! itself. The check runs before openraft sees the request, because openraft's leader assumes that
//! no log ever shrinks.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::core::consensus::raft::config::{RaftLogId, RaftVote};
use crate::core::consensus::raft::entry::entry_id;
use crate::core::consensus::raft::log_store::saved_vote;
use crate::core::storage::LogStore;

/// The last entry that each peer confirmed to this leader, and under which vote. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Confirmed(Arc<Mutex<BTreeMap<u64, (RaftVote, RaftLogId)>>>);

impl Confirmed {
    /// The last entry that `peer` has confirmed to the leader of this vote.
    pub fn by(&self, peer: u64, vote: &RaftVote) -> Option<RaftLogId> {
        let known = self.0.lock();
        known.get(&peer).filter(|(under, _)| under == vote).map(|(_, id)| *id)
    }

    /// Remembers that `peer` has everything up to `id`.
    pub fn note(&self, peer: u64, vote: RaftVote, id: Option<RaftLogId>) {
        let Some(id) = id else { return };
        let mut known = self.0.lock();
        let last = known.entry(peer).or_insert((vote, id));
        // A response to a request of an earlier vote may arrive late.
        if last.0 < vote || (last.0 == vote && last.1 < id) {
            *last = (vote, id);
        }
    }
}

/// Checks that `log` still has `held`, the entry that this node confirmed to the leader of `vote`.
/// If not, the loss is recorded, so that the node is quarantined at its next start, and then `stop`
/// is called.
pub(crate) fn check_confirmed(
    log: &LogStore,
    vote: &RaftVote,
    held: Option<RaftLogId>,
    stop: impl FnOnce() + Send + 'static,
) -> Result<(), String> {
    let Some(held) = held.map(|id| entry_id(&id)) else { return Ok(()) };
    // Read the log's end before the vote: a later leader may have truncated the log, but only
    // after its vote was saved.
    let end = log.state().last.map_or(0, |last| last.index + 1);
    if end > held.index {
        return Ok(());
    }
    // Only a later leader may have truncated it.
    if saved_vote(log) > *vote {
        return Ok(());
    }
    // Record the loss first, so that the reason is known by the time the node stops.
    log.lose(held.index + 1, Box::new(move |_| stop()));
    Err(format!("this node has lost entries that it confirmed: its log ends before {end}"))
}

#[cfg(test)]
mod tests {
    use crate::types::{EntryId, NodeId};

    use super::*;
    use crate::core::consensus::raft::entry::{log_id, vote};

    #[test]
    fn what_was_confirmed_counts_under_one_vote_and_never_goes_back() {
        let id = |index| log_id(EntryId { term: 1, node: NodeId(1), index });
        let (first, second) = (vote(1, NodeId(1), true), vote(3, NodeId(1), true));
        let confirmed = Confirmed::default();
        confirmed.note(2, first, None);
        assert_eq!(confirmed.by(2, &first), None);
        confirmed.note(2, first, Some(id(7)));
        confirmed.note(2, first, Some(id(5)));
        assert_eq!((confirmed.by(2, &first), confirmed.by(3, &first)), (Some(id(7)), None));
        assert_eq!(confirmed.by(2, &second), None);
        confirmed.note(2, second, Some(id(5)));
        assert_eq!((confirmed.by(2, &second), confirmed.by(2, &first)), (Some(id(5)), None));
    }
}
