//! Runs one multi-cluster plan from start to verdict.

use std::sync::Arc;
use std::time::Duration;

use aqueduct::client::{LaneChoice, SubscribeOptions};
use aqueduct::types::{Code, Name, Rejection};
use aqueduct::unstable::env::{Runtime, WatchSender, watch};
use parking_lot::{Mutex, MutexGuard};

use super::cursor::Cursors;
use super::fault::{hang, inject};
use super::plan::{FAULTS_FOR_MS, Plan, Timed};
use super::world::{World, name};
use crate::global::gaps::Flow;
use crate::global::judge;
use crate::global::traffic::{Pace, Published, Read, Reader, supply};
use crate::history::{Phase, Recorder, What};
use crate::sim::cluster::until;
use crate::sim::coverage::{self, Needed};
use crate::sim::env::now;
use crate::sim::executor;
use crate::sim::recorder::SimRecorder;
use crate::sim::run::{Ended, Simulation, recover};
use crate::verdict::Violation;

/// Time between looks at all nodes.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// Timeout for suppliers to get their last answers.
const QUIET_MAX: Duration = Duration::from_secs(40);
/// Timeout for the last events to reach all clusters. A cluster is slow to detect a host that died
/// silently.
const ARRIVE_MAX: Duration = Duration::from_secs(100);
/// Time between looks at what is missing.
const ARRIVED_EVERY: Duration = Duration::from_millis(200);
/// How long to wait for unexpected events after all expected ones have arrived.
const AFTERMATH: Duration = Duration::from_secs(1);
/// A healed cluster agrees after this long.
const AGREE_MAX: Duration = Duration::from_secs(20);

impl Simulation for Plan {
    type Step = Timed;
    const COVERAGE: Needed = coverage::OF_WORLDS;

    fn seed(&self) -> u64 {
        self.seed
    }

    fn steps(&self) -> &[Timed] {
        &self.steps
    }

    fn with_steps(&self, steps: Vec<Timed>) -> Plan {
        Plan { steps, ..self.clone() }
    }

    async fn play(&self, scribe: SimRecorder) -> Ended {
        executor::set_poll_time(Duration::from_nanos(self.poll_ns));
        let phase = |phase| scribe.record("nemesis", What::Phase { phase });
        phase(Phase::Setup);
        let world = match World::found(self, &scribe).await {
            Ok(world) => world,
            Err(what) => return Ended::Stuck(what),
        };
        let cursors = look(&world);
        let traffic = match Traffic::begin(self, &world).await {
            Ok(traffic) => traffic,
            Err(rejection) => return Ended::Stuck(format!("the load did not begin: {rejection}")),
        };
        phase(Phase::Faults);
        if let Some(place) = self.hang {
            hang(&world, self, place, &traffic.flows(), &scribe).await;
        }
        inject(&world, self, &scribe);
        if until(Duration::from_millis(FAULTS_FOR_MS), || scribe.has_violation()).await {
            return Ended::Alarmed;
        }
        for cluster in &world.clusters {
            if let Err(what) = recover(cluster).await {
                return Ended::Stuck(what);
            }
        }
        phase(Phase::Drain);
        if !traffic.quiet().await {
            return Ended::Stuck("suppliers do not end".into());
        }
        if let Err(error) = judge_unique(&world).await {
            return Ended::Stuck(error.to_string());
        }
        traffic.arrive(self, &scribe).await;
        for number in 1..world.clusters.len() {
            let progress = world.progress(number).unwrap_or_default();
            let (count, text) =
                (progress.counts.deduplicated, format!("{}: {progress:?}", name(number)));
            scribe.record("judge", What::Note { key: "crossed_again".into(), count, text });
        }
        executor::sleep(AFTERMATH).await;
        phase(Phase::End);
        traffic.judge(self, &scribe);
        lock(&cursors).look(&world);
        let broken = lock(&cursors).judge(self, &traffic.reads());
        broken.into_iter().for_each(|broken| scribe.report_violation(broken));
        if scribe.has_violation() {
            return Ended::Alarmed;
        }
        for cluster in &world.clusters {
            if !until(AGREE_MAX, || cluster.agrees()).await {
                return Ended::Stuck(format!("members do not agree: {}", cluster.describe()));
            }
            cluster.audit_states();
        }
        if scribe.has_violation() { Ended::Alarmed } else { Ended::Drained }
    }
}

/// Drains and judges the unique jobs at both ends of their bridge.
async fn judge_unique(world: &World) -> anyhow::Result<()> {
    let Some([source, destination]) = &world.unique else { return Ok(()) };
    source.quiet();
    let sent = source.judge(ARRIVE_MAX).await?;
    source.judge_last(&sent, &destination.judge(ARRIVE_MAX).await?);
    Ok(())
}

/// Starts polling all nodes and cursors.
fn look(world: &World) -> Arc<Mutex<Cursors>> {
    let cursors = Arc::new(Mutex::new(Cursors::new(world)));
    let (world, looking) = (world.clone(), cursors.clone());
    executor::spawn(async move {
        loop {
            world.clusters.iter().for_each(|cluster| cluster.observe());
            lock(&looking).look(&world);
            executor::sleep(LOOK_EVERY).await;
        }
    });
    cursors
}

/// The suppliers and readers of all clusters.
struct Traffic {
    stop: WatchSender<bool>,
    /// By cluster; `None` while its supplier is at work.
    published: Vec<Arc<Mutex<Option<Published>>>>,
    readers: Vec<Reader>,
}

impl Traffic {
    async fn begin(plan: &Plan, world: &World) -> Result<Traffic, Rejection> {
        let (stop, stopped) = watch(false);
        let mut traffic = Traffic { stop, published: Vec::new(), readers: Vec::new() };
        let channel = Name::default_channel();
        let unnamed = |_| Rejection::new(Code::BadRequest, "a name that is none");
        let reader_name = Name::new("reader").map_err(unnamed)?;
        for number in 0..plan.clusters.len() {
            let client = world.client(number, "reader").await?;
            let durable = SubscribeOptions::durable(reader_name.clone());
            let subscriber = client.subscribe(channel.clone(), durable).await?;
            let reader = Reader::new(&client);
            traffic.readers.push(reader.clone());
            world.env().spawn(reader.read(subscriber));
        }
        for (number, member) in plan.clusters.iter().enumerate() {
            let published = Arc::new(Mutex::new(Some(Published::default())));
            traffic.published.push(published.clone());
            if member.pause_ms == 0 {
                continue;
            }
            let client = world.client(number, "supplier").await?;
            let publisher = client.publisher(channel.clone(), LaneChoice::Fresh).await?;
            let (env, pause) = (world.env(), Duration::from_millis(member.pause_ms));
            let pace = Pace { pause, ballast: member.ballast };
            let supplier = supply(env.clone(), publisher, name(number), pace, stopped.clone());
            *lock(&published) = None;
            env.spawn(async move {
                let done = supplier.await;
                *lock(&published) = Some(done);
            });
        }
        Ok(traffic)
    }

    /// The flows between the first two members, which always exchange events.
    fn flows(&self) -> Vec<Flow> {
        let flow = |(from, to): (usize, usize)| {
            Some(Flow {
                origin: name(from),
                place: name(to),
                reader: self.readers.get(to)?.clone(),
            })
        };
        [(1, 2), (2, 1)].into_iter().filter_map(flow).collect()
    }

    /// Stops publishing. Returns whether all suppliers finished.
    async fn quiet(&self) -> bool {
        self.stop.set(true);
        until(QUIET_MAX, || self.published.iter().all(|published| lock(published).is_some())).await
    }

    /// Calls with each supplier's cluster, what it published, and each reader's.
    fn pairs(&self, mut see: impl FnMut(usize, &Published, usize, &Read)) {
        for (from, published) in self.published.iter().enumerate() {
            let published = lock(published);
            let Some(published) = &*published else { continue };
            for (to, reader) in self.readers.iter().enumerate() {
                see(from, published, to, &reader.lock());
            }
        }
    }

    /// Waits until all events have reached their destinations. Late events are reported as missing.
    async fn arrive(&self, plan: &Plan, scribe: &SimRecorder) {
        let deadline = now() + ARRIVE_MAX;
        while !self.is_complete(plan) && !scribe.has_violation() && now() < deadline {
            executor::sleep(ARRIVED_EVERY).await;
        }
    }

    fn is_complete(&self, plan: &Plan) -> bool {
        let mut complete = true;
        self.pairs(|from, published, to, read| {
            let wanted = |number| plan.reaches(from, to, number);
            complete &= judge::missing(&name(from), published, read, &wanted).is_empty();
        });
        complete
    }

    fn judge(&self, plan: &Plan, scribe: &SimRecorder) {
        let count = |key: &str, count: usize| {
            let (key, count) = (key.into(), count as u64);
            scribe.record("judge", What::Note { key, count, text: String::new() });
        };
        let acked = |published: &Option<Published>| published.as_ref().map_or(0, |p| p.acked.len());
        count("accepted_answers", self.published.iter().map(|one| acked(&lock(one))).sum());
        count("deliveries", self.readers.iter().map(|reader| reader.lock().places.len()).sum());
        // The trace gets what is judged here, so that it can be judged again.
        for (cluster, (published, reader)) in self.published.iter().zip(&self.readers).enumerate() {
            let text = serde_json::json!([*lock(published), *reader.lock()]).to_string();
            scribe.record(&name(cluster), What::Note { key: "traffic".into(), count: 1, text });
        }
        self.pairs(|from, published, to, read| {
            let wanted = |number| plan.reaches(from, to, number);
            let broken = judge::judge(&name(from), published, &name(to), read, &wanted);
            let at = now().as_micros() as u64;
            broken
                .into_iter()
                .for_each(|broken| scribe.report_violation(Violation { at, ..broken }));
        });
    }

    fn reads(&self) -> Vec<Read> {
        self.readers.iter().map(|reader| reader.lock().clone()).collect()
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock()
}
