//! `demo --global`: two clusters that cannot reach each other exchange events over a third.
//!
//! ```text
//! supplier ─► west ─ bridge ─► global ◄─ bridge ─ east ◄─ supplier
//! consumer ◄─                                          ─► consumer
//! ```
//!
//! Each bridge dials out, through a forwarder that can be cut. Both consumers must receive every
//! acknowledged event of both suppliers, and each channel must hold each event once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::tally::{Received, Tally};
use super::traffic::{self, Outage, Plan, SharedTally};
use super::{DOWNTIME, seconds};
use crate::args::{Common, Demo, Format};
use crate::client::{Client, LaneChoice, Options, SubscribeOptions, Subscriber};
use crate::forwarder::Forwarder;
use crate::local::{LocalCluster, Outlives};
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::{BridgeSpec, Direction, Leg, Name, Seq, Start};
use crate::wire::admin::BridgeReport;

/// The clusters that exchange events, and the one between them.
const SIDES: [&str; 2] = ["west", "east"];
const MIDDLE: &str = "global";
/// How long the link is cut.
const CUT: Duration = Duration::from_secs(2);
/// How long everything may take to arrive, and the nodes of each cluster to agree.
const DRAIN_WITHIN: Duration = Duration::from_secs(60);

/// The closing report. Its JSON shares most fields with that of the single-cluster demo.
#[derive(Debug, Serialize)]
struct Report {
    acked: u64,
    unknown: u64,
    refused: u64,
    /// Different events that the consumer in each cluster received, from both.
    delivered: BTreeMap<String, u64>,
    /// Acknowledged but not delivered, summed over consumers.
    lost: u64,
    /// Events stored twice in a channel, summed over the clusters.
    doubled: u64,
    duplicates: u64,
    unmarked_duplicates: u64,
    kills: u64,
    cuts: u64,
    failover_ms: Vec<u64>,
    /// Whether the nodes of each cluster have equal state.
    audit_equal: bool,
    bridges: BTreeMap<String, BridgeReport>,
    servers: Vec<String>,
}

impl Report {
    fn passed(&self, kills_asked: u64) -> bool {
        self.lost == 0
            && self.doubled == 0
            && self.unmarked_duplicates == 0
            && self.acked > 0
            && self.kills >= kills_asked
            && self.cuts > 0
            && self.audit_equal
    }
}

/// A cluster with its supplier and consumer.
struct DemoCluster {
    cluster: LocalCluster,
    client: Client,
    outage: Outage,
    /// The sequence of each event in this cluster's channel.
    positions: EventPositions,
}

/// The sequence of each order number, and the count of deliveries under a second sequence.
type EventPositions = Arc<Mutex<(BTreeMap<u64, Seq>, u64)>>;

/// Runs the demo.
pub async fn run(common: &Common, flags: &Demo) -> Result<Exit, Failure> {
    eprintln!("starting three clusters of {} nodes on this machine ...", flags.nodes);
    let mut middle = LocalCluster::of_this_binary(flags.nodes as usize, Outlives::No).await?;
    let tally = SharedTally::default();
    let (mut sides, mut forwarders, mut tasks) = (Vec::new(), Vec::new(), Vec::new());
    for name in SIDES {
        let way = Forwarder::start(middle.servers()).await?;
        let (side, consumer) = start_side(name, flags, way.addr(), &tally).await?;
        sides.push(side);
        forwarders.push(way);
        tasks.push(consumer);
    }
    let (stop, stopped) = watch::channel(false);
    let mut suppliers = Vec::new();
    for (number, side) in sides.iter().enumerate() {
        let lane = side.client.publisher(Name::default_channel(), LaneChoice::Fresh).await?;
        let plan = Plan { rate: flags.rate.div_ceil(2), side: Some(number as u64) };
        let supply =
            traffic::supply(lane, plan, tally.clone(), side.outage.clone(), stopped.clone());
        suppliers.push(tokio::spawn(supply));
    }

    let cuts = inject_faults(flags, &mut sides, &mut middle, &forwarders, &tally).await?;
    eprintln!("\nstopping the suppliers; the rest crosses the bridges ...");
    stop.send_replace(true);
    for supplier in suppliers {
        supplier.await.map_err(anyhow::Error::from)?;
    }
    let audit_equal = drain_and_audit(common, &sides, &middle, &tally).await;
    tasks.iter().for_each(JoinHandle::abort);
    let mut bridges = BTreeMap::new();
    for (name, side) in SIDES.iter().zip(&sides) {
        let list = connect::admin(&side.cluster.options(common))?.bridges().await?;
        bridges.extend(list.value.bridges.into_iter().map(|bridge| (name.to_string(), bridge)));
    }
    let report = report(&tally.lock(), &sides, cuts, audit_equal, bridges);
    let passed = report.passed(flags.kills * 3);
    print(common, &report, passed);
    Ok(if passed { Exit::Ok } else { Exit::CheckFailed })
}

/// Starts a cluster with a bridge and a consumer.
async fn start_side(
    name: &str,
    flags: &Demo,
    way: &str,
    tally: &SharedTally,
) -> Result<(DemoCluster, JoinHandle<()>), Failure> {
    let cluster = LocalCluster::of_this_binary(flags.nodes as usize, Outlives::No).await?;
    let client = Client::connect(Options::new(cluster.servers()).name("demo")).await?;
    let channel = Name::default_channel();
    let leg = |way| Leg {
        way,
        local: channel.clone(),
        remote: channel.clone(),
        types: Default::default(),
    };
    let legs = vec![leg(Direction::Export), leg(Direction::Import)];
    let spec = BridgeSpec { servers: vec![way.into()], legs, ..BridgeSpec::default() };
    let bridge = Name::new(MIDDLE).map_err(|error| Failure::usage(error.to_string()))?;
    let mut options = crate::client::AdminOptions::new(cluster.servers());
    options.name = "demo".into();
    let admin = crate::client::AdminClient::new(options);
    admin.define_bridge(&bridge, &spec).await?;
    // Publish nothing until both imports have their proxies in the middle cluster.
    let deadline = Instant::now() + DRAIN_WITHIN;
    while admin.bridges().await?.value.bridges.iter().any(|bridge| bridge.state != "running") {
        if Instant::now() > deadline {
            return Err(anyhow::anyhow!("the bridge of {name} did not start").into());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let consumer = Name::new(name).map_err(|error| Failure::usage(error.to_string()))?;
    let options = SubscribeOptions::durable(consumer).from(Start::All);
    let subscriber = client.subscribe(channel, options).await?;
    tally.lock().received.insert(name.into(), Received::default());
    let positions = EventPositions::default();
    let task =
        tokio::spawn(consume(subscriber, name.to_string(), tally.clone(), positions.clone()));
    Ok((DemoCluster { cluster, client, outage: Outage::default(), positions }, task))
}

/// Receives events for ever, and notes which orders they are.
async fn consume(
    mut subscriber: Subscriber,
    name: String,
    tally: SharedTally,
    positions: EventPositions,
) {
    while let Ok(batch) = subscriber.next_batch().await {
        for delivery in &batch {
            let order = serde_json::from_slice::<serde_json::Value>(&delivery.event.body());
            let Some(order) = order.ok().and_then(|order| order["order"].as_u64()) else {
                continue;
            };
            let (known, doubled) = &mut *positions.lock();
            if *known.entry(order).or_insert(delivery.seq) != delivery.seq {
                *doubled += 1;
            }
            let marked = delivery.delivery > 1 || delivery.maybe_redelivered;
            if let Some(received) = tally.lock().received.get_mut(&name) {
                received.note(order, marked);
            }
        }
        let seqs: Vec<_> = batch.iter().map(|delivery| delivery.seq).collect();
        if subscriber.ack(&seqs).await.is_err() {
            return;
        }
    }
}

/// Kills each cluster's leader in turn, then cuts a link, at even intervals. Returns the number of
/// cuts.
async fn inject_faults(
    flags: &Demo,
    sides: &mut [DemoCluster],
    middle: &mut LocalCluster,
    forwarders: &[Forwarder],
    tally: &SharedTally,
) -> Result<u64, Failure> {
    let started = Instant::now();
    let faults = 3 * flags.kills + 1;
    let interval = seconds(flags.seconds / (faults + 1) as f64);
    for number in 0..faults {
        watch_until(started, started + interval * (number + 1) as u32, tally).await;
        let elapsed = started.elapsed().as_secs_f64();
        let side = number as usize % 3;
        if number + 1 == faults {
            eprintln!("{elapsed:5.1} s  the link between {} and {MIDDLE} is cut", SIDES[0]);
            forwarders[0].cut();
            watch_until(started, Instant::now() + CUT, tally).await;
            forwarders[0].mend();
            eprintln!("{:5.1} s  the link is back", started.elapsed().as_secs_f64());
            continue;
        }
        let name = SIDES.get(side).copied().unwrap_or(MIDDLE);
        let outage = sides.get(side).map(|side| side.outage.clone());
        let cluster = sides.get_mut(side).map_or(&mut *middle, |side| &mut side.cluster);
        let id = kill_leader(cluster, outage).await?;
        tally.lock().kills += 1;
        eprintln!("{elapsed:5.1} s  node {id}, the leader of {name}, was killed (SIGKILL)");
        watch_until(started, Instant::now() + DOWNTIME, tally).await;
        let node = cluster.node(id).ok_or_else(|| anyhow::anyhow!("node {id} is gone"))?;
        node.restart().await?;
        eprintln!("{:5.1} s  node {id} of {name} is back", started.elapsed().as_secs_f64());
    }
    watch_until(started, started + seconds(flags.seconds), tally).await;
    Ok(1)
}

async fn kill_leader(cluster: &mut LocalCluster, outage: Option<Outage>) -> Result<u64, Failure> {
    let admin =
        crate::client::AdminClient::new(crate::client::AdminOptions::new(cluster.servers()));
    let leader = admin.status(false).await?.value.leader;
    let node = leader.and_then(|id| cluster.node(id.0));
    let node = node.ok_or_else(|| anyhow::anyhow!("the cluster has no leader"))?;
    let killed = node.kill().await?;
    if let Some(outage) = outage {
        *outage.lock() = Some(killed);
    }
    Ok(node.ready.node_id)
}

/// Prints a progress line every second until `until`.
async fn watch_until(started: Instant, until: Instant, tally: &SharedTally) {
    while Instant::now() < until {
        let pause = (until - Instant::now()).min(super::REFRESH_EVERY);
        tokio::time::sleep(pause).await;
        let tally = tally.lock();
        let received: Vec<_> = tally
            .received
            .iter()
            .map(|(name, received)| format!("{name} {}", output::count(received.distinct())))
            .collect();
        let (elapsed, acked) = (started.elapsed().as_secs_f64(), output::count(tally.acked()));
        eprintln!("{elapsed:5.1} s  acked {acked}  received in {}", received.join(", "));
    }
}

/// Waits until all acknowledged events have arrived and the nodes of each cluster agree. Returns
/// whether they agree.
async fn drain_and_audit(
    common: &Common,
    sides: &[DemoCluster],
    middle: &LocalCluster,
    tally: &SharedTally,
) -> bool {
    let deadline = Instant::now() + DRAIN_WITHIN;
    while tally.lock().missing() > 0 && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    for cluster in sides.iter().map(|side| &side.cluster).chain([middle]) {
        let common = cluster.options(common);
        let agree = async || {
            let Ok(admin) = connect::admin(&common) else { return false };
            admin.audit().await.is_ok_and(|audit| audit.value.equal)
        };
        while !agree().await {
            if Instant::now() > deadline {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    true
}

fn report(
    tally: &Tally,
    sides: &[DemoCluster],
    cuts: u64,
    audit_equal: bool,
    bridges: BTreeMap<String, BridgeReport>,
) -> Report {
    let received = || tally.received.values();
    let doubled = |side: &DemoCluster| side.positions.lock().1;
    Report {
        acked: tally.acked(),
        unknown: tally.unknown,
        refused: tally.refused,
        delivered: tally.received.iter().map(|(n, r)| (n.clone(), r.distinct())).collect(),
        lost: tally.missing(),
        doubled: sides.iter().map(doubled).sum(),
        duplicates: received().map(Received::duplicates).sum(),
        unmarked_duplicates: received().map(Received::unmarked_duplicates).sum(),
        kills: tally.kills,
        cuts,
        failover_ms: tally.failover_ms.clone(),
        audit_equal,
        bridges,
        servers: sides.iter().flat_map(|side| side.cluster.servers()).collect(),
    }
}

fn print(common: &Common, report: &Report, passed: bool) {
    if common.output != Format::Table {
        return output::say(output::to_json(report, false));
    }
    let delivered: Vec<_> =
        report.delivered.iter().map(|(name, n)| format!("{name} {}", output::count(*n))).collect();
    let sum = |count: fn(&BridgeReport) -> u64| -> String {
        output::count(report.bridges.values().map(count).sum())
    };
    output::say(format_args!(
        "\nacknowledged        {}, in both clusters together\n\
         delivered           {}\nlost                {}\npublished twice     {}\n\
         delivered again     {} ({} of them unmarked)\nrefused, unknown    {}, {}\n\
         leaders killed      {}, next ack after {}\nlinks cut           {}\n\
         sent twice          {}, recognized as duplicates by the other cluster\n\
         loops prevented     {}\nnodes' states       {}\n\n{}",
        output::count(report.acked),
        delivered.join(", "),
        report.lost,
        report.doubled,
        report.duplicates,
        report.unmarked_duplicates,
        report.refused,
        report.unknown,
        report.kills,
        output::millis(&report.failover_ms),
        report.cuts,
        sum(|bridge| bridge.deduplicated),
        sum(|bridge| bridge.echo_refused),
        if report.audit_equal { "equal in each cluster" } else { "NOT EQUAL" },
        if passed { "PASSED: nothing was lost, nothing came twice" } else { "FAILED" },
    ));
}
