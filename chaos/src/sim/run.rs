//! Runs one plan from start to verdict.

use std::cell::RefCell;
use std::fs::File;
use std::panic;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::cluster::{Cluster, until};
use super::coverage::{self, Needed};
use super::disk_witness::DiskWitness;
use super::edits::schedule_edits;
use super::env::{SharedRng, SimEnv, date, now};
use super::executor;
use super::nemesis::schedule_faults;
use super::net::Fabric;
use super::plan::{DRAIN_MAX, HEAL_FOR, Plan, Timed};
use super::recorder::{Findings, SimRecorder};
use super::site::Site;
use super::stalls::watch_stalled_leader;
use super::unique::UniqueJobs;
use crate::history::{Phase, What};
use crate::invariants::Rules;
use crate::print;
use crate::verdict::Violation;
use crate::workloads::{self, Running};

/// Time between looks at all nodes.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// Time between linearizable statuses.
const ASK_EVERY: Duration = Duration::from_millis(250);
/// Number of the status asked at the very end, above all others.
const LAST_ASK: u64 = 1 << 32;
/// A healed cluster has a leader, all its members and all their entries after this long.
const CONVERGE_MAX: Duration = Duration::from_secs(20);
/// What a slow placement adds to the time limits, in commits: for an election and the catching up
/// after it, for a consumer's next delivery, and for the draining of a backlog.
const CONVERGE_COMMITS: u32 = 20;
const DELIVERY_COMMITS: u32 = 5;
const DRAIN_COMMITS: u32 = 100;

/// The outcome of a run.
pub struct RunOutcome {
    pub findings: Findings,
    /// Virtual time it took.
    pub lasted: Duration,
}

thread_local! {
    /// Panic messages of this thread's tasks during a run, which the runtime would swallow.
    static PANICS: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Installs the hook that records task panics. Must be called once, before the first run.
pub fn watch_panics() {
    panic::set_hook(Box::new(|info| {
        let text = info.to_string();
        PANICS.with_borrow_mut(|panics| match panics {
            Some(panics) => panics.push(text),
            None => print::err(text),
        });
    }));
}

/// A plan that can be run, and rerun with fewer faults.
pub trait Simulation: Clone + Serialize + DeserializeOwned + Sync {
    /// A fault and when it begins.
    type Step: Clone + Serialize;
    /// The coverage that a batch of seeds must reach.
    const COVERAGE: Needed;

    fn seed(&self) -> u64;

    fn steps(&self) -> &[Self::Step];

    /// The same plan with these steps.
    fn with_steps(&self, steps: Vec<Self::Step>) -> Self;

    /// The thresholds of its invariants.
    fn rules(&self) -> Rules {
        rules()
    }

    /// Runs the plan to its end.
    fn play(&self, scribe: SimRecorder) -> impl Future<Output = Ended>;
}

/// Runs a plan. With a trace, every record is written there.
pub fn run<P: Simulation>(plan: &P, trace: Option<File>) -> RunOutcome {
    PANICS.set(Some(Vec::new()));
    let scribe = SimRecorder::new(plan.rules(), trace);
    let played = {
        let scribe = scribe.clone();
        // The executor panics when everything is stuck, or spins.
        panic::catch_unwind(panic::AssertUnwindSafe(move || {
            executor::block_on(async { (plan.play(scribe).await, now()) })
        }))
    };
    let (ended, lasted) = played.unwrap_or((Ended::Broken, Duration::ZERO));
    let mut findings = scribe.finish(matches!(ended, Ended::Drained));
    let at = lasted.as_micros() as u64;
    let mut violated = |invariant: &str, detail: String| {
        findings.violations.push(Violation { invariant: invariant.into(), at, detail });
    };
    for panicked in PANICS.take().unwrap_or_default() {
        violated("no-panic", panicked);
    }
    if let Ended::Stuck(what) = ended {
        violated("converges", what);
    }
    RunOutcome { findings, lasted }
}

/// How a run ended.
pub enum Ended {
    /// The cluster healed and everything was settled.
    Drained,
    /// A violation ended the run early.
    Alarmed,
    /// The run could not complete.
    Stuck(String),
    /// It panicked.
    Broken,
}

/// The thresholds for a simulation, where the only client delays are planned stalls.
fn rules() -> Rules {
    Rules {
        delivery_lag: Duration::from_secs(4),
        observe_lag: Duration::from_millis(500),
        ..Rules::default()
    }
}

impl Simulation for Plan {
    type Step = Timed;
    const COVERAGE: Needed = coverage::OF_CLUSTERS;

    fn seed(&self) -> u64 {
        self.seed
    }

    fn steps(&self) -> &[Timed] {
        &self.steps
    }

    fn with_steps(&self, steps: Vec<Timed>) -> Plan {
        Plan { steps, ..self.clone() }
    }

    fn rules(&self) -> Rules {
        let stuck_after = rules().stuck_after + self.cluster.placement.commits(DELIVERY_COMMITS);
        // An entry that arrives during a sync waits for two.
        let commit_delay = self.cluster.placement.commits(2);
        let start_delay = Duration::from_millis(self.properties.start_delay_ms.into());
        let clock_error = self.cluster.clock_error();
        Rules { stuck_after, commit_delay, start_delay, clock_error, ..rules() }
    }

    async fn play(&self, scribe: SimRecorder) -> Ended {
        play(self, scribe).await
    }
}

async fn play(plan: &Plan, scribe: SimRecorder) -> Ended {
    executor::set_poll_time(Duration::from_nanos(plan.poll_ns));
    let chance = SharedRng::new(plan.seed);
    let fabric = Fabric::new(chance.clone(), plan.weather);
    let cluster = Cluster::new(Site::alone(), &plan.cluster, fabric, chance, scribe.clone());
    let phase = |phase| cluster.record("nemesis", What::Phase { phase });
    phase(Phase::Setup);
    cluster.record("nemesis", What::Date { unix_us: date().as_micros() as u64 });
    let placement = plan.cluster.placement;
    for (path, ms) in [("slow_disks", placement.sync_ms), ("long_links", placement.round_trip_ms)] {
        if ms > 0 {
            cluster.note(path, &format!("{ms} ms"));
        }
    }
    if !cluster.found().await {
        return Ended::Stuck("the cluster was not founded".into());
    }
    executor::spawn(look(cluster.clone()));
    let limits = match plan.properties.quotas.set(&cluster, &scribe).await {
        Ok(limits) => limits,
        Err(error) => return Ended::Stuck(format!("the quotas were not set: {error:#}")),
    };
    let mut running = match begin(plan, &cluster, &scribe).await {
        Ok(running) => running,
        Err(error) => return Ended::Stuck(format!("the load did not begin: {error:#}")),
    };
    let unique = match begin_unique(plan, &cluster, &scribe).await {
        Ok(unique) => unique,
        Err(error) => return Ended::Stuck(format!("the unique jobs did not begin: {error:#}")),
    };
    let slots: Vec<u64> = Vec::new();
    let probe_and_control = Arc::new(cluster.clone());
    running.watch(&probe_and_control, &slots, ASK_EVERY, ASK_EVERY);
    running.operate(&probe_and_control);
    phase(Phase::Faults);
    let open_faults = schedule_faults(&cluster, &plan.steps);
    schedule_edits(&cluster, plan);
    watch_stalled_leader(&cluster, plan, &scribe);
    super::pages::watch_delayed_pages(&cluster, plan, &scribe);
    if violation_within(&scribe, plan.faults_for()).await {
        return Ended::Alarmed;
    }
    if !until(converge_max(&cluster), || open_faults.load(Ordering::Relaxed) == 0).await {
        return Ended::Stuck(format!("a fault does not end: {}", cluster.describe()));
    }
    if let Err(what) = heal(&cluster, plan.seed.is_multiple_of(2)).await {
        return if scribe.has_violation() { Ended::Alarmed } else { Ended::Stuck(what) };
    }
    phase(Phase::Heal);
    if violation_within(&scribe, cluster.allow(HEAL_FOR, 2 * DELIVERY_COMMITS)).await {
        return Ended::Alarmed;
    }
    if let Err(error) = limits.lift().await {
        return Ended::Stuck(format!("the quota was not lifted: {error:#}"));
    }
    phase(Phase::Drain);
    let ended = settle(&cluster, &mut running, unique.as_deref()).await;
    if scribe.has_violation() {
        return Ended::Alarmed;
    }
    if let Err(what) = ended {
        return Ended::Stuck(what);
    }
    phase(Phase::End);
    running.stop().await;
    super::pages::judge_records(&cluster, plan, &scribe).await;
    let last = AtomicU64::new(LAST_ASK);
    workloads::ask(&cluster, &scribe, "observer", &last, 1).await;
    cluster.observe();
    cluster.audit().await;
    if scribe.has_violation() { Ended::Alarmed } else { Ended::Drained }
}

type Loaded = Running<super::net::SimNet, SimEnv>;

async fn begin(plan: &Plan, cluster: &Cluster, scribe: &SimRecorder) -> anyhow::Result<Loaded> {
    let own = cluster.clone();
    let load = workloads::World {
        net: Arc::new(move |by: &str| {
            own.fabric().client_host(format!("c-{by}")).aliased(own.aliases())
        }),
        env: SimEnv::new(cluster.chance().clone(), 0, 0),
        servers: cluster.servers(),
        token: String::new(),
        recorder: Arc::new(DiskWitness::new(plan, cluster, scribe)),
        commit_time: plan.cluster.placement.commits(1),
    };
    plan.properties.set_on_channel(cluster).await?;
    let running = plan.load.clone().start(load, plan.seed).await?;
    if let Some(spec) = plan.load.keys {
        super::properties::create_keys_channel(cluster).await?;
        running.begin_keys(spec).await?;
    }
    plan.properties.set_on_consumers(cluster).await?;
    let admin = Arc::new(cluster.clone());
    running.begin_once(&admin).await?;
    running.begin_cancellations(&admin).await?;
    running.begin_histories(&admin).await?;
    running.begin_versions(&admin).await?;
    running.begin_defaults(&admin).await?;
    Ok(running)
}

async fn begin_unique(
    plan: &Plan,
    cluster: &Cluster,
    scribe: &SimRecorder,
) -> anyhow::Result<Option<Arc<UniqueJobs>>> {
    let Some(mode) = plan.properties.unique else { return Ok(None) };
    let net = |cluster: &Cluster| {
        cluster.fabric().client_host("c-unique".to_string()).aliased(cluster.aliases())
    };
    let jobs = UniqueJobs::begin(cluster, scribe, mode, net).await?;
    jobs.supply().await?;
    Ok(Some(jobs))
}

async fn look(cluster: Cluster) {
    loop {
        cluster.observe();
        executor::sleep(LOOK_EVERY).await;
    }
}

/// Waits for `time`, or until a violation is found.
async fn violation_within(scribe: &SimRecorder, time: Duration) -> bool {
    until(time, || scribe.has_violation()).await
}

fn converge_max(cluster: &Cluster) -> Duration {
    cluster.allow(CONVERGE_MAX, CONVERGE_COMMITS)
}

/// Waits until all nodes that are not damaged are there, and one leads.
pub async fn recover(cluster: &Cluster) -> Result<(), String> {
    let over = || cluster.quarantined().len() + cluster.up() == cluster.slots().len();
    if !until(converge_max(cluster), over).await {
        return Err(format!("nodes do not come back: {}", cluster.describe()));
    }
    if !until(converge_max(cluster), || cluster.leader().is_some()).await {
        return Err(format!("no leader after healing: {}", cluster.describe()));
    }
    Ok(())
}

/// Waits until all faults are over, and replaces what is damaged.
async fn heal(cluster: &Cluster, reads_damage: bool) -> Result<(), String> {
    recover(cluster).await?;
    // Reading detects damage and would mask a broken scrub, so half of the runs skip it.
    if reads_damage {
        cluster.audit_damaged().await;
    } else {
        cluster.rot();
    }
    if !cluster.wait_for_repairs(converge_max(cluster)).await {
        return Err(format!("a damaged node does not mend itself: {}", cluster.describe()));
    }
    if !cluster.replace_damaged(converge_max(cluster)).await {
        return Err(format!("a damaged node cannot be replaced: {}", cluster.describe()));
    }
    Ok(())
}

async fn settle(
    cluster: &Cluster,
    running: &mut Loaded,
    unique: Option<&UniqueJobs>,
) -> Result<(), String> {
    if let Some(jobs) = unique {
        jobs.quiet();
    }
    let drain_max = cluster.allow(DRAIN_MAX, DRAIN_COMMITS);
    if !running.quiet(drain_max).await {
        return Err("suppliers do not end".into());
    }
    if !running.drain(drain_max, cluster).await {
        return Err(format!("events stay pending: {}", cluster.describe()));
    }
    if let Some(jobs) = unique {
        jobs.judge(drain_max).await.map_err(|error| error.to_string())?;
    }
    let members_agree = || {
        cluster.retire_removed();
        cluster.agrees()
    };
    if !until(converge_max(cluster), members_agree).await {
        return Err(format!("members do not agree: {}", cluster.describe()));
    }
    Ok(())
}
