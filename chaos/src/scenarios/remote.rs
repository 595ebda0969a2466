//! A second cluster of one node, and a bridge to it with events in both directions.
//!
//! The traffic and its invariants are those of [`crate::global`]. Its events are not recorded; the
//! history gets their counts and the violations.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::client::{Client, LaneChoice, Options, SubscribeOptions};
use aqueduct::types::Name;
use aqueduct::unstable::env::{TokioRuntime, WatchSender, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::evaluation::note;
use super::probe::usage;
use crate::global::judge::{ALL, judge, missing};
use crate::global::traffic::{Pace, Published, Reader, supply};
use crate::history::{Recorder, What};
use crate::testbed::{NodeRegistry, Testbed, TestbedOptions};

/// The number of the second cluster's node in the history.
const NODE: u64 = 101;
/// The actor name in the history, and the name of the bridge, its clients and their proxies.
const NAME: &str = "bridge";
const EXPORTED: &str = "exported";
const IMPORTED: &str = "imported";
const PACE: Pace = Pace { pause: Duration::from_millis(50), ballast: 1_000 };
/// A short history, so that it is full within the warm-up.
const HISTORY_EVENTS: &str = "500";
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The longest time in which no event crosses, also during a failover.
const STUCK_AFTER: Duration = Duration::from_secs(15);
/// Timeout for the last events to cross.
const DRAIN_WITHIN: Duration = Duration::from_secs(60);

/// The second cluster.
pub struct Remote {
    /// Declared first, so that the traffic ends before the cluster.
    crossings: Vec<Crossing>,
    sampling: JoinSet<()>,
    testbed: Testbed,
    recorder: Arc<dyn Recorder>,
}

impl Remote {
    /// Starts a cluster like the one that `main` describes, and makes that one trust its CA.
    pub async fn start(main: &mut TestbedOptions, recorder: Arc<dyn Recorder>) -> Result<Remote> {
        let options = TestbedOptions { nodes: 1, dir: main.dir.join("remote"), ..main.clone() };
        let testbed = Testbed::start(options).await.context("start the second cluster")?;
        if let Some(file) = testbed.ca_file() {
            main.node_config += &format!("tls_bridge_ca_file = {file:?}\n");
        }
        Ok(Remote { crossings: Vec::new(), sampling: JoinSet::new(), testbed, recorder })
    }

    /// Defines the bridge in `main`, and starts the traffic.
    pub async fn connect(&mut self, main: &Testbed) -> Result<()> {
        let remote = &self.testbed;
        for testbed in [main, remote] {
            for channel in [EXPORTED, IMPORTED] {
                let create = ["channel", "create", channel, "--history-events", HISTORY_EVENTS];
                testbed.command(&create).await?;
            }
        }
        let to = remote.servers().join(",");
        let add = ["bridge", "add", NAME, "--to", &to, "--export", EXPORTED, "--import", IMPORTED];
        main.command(&add).await?;
        // An import gets only the events that follow the creation of its proxy.
        let imports = |status: &aqueduct::wire::admin::ClusterStatus| {
            status.channels.iter().any(|c| c.name.as_str() == IMPORTED && !c.proxies.is_empty())
        };
        remote.until("the bridge has a proxy for its import", imports).await?;
        for (channel, from, to) in [(EXPORTED, main, remote), (IMPORTED, remote, main)] {
            self.crossings.push(Crossing::start(channel, from, to, self.recorder.clone()).await?);
        }
        self.sampling.spawn(sample(remote.registry(), self.recorder.clone()));
        Ok(())
    }

    /// Ends the traffic, waits until it has crossed, and judges it.
    pub async fn drain(mut self) -> Result<()> {
        for crossing in std::mem::take(&mut self.crossings) {
            crossing.drain(&*self.recorder).await?;
        }
        Ok(())
    }
}

/// Records the resource usage of the second cluster's node.
async fn sample(registry: NodeRegistry, recorder: Arc<dyn Recorder>) {
    loop {
        for node in registry.nodes() {
            let measuring = move || usage(NODE, node.pid?, &node.data_dir);
            if let Ok(Some(used)) = tokio::task::spawn_blocking(measuring).await {
                recorder.record(NAME, used);
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// The events of one channel, from a supplier in one cluster to a reader in the other.
struct Crossing {
    channel: &'static str,
    stop: WatchSender<bool>,
    supplying: JoinSet<Published>,
    watching: JoinSet<()>,
    _reading: JoinSet<()>,
    reader: Reader,
}

impl Crossing {
    async fn start(
        channel: &'static str,
        from: &Testbed,
        to: &Testbed,
        recorder: Arc<dyn Recorder>,
    ) -> Result<Crossing> {
        let (name, proxy) = (Name::new(channel)?, Name::new(NAME)?);
        let client = connect(to).await?;
        let reader = Reader::new(&client);
        let subscriber = client.subscribe(name.clone(), SubscribeOptions::durable(proxy)).await?;
        let publisher = connect(from).await?.publisher(name, LaneChoice::Fresh).await?;
        let (stop, stopped) = watch(false);
        let supplier = supply(TokioRuntime::new(), publisher, channel.into(), PACE, stopped);
        Ok(Crossing {
            channel,
            stop,
            supplying: JoinSet::from_iter([supplier]),
            watching: JoinSet::from_iter([watch_progress(channel, reader.clone(), recorder)]),
            _reading: JoinSet::from_iter([reader.clone().read(subscriber)]),
            reader,
        })
    }

    async fn drain(mut self, recorder: &dyn Recorder) -> Result<()> {
        let channel = self.channel;
        self.watching.abort_all();
        self.stop.set(true);
        let published = self.supplying.join_next().await.context("there is no supplier")??;
        let lost = || missing(channel, &published, &self.reader.lock(), ALL).len();
        let until = Instant::now() + DRAIN_WITHIN;
        while lost() > 0 && Instant::now() < until {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        let crossed = format!("crossed_{channel}");
        for (key, count) in [(&*crossed, published.acked.len()), (note::CROSSED_LOST, lost())] {
            let (key, count, text) = (key.into(), count as u64, channel.into());
            recorder.record(NAME, What::Note { key, count, text });
        }
        for found in judge(channel, &published, "the other cluster", &self.reader.lock(), ALL) {
            recorder
                .record(NAME, What::Violated { invariant: found.invariant, detail: found.detail });
        }
        Ok(())
    }
}

async fn connect(testbed: &Testbed) -> Result<Client> {
    let options = Options::new(testbed.servers()).name(NAME);
    Ok(Client::connect_with(testbed.registry().dialer(), TokioRuntime::new(), options).await?)
}

/// Reports a bridge that is stuck, which the next change of leader might otherwise hide.
async fn watch_progress(channel: &'static str, reader: Reader, recorder: Arc<dyn Recorder>) {
    let (mut crossed, mut since) = (0, Instant::now());
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let now = reader.lock().places.len();
        if now > crossed {
            (crossed, since) = (now, Instant::now());
        } else if since.elapsed() > STUCK_AFTER {
            let detail = format!("no event of '{channel}' crossed the bridge for {STUCK_AFTER:?}");
            recorder.record(NAME, What::Violated { invariant: "not-stuck".into(), detail });
            since = Instant::now();
        }
    }
}
