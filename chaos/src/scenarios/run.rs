//! Runs one scenario, from starting the nodes to the verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use aqueduct::transport::Network;
use aqueduct::unstable::env::TokioRuntime;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::evaluation::{Evaluation, note};
use super::nemesis::Nemesis;
use super::probe::AdminProbe;
use super::recording::Recording;
use super::remote::Remote;
use super::report::{self, HISTORY};
use super::stall_monitor::StallMonitor;
use super::{Plan, Scenario, members, pages};
use crate::faults::{FaultContext, redeploy, site_loss};
use crate::history::{Phase, Recorder, What};
use crate::invariants::STEP;
use crate::testbed::{
    self, Host, NetworkKind, NodeRegistry, State, Testbed, TestbedOptions, binary,
};
use crate::verdict::{RunResult, Verdict};
use crate::workloads::{Load, Running, World, replay};

/// The polling interval for node views and linearizable statuses.
const LOOK_EVERY: Duration = Duration::from_millis(250);
const ASK_EVERY: Duration = Duration::from_millis(500);
/// How long the load goes on after healing.
const HEAL_FOR: Duration = Duration::from_secs(5);
/// Timeout for suppliers to learn the outcomes of their last events.
const QUIET_WITHIN: Duration = Duration::from_secs(30);
/// How long well-behaved consumers may take to settle everything.
const DRAIN_WITHIN: Duration = Duration::from_secs(90);
/// Timeout for the disk space of settled events to be reclaimed.
const SPACE_WITHIN: Duration = Duration::from_secs(60);
/// How long the nodes may take to agree on their state in the end.
const AUDIT_WITHIN: Duration = Duration::from_secs(30);
/// The interval between progress lines.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// How to run a scenario.
#[derive(Debug, Clone)]
pub struct Options {
    /// Nodes; `None`: as many as the scenario has.
    pub nodes: Option<usize>,
    /// How long faults go on at least; `None`: as long as the scenario says.
    pub seconds: Option<u64>,
    pub seed: u64,
    /// The run's directory; created when absent. A history there is overwritten.
    pub out: PathBuf,
    /// The `aqueduct` program; `None`: the one beside this program.
    pub binary: Option<PathBuf>,
    /// Another build. Each rolling restart moves the nodes from one build to the other.
    pub next_binary: Option<PathBuf>,
    /// Keeps the nodes' data also after a run that passed.
    pub keep: bool,
}

impl Options {
    /// The defaults for a seed and a directory.
    pub fn new(seed: u64, out: impl Into<PathBuf>) -> Options {
        Options {
            nodes: None,
            seconds: None,
            seed,
            out: out.into(),
            binary: None,
            next_binary: None,
            keep: false,
        }
    }
}

/// A load on real nodes.
type RealLoad = Running<Network, TokioRuntime>;

/// State shared by all phases of a run.
struct Run<'a> {
    scenario: &'a Scenario,
    nodes: usize,
    seconds: u64,
    seed: u64,
    next_binary: Option<PathBuf>,
    recorder: Arc<dyn Recorder>,
}

/// The options of a run are invalid, so it does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(
        "'{name}' needs at least {least} nodes, or its faults have nothing to hit; got {nodes}"
    )]
    TooFewNodes { name: &'static str, least: usize, nodes: usize },
    #[error("{dir}: {error}; choose another directory with --out{hint}")]
    Directory { dir: String, error: io::Error, hint: &'static str },
    #[error(
        "{0} is in use by another run; wait for its end, or choose another directory with --out"
    )]
    InUse(String),
    #[error("the program under test cannot be run: {0}")]
    Binary(String),
}

impl StartError {
    fn directory(dir: &Path, error: io::Error) -> StartError {
        let hint = match error.kind() {
            std::io::ErrorKind::PermissionDenied => " (runs as root leave directories of root's)",
            _ => "",
        };
        StartError::Directory { dir: dir.display().to_string(), error, hint }
    }
}

/// A human-readable reason why a run was interrupted.
pub type Interruption = &'static str;

impl Options {
    /// Validates the options for `scenario` and returns the binary under test.
    ///
    /// # Errors
    /// The options are invalid.
    pub fn check(&self, scenario: &Scenario) -> Result<PathBuf, StartError> {
        let (name, least) = (scenario.name, scenario.nodes_min);
        match self.nodes {
            Some(nodes) if nodes < least => Err(StartError::TooFewNodes { name, least, nodes }),
            _ => {
                let next = self.next_binary.as_deref().map(|next| binary::find(Some(next)));
                let found = next.transpose().and_then(|_| binary::find(self.binary.as_deref()));
                found.map_err(|error| StartError::Binary(format!("{error:#}")))
            }
        }
    }

    /// Locks the run's directory until the returned file is dropped.
    fn lock_dir(&self) -> Result<File, StartError> {
        let refused = |error| StartError::directory(&self.out, error);
        std::fs::create_dir_all(&self.out).map_err(refused)?;
        let dir = File::open(&self.out).map_err(refused)?;
        match dir.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(StartError::InUse(self.out.display().to_string()));
            }
            Err(TryLockError::Error(error)) => return Err(refused(error)),
        }
        File::create(self.out.join(HISTORY)).map_err(refused)?;
        Ok(dir)
    }
}

/// Runs a scenario to its end, or until `interrupted`. Writes `history.jsonl`, `verdict.json`,
/// `report.md`, `report.html` and the nodes' logs to the run's directory, replacing those of an
/// earlier run. A run that cannot be carried out has the verdict unknown, with the reason.
///
/// # Errors
/// The directory cannot be written to, or the program under test is not there.
pub async fn run(
    scenario: &Scenario,
    options: &Options,
    interrupted: impl Future<Output = Interruption>,
) -> Result<Verdict> {
    let dir = &options.out;
    let binary = options.check(scenario)?;
    let _ours = options.lock_dir()?;
    let mut rng = fastrand::Rng::with_seed(options.seed);
    let load = (scenario.load)(&mut rng);
    let seconds = options.seconds.unwrap_or(scenario.seconds);
    let plan = (scenario.plan)(&mut rng).fitted(scenario.rounds_min, seconds);
    let recording = Recording::start(&dir.join(HISTORY), Evaluation::new(scenario))?;
    let run = Run {
        scenario,
        nodes: options.nodes.unwrap_or(scenario.nodes),
        seconds,
        seed: options.seed,
        next_binary: options.next_binary.clone(),
        recorder: recording.recorder(),
    };
    run.record_header();
    let testbed_dir = dir.join("bed");
    let mut was_interrupted = false;
    make_empty(&testbed_dir).with_context(|| format!("make room in {}", testbed_dir.display()))?;
    // Cancelling the run drops the testbed, which tears it down.
    let done = tokio::select! {
        done = run.execute(&testbed_dir, binary, load, plan, rng, &recording) => done,
        how = interrupted => {
            was_interrupted = true;
            Err(anyhow::anyhow!("interrupted by {how}"))
        }
    };
    if let Err(error) = done {
        tracing::error!("{}: the run breaks off: {error:#}", scenario.name);
        run.note(note::ERROR, 1, format!("{error:#}"));
    }
    let judging = tokio::task::spawn_blocking(move || recording.finish());
    let verdict = judging.await.context("judge the run")??.conclude();
    report::write(dir, &verdict)?;
    if (verdict.verdict == RunResult::Pass || was_interrupted) && !options.keep {
        // Data of runs that nobody wants to look into would fill the disk.
        let _ = std::fs::remove_dir_all(&testbed_dir);
    }
    Ok(verdict)
}

/// Creates an empty testbed directory, so that nodes do not start on data kept from an earlier run.
fn make_empty(dir: &Path) -> io::Result<()> {
    testbed::sweep()
        .iter()
        .for_each(|line| tracing::warn!("left behind by an earlier run: {line}"));
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => std::fs::create_dir(dir),
    }
}

impl Run<'_> {
    fn note(&self, key: &str, count: u64, text: impl Into<String>) {
        let what = What::Note { key: key.into(), count, text: text.into() };
        self.recorder.record("run", what);
    }

    fn phase(&self, phase: Phase) {
        tracing::info!("{}: {phase:?}", self.scenario.name);
        self.recorder.record("run", What::Phase { phase });
    }

    /// Records the notes that identify the run, and the date.
    fn record_header(&self) {
        self.note(note::SCENARIO, 1, self.scenario.name);
        self.note(note::SEED, self.seed, "");
        self.note(note::NODES, self.nodes as u64, "");
        self.note(note::WORKER_THREADS, testbed::worker_threads(self.seed), "");
        self.note(note::SECONDS, self.seconds, "");
        let unix_us = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
        self.recorder.record("run", What::Date { unix_us });
    }

    /// Runs all phases, with the testbed in `dir`.
    async fn execute(
        &self,
        dir: &Path,
        binary: PathBuf,
        load: Load,
        mut plan: Plan,
        mut rng: fastrand::Rng,
        recording: &Recording,
    ) -> Result<()> {
        self.phase(Phase::Setup);
        let _machine = StallMonitor::watch(dir, self.recorder.clone())?;
        let needs = &self.scenario.testbed;
        let (mut testbed, remote) = self.start_clusters(dir, binary, &mut rng).await?;
        let mut nemesis = Nemesis { testbed: &mut testbed, rng, recorder: self.recorder.clone() };
        let had_faults = !plan.rounds.is_empty();
        for what in nemesis.leave_out(&mut plan) {
            self.note(note::LEFT_OUT, 1, what);
        }
        let of_network = nemesis.testbed.network().left_out();
        for what in nemesis.testbed.left_out() {
            // The limits of proxies are not reported if the scenario asked for proxies.
            if needs.network == NetworkKind::Auto || !of_network.contains(what) {
                self.note(note::LEFT_OUT, 1, what);
            }
        }
        if had_faults && plan.rounds.is_empty() {
            bail!("none of its faults can be had on this machine");
        }
        let probe = Arc::new(AdminProbe::new(nemesis.testbed.registry()));
        let running = self.begin_load(nemesis.testbed, load, &probe).await?;
        let mut watching = NodeWatcher {
            registry: nemesis.testbed.registry(),
            probe,
            recorder: self.recorder.clone(),
            known: BTreeSet::new(),
            told: BTreeMap::new(),
            waits: BTreeMap::new(),
        };
        // Goes on until the end of the run.
        let mut census = JoinSet::new();
        if needs.rejoins {
            census.spawn(members::watch(nemesis.testbed.registry(), self.recorder.clone()));
        }
        let registry = nemesis.testbed.registry();
        let statuses = async {
            let Some(limit) = self.scenario.rules().status_ms_max.map(Duration::from_millis) else {
                return std::future::pending().await;
            };
            let admin = registry.admin("status-watch", &registry.nodes(), limit);
            super::status_watch::watch(admin, &*self.recorder, limit).await;
        };
        tokio::select! {
            () = self.play(&mut nemesis, &plan, recording) => {}
            () = statuses => {}
            () = watching.follow(&running) => {}
        }
        self.heal_and_drain(&mut nemesis, running, remote, watching).await
    }

    /// Starts the cluster, and the second one if the scenario has a bridge.
    async fn start_clusters(
        &self,
        dir: &Path,
        binary: PathBuf,
        rng: &mut fastrand::Rng,
    ) -> Result<(Testbed, Option<Remote>)> {
        let needs = &self.scenario.testbed;
        let mut options = TestbedOptions {
            network: needs.network,
            disks: needs.disks,
            disk_bytes: needs.disk_bytes,
            shim: needs.shim,
            node_config: needs.config.into(),
            rejoins: needs.rejoins,
            tls: needs.tls,
            oidc: needs.oidc,
            orchestrated: needs.orchestrated,
            seed: self.seed,
            worker_threads: testbed::worker_threads(self.seed),
            next_binary: self.next_binary.clone(),
            ..TestbedOptions::new(self.nodes, dir, binary)
        };
        let mut remote = match needs.bridged {
            true => Some(Remote::start(&mut options, self.recorder.clone()).await?),
            false => None,
        };
        let mut testbed = Testbed::start(options).await.context("start the nodes")?;
        if let Some(turn) = self.seed.checked_rem(needs.delays.len() as u64) {
            let delays = needs.delays[turn as usize];
            testbed.delay(delays)?;
            self.note(STEP, delays.step_ms(), format!("{delays:?}"));
        }
        if needs.orchestrated {
            let mut scene = FaultContext { testbed: &mut testbed, rng, recorder: &*self.recorder };
            redeploy::deploy(&mut scene).await.context("deploy the nodes")?;
        }
        testbed.voters(self.nodes).await.context("form a cluster")?;
        for node in testbed.nodes().iter().filter(|_| needs.stepped_clocks) {
            testbed.shim(node.id)?.step_clock()?;
        }
        if let Some(remote) = &mut remote {
            remote.connect(&testbed).await.context("connect the clusters")?;
        }
        if self.scenario.rules().is_archived {
            testbed.begin_archive().await.context("begin the archive")?;
        }
        Ok((testbed, remote))
    }

    async fn begin_load(
        &self,
        testbed: &Testbed,
        load: Load,
        probe: &Arc<AdminProbe>,
    ) -> Result<RealLoad> {
        let channels: BTreeSet<&str> = load.suppliers.iter().map(|spec| &*spec.channel).collect();
        for channel in channels.into_iter().filter(|channel| *channel != "default") {
            testbed.command(&["channel", "create", channel]).await?;
        }
        if load.replay {
            testbed.command(&["qos", "set", replay::CHANNEL, "retention=7d", "--yes"]).await?;
        }
        let network = testbed.registry().dialer();
        let world = World {
            net: Arc::new(move |_: &str| network.clone()),
            env: TokioRuntime::new(),
            servers: testbed.servers(),
            token: testbed.registry().token().into(),
            recorder: self.recorder.clone(),
            commit_time: Duration::ZERO,
        };
        let running = load.start(world, self.seed).await.context("start the load")?;
        let http: Vec<String> = testbed.nodes().into_iter().map(|node| node.http_addr).collect();
        running.begin_http(&http).await.context("start the load over HTTP")?;
        running.begin_once(probe).await.context("start the pipeline and the schedule")?;
        running.begin_cancellations(probe).await.context("start the jobs that are cancelled")?;
        running.begin_histories(probe).await.context("start the jobs that have a history")?;
        running.begin_versions(probe).await.context("start the writers that expect versions")?;
        running.begin_defaults(probe).await.context("start the orders with default settings")?;
        if running.load().bad_jobs {
            let registry = testbed.registry();
            let admin = registry.admin("bad-jobs", &registry.nodes(), Duration::from_secs(10));
            running.begin_bad_jobs(admin).await.context("start the bad jobs")?;
        }
        if self.scenario.testbed.oidc {
            running
                .begin_expiring_tokens(testbed, http)
                .await
                .context("start the jobs with JWTs")?;
        }
        running.watch(probe, &[], LOOK_EVERY, ASK_EVERY);
        running.operate(probe);
        Ok(running)
    }

    /// Runs the fault phase.
    async fn play(&self, nemesis: &mut Nemesis<'_>, plan: &Plan, recording: &Recording) {
        self.phase(Phase::Faults);
        let began = Instant::now();
        let until = began + Duration::from_secs(self.seconds);
        let progress = async {
            loop {
                tokio::time::sleep(PROGRESS_EVERY).await;
                let (passed, answers) = (began.elapsed().as_secs(), recording.published());
                if Instant::now() < until {
                    tracing::info!("{passed} of {} s, {answers} publishes answered", self.seconds);
                } else {
                    let text = "until each round was played once";
                    tracing::info!("{passed} s, {text}, {answers} publishes answered");
                }
            }
        };
        tokio::select! {
            () = nemesis.play(plan, until) => {}
            () = progress => {}
        }
    }

    /// Runs the phases after the faults.
    async fn heal_and_drain(
        &self,
        nemesis: &mut Nemesis<'_>,
        mut running: RealLoad,
        remote: Option<Remote>,
        mut watching: NodeWatcher,
    ) -> Result<()> {
        if let Err(what) = nemesis.heal().await {
            self.note(note::UNRECOVERED, 1, format!("the cluster did not {what}"));
        } else {
            self.note(note::HEALED, 1, "");
        }
        watching.poll_nodes(&running);
        self.phase(Phase::Heal);
        tokio::time::sleep(HEAL_FOR).await;
        let quiet = running.quiet(QUIET_WITHIN).await;
        self.phase(Phase::Drain);
        let drained = running.drain(DRAIN_WITHIN, &*watching.probe).await;
        match (quiet, drained) {
            (true, true) => self.note(note::DRAINED, 1, ""),
            (false, _) => {
                let text = format!("the suppliers had no answers {QUIET_WITHIN:?} after healing");
                self.note(note::UNRECOVERED, 1, text);
            }
            (_, false) => {
                let text = format!(
                    "well-behaved consumers had not settled everything in {DRAIN_WITHIN:?}"
                );
                self.note(note::UNRECOVERED, 1, text);
            }
        }
        if drained && running.load().replay {
            self.recorder.record("run", pages::loaded(nemesis.testbed).await);
        }
        if let Some(remote) = remote {
            remote.drain().await.context("drain the bridge")?;
        }
        if let Some(most) = self.scenario.rules().drained_disk_bytes_max {
            let usage = watching.probe.usage_once_within(most, SPACE_WITHIN).await;
            usage.into_iter().for_each(|used| self.recorder.record("run", used));
        }
        watching.poll_nodes(&running);
        self.phase(Phase::End);
        let audited = self.audit(nemesis.testbed).await;
        running.stop().await;
        if self.scenario.testbed.orchestrated {
            redeploy::take_stock(&nemesis.scene()).await?;
        }
        if self.scenario.rules().is_archived {
            site_loss::destroy(&mut nemesis.scene()).await.context("destroy the site")?;
        }
        audited
    }

    /// Compares the states of the nodes that take part.
    async fn audit(&self, testbed: &Testbed) -> Result<()> {
        let deadline = Instant::now() + AUDIT_WITHIN;
        loop {
            let hashes = testbed.state_hashes().await?;
            let ready =
                testbed.nodes().iter().filter(|n| n.member && n.state == State::Ready).count();
            if hashes.len() < ready && Instant::now() < deadline {
                tokio::time::sleep(LOOK_EVERY).await;
                continue;
            }
            hashes.into_iter().for_each(|hash| self.recorder.record("audit", hash));
            return Ok(());
        }
    }
}

/// Starts polling newly added nodes, and records unexpected process exits.
struct NodeWatcher {
    registry: NodeRegistry,
    probe: Arc<AdminProbe>,
    recorder: Arc<dyn Recorder>,
    known: BTreeSet<u64>,
    /// For each host, how many cleared ids and exits have been recorded.
    told: BTreeMap<Host, (usize, usize)>,
    /// For each host, the number of waits for disk space.
    waits: BTreeMap<Host, u64>,
}

impl NodeWatcher {
    fn poll_nodes(&mut self, running: &RealLoad) {
        for node in self.registry.nodes() {
            let told = self.told.entry(node.host).or_default();
            for id in node.cleared.iter().skip(told.0) {
                self.recorder.record(&format!("node-{id}"), What::Cleared { node: *id });
            }
            for (id, how) in node.exits.iter().skip(told.1) {
                let what = What::Exited { node: *id, how: how.clone() };
                self.recorder.record(&format!("node-{id}"), what);
            }
            *told = (node.cleared.len(), node.exits.len());
            let waits = self.waits.entry(node.host).or_default();
            let more = node.waits - std::mem::replace(waits, node.waits);
            if more > 0 {
                let (key, text) = ("waited_for_room".into(), format!("node {}", node.id));
                self.recorder.record("run", What::Note { key, count: more, text });
            }
            if node.id != 0 && self.known.insert(node.id) {
                running.watch_node(&self.probe, node.id, LOOK_EVERY);
            }
        }
    }

    /// Watches the nodes forever.
    async fn follow(&mut self, running: &RealLoad) {
        loop {
            self.poll_nodes(running);
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}
