//! A node in service: starts its components, keeps it registered with its cluster, and shuts it
//! down gracefully.
//!
//! ```text
//! start:  rule out a copy ─► accept connections ─► register (addresses, vote) ─► announce ready
//! stop:   stop accepting ─► end polls ─► record leases ─► transfer leadership ─► end sessions ─► close consensus and the log
//! ```

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use aqueduct_client::unstable::Room;
use futures::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::accept::{Handler, Requires};
use super::assembly::{self, BridgeAccess, Node};
use super::context::{NodeContext, RunOutcome};
use super::copy::{self, CopyCheck};
use super::error::NodeError;
use super::formation::{check_may_have_peers, second_cluster};
use super::health::Health;
use super::http::HealthSource;
use super::join::{BOOTSTRAP_NODE, register, warn_of_other_clusters};
use super::mark::Mark;
use super::ports::Ports;
use super::ready::Announcement;
use super::router::{ADMIN_GRACE, ConnectionCounts, Router, Services, unavailable_router};
use super::sockets::Sockets;
use super::{authenticate, leaderless};
use crate::adapters::{bridge, webhook};
use crate::core::consensus::{self, Member, Replica, SpaceOptions};
use crate::core::storage::Storage;
use crate::operations::admin::{self, AdminContext};
use crate::support::env::{Runtime, TokioRuntime, Watch, WatchSender, watch};
use crate::support::log::{info, warn};
use crate::support::tls::HttpProxy;
use crate::transport::Network;
use crate::types::{Code, NodeId, Rejection, limits};

/// How long a node that stops waits for its events to reach `@system`.
const FLUSH_MAX: Duration = Duration::from_millis(200);
/// How long HTTP requests in progress may continue when the node stops.
const API_GRACE: Duration = Duration::from_secs(2);
/// How often a new node looks whether it is ready.
const READY_CHECK_EVERY: Duration = Duration::from_millis(20);
/// After this long without a leader, a node asks whether it is still a member.
const LEADERLESS_MAX: Duration = Duration::from_secs(3);

/// The running components of a node.
pub struct RunningNode {
    services: Arc<Services>,
    replica: Replica<TokioRuntime>,
    member: Member,
    /// Peer addresses to register with besides those in the membership: those of the settings, and
    /// those learned by joining.
    seed_peers: Vec<String>,
    health: Health,
    /// Whether the log had no membership at the start. Such a node is not ready until it is a
    /// voter.
    fresh: bool,
    /// Whether no node has run on this directory before, so that it has no original.
    is_first_start: bool,
}

/// The network over which bridges dial their peers.
fn bridge_network(context: &NodeContext) -> Network {
    // A node with a malformed proxy does not start.
    let proxy =
        context.settings.bridge_http_proxy.as_deref().and_then(|url| HttpProxy::parse(url).ok());
    context.ports.credentials.tls().bridge_network(proxy)
}

/// Ends the run of a node that has left or was removed. A confirmed removal is stored for its next run.
async fn end_membership(
    context: &NodeContext,
    node_id: NodeId,
    reason: &StopReason,
    announce: &impl Fn(Announcement),
) -> Result<RunOutcome, NodeError> {
    if !matches!(reason, StopReason::Unlisted) {
        let stored = Mark::Removed.store(context, &format!("node {node_id}")).await;
        if !context.settings.exit_if_removed {
            return stored;
        }
        if let Err(error) = stored {
            warn!("{error}");
        }
    }
    announce(Announcement::Removed { node_id });
    if matches!(reason, StopReason::Left) {
        info!("this node has left its cluster");
        return Ok(RunOutcome::Stopped);
    }
    Err(NodeError::Removed(node_id))
}

/// Why a node stops.
enum StopReason {
    Requested,
    /// It was removed from the cluster at its own request.
    Left,
    /// It was removed through another node.
    Removed,
    /// Its own log no longer lists it as a member. That entry may never be committed.
    Unlisted,
    /// It is the founder of a second cluster; the error if that could not be stored.
    SecondCluster(Result<(), NodeError>),
    /// It is a copy of another node, by this evidence.
    Copy(String),
    Failed,
}

/// The accept loops; aborted on drop.
struct ListenerTasks {
    client: JoinHandle<()>,
    admin: JoinHandle<()>,
    /// Runs until the end of the shutdown, because consensus needs it.
    peer: JoinHandle<()>,
    adapters: JoinHandle<()>,
    closing: WatchSender<bool>,
    _peer_closing: WatchSender<bool>,
}

impl Drop for ListenerTasks {
    fn drop(&mut self) {
        [&self.client, &self.admin, &self.peer, &self.adapters]
            .into_iter()
            .for_each(JoinHandle::abort);
    }
}

impl RunningNode {
    /// Starts consensus, delivery and administration on an open data directory.
    pub async fn start(
        context: &NodeContext,
        mut storage: Storage,
        member: Member,
        mut seed_peers: Vec<String>,
        health: Health,
    ) -> Result<RunningNode, NodeError> {
        let (config, env) = (&context.settings, &context.env);
        let Ports { credentials, access, .. } = &context.ports;
        let is_first_start = storage.identity.incarnation == 1;
        storage.identity = context.presented(storage.identity);
        let (identity, token) = (storage.identity, credentials.cluster_token());
        let net = credentials.tls().peer_network();
        let tuning = &context.settings.consensus;
        let defaults = consensus::Options::new(member.clone());
        let consensus = consensus::Options {
            token: token.clone(),
            timing: tuning.timing(),
            erase_within: tuning.erase_within,
            event_records_max: tuning.event_records_max,
            founders_version: context.founders_version.load(Ordering::Relaxed),
            snapshot_bytes_per_s: tuning.snapshot_bytes_per_s.0,
            scrub: consensus::Pace { bytes_per_s: tuning.scrub_bytes_per_s.0, ..defaults.scrub },
            snapshot_log_bytes: config.snapshot_log_bytes.0,
            payload_cache_bytes: config.log_tail_bytes.0 as usize,
            space: SpaceOptions {
                floor: config.free_space_floor.0,
                ballast: config.ballast.0,
                reserve: limits::ROOM_TO_OPEN_BYTES,
            },
            ..defaults
        };
        let options = assembly::Options {
            consensus,
            version_max: config.protocol_version_max,
            event_bytes_max: config.event_bytes_max.0 as usize,
            wants_journal: true,
            bridges: bridge::Handle::over(bridge_network(context)),
        };
        let node = Node::start(options, storage, net.clone(), env.clone()).await?;
        let replica = node.replica.clone();
        let fresh = !replica.is_initialized().await;
        if replica.members().len() > 1
            && let Err(error) = check_may_have_peers(config)
        {
            replica.shutdown().await;
            return Err(error);
        }
        if fresh
            && (config.bootstrap || !context.settings.initial_cluster.is_empty())
            && identity.node == BOOTSTRAP_NODE
            && let Err(error) = replica.bootstrap().await
        {
            replica.shutdown().await;
            return Err(error.into());
        }
        let admin_options = admin::Options {
            replica: replica.clone(),
            delivery: node.sessions.delivery.clone(),
            transient: node.sessions.cluster.transient(),
            net,
            env: env.clone(),
            cluster: identity.cluster,
            incarnation: identity.incarnation,
            local: Arc::new(health.clone()),
            suppliers: node.sessions.suppliers.clone(),
            refusals: node.sessions.refusals.clone(),
            bridges: node.bridges.clone(),
        };
        let deployment = admin::Deployment {
            founders: context.settings.initial_cluster.clone(),
            stays_alone: config.stays_alone(),
            advertise_host: context.settings.advertised_host(),
            event_bytes_max: Some(config.event_bytes_max.0 as usize),
            ..Default::default()
        };
        let webhooks = credentials.webhooks().clone();
        let admin_context =
            AdminContext::start(admin_options, access.clone(), webhooks, deployment);
        let services = Arc::new(Services {
            node,
            admin_context,
            connections: ConnectionCounts::default(),
            sessions_max: context.connections_max,
            access: access.clone(),
            issuers: credentials.issuers().clone(),
            verifications: Semaphore::new(limits::VERIFICATIONS_MAX),
            pacers: Default::default(),
            room: Room::new(limits::REQUESTS_BYTES_MIN),
        });
        seed_peers.extend(context.configured_peers());
        Ok(RunningNode { services, replica, member, seed_peers, health, fresh, is_first_start })
    }

    /// Checks that a node at a new address has moved, and refuses clients meanwhile. Returns how the run
    /// ends if the node must not serve.
    pub async fn rule_out_copy(
        &self,
        context: &NodeContext,
        listeners: &Sockets,
    ) -> Result<Option<RunOutcome>, NodeError> {
        let recorded = copy::recorded_address(&self.replica);
        if self.is_first_start || recorded.is_none_or(|addr| addr == self.member.peer_addr) {
            return Ok(None);
        }
        let why = "starting: this node has a new address, and checks whether it is a copy";
        let check = self.copy_check(context);
        self.health.set_unavailable(why);
        let router = unavailable_router(
            Rejection::new(Code::NoLeader, why).hint("use another node"),
            Some(self.services.node.identity),
            self.member.client_addr.clone(),
            self.replica.protocol_version(),
        );
        let answering = context.serve_borrowed(listeners, Arc::new(router))?;
        let mut stopping = context.stopping.clone();
        let evidence = tokio::select! { biased;
            _ = stopping.wait_for(|stop| *stop) => return Ok(Some(RunOutcome::Stopped)),
            evidence = Box::pin(check.before_move(&self.replica, &self.health)) => evidence,
            never = answering => match never {},
        };
        match evidence {
            Some(evidence) => Mark::Copy.store(context, &evidence).await.map(Some),
            None => Ok(None),
        }
    }

    fn copy_check<'a>(&'a self, context: &'a NodeContext) -> CopyCheck<'a> {
        CopyCheck {
            context,
            identity: self.services.node.identity,
            peer_addr: &self.member.peer_addr,
            is_damaged: false,
        }
    }

    /// This node's handle to consensus.
    pub fn replica(&self) -> Replica<TokioRuntime> {
        self.replica.clone()
    }

    /// Keeps connections in line with the users, and dials with the cluster token of the latest
    /// reload. Never completes.
    pub fn follow_access(&self, context: &NodeContext) -> impl Future<Output = ()> + use<> {
        let (replica, mut current) = (self.replica(), context.ports.credentials.current());
        let review = authenticate::review_periodically(self.services.clone());
        let dir = context.settings.data_dir.clone();
        let monitors = super::known_monitors::save_periodically(self.services.clone(), dir);
        let follow_token = async move {
            replica.set_token(current.get().cluster_token.text());
            while let Some(current) = current.changed().await {
                replica.set_token(current.cluster_token.text());
            }
        };
        async {
            tokio::join!(review, monitors, follow_token);
        }
    }

    fn router(&self) -> Handler {
        Arc::new(Router(self.services.clone()))
    }

    /// Runs the cluster's webhooks while this node leads. Never completes.
    pub fn run_webhooks(&self, context: &NodeContext) -> impl Future<Output = ()> + use<> {
        let mut dialer = context.local_dialer("local", Requires::Nothing, self.router());
        dialer.options.name = "webhook".into();
        dialer.options.cluster = Some(self.services.node.identity.cluster);
        let handle = context.ports.credentials.webhooks().clone();
        webhook::supervise(self.services.node.sessions.cluster.clone(), dialer, handle)
    }

    /// Runs the tasks that the simulation runs too. Completes when the replica has stopped.
    pub fn run_assembly(&self, context: &NodeContext) -> BoxFuture<'static, ()> {
        let dialer = context.local_dialer("local", Requires::Nothing, self.router());
        let admin_context = self.services.admin_context.clone();
        self.services.node.run(BridgeAccess {
            net: bridge_network(context),
            local_net: dialer.net,
            local: dialer.options,
            describe: Arc::new(move || {
                let admin_context = admin_context.clone();
                Box::pin(async move { admin_context.describe().await })
            }),
        })
    }

    /// Hands over whenever this node leads and is overloaded.
    pub fn run_handover(&self, context: &NodeContext) -> impl Future<Output = ()> + use<> {
        super::handover::run(context, self.replica(), self.health.handover())
    }

    /// Reports this node's load, and watches all hosts while it leads. Never completes.
    pub fn run_hosts(&self, context: &NodeContext) -> impl Future<Output = ()> + use<> {
        super::hosts::run(self.services.admin_context.clone(), context.settings.data_dir.clone())
    }

    /// Measures this node's memory. Never completes.
    pub fn run_memory_watch(&self, context: &NodeContext) -> impl Future<Output = ()> + use<> {
        super::memory::measure(
            self.replica(),
            self.services.node.sessions.cluster.transient(),
            context.ports.credentials.clone(),
            self.health.memory(),
            self.services.room.clone(),
        )
    }

    /// Publishes this node's events in `@system`. Never completes.
    pub fn run_system(&self) -> impl Future<Output = ()> + use<> {
        let announcer = self.services.access.announcer().clone();
        super::system::run(self.services.admin_context.clone(), announcer)
    }

    /// Runs the move tasks of SQS while this node leads. Never completes.
    pub fn run_move_tasks(&self) -> impl Future<Output = ()> + use<> {
        self.services.admin_context.clone().run_move_tasks()
    }

    /// Records the rates and backlogs that the console's charts open with. Never completes.
    pub fn run_last_hour(&self) -> impl Future<Output = ()> + use<> {
        self.services.admin_context.clone().record_last_hour()
    }

    /// Finds out which long jobs report progress. Never completes.
    pub fn run_progress_watch(&self) -> impl Future<Output = ()> + use<> {
        self.services.admin_context.clone().watch_progress()
    }

    /// Warns while the cluster's time and this node's clock disagree. Never completes.
    pub fn run_clock_watch(&self) -> impl Future<Output = ()> + use<> {
        super::clock::watch(self.services.admin_context.clone())
    }

    /// Compares the members while this node leads. Never completes.
    pub fn run_comparison(&self, context: &NodeContext) -> impl Future<Output = ()> + use<> {
        super::comparison::run(
            self.services.admin_context.clone(),
            self.services.access.announcer().clone(),
            self.health.comparison(),
            context.settings.consensus.audit_interval,
        )
    }

    /// Serves the HTTP API until the future is dropped.
    pub fn run_api(&self, context: &NodeContext) -> impl Future<Output = ()> + use<> {
        super::api::run(context, self.services.clone())
    }

    /// Serves until the node is asked to stop, is removed or fails; then shuts down gracefully.
    pub async fn run(
        self,
        context: &NodeContext,
        listeners: Sockets,
        http_addr: String,
        announce: impl Fn(Announcement),
    ) -> Result<RunOutcome, NodeError> {
        let tasks = self.spawn_listeners(context, listeners);
        self.health.set_serving(self.services.clone());
        let reason = self.wait_for_stop(context, http_addr, &announce).await;
        let (why, failure) = (self.replica.status().failure, self.replica.failure());
        if let Some(evidence) = self.replica.divergence() {
            let marked = super::quarantine::mark_diverged(context, evidence).await;
            self.stop(context, tasks).await;
            return marked.map(|()| RunOutcome::Restart);
        }
        self.stop(context, tasks).await;
        match reason {
            StopReason::Requested => Ok(RunOutcome::Stopped),
            StopReason::SecondCluster(stored) => stored.map(|()| RunOutcome::Restart),
            StopReason::Copy(evidence) => Mark::Copy.store(context, &evidence).await,
            StopReason::Left | StopReason::Removed | StopReason::Unlisted => {
                end_membership(context, self.member.id, &reason, &announce).await
            }
            StopReason::Failed => Err(match failure {
                Some(full) if full.is_full() => NodeError::Full(full),
                Some(damage) if damage.is_corruption() => NodeError::Damaged(damage),
                _ => NodeError::Failed(why.unwrap_or_else(|| "its consensus has stopped".into())),
            }),
        }
    }

    fn spawn_listeners(&self, context: &NodeContext, listeners: Sockets) -> ListenerTasks {
        let (closing, closed) = watch(false);
        // Never set: the peer listener runs until its task is aborted.
        let (peer_closing, peer_closed) = watch(false);
        let loops = context.loops(listeners, &self.router(), true, &closed, &peer_closed);
        let [client, admin, peer, adapters] =
            [loops.client, loops.admin, loops.peer, loops.adapters].map(tokio::spawn);
        ListenerTasks { client, admin, peer, adapters, closing, _peer_closing: peer_closing }
    }

    /// Announces readiness and waits for a reason to stop.
    async fn wait_for_stop(
        &self,
        context: &NodeContext,
        http_addr: String,
        announce: &impl Fn(Announcement),
    ) -> StopReason {
        let (registered, is_registered) = watch(false);
        let mut ready = std::pin::pin!(self.wait_until_ready(&context.env, is_registered));
        let mut registering = std::pin::pin!(self.stay_registered(context, registered));
        let mut second_cluster = std::pin::pin!(second_cluster::detect(context, &self.replica));
        let check = self.copy_check(context);
        let mut copied = Box::pin(check.while_unreached(&self.replica));
        let mut confirming = Box::pin(self.services.admin_context.confirm_members());
        let mut explaining = std::pin::pin!(async {
            warn_of_other_clusters(context, self.services.node.identity.cluster).await;
            leaderless::explain_outages(context, &self.replica, &self.health).await
        });
        let mut announced = !self.fresh;
        if announced {
            self.announce_ready(&http_addr, announce);
        }
        let mut leadership = self.replica.leadership();
        let mut stopping = context.stopping.clone();
        let mut left = self.health.left();
        // A node that stays up waits until its cluster confirms the removal.
        let exits = context.settings.exit_if_removed;
        loop {
            tokio::select! { biased;
                _ = stopping.wait_for(|stop| *stop) => return StopReason::Requested,
                _ = left.wait_for(|left| *left) => return StopReason::Left,
                now = leadership.wait_for(|now| now.removed && exits) => return match now {
                    Some(_) => StopReason::Unlisted,
                    None => StopReason::Failed,
                },
                () = self.replica.stopped() => return StopReason::Failed,
                () = &mut ready, if !announced => {
                    announced = true;
                    self.announce_ready(&http_addr, announce);
                }
                reason = &mut registering => return reason,
                stored = &mut second_cluster => return StopReason::SecondCluster(stored),
                evidence = &mut copied => return StopReason::Copy(evidence),
                never = &mut confirming => match never {},
                never = &mut explaining => match never {},
            }
        }
    }

    /// Registers this node, sets `registered`, and registers again after each long spell without a
    /// leader. Completes only if the cluster says that the node was removed, or the node is a copy.
    async fn stay_registered(
        &self,
        context: &NodeContext,
        registered: WatchSender<bool>,
    ) -> StopReason {
        let admin_context = &self.services.admin_context;
        let net = &context.ports.credentials.tls().peer_network();
        // The original may have moved away from this address. A node at a new one has been checked.
        if !self.is_first_start
            && copy::recorded_address(&self.replica).as_ref() == Some(&self.member.peer_addr)
            && let Some(evidence) = self.copy_check(context).in_service(&self.replica).await
        {
            return StopReason::Copy(evidence);
        }
        if register(admin_context, &self.member, &self.seed_peers, net).await.is_err() {
            return StopReason::Removed;
        }
        registered.set(true);
        loop {
            // A removed node is not told so; it only stops hearing from the leader.
            self.leaderless(&context.env).await;
            if register(admin_context, &self.member, &self.seed_peers, net).await.is_err() {
                return StopReason::Removed;
            }
        }
    }

    /// Waits until a new node is registered and passes `/readyz`, so that its ready line is true. Logs
    /// which nodes a new cluster lacks.
    async fn wait_until_ready(&self, env: &TokioRuntime, mut is_registered: Watch<bool>) {
        is_registered.wait_for(|is_registered| *is_registered).await;
        let (admin_context, mut said) = (&self.services.admin_context, String::new());
        while let Err(why) = self.health.ready() {
            if why != said && admin_context.check_formed().is_err() {
                info!("not ready: {why}");
                said = why;
            }
            env.sleep(READY_CHECK_EVERY).await;
        }
        if self.member.id == BOOTSTRAP_NODE {
            super::system::wait_for_channel(admin_context).await;
        }
    }

    /// Completes when no leader has been known for [`LEADERLESS_MAX`].
    async fn leaderless(&self, env: &TokioRuntime) {
        let mut leadership = self.replica.leadership();
        loop {
            if leadership.wait_for(|now| now.leader.is_none()).await.is_none() {
                return std::future::pending().await;
            }
            tokio::select! { biased;
                _ = leadership.wait_for(|now| now.leader.is_some()) => {}
                () = env.sleep(LEADERLESS_MAX) => return,
            }
        }
    }

    fn announce_ready(&self, http_addr: &str, announce: &impl Fn(Announcement)) {
        // The next run announces the quarantine instead.
        if self.replica.divergence().is_some() {
            return;
        }
        let Member { id, client_addr, peer_addr, admin_addr } = self.member.clone();
        let cluster_id = self.services.node.identity.cluster;
        info!(node = %id, cluster = %cluster_id, client_addr, peer_addr, admin_addr, "ready");
        announce(Announcement::Ready {
            node_id: id,
            cluster_id,
            client_addr,
            peer_addr,
            admin_addr,
            http_addr: http_addr.to_string(),
            pid: std::process::id(),
        });
    }

    /// Shuts down gracefully. The transfer and the draining have time limits, because an operator
    /// or a service manager is waiting.
    async fn stop(&self, context: &NodeContext, mut tasks: ListenerTasks) {
        self.health.set_stopping();
        tasks.closing.set(true);
        let api_drained = context.ports.api.drain();
        // Before the handover, which would leave their leases to the next leader.
        let _ = tokio::time::timeout(API_GRACE, context.ports.api.polls_ended()).await;
        let _ = tokio::time::timeout(FLUSH_MAX, context.ports.access.announcer().flushed()).await;
        let _prepared = self.services.node.hand_over().await;
        // HTTP requests in progress need their sessions, now with the next leader.
        let _ = tokio::time::timeout(API_GRACE, api_drained).await;
        // So do the other adapters, which have time limits of their own.
        let _ = (&mut tasks.adapters).await;
        self.services.node.end_sessions();
        let grace = Duration::from_millis(context.settings.shutdown_grace_ms);
        if tokio::time::timeout(grace, &mut tasks.client).await.is_err() {
            warn!(
                "closing the remaining client connections: the shutdown grace of {grace:?} is over"
            );
        }
        // Admin clients do not close their connections on their own.
        let _ = tokio::time::timeout(ADMIN_GRACE, &mut tasks.admin).await;
        drop(tasks);
        self.replica.shutdown().await;
        self.health.set_unavailable("stopped");
        info!("stopped");
    }
}
