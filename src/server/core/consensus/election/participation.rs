//! Whether this node takes part in consensus: a leader reaches it, and it has a vote.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;

use crate::core::consensus::member::Member;
use crate::core::consensus::raft::config::{RaftRuntime, RaftVote};
use crate::core::consensus::replica::Replica;

/// This node's part in consensus at one moment.
#[derive(Debug)]
pub(crate) struct Participation {
    /// The commit index at which the leader's present contact with this node began; 0 on the leader.
    /// `None` without such contact.
    pub missed_until: Option<u64>,
    /// The voters of the committed configuration. In a joint one, those that stay.
    pub voters: Vec<Member>,
}

/// The latest request of a leader. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct LeaderContact(Arc<Mutex<Option<Contact>>>);

#[derive(Debug, Clone, Copy)]
struct Contact {
    leader: RaftVote,
    at: Duration,
    /// The commit index after the last long silence.
    missed_until: u64,
}

impl LeaderContact {
    /// The vote of the leader that was heard last, and when.
    pub fn latest(&self) -> Option<(RaftVote, Duration)> {
        self.0.lock().map(|contact| (contact.leader, contact.at))
    }
}

impl<E: RaftRuntime> Replica<E> {
    /// Records an append that this node takes as its leader's.
    pub(in crate::core::consensus) fn note_contact(&self, leader: RaftVote, commit: u64) {
        let missed_until = self.missed_until().unwrap_or(commit);
        let at = self.env().monotonic();
        *self.contact().0.lock() = Some(Contact { leader, at, missed_until });
    }

    fn missed_until(&self) -> Option<u64> {
        let Contact { at, missed_until, .. } = (*self.contact().0.lock())?;
        (self.env().monotonic() < at + 2 * self.patience()).then_some(missed_until)
    }

    /// This node's part in consensus now.
    pub(crate) fn participation(&self) -> Participation {
        let leadership = self.leadership().peek();
        let missed_until = match (leadership.tenure, leadership.leader) {
            (Some(_), _) => Some(0),
            (None, Some(_)) => self.missed_until(),
            (None, None) => None,
        };
        Participation { missed_until, voters: self.committed_voters() }
    }

    /// See [`Participation::voters`].
    pub(crate) fn committed_voters(&self) -> Vec<Member> {
        let committed =
            self.raft().server_metrics().borrow_watched().committed_membership_config.clone();
        let sets = committed.membership().get_joint_config();
        let votes = |id: &u64| !sets.is_empty() && sets.iter().all(|voters| voters.contains(id));
        let nodes = committed.membership().nodes();
        nodes.filter(|(id, _)| votes(id)).map(|(_, member)| member.clone()).collect()
    }

    /// Whether the configuration is still the first one: this node alone, at its present addresses.
    pub(crate) fn is_as_founded(&self) -> bool {
        let present = self.raft().server_metrics().borrow_watched().membership_config.clone();
        let is_first = present.log_id().as_ref().is_some_and(|id| id.index == 0);
        is_first && present.membership().get_node(&self.me().0) == Some(self.member())
    }
}
