//! State that all admin connections of a node share, and their way to the replica.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::copies::Processes;
use super::erase::PausedErasures;
use super::job_status::IdIndexes;
use super::report;
use super::state::backups::Backups;
use super::state::importers::Importers;
use super::state::last_hour::LastHour;
use super::state::object_locks::ObjectLocks;
use super::state::reports::Reports;
use super::state::{Deployment, Hosts, SystemPublisher};
use crate::adapters::{bridge, webhook};
use crate::core::access::{self, Access, Principal};
use crate::core::consensus::{ClientRoute, LEADER_WAIT, Leadership, ProposeError, Replica, route};
use crate::core::delivery::{self, BestEffort, Cluster, MachinePair};
use crate::core::intake::SourceId;
use crate::core::machine::{Calendar, Command, Reply};
use crate::core::oidc::Issuers;
use crate::core::session;
use crate::core::waits::Waits;
use crate::support::env::{OneAtATime, Runtime, TokioRuntime, Watch};
use crate::transport::Network;
use crate::types::{ClusterId, Code, NodeId, Rejection, Timestamp, TokenDigest, advice};
use crate::wire::admin::Answer;

/// The shortest wait for a leader.
const LEADER_WAIT_MIN: Duration = Duration::from_millis(100);

/// The parts of the enclosing node that the admin service uses.
pub trait LocalNode: Send + Sync + 'static {
    /// The node's health: `healthy`, `stopping`, `disk short` or `memory short: …`.
    fn state(&self) -> String;
    /// Called when the node has left the cluster at its own request and may stop.
    fn left(&self);
    /// Resident memory of the process.
    fn rss_bytes(&self) -> u64;
    /// The scheme and the bound address of the HTTP port, if there is one.
    fn http_port(&self) -> Option<(&'static str, SocketAddr)> {
        None
    }
    /// The setting `cluster_name`.
    fn cluster_name(&self) -> Option<String> {
        None
    }
    /// The settings that must be equal on all nodes, by key.
    fn compared_settings(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }
    /// Whether the latest reload of its files has failed.
    fn has_reload_failed(&self) -> bool {
        false
    }
    /// The issuers whose JWTs it accepts.
    fn issuers(&self) -> Issuers {
        Issuers::none()
    }
}

/// The dependencies of an [`AdminContext`].
pub struct Options {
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
    pub net: Network,
    pub env: TokioRuntime,
    pub cluster: ClusterId,
    /// The incarnation of this process, which it presents to peers.
    pub incarnation: u64,
    pub local: Arc<dyn LocalNode>,
}

/// The admin service's state and operations on one node. Cheap to clone.
#[derive(Clone)]
pub struct AdminContext(Arc<Inner>);

struct Inner {
    options: Options,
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
    importers: parking_lot::Mutex<Importers>,
    last_hour: parking_lot::Mutex<LastHour>,
    system: SystemPublisher,
    object_locks: ObjectLocks,
    hosts: Hosts,
    processes: Processes,
    id_indexes: IdIndexes,
    waits: Waits,
    paused_erasures: PausedErasures,
    long_reads: OneAtATime,
    /// Apart from the long reads, so that no change waits for a report.
    forecasts: OneAtATime,
    deployment: Deployment,
    clock_offset_ms: parking_lot::Mutex<Option<i64>>,
    time_change: tokio::sync::RwLock<()>,
}

impl AdminContext {
    /// Creates the context and starts the task that follows leadership.
    pub(crate) fn start(
        options: Options,
        access: Access,
        webhooks: webhook::Handle,
        deployment: Deployment,
    ) -> AdminContext {
        let leadership = options.replica.leadership();
        let leader_seen_at = parking_lot::Mutex::default();
        let waits = Waits::new(options.replica.clone(), options.transient.clone());
        let admin = AdminContext(Arc::new(Inner {
            options,
            access,
            webhooks,
            leadership,
            leader_seen_at,
            unserved_since: parking_lot::Mutex::default(),
            backups: Backups::default(),
            reports: Reports::default(),
            importers: parking_lot::Mutex::default(),
            last_hour: parking_lot::Mutex::default(),
            system: SystemPublisher::default(),
            object_locks: ObjectLocks::default(),
            hosts: Default::default(),
            processes: Processes::default(),
            id_indexes: IdIndexes::default(),
            waits,
            paused_erasures: PausedErasures::default(),
            long_reads: OneAtATime::default(),
            forecasts: OneAtATime::default(),
            deployment,
            clock_offset_ms: parking_lot::Mutex::default(),
            time_change: tokio::sync::RwLock::default(),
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

    pub(super) fn options(&self) -> &Options {
        &self.0.options
    }

    pub(super) fn deployment(&self) -> &Deployment {
        &self.0.deployment
    }

    /// This node's clock minus the cluster's time, if the last comparison had a result.
    pub(crate) fn clock_offset_ms(&self) -> &parking_lot::Mutex<Option<i64>> {
        &self.0.clock_offset_ms
    }

    /// Written while the time is set, and read while a command with a schedule's next time is under way.
    pub(super) fn time_change(&self) -> &tokio::sync::RwLock<()> {
        &self.0.time_change
    }

    /// What converts between the log's time and dates. It takes the machine's lock.
    pub(super) fn calendar(&self) -> Calendar {
        self.replica().read(|machine| machine.calendar())
    }

    /// The cluster's time, as users see it. It takes the machine's lock.
    pub(super) fn date(&self) -> Timestamp {
        self.calendar().date(self.replica().now())
    }

    pub(super) fn last_hour(&self) -> &parking_lot::Mutex<LastHour> {
        &self.0.last_hour
    }

    pub(super) fn access(&self) -> &Access {
        &self.0.access
    }

    /// The webhooks that run here, while this node leads.
    pub(crate) fn webhook_handle(&self) -> &webhook::Handle {
        &self.0.webhooks
    }

    pub(super) fn local(&self) -> &dyn LocalNode {
        &*self.0.options.local
    }

    pub(super) fn processes(&self) -> &Processes {
        &self.0.processes
    }

    pub(super) fn incarnation(&self) -> u64 {
        self.0.options.incarnation
    }

    pub(super) fn suppliers(&self) -> &session::Suppliers {
        &self.0.options.suppliers
    }

    /// The user or member cluster that has this token now, by this node's state. It may be an internal token.
    pub(crate) fn principal(&self, token: &TokenDigest) -> Option<Principal> {
        let now = self.time_for_tokens();
        self.replica().read(|machine| Principal::of_token(machine, token, now)).or_else(|| {
            let internal = self.access().internal_tokens.get(token)?;
            self.replica().read(|machine| internal.principal(machine)).ok()
        })
    }

    /// The refusal of this token, if it has expired by this node's state.
    pub(crate) fn expired(&self, token: &TokenDigest) -> Option<Rejection> {
        let now = self.time_for_tokens();
        self.replica().read(|machine| access::expired(machine, token, now))
    }

    /// The log's time. A node that does not lead goes by its clock, because it may be cut off.
    fn time_for_tokens(&self) -> Timestamp {
        match self.leadership().tenure {
            Some(_) => self.replica().now(),
            None => {
                let wall = Timestamp(self.env().wall().as_micros() as u64);
                self.replica().read(|machine| machine.time_offset().log_time(wall))
            }
        }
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

    pub(super) fn backups(&self) -> &Backups {
        &self.0.backups
    }

    /// The latest reports of other clusters.
    pub(super) fn reports(&self) -> &Reports {
        &self.0.reports
    }

    pub(super) fn importers(&self) -> &parking_lot::Mutex<Importers> {
        &self.0.importers
    }

    pub(super) fn host_state(&self) -> &Hosts {
        &self.0.hosts
    }

    pub(super) fn id_indexes(&self) -> &IdIndexes {
        &self.0.id_indexes
    }

    /// The requests that wait for a job or a subject at this node.
    pub(crate) fn waits(&self) -> &Waits {
        &self.0.waits
    }

    pub(super) fn paused_erasures(&self) -> &PausedErasures {
        &self.0.paused_erasures
    }

    pub(super) fn long_reads(&self) -> &OneAtATime {
        &self.0.long_reads
    }

    pub(super) fn forecasts(&self) -> &OneAtATime {
        &self.0.forecasts
    }

    pub(super) fn object_locks(&self) -> &ObjectLocks {
        &self.0.object_locks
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
        Rejection::new(Code::NoLeader, message).hint(concat!(
            "start or reconnect the missing nodes; ",
            advice!(status_stale),
            " shows which they are"
        ))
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
        let patience = self.replica().times().patience();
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
                let stamp = self.replica().read(|machine| machine.date());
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

    /// Proposes a command, unless `loss_protection` forbids it. A rejection by the state machine becomes
    /// the error.
    pub async fn execute(&self, command: Command) -> Result<Reply, Rejection> {
        self.replica().read(|machine| machine.check_given_values(&command))?;
        self.check_loss_protection(&command).await?;
        self.execute_unchecked(command).await
    }

    /// Like [`Self::execute`], for a command that has passed a forecast.
    pub(super) async fn execute_unchecked(&self, command: Command) -> Result<Reply, Rejection> {
        match self.replica().execute(SourceId::Admin.into(), command).await? {
            Reply::Rejected(rejection) => Err(rejection),
            reply => Ok(reply),
        }
    }

    /// Like [`Self::execute`], for a command about events, which may be those of a best-effort
    /// channel.
    pub(super) async fn submit(&self, command: Command) -> Result<Reply, Rejection> {
        let (tell, told) = oneshot::channel();
        let done = move |result| drop(tell.send(result));
        self.events_cluster().submit(SourceId::Admin.into(), command, Box::new(done));
        match told.await.unwrap_or_else(|_| Err(ProposeError::TenureLost.into()))? {
            Reply::Rejected(rejection) => Err(rejection),
            reply => Ok(reply),
        }
    }

    /// Reads the replicated state together with the leader's in-memory state of best-effort
    /// channels. Keep the closure short: no entries are applied while it runs.
    pub(crate) fn read_state<T>(&self, read: impl FnOnce(MachinePair<'_>) -> T) -> T {
        let moment = || (self.leadership().tenure, self.replica().now());
        self.replica().read(|machine| self.0.options.transient.read_pair(machine, moment, read))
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
