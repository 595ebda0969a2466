//! Follows openraft's leadership, and begins and ends this node's tenures.
//!
//! Several leaders can share a term, and a leader can lose its quorum and regain it without an
//! election. A leader therefore serves only within a *tenure*: it commits `BeginTenure`, and the
//! index of that entry identifies the tenure. The tenure is published once the entry is applied
//! locally, and withdrawn as soon as leadership or the quorum is lost.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant, ServerState};
use parking_lot::Mutex;

use crate::support::env::WatchSender;
use crate::support::log::{info, warn};
use crate::support::planted::{Bug, planted};
use crate::types::{NodeId, Tenure};

use super::failure_detector::FailureDetector;
use super::participation::LeaderContact;
use super::tenure::NewLeader;
use super::timeouts::Timeouts;
use crate::core::consensus::member::{Leadership, Member};
use crate::core::consensus::peer::addresses::Addresses;
use crate::core::consensus::propose::proposer::Proposer;
use crate::core::consensus::raft::config::{RaftRuntime, RaftVote};
use crate::core::consensus::raft::instance::{Raft, server_changed};
use crate::core::consensus::raft::log_activity::LogActivity;

/// openraft's leadership state at one moment.
#[derive(Clone, PartialEq)]
struct RaftView {
    /// Set while this node leads with a majority behind it.
    leading: Option<RaftVote>,
    leader: Option<Member>,
    term: u64,
    removed: bool,
    joint: bool,
}

/// The vote of the leader that last announced a handover to this node. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Handover(Arc<Mutex<Option<RaftVote>>>);

impl Handover {
    /// Records a handover by the leader of this vote.
    pub fn asked(&self, by: RaftVote) {
        *self.0.lock() = Some(by);
    }

    /// Whether the leader of this vote has announced a handover.
    pub fn is_by(&self, leader: &RaftVote) -> bool {
        self.0.lock().as_ref() == Some(leader)
    }

    /// Whether `vote` was won in the election that the handover started.
    fn led_to(&self, vote: &RaftVote) -> bool {
        let by = *self.0.lock();
        by.is_some_and(|by| by.leader_id.term + 1 == vote.leader_id.term)
    }
}

/// The task that publishes [`Leadership`] and opens and closes the proposer.
pub(crate) struct LeadershipMonitor<E: RaftRuntime> {
    pub me: NodeId,
    pub raft: Raft<E>,
    pub proposer: Proposer,
    pub new_leader: NewLeader<E>,
    pub publisher: WatchSender<Leadership>,
    pub addresses: Addresses,
    pub detector: FailureDetector,
    pub handover: Handover,
    pub contact: LeaderContact,
    pub log_activity: LogActivity,
    pub timeouts: Timeouts,
    pub env: E,
}

impl<E: RaftRuntime> LeadershipMonitor<E> {
    /// Runs until openraft stops.
    pub async fn run(self) {
        let mut metrics = self.raft.server_metrics();
        let mut held: Option<RaftVote> = None;
        let mut beginning = None;
        let mut member = false;
        let mut dead_leader = self.detector.watch();
        let mut joint_until = Duration::ZERO;
        loop {
            let seen = metrics.borrow_and_update().clone();
            let view = self.view(&mut member);
            if view.leading != held {
                if held.is_some() {
                    self.proposer.close(view.leader.clone());
                }
                held = view.leading;
                beginning = held.map(|_| self.new_leader.clone().begin_tenure().boxed());
                self.publish(&view, None);
                if planted(Bug::ServesBeforeTenure) && held.is_some() {
                    let tenure = self.next_tenure();
                    self.proposer.open(tenure);
                    self.publish(&view, Some(tenure));
                }
            } else {
                let tenure = self.publisher.get().tenure.filter(|_| held.is_some());
                self.publish(&view, tenure);
                if held.is_none() {
                    self.proposer.close(view.leader.clone());
                }
            }
            self.finish_joint_change(&view, &mut joint_until);
            let begun = async {
                match &mut beginning {
                    Some(beginning) => beginning.await,
                    None => std::future::pending().await,
                }
            };
            // Without a leader, any contact may end the outage.
            let changed = async {
                if view.leader.is_some() {
                    server_changed(&mut metrics, seen).await
                } else {
                    metrics.changed().await.ok()
                }
            };
            let pause = self.timeouts.current().heartbeat();
            tokio::select! { biased;
                changed = changed => if changed.is_none() { break },
                tenure = begun => {
                    beginning = None;
                    // The majority may have gone while the entry was applied.
                    if self.view(&mut member).leading == held {
                        self.proposer.open(tenure);
                        self.publish(&view, Some(tenure));
                    } else {
                        // If the majority is back at the next check, a new tenure begins.
                        held = None;
                    }
                }
                _ = dead_leader.changed() => {}
                // openraft does not report the loss of a majority, so poll for it.
                () = self.env.sleep(pause) => {}
            }
        }
        self.proposer.stop();
        self.publisher.modify(|seen| {
            seen.leader = None;
            seen.tenure = None;
        });
    }

    /// Reads openraft's current state. `member` records whether this node was ever in a committed
    /// configuration; until then, being absent means "not yet added", not "removed".
    fn view(&self, member: &mut bool) -> RaftView {
        let server = self.raft.server_metrics().borrow_watched().clone();
        let leads = server.state == ServerState::Leader
            && server.vote.committed
            && server.vote.leader_id.node_id == self.me.0;
        let leading = (leads && self.has_majority()).then_some(server.vote);
        let nodes = server.membership_config.membership();
        self.addresses.learn(nodes.nodes().map(|(_, member)| member));
        let known = server.current_leader.filter(|id| match *id == self.me.0 {
            true => leading.is_some(),
            false => self.hears_leader() && !self.detector.is_leader_gone(&server.vote),
        });
        let committed = server.committed_membership_config.membership();
        let here = committed.get_node(&self.me.0).is_some();
        *member |= here;
        RaftView {
            leading,
            leader: known.and_then(|id| nodes.get_node(&id).cloned()),
            term: server.vote.leader_id.term,
            removed: *member && !here,
            joint: nodes.get_joint_config().len() > 1,
        }
    }

    /// Whether the leader was heard from, or voted for, recently. openraft keeps naming a silent
    /// leader until another is elected.
    fn hears_leader(&self) -> bool {
        let now = self.env.monotonic();
        let heard_at = self.contact.latest().map(|(_, at)| at).max(self.log_activity.voted_at(now));
        heard_at.is_some_and(|at| now < at + self.patience())
    }

    fn patience(&self) -> Duration {
        self.timeouts.current().patience()
    }

    /// Whether a majority answered recently. A newly elected leader is assumed to have one.
    fn has_majority(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.membership_config.membership().voter_ids();
        voters.take(2).count() == 1
            || metrics.last_quorum_acked.is_none_or(|acked| acked.elapsed() < self.patience())
    }

    fn publish(&self, view: &RaftView, tenure: Option<Tenure>) {
        match (self.publisher.get().tenure, tenure) {
            (None, Some(_)) => info!(term = view.term, "this node leads"),
            (Some(_), None) => info!(term = view.term, "this node leads no longer"),
            _ => {}
        }
        self.publisher.set(Leadership {
            me: self.me,
            leader: view.leader.clone(),
            term: view.term,
            tenure,
            handed_over: view.leading.is_some_and(|vote| self.handover.led_to(&vote)),
            removed: view.removed,
        });
    }

    /// What the tenure will be if nothing else gets into the log first.
    fn next_tenure(&self) -> Tenure {
        let last = self.raft.metrics().borrow_watched().last_log_index;
        Tenure(last.map_or(0, |index| index + 1))
    }

    /// Completes a joint configuration left behind by a leader of release 0.3.0 or earlier. A
    /// change that is still in progress has until `joint_until` to finish by itself.
    fn finish_joint_change(&self, view: &RaftView, joint_until: &mut Duration) {
        let now = self.env.monotonic();
        let serves = self.publisher.get().tenure.is_some();
        if !serves || !view.joint {
            *joint_until = if serves { now + self.patience() } else { now };
            return;
        }
        if now < *joint_until {
            return;
        }
        *joint_until = now + self.patience();
        let raft = self.raft.clone();
        self.env.spawn(async move {
            let nothing = openraft::ChangeMembers::AddVoterIds(Default::default());
            if let Err(error) = raft.change_membership(nothing, false).await {
                warn!(%error, "an interrupted membership change could not be finished yet");
            }
        });
    }
}
