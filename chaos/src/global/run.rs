//! Runs one multi-cluster scenario: starts clusters and traffic, injects faults, and computes the
//! verdict.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use aqueduct::client::{Client, LaneChoice, Options as ClientOptions, SubscribeOptions};
use aqueduct::types::Name;
use aqueduct::unstable::env::{TokioRuntime, watch};

use super::gaps::{Flow, Gap};
use super::judge::{self, judge, missing};
use super::traffic::{Pace, Published, Reader, supply};
use super::world::{CHANNEL, NAMES, READER, World};
use super::{GlobalFault, NODES, Scenario};
use crate::scenarios::{Interruption, Options};
use crate::testbed::{Testbed, binary, worker_threads};
use crate::verdict::{Coverage, RunResult, Verdict, word};

/// Pause between faults.
const PAUSE: Duration = Duration::from_secs(2);
/// Timeout for the last events to reach all clusters.
const DRAIN_WITHIN: Duration = Duration::from_secs(90);
/// Polling interval.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How long to wait for unexpected events after all expected ones have arrived.
const AFTERMATH: Duration = Duration::from_secs(3);
/// The longest time without a crossing while a leader hangs or a link is narrow. It allows for nine
/// nodes on two cores.
const GAP_MAX: Duration = Duration::from_secs(8);
const PACE: Pace = Pace { pause: Duration::from_millis(4), ballast: 0 };
/// The minimum events per second from each member, low enough for a busy machine.
const ACKED_MIN: u64 = 10;

/// Runs and checks a scenario. Also writes the verdict to the run's directory.
pub async fn run(
    scenario: &'static Scenario,
    options: &Options,
    interrupted: impl Future<Output = Interruption>,
) -> Result<Verdict> {
    let binary = binary::find(options.binary.as_deref())?;
    std::fs::create_dir_all(&options.out)
        .with_context(|| format!("create {}", options.out.display()))?;
    let seconds = options.seconds.unwrap_or(scenario.seconds);
    let mut coverage = Coverage::new();
    let played = tokio::select! {
        played = play(scenario, options, &binary, seconds, &mut coverage) => played,
        how = interrupted => Err(anyhow::anyhow!("{how}")),
    };
    let mut verdict = Verdict {
        scenario: scenario.name.into(),
        seed: options.seed,
        nodes: options.nodes.unwrap_or(NODES),
        worker_threads: Some(worker_threads(options.seed)),
        seconds,
        verdict: RunResult::Unknown,
        acked: 0,
        lost: 0,
        unknown: 0,
        violations: Vec::new(),
        nothing_to_judge: Vec::new(),
        coverage,
        required: required(scenario),
        left_out: Vec::new(),
        faults_failed: Vec::new(),
        failover_ms: Vec::new(),
        rejoin_ms: Vec::new(),
        resources: Vec::new(),
        error: None,
        reproduce: format!(
            "aqueduct-chaos run {} --seconds {seconds} --seed {}",
            scenario.name, options.seed
        ),
    };
    match played {
        Ok(Seen { published, readers, gaps }) => {
            verdict.failover_ms = gaps.iter().map(|gap| gap.length.as_millis() as _).collect();
            verdict.violations.extend(gaps.iter().filter_map(|gap| gap.judge(GAP_MAX)));
            for (origin, published) in &published {
                verdict.acked += published.acked.len() as u64;
                verdict.unknown += published.unknown.len() as u64;
                for (place, reader) in &readers {
                    let read = reader.lock();
                    verdict.lost += missing(origin, published, &read, judge::ALL).len() as u64;
                    verdict.violations.extend(judge(origin, published, place, &read, judge::ALL));
                }
            }
            verdict.verdict = word(&verdict.violations, &verdict.coverage, &verdict.required);
        }
        Err(error) => verdict.error = Some(format!("{error:#}")),
    }
    write(&options.out, &verdict)?;
    if verdict.verdict == RunResult::Pass && !options.keep {
        NAMES.iter().try_for_each(|name| std::fs::remove_dir_all(options.out.join(name)))?;
    }
    Ok(verdict)
}

/// The coverage that a run needs to pass.
fn required(scenario: &Scenario) -> Coverage {
    let faults = scenario.faults.iter().map(|trouble| (trouble.key().to_string(), 1));
    let mut required: Coverage = faults.collect();
    let acked = ACKED_MIN * scenario.seconds;
    required.extend([("acked_least".into(), acked), ("isolated".into(), 2)]);
    required
}

fn write(out: &Path, verdict: &Verdict) -> Result<()> {
    let path = out.join("verdict.json");
    std::fs::write(&path, serde_json::to_vec_pretty(verdict)?)
        .with_context(|| format!("write {}", path.display()))
}

/// The events published in the members and read in each cluster.
struct Seen {
    published: BTreeMap<&'static str, Published>,
    readers: BTreeMap<&'static str, Reader>,
    gaps: Vec<Gap>,
}

async fn play(
    scenario: &Scenario,
    options: &Options,
    binary: &Path,
    seconds: u64,
    coverage: &mut Coverage,
) -> Result<Seen> {
    let nodes = options.nodes.unwrap_or(NODES);
    let mut world = World::start(binary, &options.out, nodes, options.seed).await?;
    world.check_isolation().await?;
    let mut count = |key: &str, by: u64| *coverage.entry(key.into()).or_default() += by;
    count("isolated", 1);
    let (stop, stopped) = watch(false);
    let (mut suppliers, mut readers, mut tasks) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for (testbed, name) in world.testbeds().iter().zip(NAMES) {
        let (client, channel) = client(testbed, READER).await?;
        let durable = SubscribeOptions::durable(Name::new(READER).context("a name")?);
        let reader = Reader::new(&client);
        readers.insert(name, reader.clone());
        tasks.push(tokio::spawn(reader.read(client.subscribe(channel, durable).await?)));
    }
    for (testbed, name) in world.members().iter().zip(&NAMES[1..]) {
        let (client, channel) = client(testbed, "supplier").await?;
        let publisher = client.publisher(channel, LaneChoice::Fresh).await?;
        let env = TokioRuntime::new();
        let supplier = supply(env, publisher, name.to_string(), PACE, stopped.clone());
        suppliers.insert(*name, tokio::spawn(supplier));
    }
    for (origin, place) in [(NAMES[1], NAMES[2]), (NAMES[2], NAMES[1])] {
        let reader = readers[place].clone();
        world.flows.push(Flow { origin: origin.into(), place: place.into(), reader });
    }
    let until = Instant::now() + Duration::from_secs(seconds);
    let mut played = 0;
    while played < scenario.faults.len() || Instant::now() < until {
        tokio::time::sleep(PAUSE).await;
        let trouble: GlobalFault = scenario.faults[played % scenario.faults.len()];
        tracing::info!("{}", trouble.key());
        trouble.inject(&mut world).await.with_context(|| trouble.key())?;
        count(trouble.key(), 1);
        played += 1;
    }
    world.members().iter().for_each(|testbed| testbed.network().heal_all());
    stop.set(true);
    let mut published = BTreeMap::new();
    for (name, supplier) in suppliers {
        published.insert(name, supplier.await.context("a supplier broke off")?);
    }
    let least = published.values().map(|published| published.acked.len() as u64).min();
    count("acked_least", least.unwrap_or_default());
    let seen = Seen { published, readers, gaps: std::mem::take(&mut world.gaps) };
    seen.until_complete().await;
    tokio::time::sleep(AFTERMATH).await;
    world.check_isolation().await?;
    count("isolated", 1);
    let (passed, refused) = world.crossed();
    count("packets_through_gateways", passed);
    count("packets_refused", refused);
    tasks.iter().for_each(tokio::task::JoinHandle::abort);
    Ok(seen)
}

async fn client(testbed: &Testbed, name: &str) -> Result<(Client, Name)> {
    let client = Client::connect(ClientOptions::new(testbed.servers()).name(name)).await?;
    Ok((client, Name::new(CHANNEL).context("the channel's name")?))
}

impl Seen {
    /// Waits until every acknowledged event is in all clusters, or until the timeout.
    async fn until_complete(&self) {
        let complete = || {
            self.published.iter().all(|(origin, published)| {
                let missing =
                    |reader: &Reader| missing(origin, published, &reader.lock(), judge::ALL).len();
                self.readers.values().all(|reader| missing(reader) == 0)
            })
        };
        let until = Instant::now() + DRAIN_WITHIN;
        while !complete() && Instant::now() < until {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}
