//! Fast failure detection: replaces a dead leader without waiting for the election timeout.
//!
//! ```text
//! a connection from the leader ends ─► dial it back ─► alive: a false alarm, nothing happens
//!                                          │
//!                            connection refused, or a new incarnation: evidence
//!                                          │
//!            ask the other voters ─► a majority has evidence, too ─► elect, past the lease
//! ```
//!
//! An election that bypasses the leader's lease would depose a live leader. It therefore needs a
//! majority of voters, each of which has found out by itself that the leader's process is gone. The
//! one with the longest log stands first, which avoids split votes. A voter that has just started may
//! have had no connection from the leader, so it dials when it is asked. A vanished host, a paused
//! process or a cut link leaves no such evidence and is detected by the normal timeouts. The fast
//! path is tried once for each leader; if its election fails, the timeouts take over too.
//!
//! A member's address must lead straight to its process: a proxy that refuses connections on behalf
//! of a live node makes that node look dead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::support::env::{Watch, WatchSender, watch};
use crate::support::log::{debug, info};
use crate::support::planted::{Bug, planted};
use crate::transport::Net;
use crate::types::NodeId;

use crate::core::consensus::member::Member;
use crate::core::consensus::peer::dial::{ASK_ROUND_TRIPS, Dialer};
use crate::core::consensus::peer::link::Link;
use crate::core::consensus::peer::links::{LinkKind, Links};
use crate::core::consensus::peer::rpc::{CandidateRank, Request, Response, VoterReport};
use crate::core::consensus::raft::config::{RaftRuntime, RaftVote};
use crate::core::consensus::raft::instance::Raft;

/// Capacity of the queue of disconnects. Only a leader's connections are reported, so whatever a
/// full queue drops is a duplicate.
const DISCONNECTS_MAX: usize = 64;
/// A leader that does not answer within this time is assumed to be alive.
const DIAL_MAX: Duration = Duration::from_millis(500);
/// Pause before redialling after a reset. A reset proves nothing: both a dying listener and an
/// overloaded one send it.
const REDIAL_PAUSE: Duration = Duration::from_millis(5);
/// Longest wait for a voter's report, besides [`ASK_ROUND_TRIPS`].
const ASK_MAX: Duration = Duration::from_millis(200);
/// Pause between polls of the voters, which may still be probing the leader.
const ASK_PAUSE: Duration = Duration::from_millis(5);
/// After this many waits for a report, the fast path leaves the election to the timeouts.
const CAMPAIGN_ASKS: u32 = 3;

/// A reason to dial a leader: its connection has ended, or another voter has found it gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaderDisconnect {
    /// The vote under which the leader sent its entries.
    pub vote: RaftVote,
    /// The leader's incarnation, if a connection has told it. After a restart it no longer leads
    /// under this vote.
    pub incarnation: Option<u64>,
}

/// Records which leader this node has found dead. Clones share the state.
#[derive(Clone)]
pub(crate) struct FailureDetector {
    /// The vote of the leader whose process is gone.
    dead_leader: Arc<WatchSender<Option<RaftVote>>>,
    seen: Watch<Option<RaftVote>>,
    /// The vote that another voter has asked about last.
    asked_about: Arc<Mutex<Option<RaftVote>>>,
    disconnects: mpsc::Sender<LeaderDisconnect>,
}

impl FailureDetector {
    /// Creates a detector, and the queue of disconnects to pass to [`DetectorTask::run`].
    pub fn new() -> (FailureDetector, mpsc::Receiver<LeaderDisconnect>) {
        let (dead_leader, seen) = watch(None);
        let (disconnects, heard) = mpsc::channel(DISCONNECTS_MAX);
        let (dead_leader, asked_about) = (Arc::new(dead_leader), Arc::default());
        (FailureDetector { dead_leader, seen, asked_about, disconnects }, heard)
    }

    /// Reports that a connection from a leader has ended, for any reason.
    pub fn lost(&self, leader: LeaderDisconnect) {
        if planted(Bug::DeathUnnoticed) {
            return;
        }
        let _ = self.disconnects.try_send(leader);
    }

    /// Reports that another voter has found the leader of `vote` gone. Its repeated inquiries cause
    /// one dial.
    pub fn suspect(&self, vote: RaftVote) {
        if self.asked_about.lock().replace(vote) != Some(vote) {
            self.lost(LeaderDisconnect { vote, incarnation: None });
        }
    }

    /// Stops treating the leader of `vote` as dead: it was heard again, or replacing it took too
    /// long.
    pub fn withdraw(&self, vote: &RaftVote) {
        if self.is_leader_gone(vote) {
            self.dead_leader.modify(|dead_leader| {
                *dead_leader = dead_leader.filter(|dead_leader| dead_leader != vote)
            });
        }
    }

    /// Whether the leader of this vote is known to be gone.
    pub fn is_leader_gone(&self, vote: &RaftVote) -> bool {
        self.seen.peek().as_ref() == Some(vote)
    }

    /// Watches the vote of the leader that is known to be gone.
    pub fn watch(&self) -> Watch<Option<RaftVote>> {
        self.seen.clone()
    }
}

/// This node's answer to an inquiry about `vote`. It follows the leader of `following` and has the
/// rank `mine`; the caller has the rank `theirs`.
pub(crate) fn voter_report(
    detector: &FailureDetector,
    (following, mine): (&RaftVote, &CandidateRank),
    (vote, theirs): (&RaftVote, &CandidateRank),
) -> VoterReport {
    match following <= vote && detector.is_leader_gone(vote) {
        true if mine <= theirs => VoterReport::Agrees,
        // Only a follower of the dead leader can stand at once.
        true if following == vote => VoterReport::Outranks,
        _ => VoterReport::Unaware,
    }
}

/// The result of polling the voters.
#[derive(Debug, PartialEq, Eq)]
enum ProbeOutcome {
    /// No majority has found the leader gone.
    NoMajority,
    /// A majority has, but another voter should stand first.
    Outranked,
    Elect,
}

/// Counts the reports. Each voter set needs a majority; a joint configuration has two sets. A voter
/// that outranks this node counts towards the majority. A learner cannot be elected.
fn count(voters: &[BTreeSet<u64>], me: u64, reports: &BTreeMap<u64, VoterReport>) -> ProbeOutcome {
    let aware = |id: &u64| match reports.get(id) {
        Some(report) => *report != VoterReport::Unaware,
        None => *id == me,
    };
    let majority = |set: &BTreeSet<u64>| set.iter().filter(|id| aware(id)).count() > set.len() / 2;
    let eligible = voters.iter().any(|set| set.contains(&me));
    match reports.values().any(|report| *report == VoterReport::Outranks) {
        _ if !eligible || !voters.iter().all(majority) => ProbeOutcome::NoMajority,
        true => ProbeOutcome::Outranked,
        false => ProbeOutcome::Elect,
    }
}

/// The task that investigates disconnects, one at a time.
pub(crate) struct DetectorTask<N, E: RaftRuntime> {
    me: NodeId,
    raft: Raft<E>,
    detector: FailureDetector,
    dialer: Dialer<N>,
    links: Links<E>,
    env: E,
}

impl<N: Net, E: RaftRuntime> DetectorTask<N, E> {
    pub fn new(
        raft: Raft<E>,
        detector: FailureDetector,
        dialer: Dialer<N>,
        links: Links<E>,
        env: E,
    ) -> DetectorTask<N, E> {
        DetectorTask { me: dialer.identity.node, raft, detector, dialer, links, env }
    }

    /// Runs until openraft stops or every [`FailureDetector`] is dropped.
    pub async fn run(self, mut disconnects: mpsc::Receiver<LeaderDisconnect>) {
        while let Some(lost) = disconnects.recv().await {
            if self.investigate(lost).await.is_none() {
                return;
            }
        }
    }

    /// Probes the leader and tries to replace it if it is gone. `None` if openraft has stopped.
    async fn investigate(&self, lost: LeaderDisconnect) -> Option<()> {
        let (following, _) = self.vote_and_rank().await?;
        let is_current = following <= lost.vote;
        if !is_current || self.detector.is_leader_gone(&lost.vote) {
            return Some(());
        }
        let Some(leader) = self.leader_of(&lost.vote) else { return Some(()) };
        let dialled_at = self.env.monotonic();
        if !self.is_gone(&leader, lost.incarnation).await {
            debug!(%leader, "a connection from the leader ended, but it may be alive");
            return Some(());
        }
        info!(%leader, "the leader's process is gone");
        self.detector.dead_leader.set(Some(lost.vote));
        // The refusal took one round trip.
        let round_trip = self.env.monotonic().saturating_sub(dialled_at);
        let ask_max = ASK_MAX + ASK_ROUND_TRIPS * round_trip;
        if following == lost.vote {
            self.replace(lost.vote, ask_max).await?;
        } else {
            self.await_election(following, ask_max).await?;
        }
        // From here on timeouts decide.
        self.detector.withdraw(&lost.vote);
        Some(())
    }

    /// Dials the leader. It is gone if the connection is refused or a new incarnation answers.
    async fn is_gone(&self, leader: &Member, incarnation: Option<u64>) -> bool {
        if planted(Bug::AlarmTrusted) {
            return true;
        }
        let until = self.env.monotonic() + self.dialer.timeouts.current().scale(DIAL_MAX);
        loop {
            let rest = until.saturating_sub(self.env.monotonic());
            match self.dialer.dial(leader, &self.env, rest).await {
                Ok((welcome, ..)) => {
                    return incarnation.is_some_and(|was| was != welcome.incarnation);
                }
                Err(error) if error.is_refused() => return true,
                Err(error) if error.is_cut() && self.env.monotonic() < until => {
                    self.env.sleep(REDIAL_PAUSE).await;
                }
                Err(_) => return false,
            }
        }
    }

    /// Polls the voters and calls an election when this node may stand. Ends when the vote changes,
    /// the leader is heard again, or its time is over.
    async fn replace(&self, vote: RaftVote, ask_max: Duration) -> Option<()> {
        let until = self.env.monotonic() + CAMPAIGN_ASKS * ask_max;
        let mut links = self.links_to_voters(&vote);
        while self.env.monotonic() < until {
            let (following, standing) = self.vote_and_rank().await?;
            if following != vote || !self.detector.is_leader_gone(&vote) {
                break;
            }
            let outcome = self.poll_voters(&mut links, vote, standing, ask_max).await;
            // The leader may have been heard during the poll.
            if outcome == ProbeOutcome::Elect && self.detector.is_leader_gone(&vote) {
                info!(%vote, "a majority found the leader gone: calling an election");
                let request = TransferLeaderRequest::new(vote, self.me.0, None);
                // It waits until the vote for the lost leader is synced.
                let election = self.dialer.timeouts.current().election(0);
                tokio::select! { biased;
                    called = self.raft.handle_transfer_leader(request) => if let Ok(Err(refused)) = called {
                        info!(%refused, "no election can be called now");
                    },
                    () = self.env.sleep(election) => {}
                }
            }
            self.pause().await?;
        }
        Some(())
    }

    /// Waits while the others replace a leader that this node has never followed. Ends when its vote
    /// changes, or its time is over.
    async fn await_election(&self, following: RaftVote, ask_max: Duration) -> Option<()> {
        let until = self.env.monotonic() + CAMPAIGN_ASKS * ask_max;
        while self.env.monotonic() < until && self.vote_and_rank().await?.0 == following {
            self.pause().await?;
        }
        Some(())
    }

    /// Waits for [`ASK_PAUSE`], or until openraft's state changes. The vote in its metrics is no
    /// reason to return early: it lags behind until the new vote is synced.
    async fn pause(&self) -> Option<()> {
        let mut metrics = self.raft.server_metrics();
        drop(metrics.borrow_and_update());
        tokio::select! { biased;
            changed = metrics.changed() => changed.ok(),
            () = self.env.sleep(ASK_PAUSE) => Some(()),
        }
    }

    /// Asks the other voters for their reports. A voter that does not answer is not asked again.
    async fn poll_voters(
        &self,
        links: &mut BTreeMap<u64, Link<E>>,
        vote: RaftVote,
        standing: CandidateRank,
        ask_max: Duration,
    ) -> ProbeOutcome {
        let request = Request::Inquiry { vote, standing };
        let ask = async |(id, link): (&u64, &Link<E>)| match link
            .call(&request, Vec::new(), ask_max)
            .await
        {
            Ok((Response::Found(report), _)) => Some((*id, report)),
            _ => None,
        };
        let answers = join_all(links.iter().map(ask)).await;
        let reports: BTreeMap<_, _> = answers.into_iter().flatten().collect();
        links.retain(|id, _| reports.contains_key(id));
        let server = self.raft.server_metrics().borrow_watched().clone();
        count(server.membership_config.membership().get_joint_config(), self.me.0, &reports)
    }

    /// Opens new connections, because an idle one may have died unnoticed. The votes use them next.
    fn links_to_voters(&self, vote: &RaftVote) -> BTreeMap<u64, Link<E>> {
        let server = self.raft.server_metrics().borrow_watched().clone();
        let membership = server.membership_config.membership();
        let others =
            membership.voter_ids().filter(|id| *id != self.me.0 && *id != vote.leader_id.node_id);
        let link = |member: &Member| self.links.renew(member, LinkKind::Heartbeat);
        others.filter_map(|id| Some((id, link(membership.get_node(&id)?)))).collect()
    }

    fn leader_of(&self, vote: &RaftVote) -> Option<Member> {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        server.membership_config.membership().get_node(&vote.leader_id.node_id).cloned()
    }

    async fn vote_and_rank(&self) -> Option<(RaftVote, CandidateRank)> {
        vote_and_rank(&self.raft, self.me).await
    }
}

/// The node's current vote and its rank as a candidate. `None` if openraft has stopped.
pub(crate) async fn vote_and_rank<E: RaftRuntime>(
    raft: &Raft<E>,
    me: NodeId,
) -> Option<(RaftVote, CandidateRank)> {
    let state = raft.with_raft_state(|state| (*state.vote_ref(), state.log_ids.last().copied()));
    let (vote, last) = state.await.ok()?;
    Some((vote, CandidateRank::new(me, last)))
}

#[cfg(test)]
mod tests {
    use crate::types::EntryId;

    use super::*;
    use crate::core::consensus::raft::entry::{log_id, vote};

    fn standing(node: u64, last: Option<u64>) -> CandidateRank {
        let id = |index| log_id(EntryId { term: 1, node: NodeId(1), index });
        CandidateRank::new(NodeId(node), last.map(id))
    }

    #[test]
    fn a_word_is_given_only_on_evidence_of_ones_own_and_to_no_worse_a_leader() {
        let (detector, _alarms) = FailureDetector::new();
        let (first, second) = (vote(1, NodeId(1), true), vote(2, NodeId(1), true));
        let mine = standing(2, Some(5));
        let say = |following, asked, theirs| {
            voter_report(&detector, (following, &mine), (asked, &theirs))
        };
        assert_eq!(say(&first, &first, standing(3, Some(9))), VoterReport::Unaware);
        detector.dead_leader.set(Some(first));
        assert_eq!(say(&first, &first, standing(3, Some(9))), VoterReport::Agrees);
        assert_eq!(say(&first, &first, standing(3, Some(5))), VoterReport::Agrees);
        assert_eq!(say(&first, &first, standing(1, Some(5))), VoterReport::Outranks);
        assert_eq!(say(&first, &first, standing(3, None)), VoterReport::Outranks);
        assert_eq!(say(&second, &first, standing(3, Some(9))), VoterReport::Unaware);
        assert_eq!(say(&second, &second, standing(3, Some(9))), VoterReport::Unaware);
        let earlier = vote(0, NodeId(2), true);
        assert_eq!(say(&earlier, &first, standing(3, Some(9))), VoterReport::Agrees);
        assert_eq!(say(&earlier, &first, standing(3, None)), VoterReport::Unaware);
        detector.withdraw(&second);
        assert!(detector.is_leader_gone(&first));
        detector.withdraw(&first);
        assert_eq!(say(&first, &first, standing(3, Some(9))), VoterReport::Unaware);
    }

    #[test]
    fn an_election_takes_a_majority_of_every_set_of_voters() {
        use VoterReport::{Agrees, Outranks, Unaware};
        let set = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<_>>();
        let said = |all: &[(u64, VoterReport)]| all.iter().copied().collect::<BTreeMap<_, _>>();
        let three = [set(&[1, 2, 3])];
        assert_eq!(count(&three, 2, &said(&[])), ProbeOutcome::NoMajority);
        assert_eq!(count(&three, 2, &said(&[(3, Unaware)])), ProbeOutcome::NoMajority);
        assert_eq!(count(&three, 2, &said(&[(3, Agrees)])), ProbeOutcome::Elect);
        assert_eq!(count(&three, 2, &said(&[(3, Outranks)])), ProbeOutcome::Outranked);
        // Who is no voter has no voice, and is not elected.
        assert_eq!(count(&three, 2, &said(&[(9, Agrees)])), ProbeOutcome::NoMajority);
        assert_eq!(count(&three, 9, &said(&[(2, Agrees), (3, Agrees)])), ProbeOutcome::NoMajority);
        let joint = [set(&[1, 2, 3]), set(&[3, 4, 5])];
        assert_eq!(count(&joint, 2, &said(&[(3, Agrees)])), ProbeOutcome::NoMajority);
        assert_eq!(count(&joint, 2, &said(&[(3, Agrees), (4, Agrees)])), ProbeOutcome::Elect);
        let two = [set(&[1, 2])];
        assert_eq!(count(&two, 2, &said(&[])), ProbeOutcome::NoMajority);
    }
}
