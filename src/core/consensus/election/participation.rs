//! Whether this node takes part in consensus: a leader reaches it, and it has a vote.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;

use crate::core::consensus::member::Member;
use crate::core::consensus::raft::config::RaftRuntime;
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

/// When a leader last reached this node, and the commit index after the last long silence.
#[derive(Debug, Default)]
pub(crate) struct LeaderContact(Mutex<Option<(Duration, u64)>>);

impl<E: RaftRuntime> Replica<E> {
    /// Records an append that this node has taken as its leader's.
    pub(in crate::core::consensus) fn note_contact(&self, commit: u64) {
        let missed_until = self.missed_until().unwrap_or(commit);
        *self.contact().0.lock() = Some((self.env().monotonic(), missed_until));
    }

    fn missed_until(&self) -> Option<u64> {
        let (at, index) = (*self.contact().0.lock())?;
        (self.env().monotonic() < at + 2 * self.patience()).then_some(index)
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
