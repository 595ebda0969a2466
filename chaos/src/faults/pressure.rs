//! Fills the disks or the memory of all nodes with events, and then removes the cause as an operator would.
//!
//! A few *survivors* lie among those events and outlive them: another channel's history, and dead letters.

use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::client::{Client, LaneChoice, Options, Publisher, Puller, SubscribeOptions};
use aqueduct::types::{Event, Name};
use aqueduct::unstable::env::TokioRuntime;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::{FaultContext, FaultState, Inject};
use crate::history::What;
use crate::testbed::Testbed;

const SURVIVORS: &str = "survivors";
/// The cluster must be full within this time.
const FULL_WITHIN: Duration = Duration::from_secs(400);
/// A burst that takes longer may have been refused.
const BURST_WITHIN: Duration = Duration::from_secs(5);
/// The cluster is full when a refusal outlasts what the nodes can free by themselves.
const REFUSED_FOR: Duration = Duration::from_secs(15);
const ACCEPTED_WITHIN: Duration = Duration::from_secs(3);
const DEDUP_WINDOW: Duration = Duration::from_secs(90);
/// Publishes have resumed once they succeed for this long.
const STEADY_FOR: Duration = Duration::from_secs(10);
const GIVE_UP_AFTER: Duration = Duration::from_secs(60);
/// The time that idle nodes get for their housekeeping, and the time for which they are then measured.
const REST: Duration = Duration::from_secs(60);
const MEASURED: Duration = Duration::from_secs(30);
/// An erasure falls due three times while the nodes are measured.
const FREQUENT_ERASURE: &str = "erase_within = \"20s\"\n";
/// One in so many jobs of a backlog becomes a dead letter, so that each page has a survivor.
const LETTER_ONE_IN: usize = 1000;
const BACKLOG_KEYS: u32 = 100_000;

/// What fills the nodes, and how it goes away.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(tag = "of", rename_all = "snake_case")]
pub enum Pressure {
    /// Its keys have a rate, and a worker holds some jobs. It is purged. The cluster is idle afterwards, while erasure is often due.
    Backlog,
    /// It has an index of keys, one of ids, and failed attempts. Its channel is removed. The cluster is idle before that, while it is full.
    History,
    /// They expire.
    Ids,
    /// They are consumed.
    LargeEvents,
    /// They wait for a first proxy, until the channel gets a limit on its history.
    Unconsumed,
    /// A filter fails on them, so the dead letters reach their limit and the rest stays pending. All are dropped.
    DeadLetters,
}

impl Pressure {
    fn channels(self) -> &'static [&'static str] {
        match self {
            Pressure::Backlog => &["backlog"],
            Pressure::History => &["history"],
            Pressure::Ids => &["ids", "ids-2", "ids-3", "ids-4"],
            Pressure::LargeEvents => &["large"],
            Pressure::Unconsumed => &["unconsumed"],
            Pressure::DeadLetters => &["failing"],
        }
    }

    async fn create(self, testbed: &Testbed, channel: &str) -> Result<()> {
        let qos = match self {
            Pressure::History => "retention=7d,index_keys=true,job_history=true".into(),
            Pressure::Ids => format!(
                "history_events=0,dedup_ids=1000000,dedup_window={}s",
                DEDUP_WINDOW.as_secs()
            ),
            Pressure::Backlog | Pressure::LargeEvents => {
                "history_events=100,max_queue_bytes=4GiB".into()
            }
            Pressure::Unconsumed => "max_queue_bytes=4GiB".into(),
            Pressure::DeadLetters => "max_queue_bytes=4GiB,job_history=true".into(),
        };
        run(testbed, &format!("channel create {channel} --qos {qos}")).await?;
        let proxy = format!("proxy create {channel} {channel}-workers");
        match self {
            Pressure::Backlog => {
                run(testbed, &format!("{proxy} --qos rate_limit_per_key=30/m")).await
            }
            Pressure::History => {
                let few = "--filter partitionkey<655 --qos max_deliveries=0";
                run(testbed, &format!("{proxy} {few}")).await
            }
            Pressure::LargeEvents => run(testbed, &proxy).await,
            Pressure::DeadLetters => run(testbed, &format!("{proxy} --filter data.total>1")).await,
            Pressure::Ids | Pressure::Unconsumed => Ok(()),
        }
    }

    async fn burst(self, lane: &Publisher) -> Result<()> {
        let (count, size) = match self {
            Pressure::Backlog
            | Pressure::History
            | Pressure::Unconsumed
            | Pressure::DeadLetters => (10_000, 1000),
            Pressure::Ids => (50_000, 1),
            Pressure::LargeEvents => (40, 256 << 10),
        };
        let mut last = None;
        for _ in 0..count {
            let event = Event::of_body(vec![b'x'; size]);
            let event = match self {
                Pressure::Ids => event.with_id(fastrand::u64(..)),
                Pressure::Backlog => event.with_key(fastrand::u32(..BACKLOG_KEYS)),
                Pressure::History => event.with_key(fastrand::u16(..)),
                Pressure::DeadLetters => {
                    Event::of_body(format!(r#"{{"total":"{}"}}"#, "x".repeat(size)))
                }
                _ => event,
            };
            last = Some(lane.send(event.encode()?).await?);
        }
        last.context("an empty burst")?.await?;
        Ok(())
    }

    /// Takes some jobs. It fails those with a history, so that their attempts take room too.
    async fn work(self, client: &Client, worker: &mut Puller) -> Result<()> {
        let max = if self == Pressure::History { 200 } else { 20 };
        let jobs = worker.fetch(max, Duration::from_millis(100)).await?;
        if self == Pressure::History {
            let tokens = Vec::from_iter(jobs.iter().filter_map(|job| worker.token(job)));
            client.fail_tokens(&tokens, Duration::from_millis(1), &"x".repeat(500)).await;
        }
        Ok(())
    }

    /// Publishes until the cluster refuses another channel's event too, and returns that refusal.
    async fn fill(self, testbed: &Testbed, client: &Client) -> Result<Option<String>> {
        let mut lanes = Vec::new();
        for channel in self.channels() {
            self.create(testbed, channel).await?;
            lanes.push(client.publisher(Name::new(*channel)?, LaneChoice::Fresh).await?);
        }
        let mut worker = None;
        if let (Pressure::Backlog | Pressure::History, [channel]) = (self, self.channels()) {
            let proxy = SubscribeOptions::durable(Name::new(format!("{channel}-workers"))?);
            worker = Some(client.puller(Name::new(*channel)?, proxy).await?);
        }
        let deadline = Instant::now() + FULL_WITHIN;
        for lane in lanes.iter().cycle().take_while(|_| Instant::now() < deadline) {
            let _ = timeout(BURST_WITHIN, self.burst(lane)).await;
            if let Some(worker) = &mut worker {
                let _ = timeout(BURST_WITHIN, self.work(client, worker)).await;
            }
            let error =
                publish_survivor(testbed, REFUSED_FOR).await.err().map(|error| error.to_string());
            if error
                .as_ref()
                .is_some_and(|text| ["memory", "disk"].iter().any(|cause| text.contains(cause)))
            {
                return Ok(error);
            }
        }
        Ok(None)
    }

    async fn ease(self, testbed: &Testbed) -> Result<()> {
        match self {
            Pressure::Backlog => {
                let status = testbed.admin().status(false).await?.value;
                let backlog =
                    status.channels.iter().find(|channel| channel.name.as_str() == "backlog");
                let jobs = (1..backlog.context("the backlog's channel is gone")?.last_seq)
                    .step_by(LETTER_ONE_IN);
                let jobs = Vec::from_iter(jobs.map(|seq| seq.to_string())).join(" ");
                run(testbed, &format!("jobs give-up backlog backlog-workers {jobs} --timeout 120"))
                    .await?;
                run(testbed, "proxy purge backlog backlog-workers --yes").await
            }
            Pressure::History => run(testbed, "channel rm history --yes").await,
            Pressure::Ids => {
                sleep(DEDUP_WINDOW).await;
                Ok(())
            }
            Pressure::LargeEvents => {
                run(testbed, "sub large --name large-workers --until now --raw").await
            }
            Pressure::Unconsumed => {
                run(testbed, "qos set unconsumed history_events=100 --yes").await
            }
            Pressure::DeadLetters => {
                run(testbed, "proxy purge failing failing-workers --yes").await?;
                run(testbed, "dead drop failing --all --yes").await
            }
        }
    }
}

impl Inject for Pressure {
    fn name(&self) -> String {
        format!("pressure({})", self.channels()[0])
    }

    fn lacks(&self, testbed: &Testbed) -> Option<String> {
        let can_be_full = |id| testbed.disk(id).is_ok_and(|disk| disk.can_be_full());
        let has_disks = testbed.nodes().iter().all(|node| can_be_full(node.id));
        (*self != Pressure::Ids && !has_disks).then(|| "disks of limited size (as root)".into())
    }

    async fn begin(&self, scene: &mut FaultContext<'_>) -> Result<FaultState> {
        let testbed = &*scene.testbed;
        let begun = scene.announce(self.name(), &[], "");
        let processes = || Vec::from_iter(testbed.nodes().into_iter().map(|node| node.pid));
        let before = processes();
        if run(testbed, &format!("channel show {SURVIVORS}")).await.is_err() {
            run(testbed, &format!("channel create {SURVIVORS} --qos retention=7d")).await?;
        }
        let options = Options::new(testbed.servers()).name("pressure");
        let client =
            Client::connect_with(testbed.registry().dialer(), TokioRuntime::new(), options).await?;
        let refusal = self.fill(testbed, &client).await;
        client.close();
        let refusal = refusal?;
        if *self == Pressure::History {
            idle(scene).await?;
            // A channel of attempts goes with its origin.
            let channel = Name::new(self.channels()[0])?;
            for channel in [channel.attempts(), channel] {
                scene.record(What::RemoveChannel { channel: channel.to_string() });
            }
        }
        self.ease(testbed).await?;
        let resumed_after_ms = time_to_resume(testbed).await.map(|time| time.as_millis() as u64);
        scene.record(What::PressureEased {
            refusal,
            resumed_after_ms,
            has_restarts: processes() != before,
        });
        Ok(begun)
    }

    async fn end(&self, _: &mut FaultState, scene: &mut FaultContext<'_>) -> Result<String> {
        if *self == Pressure::Backlog {
            // Erasure comes last, because its passes would also free space for the other rounds.
            scene.testbed.add_settings(FREQUENT_ERASURE);
            for id in Vec::from_iter(scene.testbed.nodes().into_iter().map(|node| node.id)) {
                scene.testbed.terminate(&[id]).await?;
                scene.testbed.restart(id).await?;
            }
            idle(scene).await?;
        }
        Ok(String::new())
    }
}

async fn run(testbed: &Testbed, line: &str) -> Result<()> {
    testbed.command(&Vec::from_iter(line.split(' '))).await
}

async fn publish_survivor(testbed: &Testbed, limit: Duration) -> Result<()> {
    run(testbed, &format!("pub {SURVIVORS} event --timeout {}", limit.as_secs())).await
}

async fn time_to_resume(testbed: &Testbed) -> Option<Duration> {
    let began = Instant::now();
    let mut since = None;
    while began.elapsed() < GIVE_UP_AFTER {
        since = publish_survivor(testbed, ACCEPTED_WITHIN)
            .await
            .ok()
            .map(|()| since.unwrap_or_else(Instant::now));
        if let Some(since) = since.filter(|since| since.elapsed() >= STEADY_FOR) {
            return Some(since - began);
        }
        sleep(Duration::from_millis(250)).await;
    }
    None
}

/// Lets the cluster rest, and records what each node writes then.
async fn idle(scene: &FaultContext<'_>) -> Result<()> {
    sleep(REST).await;
    let before = written(scene.testbed).await?;
    sleep(MEASURED).await;
    for ([node, bytes, entries], before) in written(scene.testbed).await?.into_iter().zip(before) {
        scene.record(What::Idled {
            node,
            bytes: bytes.abs_diff(before[1]),
            entries: entries.abs_diff(before[2]),
        });
    }
    Ok(())
}

/// Each node's id, the bytes that its process has written, and the entries that it has applied.
async fn written(testbed: &Testbed) -> Result<Vec<[u64; 3]>> {
    let mut all = Vec::new();
    for node in testbed.nodes() {
        let io =
            std::fs::read_to_string(format!("/proc/{}/io", node.pid.context("a node has ended")?))?;
        let bytes = io
            .lines()
            .find_map(|line| line.strip_prefix("wchar: "))
            .context("/proc lacks wchar")?;
        all.push([
            node.id,
            bytes.parse()?,
            testbed.admin_at(node.id)?.node_status().await?.applied,
        ]);
    }
    Ok(all)
}
