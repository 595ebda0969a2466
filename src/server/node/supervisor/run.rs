//! One run of a node after its ports are bound: as a member of its cluster, or in quarantine.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use crate::core::storage::{Identity, Opened, Released, Storage};
use crate::node::context::{NodeContext, RunOutcome};
use crate::node::error::NodeError;
use crate::node::formation::{Admission, find_cluster};
use crate::node::health::Health;
use crate::node::mark::{self, Mark};
use crate::node::ready::Announcement;
use crate::node::serving::RunningNode;
use crate::node::sockets::Sockets;
use crate::node::{http, names, quarantine};
use crate::support::log::warn;
use crate::transport::Listener;
use crate::types::NodeId;
use crate::types::unstable::NodeTrouble;

/// How long the last run waits for its remaining tasks to release the data directory.
const RELEASE_MAX: Duration = Duration::from_secs(10);

/// The ports of a run. The HTTP port answers health checks from the start.
pub struct Run {
    listeners: Sockets,
    http_addr: String,
    http_shutdown: http::Shutdown,
    health: Health,
    /// Dropping the set aborts its tasks on every return path.
    background: JoinSet<()>,
}

impl Run {
    pub async fn bind(context: &mut NodeContext) -> Result<Run, NodeError> {
        let (listeners, http) = context.bind().await?;
        let http_addr = Listener::local_addr(&http);
        let health = Health::starting(context.ports.clone());
        health.set_http_addr(http.local_addr().ok());
        let mut background = JoinSet::new();
        let http_shutdown = http::Shutdown::default();
        let source = Arc::new(health.clone());
        background.spawn(http::serve(http, context.ports.clone(), source, http_shutdown.clone()));
        Ok(Run { listeners, http_addr, http_shutdown, health, background })
    }

    /// Founds or joins a cluster for an empty data directory. `None` asks for a restart.
    pub async fn find_cluster(
        &self,
        context: &NodeContext,
    ) -> Result<Option<Admission>, NodeError> {
        let unassigned = self.listeners.member(&context.settings, NodeId(0));
        find_cluster(context, &unassigned, &self.listeners, &self.health).await
    }

    /// Refuses all requests, because the data directory has a mark.
    pub async fn serve_as_marked(
        self,
        context: &NodeContext,
        marked: (Mark, String),
        announce: &impl Fn(Announcement),
    ) -> Result<RunOutcome, NodeError> {
        self.report_quarantine(&marked.1);
        mark::serve(context, marked, self.listeners, self.http_addr, announce).await
    }

    /// Serves from an open data directory, and then releases it.
    pub async fn serve(
        self,
        context: &NodeContext,
        opened: Opened,
        seed_peers: Vec<String>,
        announce: &impl Fn(Announcement),
    ) -> Result<RunOutcome, NodeError> {
        match opened {
            Opened::Healthy(storage) => {
                let released = storage.released.clone();
                let ended = self.serve_as_member(context, storage, seed_peers, announce).await;
                wait_for_release(context, released, ended.as_ref().err()).await;
                ended
            }
            Opened::Quarantined { reason, identity, lock } => {
                let ended = self.serve_as_damaged(context, &reason, identity, announce).await;
                drop(lock);
                ended
            }
        }
    }

    async fn serve_as_damaged(
        mut self,
        context: &NodeContext,
        reason: &str,
        identity: Option<Identity>,
        announce: &impl Fn(Announcement),
    ) -> Result<RunOutcome, NodeError> {
        self.report_quarantine(reason);
        let identity = identity.map(|stored| context.presented(stored));
        let ended =
            quarantine::serve(context, reason, identity, self.listeners, &self.http_addr, announce);
        let ended = match (ended.await?, identity) {
            (quarantine::End::Copy(evidence), _) => Mark::Copy.store(context, &evidence).await?,
            (quarantine::End::Removed(members), Some(identity)) => {
                quarantine::clear_data_dir(context, identity.node, members, announce).await?;
                RunOutcome::Restart
            }
            _ => RunOutcome::Stopped,
        };
        self.background.shutdown().await;
        Ok(ended)
    }

    async fn serve_as_member(
        self,
        context: &NodeContext,
        storage: Storage,
        seed_peers: Vec<String>,
        announce: &impl Fn(Announcement),
    ) -> Result<RunOutcome, NodeError> {
        let Run { listeners, http_addr, http_shutdown, health, mut background } = self;
        let member = listeners.member(&context.settings, storage.identity.node);
        let ended = async {
            let node = RunningNode::start(context, storage, member, seed_peers, health).await?;
            if let Some(ended) = node.rule_out_copy(context, &listeners).await.transpose() {
                node.replica().shutdown().await;
                return ended;
            }
            spawn_components(&node, context, &mut background);
            let assembly = node.run_assembly(context);
            tokio::join!(node.run(context, listeners, http_addr, announce), assembly).0
        };
        let ended = Box::pin(ended).await;
        http_shutdown.run().await;
        background.shutdown().await;
        ended
    }

    fn report_quarantine(&self, reason: &str) {
        self.health.set_unavailable(NodeTrouble::Quarantined.because(reason));
    }
}

/// Starts the components that the simulation cannot run. Any other belongs in `assembly`.
fn spawn_components(node: &RunningNode, context: &NodeContext, tasks: &mut JoinSet<()>) {
    tasks.spawn(names::look_up_members(node.replica()));
    tasks.spawn(node.run_memory_watch(context));
    tasks.spawn(node.run_system());
    tasks.spawn(node.run_webhooks(context));
    tasks.spawn(node.run_handover(context));
    tasks.spawn(node.run_hosts(context));
    tasks.spawn(node.run_last_hour());
    tasks.spawn(node.run_progress_watch());
    tasks.spawn(node.run_move_tasks());
    tasks.spawn(node.run_clock_watch());
    tasks.spawn(node.run_comparison(context));
    tasks.spawn(node.run_api(context));
    tasks.spawn(node.follow_access(context));
    tasks.spawn(context.ports.credentials.issuers().clone().run(context.settings.data_dir.clone()));
}

/// Waits until no task of the run holds the data directory.
async fn wait_for_release(context: &NodeContext, released: Released, error: Option<&NodeError>) {
    if error.is_some_and(|error| matches!(error, NodeError::Damaged(_)) || error.full().is_some()) {
        // A restart follows. Wait without a time limit, because the next run must not overlap
        // with disk work that this one started.
        let mut stopping = context.stopping.clone();
        tokio::select! { biased;
            () = released.wait() => {}
            _ = stopping.wait_for(|stop| *stop) => {}
        }
    } else if tokio::time::timeout(RELEASE_MAX, released.wait()).await.is_err() {
        warn!("the node has stopped, but some of its tasks still hold the data directory");
    }
}
