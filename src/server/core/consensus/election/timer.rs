//! The election timer: a leader's heartbeats, and the campaigns of a node that has no leader.
//!
//! openraft reads its timing once, so its own timers are off and its lease is too long to matter.
//! This task calls heartbeats and elections by [`Times`], which stretch.
//!
//! A campaign begins with a poll (Raft's pre-vote), which changes nothing. A voter refuses while it
//! has a leader, while it saves a vote, and for the time of an election after that
//! ([`ballot`](super::ballot)). So no election interrupts one that is still under way, however
//! slow the disks are.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::VoteRequest;
use tokio::sync::mpsc;

use super::timeouts::{Stretch, Times};
use crate::core::consensus::peer::links::LinkKind;
use crate::core::consensus::peer::rpc::{Request, Response};
use crate::core::consensus::raft::config::{
    RaftLogId, RaftMembership, RaftRuntime, RaftVote, Types,
};
use crate::core::consensus::raft::instance::server_changed;
use crate::core::consensus::replica::Replica;
use crate::support::log::info;

/// The log says that timing is normal again when it has been so for this long.
const NORMAL_AFTER: Duration = Duration::from_secs(10);

/// The result of a poll.
enum Poll {
    Won,
    /// No majority would vote for this node. Holds a vote that makes its term too low, if any.
    Lost(Option<RaftVote>),
}

/// The task that sends heartbeats and campaigns.
pub(crate) struct ElectionTimer<E: RaftRuntime> {
    replica: Replica<E>,
    /// Spreads the timeouts of the voters. Drawn anew for each poll.
    random: u64,
    polled_at: Duration,
    /// The elections that this node has called since it last knew a leader.
    elections: u32,
    /// The stretch that the log has named, and when there last was one.
    logged: Option<(Stretch, Duration)>,
}

impl<E: RaftRuntime> ElectionTimer<E> {
    pub fn new(replica: Replica<E>) -> ElectionTimer<E> {
        let random = replica.env().random();
        let polled_at = replica.env().monotonic();
        ElectionTimer { replica, random, polled_at, elections: 0, logged: None }
    }

    /// Runs until openraft stops.
    pub async fn run(mut self) {
        while self.step().await.is_some() {}
    }

    /// Does what is due, and waits for at most a heartbeat interval. `None` if openraft has stopped.
    async fn step(&mut self) -> Option<()> {
        let mut metrics = self.replica.raft().server_metrics();
        let server = metrics.borrow_and_update().clone();
        let voters = server.membership_config.membership().voter_ids().collect();
        self.replica.timeouts().set_voters(server.id, voters);
        let times = self.replica.times();
        self.log_stretch(&times);
        let mut pause = times.heartbeat();
        if server.state != ServerState::Leader && self.replica.has_lease() {
            self.count_elections(0);
            self.replica.timeouts().follow();
        }
        if server.state == ServerState::Leader {
            self.count_elections(0);
            self.lead(&server).await?;
        } else if let Some(due) = self.campaign_due(&server, &times) {
            pause = pause.min(due.saturating_sub(self.now()));
            if pause.is_zero() {
                self.campaign(server.membership_config.membership()).await?;
                pause = times.heartbeat();
            }
        }
        let wakes_at = self.now() + pause;
        tokio::select! { biased;
            changed = server_changed(&mut metrics, server) => changed,
            () = self.replica.env().sleep(pause) => {
                self.replica.timeouts().woke_late(self.now().saturating_sub(wakes_at));
                Some(())
            }
        }
    }

    async fn lead(&self, server: &RaftServerMetrics<Types<E>>) -> Option<()> {
        let trigger = self.replica.raft().trigger();
        if self.replica.may_send_heartbeats() {
            return trigger.heartbeat().await.ok();
        }
        // A leader that was removed steps down. openraft's own time for that is one of the long ones.
        let membership = &server.committed_membership_config;
        if membership.membership().get_node(&server.id).is_none() {
            trigger.refresh_server_state(Some(server.vote), *membership.log_id()).await.ok()?;
        }
        Some(())
    }

    /// When this node campaigns, unless it hears of a leader or an election. `None` if it has no vote.
    fn campaign_due(
        &self,
        server: &RaftServerMetrics<Types<E>>,
        times: &Times,
    ) -> Option<Duration> {
        let voters: Vec<u64> = server.membership_config.membership().voter_ids().collect();
        // A voter whose removal is not committed may have the only log that can win.
        let committed = server.committed_membership_config.membership().voter_ids();
        voters.iter().copied().chain(committed).find(|id| *id == server.id)?;
        let voted_at = self.replica.voted_at();
        if voters == [server.id] && server.state == ServerState::Follower && voted_at.is_none() {
            return Some(Duration::ZERO);
        }
        // After a handover, the former leader's last request is when the election began.
        let heard_at = self.replica.contact().latest().map(|(_, at)| at);
        let began = [voted_at, heard_at].into_iter().flatten().fold(self.polled_at, Duration::max);
        let election_ends = began + times.election(self.random);
        let silence_ends =
            self.replica.lease_renewed_at().map(|at| at + times.silence(self.random));
        let due = match silence_ends {
            // A leader is known, so the election that this node voted in is over.
            Some(silence_ends) if self.polled_at < silence_ends => silence_ends,
            _ => election_ends,
        };
        // A stalled leader has the longest log, and would win the election that is to replace it.
        let gave_way_at = self.replica.stall_state().gave_way_at();
        Some(gave_way_at.map_or(due, |at| due.max(at + times.replication_stall())))
    }

    /// Polls the voters, and calls an election if a majority would vote for this node.
    async fn campaign(&mut self, membership: &RaftMembership) -> Option<()> {
        let raft = self.replica.raft().clone();
        let position =
            || raft.with_raft_state(|state| (*state.vote_ref(), state.log_ids.last().copied()));
        let activity = |replica: &Replica<E>| (replica.lease_renewed_at(), replica.voted_at());
        let before = activity(&self.replica);
        let (vote, last) = position().await.ok()?;
        self.random = self.replica.env().random();
        self.polled_at = self.now();
        let proposed = RaftVote::new(vote.leader_id.term.saturating_add(1), self.replica.me().0);
        let poll = self.poll(membership, proposed, last).await;
        if position().await.ok()?.0 != vote || activity(&self.replica) != before {
            return Some(());
        }
        match poll {
            Poll::Won => {
                self.count_elections(self.elections.saturating_add(1));
                raft.trigger().elect(false).await.ok()
            }
            // Without that term, this node could never win although it may have the longest log.
            Poll::Lost(Some(higher)) => {
                let vote = RaftVote { committed: false, ..higher };
                self.replica.vote_past_lease(VoteRequest::new(vote, last)).await.ok().map(drop)
            }
            Poll::Lost(None) => Some(()),
        }
    }

    async fn poll(
        &self,
        membership: &RaftMembership,
        proposed: RaftVote,
        last: Option<RaftLogId>,
    ) -> Poll {
        let request = Request::Vote { pre: true, vote: proposed, last, leadership_transfer: false };
        let mut answers = self.ask_voters(membership, &request);
        let mut granted = BTreeSet::from([self.replica.me().0]);
        let mut highest_refusal = None;
        let mut round = std::pin::pin!(self.replica.env().sleep(self.replica.times().election(0)));
        while !is_majority(membership, &granted) {
            let answer = tokio::select! { biased;
                answer = answers.recv() => answer,
                // A voter that has refused may agree by now, so a silent one is not waited for.
                () = &mut round, if highest_refusal.is_some() => None,
            };
            match answer {
                Some((id, _, true)) => drop(granted.insert(id)),
                Some((_, vote, false)) if highest_refusal < Some(vote) => {
                    highest_refusal = Some(vote)
                }
                Some(_) => {}
                None => return Poll::Lost(highest_refusal.filter(|vote| *vote > proposed)),
            }
        }
        Poll::Won
    }

    /// Returns each voter's id, its vote, and whether it grants the request. The requests outlive the
    /// receiver, because their time limit is what ends a dead connection.
    fn ask_voters(
        &self,
        membership: &RaftMembership,
        request: &Request,
    ) -> mpsc::UnboundedReceiver<(u64, RaftVote, bool)> {
        let (tell, answers) = mpsc::unbounded_channel();
        let others = membership.voter_ids().filter(|id| *id != self.replica.me().0);
        for member in others.filter_map(|id| membership.get_node(&id)) {
            let id = member.id.0;
            let tell = tell.clone();
            let link = self.replica.links().get(member, LinkKind::Heartbeat);
            link.tell(&Request::Candidate {
                node: self.replica.me().0,
                keys: self.replica.key_entries(),
            });
            let asked = link.ping(request);
            self.replica.env().spawn(async move {
                if let Ok((Response::Voted { vote, granted, .. }, _)) = asked.await {
                    let _ = tell.send((id, vote, granted));
                }
            });
        }
        answers
    }

    fn count_elections(&mut self, elections: u32) {
        if std::mem::replace(&mut self.elections, elections) != elections {
            self.replica.timeouts().set_failed_elections(elections.saturating_sub(1));
        }
    }

    /// Logs a stretch when it begins or doubles, and its end.
    fn log_stretch(&mut self, times: &Times) {
        let now = self.now();
        self.logged = match (times.stretch, self.logged) {
            (Some(stretch), Some((logged, _))) if stretch.factor < 2.0 * logged.factor => {
                Some((logged, now))
            }
            (Some(stretch), _) => {
                info!(cause = stretch.cause.name(), "{stretch}");
                Some((stretch, now))
            }
            (None, Some((_, until))) if now >= until + NORMAL_AFTER => {
                info!("timing is no longer stretched");
                None
            }
            (None, logged) => logged,
        };
    }

    fn now(&self) -> Duration {
        self.replica.env().monotonic()
    }
}

/// Whether `nodes` are a majority of each set of voters. A joint configuration has two sets.
pub(super) fn is_majority(membership: &RaftMembership, nodes: &BTreeSet<u64>) -> bool {
    let sets = membership.get_joint_config();
    sets.iter().all(|voters| voters.intersection(nodes).count() > voters.len() / 2)
}
