//! Polls and records the status of the cluster and of each node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aqueduct::transport::Net;
use aqueduct::unstable::env::Runtime;

use super::actor::{Actor, LoadPhase};
use crate::history::{ClusterView, Outcome, Recorder, What};

/// Observes nodes: through the admin service for real nodes, directly in the simulation. Every call
/// completes in bounded time.
pub trait Probe: Send + Sync + 'static {
    /// The nodes to poll: those that are running or should be.
    fn nodes(&self) -> Vec<u64>;

    /// A linearizable status, asked through this node.
    fn status(&self, via: u64) -> impl Future<Output = Outcome<ClusterView>> + Send;

    /// What the node shows of itself: [`What::Node`] or [`What::NodeDown`], and [`What::Usage`] if
    /// that is known.
    fn look(&self, node: u64) -> impl Future<Output = Vec<What>> + Send;
}

/// Requests a linearizable status through a node, and records the request and its outcome.
pub async fn ask(
    probe: &impl Probe,
    recorder: &dyn Recorder,
    by: &str,
    asks: &AtomicU64,
    via: u64,
) -> Option<ClusterView> {
    let ask = asks.fetch_add(1, Ordering::Relaxed) + 1;
    recorder.record(by, What::AskStatus { ask, via });
    let outcome = probe.status(via).await;
    let view = match &outcome {
        Outcome::Ok(view) => Some(view.clone()),
        _ => None,
    };
    recorder.record(by, What::Status { ask, outcome });
    view
}

/// Polls for linearizable statuses, through each node in turn.
pub struct StatusPoller<N, E, Y> {
    pub actor: Actor<N, E>,
    pub probe: Arc<Y>,
    pub asks: Arc<AtomicU64>,
    pub every: Duration,
}

impl<N: Net, E: Runtime, Y: Probe> StatusPoller<N, E, Y> {
    /// Polls until the load stops.
    pub async fn run(self) {
        let recorder = self.actor.world.recorder.clone();
        for turn in 0.. {
            if !self.actor.pause(self.every, LoadPhase::Stop).await {
                return;
            }
            let nodes = self.probe.nodes();
            let Some(&via) = nodes.get(turn % nodes.len().max(1)) else { continue };
            ask(&*self.probe, &*recorder, &self.actor.by, &self.asks, via).await;
        }
    }
}

/// Polls one node.
pub struct NodePoller<N, E, Y> {
    pub actor: Actor<N, E>,
    pub probe: Arc<Y>,
    pub every: Duration,
    pub node: u64,
}

impl<N: Net, E: Runtime, Y: Probe> NodePoller<N, E, Y> {
    /// Polls until the load stops.
    pub async fn run(self) {
        while self.actor.pause(self.every, LoadPhase::Stop).await {
            if !self.probe.nodes().contains(&self.node) {
                continue;
            }
            for what in self.probe.look(self.node).await {
                self.actor.record(what);
            }
        }
    }
}
