//! A node's health, for `/readyz`, `/metrics` and the node's own entry in `status`.

mod bridges;
mod capacity;
mod filters;
mod limits;
mod proxies;
mod quotas;
mod readiness;
mod state;
mod tokens;
mod webhooks;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures::future::BoxFuture;
use parking_lot::Mutex;

use self::readiness::{Facts, readiness};
use self::state::State;
use super::http::HealthSource;
use super::ports::Ports;
use super::router::Services;
use super::{comparison, memory, process};
use crate::core::consensus::{Cause, Replica};
use crate::core::oidc::Issuers;
use crate::operations::admin::LocalNode;
use crate::operations::handover;
use crate::support::env::{OneAtATime, Runtime, TokioRuntime, Watch, WatchSender, watch};
use crate::support::metrics::Sample;
use crate::support::tls::TlsMode;
use crate::types::unstable::NodeTrouble;

/// The health of a node during one run, from startup to shutdown. Cheap to clone.
#[derive(Clone)]
pub struct Health(Arc<Inner>);

struct Inner {
    phase: Mutex<Phase>,
    ports: Ports,
    handover: handover::Handle,
    comparison: comparison::Handle,
    memory: memory::Handle,
    http_addr: Mutex<Option<SocketAddr>>,
    outage: Mutex<Option<String>>,
    stopping: AtomicBool,
    left: WatchSender<bool>,
    left_seen: Watch<bool>,
    scrapes: OneAtATime,
}

enum Phase {
    /// Out of service, with the reason.
    Unavailable(String),
    Serving(Arc<Services>),
}

impl Health {
    /// The health of a node that is starting.
    pub fn starting(ports: Ports) -> Health {
        let phase = Mutex::new(Phase::Unavailable("starting".into()));
        let (left, left_seen) = watch(false);
        let (http_addr, stopping) = (Mutex::default(), AtomicBool::new(false));
        let (handover, scrapes) = (handover::Handle::default(), OneAtATime::default());
        Health(Arc::new(Inner {
            phase,
            ports,
            handover,
            comparison: comparison::Handle::default(),
            memory: memory::Handle::default(),
            http_addr,
            outage: Mutex::default(),
            stopping,
            left,
            left_seen,
            scrapes,
        }))
    }

    /// Records where the HTTP port is bound.
    pub fn set_http_addr(&self, addr: Option<SocketAddr>) {
        *self.0.http_addr.lock() = addr;
    }

    /// Where the watch for overload keeps its state.
    pub fn handover(&self) -> handover::Handle {
        self.0.handover.clone()
    }

    /// Where the comparison of the members keeps its counts.
    pub fn comparison(&self) -> comparison::Handle {
        self.0.comparison.clone()
    }

    /// Where the measurements of the memory are kept.
    pub fn memory(&self) -> memory::Handle {
        self.0.memory.clone()
    }

    /// Turns true when the node has left its cluster at its own request.
    pub fn left(&self) -> Watch<bool> {
        self.0.left_seen.clone()
    }

    /// Marks the node as out of service.
    pub fn set_unavailable(&self, why: impl Into<String>) {
        self.set(Phase::Unavailable(why.into()));
    }

    /// Marks the node as in service.
    pub fn set_serving(&self, services: Arc<Services>) {
        self.set(Phase::Serving(services));
    }

    /// Records why this node hears no leader.
    pub fn set_outage(&self, why: Option<String>) {
        *self.0.outage.lock() = why;
    }

    /// Marks the node as shutting down.
    pub fn set_stopping(&self) {
        self.0.stopping.store(true, Ordering::Relaxed);
    }

    fn set(&self, phase: Phase) {
        *self.0.phase.lock() = phase;
    }

    fn services(&self) -> Result<Arc<Services>, String> {
        match &*self.0.phase.lock() {
            Phase::Unavailable(why) => Err(why.clone()),
            Phase::Serving(services) => Ok(services.clone()),
        }
    }
}

impl LocalNode for Health {
    fn state(&self) -> String {
        if self.0.stopping.load(Ordering::Relaxed) {
            return "stopping".into();
        }
        match self.services() {
            Ok(services) if services.node.replica.room().short => {
                NodeTrouble::DiskShort.as_str().into()
            }
            _ => self.0.memory.state().unwrap_or_else(|| "healthy".into()),
        }
    }

    fn left(&self) {
        self.0.left.set(true);
    }

    fn rss_bytes(&self) -> u64 {
        process::rss_bytes()
    }

    fn cluster_name(&self) -> Option<String> {
        self.0.ports.credentials.settings().cluster_name
    }

    fn compared_settings(&self) -> BTreeMap<String, String> {
        self.0.ports.credentials.settings().compared()
    }

    fn has_reload_failed(&self) -> bool {
        self.0.ports.credentials.reload_failed()
    }

    fn issuers(&self) -> Issuers {
        self.0.ports.credentials.issuers().clone()
    }

    fn http_port(&self) -> Option<(&'static str, SocketAddr)> {
        let is_plain = self.0.ports.credentials.tls().mode() == TlsMode::Off;
        Some((if is_plain { "http" } else { "https" }, (*self.0.http_addr.lock())?))
    }
}

impl HealthSource for Health {
    fn ready(&self) -> Result<(), String> {
        if self.0.stopping.load(Ordering::Relaxed) {
            return Err("stopping".into());
        }
        let services = self.services()?;
        let (replica, outage) = (&services.node.replica, self.0.outage.lock().clone());
        if let Some(stall) = replica.stall() {
            return Err(stall.to_string());
        }
        readiness(Facts {
            own: replica.member(),
            status: &replica.status(),
            participation: &replica.participation(),
            outage: outage.as_deref(),
        })?;
        services.admin_context.check_formed().map_err(|refusal| refusal.message)
    }

    fn metrics(&self) -> BoxFuture<'_, String> {
        Box::pin(async move {
            let turn = self.0.scrapes.turn().await;
            let mut sample = Sample::default();
            self.0.ports.metrics(&mut sample);
            sample.gauge("up", "Whether the node takes part.", self.services().is_ok().into());
            sample.gauge("ready", "Whether /readyz answers 200.", self.ready().is_ok().into());
            let short = match self.services() {
                Ok(services) => services.node.replica.room().short,
                Err(why) => NodeTrouble::of(&why) == Some(NodeTrouble::DiskFull),
            };
            sample.gauge("disk_short", "Whether the disk has too little room.", short.into());
            let mut state = None;
            if let Ok(services) = self.services() {
                let timings = services.node.replica.timings();
                super::handover::metrics(&self.0.handover, &timings, &mut sample);
                timing_metrics(&services.node.replica, &mut sample);
                super::clock::metrics(&services.admin_context, &mut sample);
                self.0.comparison.metrics(&mut sample);
                self.0.memory.metrics(&mut sample);
                capacity::connection_metrics(&self.0.ports, services.sessions_max, &mut sample);
                services.gather(&mut sample).await;
                state = Some(State::of(&services).await);
            }
            let credentials = self.0.ports.credentials.clone();
            let text = turn.run(move || {
                process_metrics(&mut sample);
                if let Some(state) = state {
                    state.metrics(credentials.settings().metrics_proxies_max, &mut sample);
                }
                sample.into_text()
            });
            text.await
        })
    }
}

fn timing_metrics(replica: &Replica<TokioRuntime>, sample: &mut Sample) {
    let help = "Whether the node's disk hangs, or its entries make no progress.";
    sample.gauge("stalled", help, replica.stall().is_some().into());
    let help = "Events that were deleted before this time have left the node's files. 0 until the first such removal since its start.";
    sample.gauge("erased_timestamp_seconds", help, replica.erased_at_s() as f64);
    let latencies = replica.timeouts().latencies();
    let help = "Time from this leader's proposal of a log entry until it is applied.";
    sample.histogram("commit_duration_seconds", help, &latencies.commits);
    let help = "Time that a write to the log takes, with its sync.";
    sample.histogram("sync_duration_seconds", help, &latencies.syncs);
    let stretch = replica.times().stretch;
    let help = "The factor by which timing is stretched, for its greatest cause; otherwise 1.";
    for cause in Cause::ALL {
        let factor = stretch.filter(|now| now.cause == cause).map_or(1.0, |now| now.factor);
        sample.gauge_of("timing_stretch", help, &[("cause", cause.name())], factor);
    }
}

fn process_metrics(sample: &mut Sample) {
    let usage = process::usage();
    sample.gauge("process_resident_bytes", "Resident memory.", usage.rss_bytes as f64);
    sample.counter("process_cpu_seconds", "Processor time used.", usage.cpu_s);
    sample.gauge("process_open_fds", "Open file descriptors.", usage.open_fds as f64);
    sample.gauge("process_threads", "Threads.", usage.threads as f64);
}

impl Services {
    async fn gather(&self, sample: &mut Sample) {
        self.replica_metrics(sample);
        self.connection_metrics(sample);
        let stats = self.node.sessions.delivery.stats(Vec::new()).await;
        sample.gauge("consumers", "Consumers attached here.", stats.consumers as f64);
        let step = self.node.sessions.delivery.longest_step(self.admin_context.env().monotonic());
        let help =
            "The longest step of delivery in the last one to two minutes. Clients wait meanwhile.";
        sample.gauge("delivery_longest_step_seconds", help, step.as_secs_f64());
        let help = "Attempts that job_history has not recorded, because they came faster than they were stored.";
        let dropped = self.node.sessions.delivery.dropped_attempts();
        sample.counter("job_history_dropped_attempts", help, dropped as f64);
    }

    fn replica_metrics(&self, sample: &mut Sample) {
        let status = self.node.replica.status();
        let snapshots = status.snapshots;
        sample.gauge(
            "leader",
            "Whether this node serves as leader.",
            status.tenure.is_some().into(),
        );
        for (name, help, value) in [
            ("term", "Raft term.", status.term),
            ("applied_index", "Last log index applied.", status.applied),
            ("committed_index", "Last log index known to be committed.", status.committed),
            ("snapshot_index", "Last log index in the newest snapshot.", status.snapshot_index),
            ("log_bytes", "Bytes of log on disk.", status.log_bytes),
            ("store_bytes", "Bytes of snapshots and segments on disk.", status.store_bytes),
            ("damaged_events", "Damaged events not repaired yet.", status.damage.lost()),
            ("disk_free_bytes", "Bytes free on the disk.", status.room.free),
            ("disk_floor_bytes", "Bytes that are to be free for publishes.", status.room.floor),
        ] {
            sample.gauge(name, help, value as f64);
        }
        let refused = self.node.replica.lacks_room().is_some();
        let help = "Whether this leader refuses publishes for want of disk space.";
        sample.gauge("publishes_refused", help, refused.into());
        let help = "Whether the cluster was restored or recovered, and waits for its release.";
        sample.gauge("cluster_held", help, self.admin_context.check_released().is_err().into());
        let slowed = self.node.replica.suppliers_slowed().as_secs_f64();
        let help = "Time in which this leader slowed the suppliers, so that a node caught up.";
        sample.counter("suppliers_slowed_seconds", help, slowed);
        for (name, help, value) in [
            ("scrubbed_bytes", "Bytes read again to find damage.", status.scrubbed_bytes),
            ("snapshots_sent", "Snapshots sent to other members.", snapshots.sent),
            ("snapshot_sent_bytes", "Bytes of snapshots sent.", snapshots.sent_bytes),
            ("snapshots_received", "Snapshots received and installed.", snapshots.received),
            ("snapshot_received_bytes", "Bytes of snapshots received.", snapshots.received_bytes),
            ("damage_found", "Damaged events and files found.", status.damage.found),
            ("damage_repaired", "Damaged events and files repaired.", status.damage.repaired),
        ] {
            sample.counter(name, help, value as f64);
        }
    }

    fn connection_metrics(&self, sample: &mut Sample) {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed) as f64;
        let connections = &self.connections;
        for (kind, counter) in [
            ("session", &connections.sessions),
            ("relayed", &connections.relayed),
            ("admin", &connections.admins),
            ("peer", &connections.peers),
        ] {
            sample.gauge_of("connections", "Connections now.", &[("kind", kind)], count(counter));
        }
        let help = "Requests that wait at this node for the end of a job, or for a subject.";
        sample.gauge("waiting_requests", help, self.admin_context.waits().count() as f64);
    }
}
