//! The seeds in which leaders seal the records of events into pages, and how those are judged.

use std::time::Duration;

use aqueduct::unstable::consensus::Replica;
use aqueduct::unstable::machine::{Batch, Command, Machine, Reply};
use aqueduct::unstable::types::{ChannelId, limits};

use super::cluster::{Cluster, until};
use super::env::SimEnv;
use super::executor::{self, now};
use super::placement::Placement;
use super::plan::{Plan, pick};
use super::properties::CHANNEL;
use super::quotas::Quotas;
use super::recorder::SimRecorder;
use crate::verdict::Violation;
use crate::workloads::{ConsumerSpec, EventQosSpec, Mode, Span, SupplierSpec};

/// The least credit and window with which a consumer settles a burst before the drain ends.
const WINDOW_MIN: u32 = 64;
/// The events of the smallest page.
const PAGE_EVENTS: u64 = 1024;
/// The loaded pages that a budget of 0 allows.
const LOADED_PAGES_MAX: usize = 4;
/// How long sealing may take once the load has ended. Events that have only just started stay in memory.
const SEALED_WITHIN: Duration = Duration::from_millis(limits::RESUME_STARTS_MS + 10_000);

/// Lets a third of the seeds seal pages. Uses separate random numbers.
pub fn add_sealing(plan: Plan) -> Plan {
    let rng = &mut fastrand::Rng::with_seed(plan.seed ^ 0x5e_a1_ed_88);
    if rng.u8(..3) == 0 { with_sealing(plan) } else { plan }
}

/// Makes leaders seal every page that they may.
///
/// The smallest page has 1,024 retained events, none of which has started in the last minute. Few loads make
/// one. So, where the cluster can carry it, the load begins with a burst, and gets a consumer that is slow
/// enough to find its events sealed. If the load has start times, so has the burst, which then comes a minute
/// before everything else.
pub fn with_sealing(mut plan: Plan) -> Plan {
    let was_sealing = plan.cluster.sizes.event_records_max.replace(0).is_some();
    let can_carry_burst = plan.cluster.placement == Placement::default()
        && plan.properties.quotas == Quotas::default()
        && !plan.load.consumers.contains(&ConsumerSpec::punctual());
    if was_sealing || !can_carry_burst {
        return plan;
    }
    let rng = &mut fastrand::Rng::with_seed(plan.seed ^ 0xb0_a5_7e_88);
    let delayed =
        plan.load.suppliers.iter().map(|supplier| &supplier.asks).find(|asks| asks.start > 0.0);
    let EventQosSpec { start, start_in, .. } = delayed.cloned().unwrap_or_default();
    plan.load.suppliers.push(SupplierSpec {
        rate: 2_000,
        bytes: Span::bytes(8, 64),
        deadline_ms: 30_000,
        // The largest makes more pages than stay loaded.
        events_max: *pick(rng, &[1_100, 2_200, 5_500]),
        content: plan.load.suppliers.iter().any(|supplier| supplier.content),
        asks: EventQosSpec { start, start_in, ..EventQosSpec::default() },
        ..SupplierSpec::default()
    });
    for consumer in &mut plan.load.consumers {
        consumer.credit = consumer.credit.max(WINDOW_MIN);
        consumer.max_in_flight = consumer.max_in_flight.max(WINDOW_MIN);
    }
    let slow = ConsumerSpec::of_jobs("behind", *pick(rng, &[Mode::Push, Mode::Pull]), 1_500);
    let (credit, max_in_flight) = (WINDOW_MIN, WINDOW_MIN);
    plan.load.consumers.push(ConsumerSpec { clients: 1, credit, max_in_flight, ..slow });
    if start > 0.0 || plan.properties.start_delay_ms > 0 {
        // The pages are sealed in the first seconds of the faults, or partly before them.
        plan.load.head_start_ms = Some(limits::RESUME_STARTS_MS + rng.u64(..5_000));
    }
    plan
}

/// Spawns a task that notes whether pages with start times are sealed and loaded in the phase of the faults.
pub fn watch_delayed_pages(cluster: &Cluster, plan: &Plan, scribe: &SimRecorder) {
    if plan.load.head_start_ms.is_none() {
        return;
    }
    let paths = [
        ("page_seals_proposed", "delayed_pages_sealed_in_faults"),
        ("pages_loaded", "delayed_pages_loaded_in_faults"),
    ];
    let faults_for = plan.faults_for();
    let cluster = cluster.clone();
    let scribe = scribe.clone();
    executor::spawn(async move {
        let counts = paths.map(|(key, _)| scribe.count(key));
        executor::sleep(faults_for).await;
        for ((key, path), before) in paths.into_iter().zip(counts) {
            if scribe.count(key) > before {
                cluster.note(path, "");
            }
        }
    });
}

/// The invariant `records-bounded`: with a budget of 0, a drained cluster soon has in memory only a few loaded
/// pages, and the incomplete page at either end of the load's channel.
pub async fn judge_records(cluster: &Cluster, plan: &Plan, scribe: &SimRecorder) {
    if plan.cluster.sizes.event_records_max != Some(0) {
        return;
    }
    let excess = || match cluster.leader().and_then(|leader| cluster.replica(leader)) {
        Some(replica) => replica.read(excess_records),
        None => Some("no node leads".into()),
    };
    if until(SEALED_WITHIN, || excess().is_none()).await {
        cluster.note("records_judged", "");
    } else {
        let (at, detail) = (now().as_micros() as u64, excess().unwrap_or_default());
        scribe.report_violation(Violation { invariant: "records-bounded".into(), at, detail });
    }
}

fn excess_records(machine: &Machine) -> Option<String> {
    let loaded = machine.channels().flat_map(|channel| channel.loaded_from(0)).count();
    if loaded > LOADED_PAGES_MAX {
        return Some(format!("{loaded} pages stay loaded"));
    }
    let channel = machine.channels().find(|channel| channel.name().as_str() == CHANNEL)?;
    let in_pages = channel.loaded_from(0).map(|page| page.events).sum();
    let outside = channel.records_in_memory().saturating_sub(in_pages);
    (outside > 2 * PAGE_EVENTS).then(|| format!("{outside} records stay outside pages"))
}

/// A sealed page that a node cannot load.
pub struct Unloadable {
    pub channel: String,
    pub first: u64,
    pub problem: String,
}

/// A copy of a node's state in which the sealed pages are loaded from that node's own storage, so that each
/// retained event has its record. Also returns the pages for which that failed.
pub async fn with_pages_loaded(replica: &Replica<SimEnv>) -> (Machine, Vec<Unloadable>) {
    let mut machine = replica.read(Machine::clone);
    let mut sealed: Vec<(ChannelId, String, _, _)> = Vec::new();
    for channel in machine.channels() {
        let pages = channel.sealed_from(0).map(|sealed| &sealed.page);
        let name = channel.name();
        sealed
            .extend(pages.map(|page| (channel.id(), name.to_string(), page.range.first, page.id)));
    }
    let mut unloadable = Vec::new();
    for (channel, name, first, key) in sealed {
        let problem = match replica.payloads(vec![key]).await.remove(0) {
            Ok(payload) => {
                let records = payload.event.body();
                let commands = vec![Command::LoadPage { channel, first, records }];
                let batch = Batch { tenure: machine.tenure(), stamp: machine.stamp(), commands };
                match machine.apply_batch(machine.applied() + 1, &batch).pop() {
                    Some(Reply::Rejected(why)) => why.to_string(),
                    _ => continue,
                }
            }
            Err(error) => error.to_string(),
        };
        let problem = format!("its page cannot be loaded: {problem}");
        unloadable.push(Unloadable { channel: name, first, problem });
    }
    (machine, unloadable)
}
