//! State that all admin connections of a node share: the replica, requests to other members, and
//! the reports assembled from their answers.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::join_all;
use tarpc::client::RpcError;
use tarpc::context::Context;
use tokio::sync::oneshot;

use super::backups::Backups;
use super::clusters::Reports;
use super::deployment::Deployment;
use super::report;
use super::system::SystemPublisher;
use crate::access::{Access, Client, Principal, unknown_user};
use crate::bridge;
use crate::client::admin::{DialError, dial_admin_with};
use crate::consensus::{
    ClientRoute, LEADER_WAIT, Leadership, Member, MemberInfo, ProposeError, Replica, Timing, route,
};
use crate::delivery::{self, BestEffort, Cluster, MachinePair};
use crate::env::{OneAtATime, Runtime, TokioRuntime, Watch};
use crate::machine::{Command, Reply};
use crate::session;
use crate::transport::Net;
use crate::types::{ClusterId, Code, NodeId, Rejection, Timestamp, TokenDigest};
use crate::webhook;
use crate::wire::admin::{
    AdminServiceClient, AdminServiceRequest, AdminServiceResponse, Answer, ClusterStatus,
    NodeReport, Role, SnapshotReport,
};
use crate::wire::{ClientOrigin, Hello, Service};

/// The intake's source id for all admin commands. The intake is fair between sources, and this id
/// differs from those of sessions (highest bit set, plus a number) and proxies (small numbers).
const SOURCE: u64 = u64::MAX - 1;
/// The time limit for another member's status report.
pub(super) const MEMBER_WAIT: Duration = Duration::from_millis(800);
/// The time limit for connecting to another member.
const DIAL_WAIT: Duration = Duration::from_millis(800);
/// The shortest wait for a leader.
const LEADER_WAIT_MIN: Duration = Duration::from_millis(100);

/// The parts of the enclosing node that the admin service uses.
pub trait LocalNode: Send + Sync + 'static {
    /// The node's health: `healthy`, `stopping` or `disk short`.
    fn state(&self) -> String;
    /// Called when the node has left the cluster at its own request and may stop.
    fn left(&self);
    /// Resident memory of the process.
    fn rss_bytes(&self) -> u64;
    /// The scheme and the bound address of the HTTP port, if there is one.
    fn http_port(&self) -> Option<(&'static str, SocketAddr)> {
        None
    }
}

/// The dependencies of an [`AdminContext`].
pub struct Options<N> {
    pub replica: Replica<TokioRuntime>,
    pub delivery: delivery::Handle,
    /// The lanes connected to this node.
    pub suppliers: session::Suppliers,
    /// Counts of the requests of member clusters that this node refused.
    pub refusals: session::Refusals,
    /// The bridges that run here, while this node leads.
    pub bridges: bridge::Handle,
    /// Best-effort channels, while this node leads.
    pub transient: delivery::Transient,
    pub net: N,
    pub env: TokioRuntime,
    pub cluster: ClusterId,
    /// The cluster token; empty if the cluster has none.
    pub token: String,
    /// The incarnation of this process, which it presents to peers.
    pub incarnation: u64,
    pub local: Arc<dyn LocalNode>,
}

/// The admin service's state and operations on one node. Cheap to clone.
pub struct AdminContext<N>(Arc<Inner<N>>);

struct Inner<N> {
    options: Options<N>,
    access: Access,
    webhooks: webhook::Handle,
    leadership: Watch<Leadership>,
    /// When a leader was last known, on the runtime's clock. `None` if none was since the node
    /// started.
    leader_seen_at: parking_lot::Mutex<Option<Duration>>,
    /// Since when no node has been serving clients, on the runtime's clock. `None` while one is.
    unserved_since: parking_lot::Mutex<Option<Duration>>,
    backups: Backups,
    reports: Reports,
    system: SystemPublisher,
    hosts: super::hosts::Hosts,
    long_reads: OneAtATime,
    deployment: OnceLock<Deployment>,
    clock_offset_ms: parking_lot::Mutex<Option<i64>>,
}

impl<N> Clone for AdminContext<N> {
    fn clone(&self) -> Self {
        AdminContext(self.0.clone())
    }
}

impl<N: Net> AdminContext<N> {
    /// Creates the context and starts the task that follows leadership.
    pub fn new(options: Options<N>) -> AdminContext<N> {
        AdminContext::with_access(options, Access::default())
    }

    /// Like [`AdminContext::new`], with the node's connections and access log.
    pub fn with_access(options: Options<N>, access: Access) -> AdminContext<N> {
        AdminContext::with_webhooks(options, access, webhook::Handle::default())
    }

    /// Like [`AdminContext::with_access`], with the node's webhooks. Without them no URL is allowed.
    pub fn with_webhooks(
        options: Options<N>,
        access: Access,
        webhooks: webhook::Handle,
    ) -> AdminContext<N> {
        let leadership = options.replica.leadership();
        let leader_seen_at = parking_lot::Mutex::default();
        let admin = AdminContext(Arc::new(Inner {
            options,
            access,
            webhooks,
            leadership,
            leader_seen_at,
            unserved_since: parking_lot::Mutex::default(),
            backups: Backups::default(),
            reports: Reports::default(),
            system: SystemPublisher::default(),
            hosts: Default::default(),
            long_reads: OneAtATime::default(),
            deployment: OnceLock::new(),
            clock_offset_ms: parking_lot::Mutex::default(),
        }));
        admin.clone().watch_leader();
        admin
    }

    /// Spawns the task that records when the leader was lost. It ends with the replica.
    fn watch_leader(self) {
        let env = self.0.options.env.clone();
        let inner = Arc::downgrade(&self.0);
        let mut leadership = self.0.leadership.clone();
        drop(self);
        let clock = env.clone();
        env.spawn(async move {
            let (mut known, mut unserved_since) = (false, None);
            let mut seen = Some(leadership.get());
            while let Some(now) = seen {
                {
                    let Some(inner) = inner.upgrade() else { return };
                    if known || now.leader.is_some() {
                        *inner.leader_seen_at.lock() = Some(clock.monotonic());
                    }
                    known = now.leader.is_some();
                    let since = unserved_since.unwrap_or_else(|| clock.monotonic());
                    unserved_since = (!is_served(&now)).then_some(since);
                    *inner.unserved_since.lock() = unserved_since;
                }
                seen = leadership.changed().await;
            }
        });
    }

    pub fn replica(&self) -> &Replica<TokioRuntime> {
        &self.0.options.replica
    }

    /// Sets the node's settings, once and before it serves.
    pub(crate) fn set_deployment(&self, deployment: Deployment) {
        self.0.deployment.get_or_init(|| deployment);
    }

    pub(super) fn deployment(&self) -> Option<&Deployment> {
        self.0.deployment.get()
    }

    /// This node's clock minus the cluster's time, if the last comparison had a result.
    pub(crate) fn clock_offset_ms(&self) -> &parking_lot::Mutex<Option<i64>> {
        &self.0.clock_offset_ms
    }

    pub(super) fn access(&self) -> &Access {
        &self.0.access
    }

    /// The webhooks that run here, while this node leads.
    pub fn webhook_handle(&self) -> &webhook::Handle {
        &self.0.webhooks
    }

    pub(super) fn local(&self) -> &dyn LocalNode {
        &*self.0.options.local
    }

    pub(super) fn incarnation(&self) -> u64 {
        self.0.options.incarnation
    }

    pub(super) fn suppliers(&self) -> &session::Suppliers {
        &self.0.options.suppliers
    }

    /// The user or member cluster that has this token now, by this node's state.
    pub fn principal(&self, token: &TokenDigest) -> Option<Principal> {
        let now = match self.leadership().tenure {
            Some(_) => self.replica().now(),
            None => Timestamp(self.env().wall().as_micros() as u64),
        };
        self.replica().read(|machine| Principal::of_token(machine, token, now))
    }

    pub fn cluster(&self) -> ClusterId {
        self.0.options.cluster
    }

    pub fn env(&self) -> &TokioRuntime {
        &self.0.options.env
    }

    pub(super) fn bridge_handle(&self) -> &bridge::Handle {
        &self.0.options.bridges
    }

    pub(super) fn delivery(&self) -> &delivery::Handle {
        &self.0.options.delivery
    }

    /// The replica together with the events of best-effort channels.
    pub(super) fn events_cluster(&self) -> BestEffort<Replica<TokioRuntime>> {
        BestEffort::sharing(self.replica().clone(), self.0.options.transient.clone())
    }

    pub(super) fn net(&self) -> N {
        self.0.options.net.clone()
    }

    pub(super) fn backups(&self) -> &Backups {
        &self.0.backups
    }

    /// The latest reports of other clusters.
    pub(super) fn reports(&self) -> &Reports {
        &self.0.reports
    }

    pub(super) fn host_state(&self) -> &super::hosts::Hosts {
        &self.0.hosts
    }

    pub(super) fn long_reads(&self) -> &OneAtATime {
        &self.0.long_reads
    }

    pub(super) fn system_publisher(&self) -> &SystemPublisher {
        &self.0.system
    }

    pub(super) fn refusals(&self) -> &session::Refusals {
        &self.0.options.refusals
    }

    /// The leadership as this node knows it.
    pub fn leadership(&self) -> Leadership {
        self.0.leadership.peek()
    }

    /// Finds the node that must execute a request for the leader, waiting for an election if
    /// necessary.
    pub async fn route(&self) -> Result<ClientRoute, Rejection> {
        self.route_within(LEADER_WAIT).await
    }

    /// Like [`Self::route`], but waits at most `most`. The wait shrinks the longer the cluster has
    /// been without a leader, so that the caller learns of it before its own timeout.
    pub(super) async fn route_within(&self, most: Duration) -> Result<ClientRoute, Rejection> {
        let since = *self.0.unserved_since.lock();
        let waited = since.map(|since| self.env().monotonic().saturating_sub(since));
        let wait = LEADER_WAIT.saturating_sub(waited.unwrap_or_default()).max(LEADER_WAIT_MIN);
        let route = route(self.env(), &self.0.leadership, wait.min(most)).await;
        route.map_err(|rejection| match rejection.code {
            Code::NoLeader => self.no_majority(),
            _ => rejection,
        })
    }

    fn no_majority(&self) -> Rejection {
        let voters = self.replica().members().iter().filter(|info| info.voter).count();
        let message = format!(
            "node {} has no leader: no majority ({} of {voters} voters) has elected one",
            self.me(),
            voters / 2 + 1
        );
        Rejection::new(Code::NoLeader, message).hint(
            "start or reconnect the missing nodes; `aqueduct status --stale` shows which they are",
        )
    }

    /// Wraps a value in an [`Answer`]. `reached` is the log index of a linearizable read, or `None`
    /// for a stale one.
    pub fn answer<T>(&self, reached: Option<u64>, value: T) -> Answer<T> {
        let status = self.replica().status();
        let tenure = self.replica().read(|machine| machine.tenure());
        Answer {
            answered_by: self.replica().me(),
            role: report::role(status.role),
            tenure: status.tenure.unwrap_or(tenure),
            applied: status.applied,
            linearizable: reached.is_some(),
            stale_ms: if reached.is_some() { 0 } else { self.stale_ms() },
            value,
        }
    }

    /// An upper bound on the time since this node last heard from a leader.
    fn stale_ms(&self) -> u64 {
        let patience = Timing::default().patience();
        if self.leadership().leader.is_some() {
            return patience.as_millis() as u64;
        }
        let leader_seen_at = *self.0.leader_seen_at.lock();
        let age = match leader_seen_at {
            Some(leader_seen_at) => {
                self.env().monotonic().saturating_sub(leader_seen_at) + patience
            }
            // Fall back to the age of the newest log entry.
            None => {
                let stamp = self.replica().read(|machine| machine.stamp());
                self.env().wall().saturating_sub(Duration::from_micros(stamp.0))
            }
        };
        age.as_millis() as u64
    }

    /// Confirms leadership, waits until everything acknowledged so far is applied, and returns that
    /// log index.
    pub async fn linearize(&self) -> Result<u64, Rejection> {
        self.replica().linearize().await.map_err(|error| match error {
            ProposeError::NotLeader { leader: None } => self.no_majority(),
            other => other.into(),
        })
    }

    /// Proposes a command. A rejection by the state machine becomes the error.
    pub async fn propose(&self, command: Command) -> Result<Reply, Rejection> {
        match self.replica().propose(SOURCE, command).await? {
            Reply::Rejected(rejection) => Err(rejection),
            reply => Ok(reply),
        }
    }

    /// Like [`Self::propose`], for a command about events, which may be those of a best-effort
    /// channel.
    pub(super) async fn submit(&self, command: Command) -> Result<Reply, Rejection> {
        let (tell, told) = oneshot::channel();
        let done = move |result| drop(tell.send(result));
        self.events_cluster().submit(SOURCE, command, Box::new(done));
        match told.await.unwrap_or_else(|_| Err(ProposeError::TenureLost.into()))? {
            Reply::Rejected(rejection) => Err(rejection),
            reply => Ok(reply),
        }
    }

    /// Connects to a member's peer port and runs `ask` there. A lost answer is reported as
    /// `TenureLost`, which tells the client that the outcome is unknown.
    pub async fn ask<T, Asked>(
        &self,
        member: &Member,
        deadline: Instant,
        ask: impl FnOnce(AdminServiceClient, Context) -> Asked,
    ) -> Result<T, Rejection>
    where
        Asked: Future<Output = Result<Result<T, Rejection>, RpcError>>,
    {
        let (service, _) = self.dial(member, None).await?;
        ask(service, context_until(deadline)).await.map_err(|error| answer_lost(member, &error))?
    }

    /// Forwards a client's request to the leader, unless that is too old to understand it.
    pub(super) async fn forward(
        &self,
        leader: &Member,
        client: &Client,
        deadline: Instant,
        request: AdminServiceRequest,
    ) -> Result<AdminServiceResponse, Rejection> {
        let client = Some(client).filter(|client| client.principal != Principal::Node);
        let (service, version) = self.dial(leader, client).await?;
        if client.is_some_and(|client| matches!(client.principal, Principal::User(_))) {
            // An older leader would execute the request without knowing whose it is.
            AdminServiceRequest::Whoami {}.check_version("the leader", version)?;
        }
        request.check_version(&format!("the leader, node {},", leader.id), version)?;
        let response = service.send(context_until(deadline), request).await;
        response.map_err(|error| answer_lost(leader, &error))
    }

    /// Connects to a member's peer port, as this node or for a client. Also returns the negotiated
    /// protocol version.
    pub(super) async fn dial(
        &self,
        member: &Member,
        client: Option<&Client>,
    ) -> Result<(AdminServiceClient, u16), Rejection> {
        let options = &self.0.options;
        let hello = Hello {
            version_max: options.replica.protocol_version(),
            cluster: Some(options.cluster),
            node: Some(options.replica.me()),
            incarnation: options.incarnation,
            token: options.replica.token(),
            member: client.and_then(|client| client.token),
            ..Hello::new(Service::RelayAdmin, format!("node {}", options.replica.me()))
        };
        let origin = client.map(|client| ClientOrigin::new(&client.addr, &client.adapter));
        let hello = hello.encode_with_origin(origin.as_ref());
        let dialled = dial_admin_with(&options.net, &member.peer_addr, hello, DIAL_WAIT).await;
        let (service, welcome) = dialled.map_err(|error| match error {
            DialError::Refused { rejection, .. } if rejection.code == Code::UnknownCluster => {
                match client.map(|client| &client.principal) {
                    Some(Principal::User(_)) => unknown_user(),
                    _ => rejection,
                }
            }
            DialError::Refused { rejection, .. } if rejection.code.retryable() => rejection,
            other => unreachable_member(other.to_string()),
        })?;
        if welcome.node != member.id {
            return Err(unreachable_member(format!(
                "node {} answers at {} of node {}",
                welcome.node, member.peer_addr, member.id
            )));
        }
        Ok((service, welcome.version))
    }

    /// Asks all other members in parallel, while `here` answers for this node. The results are
    /// sorted by node id.
    pub async fn ask_all<T, Here, Asked>(
        &self,
        wait: Duration,
        here: Here,
        ask: impl Fn(AdminServiceClient, Context) -> Asked,
    ) -> Vec<(MemberInfo, Result<T, Rejection>)>
    where
        Here: Future<Output = Result<T, Rejection>>,
        Asked: Future<Output = Result<Result<T, Rejection>, RpcError>>,
    {
        let deadline = Instant::now() + wait;
        let (mine, others): (Vec<_>, Vec<_>) = self
            .replica()
            .members()
            .into_iter()
            .partition(|info| info.member.id == self.replica().me());
        let asked = others.into_iter().map(|info| {
            let ask = &ask;
            async move {
                let answer = tokio::time::timeout(wait, self.ask(&info.member, deadline, ask));
                let late = |_| Err(unreachable_member(format!("no answer within {wait:?}")));
                let answer = answer.await.unwrap_or_else(late);
                (info, answer)
            }
        });
        let (here, mut answers) = futures::join!(here, join_all(asked));
        answers.extend(mine.into_iter().next().map(|info| (info, here)));
        answers.sort_by_key(|(info, _)| info.member.id);
        answers
    }

    /// This node's status report.
    pub fn node_report(&self) -> NodeReport {
        let status = self.replica().status();
        let role = report::role(status.role);
        let receiving = status.snapshots.receiving;
        let state = match (status.failure, receiving, role) {
            (Some(failure), _, _) => format!("failed: {failure}"),
            (None, Some(percent), _) => format!("catching up: receiving a snapshot, {percent} %"),
            (None, None, Role::Learner) => "catching up".to_string(),
            (None, None, _) => match (self.0.options.local.state(), status.damage.describe()) {
                (state, Some(damage)) if state == "healthy" => format!("damaged: {damage}"),
                (state, _) => state,
            },
        };
        NodeReport {
            id: self.replica().me(),
            addr: self.replica().member().client_addr.clone(),
            role,
            state,
            term: status.term,
            leader: status.leader,
            tenure: status.tenure,
            applied: status.applied,
            committed: status.committed,
            snapshot_index: status.snapshot_index,
            log_bytes: status.log_bytes,
            store_bytes: status.store_bytes,
            rss_bytes: self.0.options.local.rss_bytes(),
            free_bytes: status.room.free,
            release: env!("CARGO_PKG_VERSION").into(),
            protocol: self.replica().protocol_version(),
            snapshots: report::snapshots(status.snapshots),
        }
    }

    /// The status reports of all members.
    pub(super) async fn nodes(&self) -> Vec<NodeReport> {
        let here = std::future::ready(Ok(self.node_report()));
        let ask = |s: AdminServiceClient, c| async move { s.node_status(c).await };
        let answers = self.ask_all(MEMBER_WAIT, here, ask).await;
        let nodes = answers.into_iter().map(|(info, answer)| match answer {
            Ok(report) => report,
            Err(rejection) => unreachable_report(&info, &rejection),
        });
        nodes.collect()
    }

    /// The cluster's status, with the channels as this node's state machine has them.
    pub async fn cluster_status(&self) -> ClusterStatus {
        let channels = self.channel_reports().await;
        let nodes = self.nodes().await;
        let leadership = self.leadership();
        ClusterStatus {
            cluster_id: self.cluster(),
            leader: leadership.leader.map(|leader| leader.id),
            term: leadership.term,
            nodes,
            channels,
            bridges: self.bridges().bridges,
        }
    }

    /// Reads the replicated state together with the leader's in-memory state of best-effort
    /// channels. Keep the closure short: no entries are applied while it runs.
    pub fn read_state<T>(&self, read: impl FnOnce(MachinePair<'_>) -> T) -> T {
        let moment = || (self.leadership().tenure, self.replica().now());
        self.replica().read(|facts| self.0.options.transient.see(facts, moment, read))
    }

    /// Tells the node that it has left the cluster.
    pub fn has_left(&self) {
        self.0.options.local.left();
    }

    /// This node's id.
    pub fn me(&self) -> NodeId {
        self.replica().me()
    }
}

fn is_served(now: &Leadership) -> bool {
    now.tenure.is_some() || now.leader.as_ref().is_some_and(|leader| leader.id != now.me)
}

/// Converts a failure that follows a committed change. Any code but `TenureLost` would tell the
/// client that nothing changed.
pub(super) fn after_change(rejection: Rejection) -> Rejection {
    let message = format!("the change was made, but now {}", rejection.message);
    Rejection::new(Code::TenureLost, message)
        .hint("another client changed the same object at the same time")
}

fn context_until(deadline: Instant) -> Context {
    let mut context = Context::current();
    context.deadline = deadline;
    context
}

/// The rejection for a request to a member that may have arrived.
fn answer_lost(member: &Member, error: &RpcError) -> Rejection {
    let message = format!("the request was forwarded to {member}, whose answer was lost: {error}");
    Rejection::new(Code::TenureLost, message)
        .hint("check whether it took effect before trying again")
}

fn unreachable_member(why: String) -> Rejection {
    Rejection::new(Code::NoLeader, why).hint("try again in a moment, or through another node")
}

/// The report for a member that did not answer.
pub(super) fn unreachable_report(info: &MemberInfo, rejection: &Rejection) -> NodeReport {
    let state = match rejection.code {
        Code::Quarantined | Code::StorageFailed => rejection.message.clone(),
        Code::ShuttingDown => "stopping".to_string(),
        _ => "unreachable".to_string(),
    };
    NodeReport {
        id: info.member.id,
        addr: info.member.client_addr.clone(),
        role: Role::Down,
        state,
        term: 0,
        leader: None,
        tenure: None,
        // `committed` is the last index that the leader knows the member to have.
        applied: 0,
        committed: info.matched.unwrap_or(0),
        snapshot_index: 0,
        log_bytes: 0,
        store_bytes: 0,
        rss_bytes: 0,
        free_bytes: 0,
        release: String::new(),
        protocol: 0,
        snapshots: SnapshotReport::default(),
    }
}
