//! Restarts a follower while suppliers publish as fast as they can. It must catch up before they stop.
//!
//! These suppliers have a channel of their own, and are not in the history: recording their events
//! would limit their rate.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use aqueduct::client::{Client, LaneChoice, Options};
use aqueduct::types::{Event, Name};
use aqueduct::unstable::env::TokioRuntime;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::target::Target;
use super::{FaultContext, FaultState, Inject};
use crate::history::What;
use crate::testbed::Testbed;

/// Invariant: the follower catches up in time, and the load goes on meanwhile.
pub const CATCHES_UP: &str = "catches-up";
/// Note key: a follower has caught up.
pub const CAUGHT_UP: &str = "caught_up";
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(60);
/// The share of its rate that the load must keep. The leader may take half, and the catch-up itself
/// shares the machine with the load.
const KEPT_PERCENT_MIN: u64 = 40;

const CHANNEL: &str = "full-load";
const SUPPLIERS: usize = 4;
const IN_FLIGHT: usize = 128;
const BODY_BYTES: usize = 4 << 10;
/// For how long the normal rate is measured.
const MEASURE_FOR: Duration = Duration::from_secs(3);
/// The longest wait for the load to publish what the follower is to miss.
const MISSED_WITHIN: Duration = Duration::from_secs(120);
/// The follower has caught up when it has applied what was committed this long ago.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Kills a follower under full load, and starts it again. All of that happens in `begin`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RestartUnderLoad {
    /// The mebibytes of events that are published while it is down.
    pub missed_mib: u64,
}

impl Inject for RestartUnderLoad {
    fn name(&self) -> String {
        format!("restart_under_load({} MiB)", self.missed_mib)
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let targets = Target::Follower.choose(scene).await?;
        let [away] = targets[..] else { bail!("one node was to be away") };
        let mut begun = scene.announce(self.name(), &targets, "");
        start_load(scene.testbed, &mut begun).await?;
        let normal = Meter::start(&begun.count);
        sleep(MEASURE_FOR).await;
        let normal = normal.bytes_per_s();

        scene.testbed.kill(&targets).await?;
        let missed = Meter::start(&begun.count);
        while missed.bytes() < self.missed_mib << 20 {
            ensure!(missed.began.elapsed() < MISSED_WITHIN, "the load is too slow");
            sleep(LOOK_EVERY / 10).await;
        }

        let meanwhile = Meter::start(&begun.count);
        scene.testbed.restart(away).await?;
        let outcome = until_caught_up(scene.testbed, away).await?;
        let kept = meanwhile.bytes_per_s() * 100 / normal.max(1);
        let load = format!("the load kept {kept} % of {normal} bytes a second");
        let took = meanwhile.began.elapsed();
        let violated = |detail| What::Violated { invariant: CATCHES_UP.into(), detail };
        scene.record(match outcome {
            Err(state) => violated(format!("node {away} {state} after {took:.1?}; {load}")),
            Ok(()) if kept < KEPT_PERCENT_MIN => {
                violated(format!("while node {away} caught up, {load}"))
            }
            Ok(()) => {
                let text = format!("node {away} after {took:.1?}; {load}");
                What::Note { key: CAUGHT_UP.into(), count: 1, text }
            }
        });
        Ok(begun)
    }

    async fn end(&self, begun: &mut FaultState, _: &mut FaultContext<'_>) -> Result<String> {
        begun.background.shutdown().await;
        Ok(format!("{} bytes were published", begun.count.load(Ordering::Relaxed)))
    }
}

/// Starts the suppliers, which count the acknowledged bytes.
async fn start_load(testbed: &Testbed, begun: &mut FaultState) -> Result<()> {
    let channel = Name::new(CHANNEL)?;
    let status = testbed.admin().status(false).await?.value;
    if status.channels.iter().all(|known| known.name != channel) {
        testbed.command(&["channel", "create", CHANNEL]).await?;
    }
    let event = Event::of_body(vec![0; BODY_BYTES]).encode()?;
    for _ in 0..SUPPLIERS {
        let options = Options::new(testbed.servers()).name(CHANNEL);
        let dialer = testbed.registry().dialer();
        let client = Client::connect_with(dialer, TokioRuntime::new(), options).await?;
        let publisher = client.publisher(channel.clone(), LaneChoice::Fresh).await?;
        let event = event.clone();
        let acked = begun.count.clone();
        begun.background.spawn(async move {
            let mut receipts = VecDeque::new();
            while let Ok(receipt) = publisher.send(event.clone()).await {
                receipts.push_back(receipt);
                if receipts.len() == IN_FLIGHT
                    && let Some(oldest) = receipts.pop_front()
                    && oldest.await.is_ok()
                {
                    acked.fetch_add(BODY_BYTES as u64, Ordering::Relaxed);
                }
            }
        });
    }
    Ok(())
}

/// Waits until the node has caught up. The inner error says how far it got.
async fn until_caught_up(testbed: &Testbed, id: u64) -> Result<Result<(), String>> {
    let deadline = Instant::now() + CAUGHT_UP_WITHIN;
    let leader = testbed.admin_at(testbed.leader().await?)?;
    let follower = testbed.admin_at(id)?;
    loop {
        let committed = leader.node_status().await.context("ask the leader")?.committed;
        sleep(LOOK_EVERY).await;
        let seen = follower.node_status().await.context("ask the follower")?;
        let behind = committed.saturating_sub(seen.applied);
        if behind == 0 {
            return Ok(Ok(()));
        }
        if Instant::now() > deadline {
            let snapshots = seen.snapshots.received;
            return Ok(Err(format!(
                "has had {snapshots} snapshots and is {behind} entries behind"
            )));
        }
    }
}

/// Measures the load from a moment on.
struct Meter {
    acked: Arc<AtomicU64>,
    before: u64,
    began: Instant,
}

impl Meter {
    fn start(acked: &Arc<AtomicU64>) -> Meter {
        Meter { acked: acked.clone(), before: acked.load(Ordering::Relaxed), began: Instant::now() }
    }

    fn bytes(&self) -> u64 {
        self.acked.load(Ordering::Relaxed) - self.before
    }

    fn bytes_per_s(&self) -> u64 {
        (self.bytes() as f64 / self.began.elapsed().as_secs_f64()) as u64
    }
}
