//! Leases, and the answers to candidates that follow from them.
//!
//! A follower that has just heard its leader, and a leader that has just heard a majority, refuse
//! to elect another. That keeps a node with a bad link from deposing a working leader. The lease is
//! kept here and not in openraft, because it stretches ([`timeouts`](super::timeouts)).

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::{Instant, ServerState};

use crate::core::consensus::peer::rpc::Response;
use crate::core::consensus::raft::config::{RaftLogId, RaftRuntime, RaftVote, Types};
use crate::core::consensus::raft::entry::log_id;
use crate::core::consensus::raft::log_store::saved_vote;
use crate::core::consensus::replica::Replica;

/// A leader without a majority is silent for this many leases, and then tries as long to regain it.
const SILENT_LEASES: u32 = 4;

impl<E: RaftRuntime> Replica<E> {
    /// When this node last saved a vote; the present while it is saving one.
    pub(in crate::core::consensus) fn voted_at(&self) -> Option<Duration> {
        self.log_activity().voted_at(self.env().monotonic())
    }

    /// When this follower last heard its leader, unless that has handed over or has been outvoted.
    pub(in crate::core::consensus) fn lease_renewed_at(&self) -> Option<Duration> {
        let (leader, at) = self.contact().latest()?;
        let is_current = leader >= saved_vote(self.log()) && !self.handover().is_by(&leader);
        is_current.then_some(at)
    }

    /// Whether this node has, or is, a leader that was heard within the lease.
    pub(in crate::core::consensus) fn has_lease(&self) -> bool {
        let since_leader = || Some(self.env().monotonic().saturating_sub(self.lease_renewed_at()?));
        let silence = self.since_majority().or_else(since_leader);
        silence.is_some_and(|silence| silence < self.times().lease())
    }

    /// Whether a leader sends heartbeats now. One that has lost its majority pauses. Otherwise the
    /// followers that it still reaches would keep their lease, and refuse to elect another.
    pub(in crate::core::consensus) fn may_send_heartbeats(&self) -> bool {
        let lease = self.times().lease();
        let Some(without_lease) = self.since_majority().and_then(|time| time.checked_sub(lease))
        else {
            return true;
        };
        (without_lease.as_millis() / (SILENT_LEASES * lease).as_millis().max(1)) % 2 == 1
    }

    /// For a leader, the age of its latest request that a majority has answered.
    fn since_majority(&self) -> Option<Duration> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return None;
        }
        if metrics.membership_config.membership().voter_ids().eq([metrics.id]) {
            return Some(Duration::ZERO);
        }
        let since_election = || Some(self.env().monotonic().saturating_sub(self.voted_at()?));
        metrics.last_quorum_acked.map(|acked| acked.elapsed()).or_else(since_election)
    }

    /// Says whether this node would vote for a candidate whose log ends at `last`. It waits neither
    /// for openraft nor for the disk.
    pub(in crate::core::consensus) fn answer_poll(
        &self,
        proposed: RaftVote,
        last: Option<RaftLogId>,
    ) -> Response {
        let election_ends = self.voted_at().map(|at| at + self.times().election(0));
        let is_electing = self.lease_renewed_at().is_none()
            && election_ends.is_some_and(|end| self.env().monotonic() < end);
        let is_eligible = proposed >= saved_vote(self.log())
            && last >= self.last_log_id()
            && !self.lacks_committed(last);
        self.voted(is_eligible && !is_electing && !self.has_lease())
    }

    /// Answers a candidate, when the vote is saved.
    pub(in crate::core::consensus) async fn answer_vote(
        &self,
        request: VoteRequest<Types<E>>,
        is_handover: bool,
    ) -> Response {
        let keeps_leader = !is_handover && self.has_lease();
        if keeps_leader || self.lacks_committed(request.last_log_id) {
            return self.voted(false);
        }
        match self.vote_past_lease(request).await {
            Ok(answer) => Response::Voted {
                vote: answer.vote,
                last: answer.last_log_id,
                granted: answer.vote_granted,
            },
            Err(error) => Response::Failed(error.to_string()),
        }
    }

    /// Gives a request to openraft, whose own lease is far longer than ours. It passes over that lease
    /// for a candidate that names the leader.
    pub(super) async fn vote_past_lease(
        &self,
        mut request: VoteRequest<Types<E>>,
    ) -> Result<VoteResponse<Types<E>>, RaftError<Types<E>>> {
        let followed = self.raft().with_raft_state(|state| *state.vote_ref()).await?;
        request.leadership_transfer_from = Some(followed);
        self.raft().vote(request).await
    }

    pub(in crate::core::consensus) fn voted(&self, granted: bool) -> Response {
        Response::Voted { vote: saved_vote(self.log()), last: self.last_log_id(), granted }
    }

    fn last_log_id(&self) -> Option<RaftLogId> {
        self.log().state().last.map(log_id)
    }
}
