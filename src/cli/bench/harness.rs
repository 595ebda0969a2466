//! Setup that all benchmarks share: the cluster under test, events, consumers, the progress bar.

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use super::meter::{Meter, Usage};
use crate::cli::args::{BenchOrder, BenchTarget, Common};
use crate::cli::local::{LocalCluster, Outlives};
use crate::cli::support::connect;
use crate::cli::support::exit::Failure;
use crate::client::{AdminError, Client, SubscribeOptions};
use crate::types::{Code, Event, EventBytes, Name, Property, Qos};
use crate::wire::admin::Role;

/// How long the cluster may take to be whole again between runs.
const WHOLE_WITHIN: Duration = Duration::from_secs(60);

/// The cluster under measurement.
pub struct BenchCluster {
    pub common: Common,
    pub cluster: Option<LocalCluster>,
}

impl BenchCluster {
    /// Starts or finds the cluster, and makes sure that the channel exists.
    pub async fn new(common: &Common, target: &BenchTarget) -> Result<BenchCluster, Failure> {
        let mut common = common.clone();
        let cluster = match target.spawn {
            Some(nodes) => Some(LocalCluster::of_this_binary(nodes as usize, Outlives::No).await?),
            None => None,
        };
        if let Some(cluster) = &cluster {
            common.servers = cluster.servers();
        }
        let admin = connect::admin(&common)?;
        match admin.create_channel(&target.channel, &[]).await {
            Err(AdminError::Refused(rejection)) if rejection.code == Code::ChannelExists => {}
            Err(error) => return Err(error.into()),
            Ok(_) => {}
        }
        Ok(BenchCluster { common, cluster })
    }

    /// A connection of its own.
    pub async fn client(&self) -> Result<Client, Failure> {
        connect::client(&self.common).await
    }

    /// Starts measuring what our own cluster uses.
    pub fn meter(&self) -> Option<Meter> {
        self.cluster.as_ref().map(|_| Meter::start(self.processes()))
    }

    /// The nodes of our own cluster that run, with their process ids.
    pub fn processes(&self) -> impl Iterator<Item = (u64, u32)> {
        let nodes = self.cluster.iter().flat_map(|cluster| &cluster.nodes);
        nodes.filter_map(|node| Some((node.ready.node_id, node.pid()?)))
    }

    /// Resident memory of each node of our own cluster, in bytes.
    pub fn resident(&self) -> Vec<u64> {
        let nodes = self.cluster.iter().flat_map(|cluster| &cluster.nodes);
        nodes.filter_map(|n| Usage::of(n.pid()?)).map(|usage| usage.rss_bytes).collect()
    }
}

/// Waits until all nodes vote and one leads; returns which.
pub async fn whole(bed: &BenchCluster, nodes: usize) -> Result<u64, Failure> {
    let deadline = Instant::now() + WHOLE_WITHIN;
    while Instant::now() < deadline {
        if let Ok(admin) = connect::admin(&bed.common)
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
    Err(anyhow::anyhow!("not all nodes were healthy voters within {WHOLE_WITHIN:?}").into())
}

/// So long a consumer of a benchmark stays when nobody uses it any more, in milliseconds.
pub const LEFT_FOR_MS: i64 = 600_000;

/// A durable consumer of a benchmark, with a name that nobody else has.
pub fn consumer(mut qos: Qos) -> Result<SubscribeOptions, Failure> {
    qos.set(Property::InactivityExpiry, Some(LEFT_FOR_MS));
    let name = Name::new(format!("bench-{:016x}", fastrand::u64(..)));
    let name = name.map_err(|e| Failure::usage(e.to_string()))?;
    Ok(SubscribeOptions { qos, ..SubscribeOptions::durable(name) })
}

/// An event with a body of so many bytes.
pub fn event(size: usize) -> Result<EventBytes, Failure> {
    encoded(Event::of_body(vec![b'x'; size]))
}

fn encoded(event: Event) -> Result<EventBytes, Failure> {
    event.encode().map_err(|error| Failure::usage(error.to_string()))
}

/// Events to be published one after the other.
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
