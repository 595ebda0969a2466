//! Begins a new leader's tenure. [`TenureStart`] decides on the steps, and this carries them out.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::oneshot;

use super::timeouts::Timeouts;
use crate::core::clock::tenure_start::{Event, Step, TenureStart};
use crate::core::consensus::level::tenure_commands;
use crate::core::consensus::peer::links::{LinkKind, Links};
use crate::core::consensus::peer::rpc::{Request, Response};
use crate::core::consensus::propose::clock::LogClock;
use crate::core::consensus::propose::proposer::{EntryOutcome, EntryWriter};
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::raft::instance::{Raft, RaftWriter};
use crate::core::consensus::shared_state::SharedState;
use crate::core::machine::{Batch, Reply};
use crate::types::{NodeId, Tenure, Timestamp};

/// Pause before a leader tries again to begin its tenure.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Longest wait for a voter's time, beyond a round trip.
const ASK_MAX: Duration = Duration::from_millis(300);

/// What a new leader needs to begin its tenure.
#[derive(Clone)]
pub(crate) struct NewLeader<E: RaftRuntime> {
    pub me: NodeId,
    pub raft: Raft<E>,
    pub links: Links<E>,
    pub timeouts: Timeouts,
    pub clock: LogClock<E>,
    pub(in crate::core::consensus) shared: Arc<SharedState>,
    /// The newest protocol version that all founders of a new cluster speak.
    pub founders_version: u16,
    pub env: E,
}

impl<E: RaftRuntime> NewLeader<E> {
    /// Sets the clock, and proposes `BeginTenure` until it is applied. The future is dropped when
    /// leadership is lost.
    pub async fn begin_tenure(self) -> Tenure {
        let mut start = TenureStart::default();
        let mut event = Event::Ready;
        loop {
            event = match self.clock.report(&mut start, event) {
                Step::AwaitLog => self.await_log().await,
                Step::AskVoters => self.ask_voters(&mut start).await,
                Step::Pause => {
                    self.env.sleep(RETRY_PAUSE).await;
                    Event::Ready
                }
                Step::Propose(stamp) => match self.propose(stamp).await {
                    Some(tenure) => Event::TenureBegun(tenure),
                    None => self.await_majority().await,
                },
                Step::Serve(tenure) => return tenure,
            };
        }
    }

    async fn await_log(&self) -> Event {
        let mut metrics = self.raft.metrics();
        loop {
            let is_applied = {
                let seen = metrics.borrow_and_update();
                seen.last_applied.map(|id| id.index) >= seen.last_log_index
            };
            if is_applied || metrics.changed().await.is_err() {
                return Event::LogApplied;
            }
        }
    }

    /// Reports each answer as it arrives.
    async fn ask_voters(&self, start: &mut TenureStart) -> Event {
        let server = self.raft.server_metrics().borrow_watched().clone();
        let membership = server.membership_config.membership();
        let times = self.timeouts.current();
        let ttl = times.scale(ASK_MAX) + times.round_trip;
        let mut calls = FuturesUnordered::new();
        let others = membership.voter_ids().filter(|id| *id != server.id);
        for member in others.filter_map(|id| membership.get_node(&id)) {
            let link = self.links.get(member, LinkKind::Heartbeat);
            calls.push(async move { link.call(&Request::Time, Vec::new(), ttl).await });
        }
        while let Some(answer) = calls.next().await {
            if let Ok((Response::Time(time), _)) = answer {
                self.clock.report(start, Event::Answer(time));
            }
        }
        Event::AnswersEnded { voters: membership.voter_ids().count() }
    }

    /// Whether the log has no tenure yet, so that this one is the first of a new cluster.
    async fn is_first(&self) -> bool {
        let has_none = || self.shared.read().tenure() == Tenure(0);
        if has_none() {
            self.await_log().await;
        }
        has_none()
    }

    async fn propose(&self, stamp: Timestamp) -> Option<Tenure> {
        let founders = self.is_first().await.then_some(self.founders_version);
        let batch =
            Batch { tenure: Tenure(0), stamp, commands: tenure_commands(self.me, founders) };
        let (tell, told) = oneshot::channel();
        let writer = RaftWriter(self.raft.clone(), self.timeouts.clone());
        writer.write(batch.encode(), move |outcome| drop(tell.send(outcome))).await;
        let Ok(EntryOutcome::Applied(replies)) = told.await else { return None };
        let Reply::TenureBegun { tenure } = replies.first()? else { return None };
        Some(*tenure)
    }

    /// Pauses after a failed proposal. openraft takes no entry until a majority has answered this
    /// leader, so the first such answer ends the pause.
    async fn await_majority(&self) -> Event {
        let mut metrics = self.raft.metrics();
        let first_answer = async {
            let before = metrics.borrow_and_update().last_quorum_acked.is_some();
            while !before && metrics.changed().await.is_ok() {
                if metrics.borrow_and_update().last_quorum_acked.is_some() {
                    return;
                }
            }
            std::future::pending().await
        };
        tokio::select! { biased; () = first_answer => {}, () = self.env.sleep(RETRY_PAUSE) => {} }
        Event::Ready
    }
}
