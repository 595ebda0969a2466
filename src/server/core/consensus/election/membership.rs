//! Membership changes: a node joins as a learner and is then promoted, one change at a time.
//!
//! The leader assigns node ids ([`Replica::admit`]): one more than the greatest id in any
//! configuration so far. The state machine keeps that number and stores it in snapshots, so an id
//! is never given to a second disk.
//!
//! A leader that is to be removed hands over first. A node that was down for long asks whether it
//! is still a member.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, Instant, LogIdOptionExt};
use tokio::sync::{OwnedMutexGuard, oneshot};

use crate::support::log::warn;
use crate::types::{NodeId, advice};

use crate::core::consensus::error::MembershipError;
use crate::core::consensus::member::{Member, MemberInfo};
use crate::core::consensus::raft::config::{RaftMembership, RaftRuntime, Types};
use crate::core::consensus::replica::Replica;

/// Held for the duration of a membership change.
type ChangeGuard = OwnedMutexGuard<()>;

/// A learner may become a voter when it lacks at most this many entries.
const CAUGHT_UP_ENTRIES: u64 = 256;
/// How long a promotion waits for its learner.
const CATCH_UP_MAX: Duration = Duration::from_secs(120);
/// Longest wait for a leadership transfer, besides the time of its election.
pub(in crate::core::consensus) const TRANSFER_MAX: Duration = Duration::from_secs(5);
/// How often a leader looks whether its successor has the whole log.
const FIT_CHECK_EVERY: Duration = Duration::from_millis(5);

impl<E: RaftRuntime> Replica<E> {
    /// The members of the effective configuration, by id. One that has moved has the peer address
    /// that it announced, even before that is recorded.
    pub fn members(&self) -> Vec<MemberInfo> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let matched = |id: &u64| match &metrics.replication {
            Some(_) if *id == self.me().0 => metrics.last_log_index,
            Some(replication) => replication.get(id).and_then(|matched| matched.index()),
            None => None,
        };
        let info = |(id, member): (&u64, &Member)| MemberInfo {
            member: self.addresses().current(member),
            voter: voters.contains(id),
            matched: matched(id),
        };
        membership.nodes().map(info).collect()
    }

    /// Adds a node as a learner and assigns its id; the id in `member` is ignored.
    ///
    /// A member at the same peer address is removed first: a learner is left from an earlier attempt, and
    /// a voter has lost its disk. Addresses are compared as they are written, because an IP address may
    /// pass to another node. A voter that still answers stays, and the node is refused.
    pub async fn admit(&self, member: Member) -> Result<NodeId, MembershipError> {
        let mut guard = self.membership_lock().await;
        self.check_leading()?;
        let mut replaced = self.members();
        replaced.retain(|known| known.member.peer_addr == member.peer_addr);
        for MemberInfo { member: old, voter, .. } in replaced {
            if voter {
                self.check_silent(&old).await?;
                warn!("{old} has lost its data; a new node takes its place");
            }
            guard = self.remove_node(guard, old.id).await?;
        }
        // An id assigned a moment ago may not be applied yet.
        let given_out = self.membership().nodes().map(|(id, _)| *id).max().unwrap_or(0);
        let id = NodeId(self.last_node().max(given_out) + 1);
        self.add_node(guard, Member { id, ..member }).await?;
        Ok(id)
    }

    /// Fails unless a voter stays silent for as long as a leader waits for its majority. It watches
    /// instead of looking back, because a new leader has not heard from anybody yet.
    async fn check_silent(&self, voter: &Member) -> Result<(), MembershipError> {
        if voter.id != self.me() {
            self.env().sleep(self.patience()).await;
            self.check_leading()?;
            if !self.heard_within(self.patience()).contains(&voter.id.0) {
                return Ok(());
            }
        }
        Err(MembershipError::Failed(format!(
            "{voter} still answers, so no other node can advertise that peer address"
        )))
    }

    /// Uses the peer address that a member announced, until the configuration changes its address.
    pub fn hear(&self, member: &Member) {
        self.addresses().hear(member);
    }

    /// Records a member's new addresses in the configuration. Idempotent. The peer handshake checks
    /// the id, which proves that it is the same node.
    pub async fn relocate(&self, member: Member) -> Result<(), MembershipError> {
        let guard = self.membership_lock().await;
        self.check_leading()?;
        match self.membership().get_node(&member.id.0) {
            Some(known) if *known == member => Ok(()),
            Some(_) => {
                let nodes = BTreeMap::from([(member.id.0, member)]);
                self.change(guard, ChangeMembers::SetNodes(nodes)).await.map(drop)
            }
            None => Err(MembershipError::Unknown(member.id)),
        }
    }

    async fn add_node(&self, guard: ChangeGuard, member: Member) -> Result<(), MembershipError> {
        let nodes = BTreeMap::from([(member.id.0, member)]);
        self.change(guard, ChangeMembers::AddNodes(nodes)).await.map(drop)
    }

    /// Makes a learner a voter once it has caught up. Idempotent.
    pub async fn promote(&self, node: NodeId) -> Result<(), MembershipError> {
        self.check_leading()?;
        let membership = self.membership();
        if membership.get_node(&node.0).is_none() {
            return Err(MembershipError::Unknown(node));
        }
        // The promotion is not complete in a joint configuration, or before its entry is committed.
        if let [voters] = &membership.get_joint_config()[..]
            && voters.contains(&node.0)
            && self.committed_voters().iter().any(|voter| voter.id == node)
        {
            return Ok(());
        }
        self.wait_caught_up(node).await?;
        let guard = self.membership_lock().await;
        // A removal that was left half done is finished first.
        let membership = self.membership();
        let sets = membership.get_joint_config();
        if sets.last().is_some_and(|next| !next.contains(&node.0))
            && sets.iter().any(|voters| voters.contains(&node.0))
        {
            return Err(MembershipError::InProgress);
        }
        let voter = ChangeMembers::AddVoterIds(BTreeSet::from([node.0]));
        self.change(guard, voter).await.map(drop)
    }

    /// Removes a node, voter or learner. If it is this one, it hands leadership over first.
    /// Idempotent.
    pub async fn remove(&self, node: NodeId) -> Result<(), MembershipError> {
        let guard = self.membership_lock().await;
        self.check_leading()?;
        self.remove_node(guard, node).await.map(drop)
    }

    async fn remove_node(
        &self,
        guard: ChangeGuard,
        node: NodeId,
    ) -> Result<ChangeGuard, MembershipError> {
        let membership = self.membership();
        if membership.get_node(&node.0).is_none() {
            return Ok(guard);
        }
        if !membership.voter_ids().any(|id| id == node.0) {
            let learner = ChangeMembers::RemoveNodes(BTreeSet::from([node.0]));
            return self.change(guard, learner).await;
        }
        self.check_removable(node).await?;
        // The remaining voters alone would commit the removal. Without this check, it would depend on
        // timing whether half of the voters can remove one of the others.
        self.linearize().await.map_err(|_| MembershipError::NotLeader { leader: None })?;
        let voter = ChangeMembers::RemoveVoters(BTreeSet::from([node.0]));
        self.change(guard, voter).await
    }

    /// Fails unless the cluster can go on without this voter.
    pub(crate) async fn check_removable(&self, node: NodeId) -> Result<(), MembershipError> {
        let others: BTreeSet<u64> =
            self.membership().voter_ids().filter(|id| *id != node.0).collect();
        if others.is_empty() {
            return Err(MembershipError::LastVoter(node));
        }
        self.wait_majority(others).await
    }

    /// Hands leadership to `to`, or to the responsive voter with the longest log. Returns the new
    /// leader, which may be another node if elections race. Fails with [`MembershipError::Behind`]
    /// if no other node leads in time, and at once if this node is elected again.
    pub async fn transfer(&self, to: Option<NodeId>) -> Result<NodeId, MembershipError> {
        self.check_leading()?;
        let me = self.me();
        let target = match to {
            Some(node) if node == me => return Ok(me),
            Some(node) => self.membership().voter_ids().map(NodeId).find(|id| *id == node),
            None => self.successor_avoiding(&self.voters_building_keys().await),
        };
        let Some(target) = target else {
            return Err(match to {
                Some(node) => MembershipError::Unknown(node),
                None => MembershipError::LastVoter(me),
            });
        };
        let time_max = TRANSFER_MAX + 2 * self.times().election(0);
        if to.is_some() {
            self.wait_fit_to_lead(target, time_max).await?;
        }
        let _prepared = self.preparation().run(self.env()).await;
        self.check_leading()?;
        let mut leadership = self.leadership();
        let term = leadership.peek().term;
        let started = self.raft().trigger().transfer_leader(target.0).await;
        started.map_err(|error| MembershipError::Failed(error.to_string()))?;
        // A node that is prepared delivers nothing, so it must not wait on in a new tenure.
        let elected = leadership.wait_for(|seen| {
            let leads_again = seen.term > term && seen.tenure.is_some();
            leads_again || seen.leader.as_ref().is_some_and(|leader| leader.id != me)
        });
        tokio::select! { biased;
            seen = elected => {
                let leader = seen.and_then(|seen| seen.leader).map_or(target, |leader| leader.id);
                if leader == me {
                    return Err(MembershipError::Failed(format!(
                        "node {target} has not taken over, and node {me} was elected again; \
                         check that node {target} reaches the other nodes"
                    )));
                }
                Ok(leader)
            }
            () = self.env().sleep(time_max) => {
                Err(MembershipError::Behind { node: target, seconds: time_max.as_secs() })
            }
        }
    }

    /// Waits until `node` has answered once more, and has the log as it is now. A handover ends the
    /// heartbeats for good, so one to a stalled node would leave no leader until an election.
    async fn wait_fit_to_lead(
        &self,
        node: NodeId,
        time_max: Duration,
    ) -> Result<(), MembershipError> {
        let last = self.status().last_log;
        let began = self.env().monotonic();
        loop {
            self.check_leading()?;
            let waited = self.env().monotonic().saturating_sub(began);
            let has_log = |info: &MemberInfo| info.member.id == node && info.matched >= Some(last);
            if self.members().iter().any(has_log) && self.heard_within(waited).contains(&node.0) {
                return Ok(());
            }
            if waited >= time_max {
                return Err(MembershipError::Failed(format!(
                    "node {node} cannot lead now, because it is down, stalled or far behind; {} \
                     shows its state",
                    advice!(status)
                )));
            }
            self.env().sleep(FIT_CHECK_EVERY).await;
        }
    }

    /// The other voter with the longest log, among those that answer if any does.
    pub(super) fn successor(&self) -> Option<NodeId> {
        self.successor_avoiding(&BTreeSet::new())
    }

    /// The same, and one of `avoided` only if no other voter answers.
    fn successor_avoiding(&self, avoided: &BTreeSet<NodeId>) -> Option<NodeId> {
        let lately = self.heard_within(self.patience());
        let others =
            self.members().into_iter().filter(|info| info.voter && info.member.id != self.me());
        let fit = |MemberInfo { member, matched, .. }: &MemberInfo| {
            (lately.contains(&member.id.0), !avoided.contains(&member.id), *matched)
        };
        others.max_by_key(fit).map(|info| info.member.id)
    }

    async fn wait_caught_up(&self, node: NodeId) -> Result<(), MembershipError> {
        let mut metrics = self.raft().metrics();
        let caught_up = async {
            loop {
                {
                    let now = metrics.borrow_and_update();
                    let Some(replication) = &now.replication else {
                        return Err(MembershipError::TenureLost);
                    };
                    let matched = replication.get(&node.0).and_then(|matched| matched.index());
                    let last = now.last_log_index.unwrap_or(0);
                    if matched.is_some_and(|index| index + CAUGHT_UP_ENTRIES >= last) {
                        return Ok(());
                    }
                }
                if metrics.changed().await.is_err() {
                    return Err(MembershipError::TenureLost);
                }
            }
        };
        tokio::select! { biased;
            done = caught_up => done,
            () = self.env().sleep(CATCH_UP_MAX) => {
                Err(MembershipError::Behind { node, seconds: CATCH_UP_MAX.as_secs() })
            }
        }
    }

    /// The members that have answered this leader within the last `time`.
    pub(super) fn heard_within(&self, time: Duration) -> BTreeSet<u64> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let heard = metrics.heartbeat.iter().flatten();
        let lately = heard.filter(|(_, at)| at.is_some_and(|at| at.elapsed() < time));
        lately.map(|(id, _)| *id).collect()
    }

    /// Waits until a majority of `voters` has answered this leader since the call began. A
    /// configuration takes effect when it is proposed, so one without a live majority would never
    /// commit and would block every later entry.
    async fn wait_majority(&self, voters: BTreeSet<u64>) -> Result<(), MembershipError> {
        let mut metrics = self.raft().metrics();
        let began = self.env().monotonic();
        let mut answering = 0;
        let majority = async {
            loop {
                {
                    let now = metrics.borrow_and_update();
                    let Some(heard) = &now.heartbeat else {
                        return Err(MembershipError::TenureLost);
                    };
                    let since = self.env().monotonic().saturating_sub(began);
                    let lately = |id: &u64| {
                        heard.get(id).is_some_and(|at| at.is_some_and(|at| at.elapsed() < since))
                    };
                    let answers = |id: &&u64| **id == self.me().0 || lately(id);
                    answering = voters.iter().filter(answers).count();
                    if answering > voters.len() / 2 {
                        return Ok(());
                    }
                }
                if metrics.changed().await.is_err() {
                    return Err(MembershipError::TenureLost);
                }
            }
        };
        let in_time = tokio::select! { biased;
            done = majority => Some(done),
            () = self.env().sleep(self.patience()) => None,
        };
        let left = voters.len();
        in_time.unwrap_or(Err(MembershipError::NoMajority { left, answering }))
    }

    pub(crate) fn membership(&self) -> RaftMembership {
        self.raft().metrics().borrow_watched().membership_config.membership().clone()
    }

    fn check_leading(&self) -> Result<(), MembershipError> {
        let seen = self.leadership().get();
        match seen.tenure {
            Some(_) => Ok(()),
            None => {
                let leader = seen.leader.filter(|leader| leader.id != self.me());
                Err(MembershipError::NotLeader { leader })
            }
        }
    }

    /// Changes the configuration in a task of its own, so that it completes even if the caller is
    /// cancelled, and holds the guard until then.
    async fn change(
        &self,
        guard: ChangeGuard,
        change: ChangeMembers<u64, Member>,
    ) -> Result<ChangeGuard, MembershipError> {
        let (raft, (tell, told)) = (self.raft().clone(), oneshot::channel());
        self.env().spawn(async move {
            let changed = raft.change_membership(change, false).await;
            let _ = tell.send((changed, guard));
        });
        let (changed, guard) = told.await.map_err(|_| MembershipError::TenureLost)?;
        let changed = changed.map_err(membership_error)?;
        // Wait for the metrics, so that the next call of `members` shows the change.
        let mut metrics = self.raft().metrics();
        let at = Some(changed.log_id);
        while *metrics.borrow_and_update().membership_config.log_id() < at {
            if metrics.changed().await.is_err() {
                break;
            }
        }
        Ok(guard)
    }
}

fn membership_error<E: RaftRuntime>(
    error: RaftError<Types<E>, ClientWriteError<Types<E>>>,
) -> MembershipError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            MembershipError::NotLeader { leader: forward.leader_node }
        }
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => MembershipError::TenureLost,
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
        )) => MembershipError::InProgress,
        other => MembershipError::Failed(other.to_string()),
    }
}
