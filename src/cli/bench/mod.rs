//! `bench`: throughput, latency and failover, as a user's client sees them.
//!
//! With `--spawn N` a cluster of N processes is started for the measurement, and what it used is
//! reported too; otherwise the cluster of `--servers` is measured.

mod backlog;
mod catch_up;
mod channels;
mod consume;
mod failover;
mod fanout;
mod figures;
mod latency;
mod meter;
mod publish;
mod waiting;

use std::time::Duration;

use futures::FutureExt;
use indicatif::{ProgressBar, ProgressStyle};

use self::figures::Figures;
use self::meter::{Meter, Usage};
use super::args::{Bench, BenchOrder, BenchTarget, Common};
use super::local::{LocalCluster, Outlives};
use super::support::connect;
use super::support::exit::{Exit, Failure};
use super::support::output;
use crate::client::{AdminError, Client, SubscribeOptions};
use crate::types::{Code, Event, EventBytes, Name, Property, Qos};

/// Runs a benchmark and prints its figures.
pub async fn run(common: &Common, command: &Bench) -> Result<Exit, Failure> {
    // Boxed like the commands, to keep this future small.
    let running = match command {
        Bench::Publish(flags) => publish::run(common, flags).boxed_local(),
        Bench::Consume(flags) => consume::run(common, flags).boxed_local(),
        Bench::Latency(flags) => latency::run(common, flags).boxed_local(),
        Bench::Failover(flags) => failover::run(common, flags).boxed_local(),
        Bench::Backlog(flags) => backlog::run(common, flags).boxed_local(),
        Bench::CatchUp(flags) => catch_up::run(common, flags).boxed_local(),
        Bench::Fanout(flags) => fanout::run(common, flags).boxed_local(),
        Bench::Channels(flags) => channels::run(common, flags).boxed_local(),
    };
    let figures = running.await?;
    output::result(common.output, &figures, Figures::table);
    Ok(if figures.errors == 0 { Exit::Ok } else { Exit::CheckFailed })
}

/// The cluster under measurement.
struct BenchCluster {
    common: Common,
    cluster: Option<LocalCluster>,
}

impl BenchCluster {
    /// Starts or finds the cluster, and makes sure that the channel exists.
    async fn new(common: &Common, target: &BenchTarget) -> Result<BenchCluster, Failure> {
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
    async fn client(&self) -> Result<Client, Failure> {
        connect::client(&self.common).await
    }

    /// Starts measuring what our own cluster uses.
    fn meter(&self) -> Option<Meter> {
        self.cluster.as_ref().map(|_| Meter::start(self.processes()))
    }

    /// The nodes of our own cluster that run, with their process ids.
    fn processes(&self) -> impl Iterator<Item = (u64, u32)> {
        let nodes = self.cluster.iter().flat_map(|cluster| &cluster.nodes);
        nodes.filter_map(|node| Some((node.ready.node_id, node.pid()?)))
    }

    /// Resident memory of each node of our own cluster, in bytes.
    fn resident(&self) -> Vec<u64> {
        let nodes = self.cluster.iter().flat_map(|cluster| &cluster.nodes);
        nodes.filter_map(|n| Usage::of(n.pid()?)).map(|usage| usage.rss_bytes).collect()
    }
}

/// So long a consumer of a benchmark stays when nobody uses it any more, in milliseconds.
const LEFT_FOR_MS: i64 = 600_000;

/// A durable consumer of a benchmark, with a name that nobody else has.
fn consumer(mut qos: Qos) -> Result<SubscribeOptions, Failure> {
    qos.set(Property::InactivityExpiry, Some(LEFT_FOR_MS));
    let name = Name::new(format!("bench-{:016x}", fastrand::u64(..)));
    let name = name.map_err(|e| Failure::usage(e.to_string()))?;
    Ok(SubscribeOptions { qos, ..SubscribeOptions::durable(name) })
}

/// An event with a body of so many bytes.
fn event(size: usize) -> Result<EventBytes, Failure> {
    encoded(Event::of_body(vec![b'x'; size]))
}

fn encoded(event: Event) -> Result<EventBytes, Failure> {
    event.encode().map_err(|error| Failure::usage(error.to_string()))
}

/// Events to be published one after the other.
fn mixed(size: usize, order: &BenchOrder) -> Result<Vec<EventBytes>, Failure> {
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
fn progress(total: Option<u64>) -> ProgressBar {
    let bar = total.map_or_else(ProgressBar::new_spinner, ProgressBar::new);
    let style = "{elapsed} {wide_bar} {human_pos}/{human_len} ({per_sec})";
    if let (Some(_), Ok(style)) = (total, ProgressStyle::with_template(style)) {
        bar.set_style(style);
    }
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}
