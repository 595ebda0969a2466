//! Setup that all benchmarks share: the cluster under test, events, consumers, the progress bar.

use std::time::{Duration, Instant};

use anyhow::Context;
use futures::future::LocalBoxFuture;
use indicatif::{ProgressBar, ProgressStyle};

use super::access::add_user;
use super::meter::{Meter, Usage};
use crate::args::{BenchAccess, BenchOrder, BenchTarget, Common};
use crate::client::{AdminError, Client, SubscribeOptions};
use crate::local::LocalCluster;
use crate::support::connect;
use crate::support::exit::Failure;
use crate::types::{Code, Event, EventBytes, Name, Qos, QosKey, QosSetting, Right, limits};
use crate::wire::admin::{Role, Target};

/// How long all nodes may take to become healthy again.
const HEALTHY_WITHIN: Duration = Duration::from_secs(60);

/// The default limits of a history. A channel that sets them holds no events for a first proxy.
pub const SHORT_HISTORY: [QosSetting; 2] = [
    (QosKey::HISTORY_EVENTS, Some(limits::HISTORY_EVENTS as i64)),
    (QosKey::HISTORY_BYTES, Some(limits::HISTORY_BYTES as i64)),
];

/// The settings that replace [`SHORT_HISTORY`] with a retention.
pub fn retention(ms: i64) -> [QosSetting; 3] {
    [(QosKey::RETENTION, Some(ms)), (QosKey::HISTORY_EVENTS, None), (QosKey::HISTORY_BYTES, None)]
}

/// The cluster under measurement.
pub struct BenchCluster {
    /// The options for setting up and observing.
    pub common: Common,
    /// The options for publishing and consuming, which may be those of another user.
    pub load: Common,
    pub cluster: Option<LocalCluster>,
}

impl BenchCluster {
    /// Starts or finds the cluster, and makes sure that the channel exists.
    pub async fn new(common: &Common, target: &BenchTarget) -> Result<BenchCluster, Failure> {
        BenchCluster::with_access(common, target, BenchAccess::default(), &[]).await
    }

    /// Like [`BenchCluster::new`]. With `--as-user`, the load has only `rights` on the channel.
    pub async fn with_access(
        common: &Common,
        target: &BenchTarget,
        access: BenchAccess,
        rights: &[Right],
    ) -> Result<BenchCluster, Failure> {
        BenchCluster::start(common, target, (access, rights), "").await
    }

    /// The same, with these lines of TOML for the nodes that it starts.
    pub async fn start(
        common: &Common,
        target: &BenchTarget,
        (access, rights): (BenchAccess, &[Right]),
        settings: &str,
    ) -> Result<BenchCluster, Failure> {
        let (common, cluster) = match target.spawn {
            Some(nodes) => {
                let (common, cluster) = access.spawn(common, nodes, settings).await?;
                (common, Some(cluster))
            }
            None => (access.reach(common)?, None),
        };
        let admin = connect::admin(&common)?;
        match admin.create_channel_with(&target.channel, &Qos::from_iter(SHORT_HISTORY)).await {
            Err(AdminError::Refused(rejection)) if rejection.code == Code::ChannelExists => {
                if cluster.is_some() {
                    let channel = Target::Channel { channel: target.channel.clone() };
                    admin.accepting_losses().change_qos(&channel, &SHORT_HISTORY).await?;
                }
            }
            Err(error) => return Err(error.into()),
            Ok(_) => {}
        }
        let load = match cluster.as_ref().filter(|_| access.as_user) {
            Some(cluster) => add_user(&common, cluster, "bench", &target.channel, rights).await?,
            None => common.clone(),
        };
        Ok(BenchCluster { common, load, cluster })
    }

    /// Opens a new connection for the load.
    pub async fn client(&self) -> Result<Client, Failure> {
        connect::client(&self.load).await
    }

    /// Starts measuring resource use, if the cluster was spawned.
    pub fn meter(&self) -> Option<Meter> {
        self.cluster.as_ref().map(|_| Meter::start(self.processes()))
    }

    /// Node ids and process ids of the spawned nodes that are running.
    pub fn processes(&self) -> impl Iterator<Item = (u64, u32)> {
        let nodes = self.cluster.iter().flat_map(|cluster| &cluster.nodes);
        nodes.filter_map(|node| Some((node.ready.node_id, node.pid()?)))
    }

    /// Resident memory of each spawned node, in bytes.
    pub fn resident(&self) -> Vec<u64> {
        let nodes = self.cluster.iter().flat_map(|cluster| &cluster.nodes);
        nodes.filter_map(|n| Usage::of(n.pid()?)).map(|usage| usage.rss_bytes).collect()
    }
}

/// Waits until all nodes are healthy voters. Returns the leader's id.
pub async fn wait_until_healthy(bench: &BenchCluster, nodes: usize) -> Result<u64, Failure> {
    let deadline = Instant::now() + HEALTHY_WITHIN;
    while Instant::now() < deadline {
        if let Ok(admin) = connect::admin(&bench.common)
            && let Ok(answer) = admin.status(false).await
        {
            let status = answer.value;
            let well = |role| matches!(role, Role::Leader | Role::Follower);
            let voting =
                status.nodes.iter().filter(|n| well(n.role) && n.state == "healthy").count();
            if let (true, Some(leader)) = (voting == nodes, status.leader) {
                return Ok(leader.0);
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Err(anyhow::anyhow!("not all nodes were healthy voters within {HEALTHY_WITHIN:?}").into())
}

/// Idle time in milliseconds after which a benchmark's consumer is deleted.
pub const CONSUMER_EXPIRY_MS: i64 = 600_000;

/// Options for a durable consumer with a unique name.
pub fn consumer(mut qos: Qos) -> Result<SubscribeOptions, Failure> {
    qos.apply(&[(QosKey::INACTIVITY_EXPIRY, Some(CONSUMER_EXPIRY_MS))]);
    let name = Name::new(format!("bench-{:016x}", fastrand::u64(..)));
    let name = name.map_err(|e| Failure::usage(e.to_string()))?;
    Ok(SubscribeOptions { qos, ..SubscribeOptions::durable(name) })
}

/// An event with a body of `size` bytes.
pub fn event(size: usize) -> Result<EventBytes, Failure> {
    encoded(Event::of_body(vec![b'x'; size]))
}

fn encoded(event: Event) -> Result<EventBytes, Failure> {
    event.encode().map_err(|error| Failure::usage(error.to_string()))
}

/// Events to cycle through, with the priorities and timeouts that `order` asks for.
pub fn mixed(size: usize, order: &BenchOrder) -> Result<Vec<EventBytes>, Failure> {
    const HOUR_MS: u32 = 3_600_000;
    let (priorities, timeouts) = (order.priorities.max(1), order.timeouts);
    let nth = |n: u16| {
        let timeout_ms = if timeouts == 0 { 0 } else { HOUR_MS + u32::from(n % timeouts) * 1_000 };
        let priority = (n % priorities) as i16;
        encoded(Event { priority, timeout_ms, ..Event::of_body(vec![b'x'; size]) })
    };
    (0..priorities.max(timeouts)).map(nth).collect()
}

/// A progress bar on stderr; hidden where stderr is not a terminal.
pub fn progress(total: Option<u64>) -> ProgressBar {
    let bar = total.map_or_else(ProgressBar::new_spinner, ProgressBar::new);
    let style = "{elapsed} {wide_bar} {human_pos}/{human_len} ({per_sec})";
    if let (Some(_), Ok(style)) = (total, ProgressStyle::with_template(style)) {
        bar.set_style(style);
    }
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}

/// Runs work on a thread and a runtime of its own, so that it does not hold up the tasks of a load whose
/// latency is measured.
pub async fn on_own_thread<T: Send + 'static>(
    work: impl FnOnce() -> LocalBoxFuture<'static, Result<T, Failure>> + Send + 'static,
) -> Result<T, Failure> {
    let (done, result) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let _ = done.send(runtime.map_err(Failure::from).and_then(|own| own.block_on(work())));
    })?;
    result.await.context("wait for a thread of the benchmark")?
}
