//! Runs a full load against one in-process node, which is restarted midway.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aqueduct::client::{AdminClient, AdminOptions};
use aqueduct::node::{ByteSize, NodeError, Server, Settings};
use aqueduct::transport::TcpNet;
use aqueduct::unstable::env::{TokioRuntime, WatchSender, watch};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::*;
use crate::history::{ChannelView, ClusterView, EventId, Outcome, ProxyView, Verdict, What};

/// How long a condition may take to come true.
const SOON: Duration = Duration::from_secs(60);

/// Keeps everything in memory.
#[derive(Default)]
struct Memory(Mutex<Vec<(String, What)>>);

impl Recorder for Memory {
    fn record(&self, by: &str, what: What) {
        self.0.lock().push((by.to_string(), what));
    }
}

impl Memory {
    /// The last records of each actor, for failure messages.
    fn ends(&self) -> String {
        let mut ends = BTreeMap::<&str, Vec<&What>>::new();
        let records = self.0.lock();
        records.iter().for_each(|(by, what)| ends.entry(by).or_default().push(what));
        let tail = |(by, all): (&&str, &Vec<_>)| {
            format!("{by}: {:?}\n", &all[all.len().saturating_sub(12)..])
        };
        ends.iter().map(tail).collect()
    }
}

struct OneNode {
    admin: AdminClient,
}

impl Probe for OneNode {
    fn nodes(&self) -> Vec<u64> {
        vec![1]
    }

    async fn status(&self, _: u64) -> Outcome<ClusterView> {
        let answer = match self.admin.status(false).await {
            Ok(answer) => answer,
            Err(error) => return Outcome::Unknown(error.to_string()),
        };
        let proxy = |p: &aqueduct::wire::admin::ProxyReport| ProxyView {
            name: p.name.to_string(),
            offered: p.offered,
            acked: p.acked,
            pending: p.pending,
            ..ProxyView::default()
        };
        let channels = answer.value.channels.iter().map(|channel| ChannelView {
            name: channel.name.to_string(),
            accepted: channel.accepted,
            proxies: channel.proxies.iter().map(proxy).collect(),
            ..ChannelView::default()
        });
        Outcome::Ok(ClusterView { channels: channels.collect(), ..ClusterView::default() })
    }

    async fn look(&self, node: u64) -> Vec<What> {
        vec![What::NodeDown { node }]
    }
}

struct Node {
    stop: WatchSender<bool>,
    ended: JoinHandle<Result<(), NodeError>>,
}

impl Node {
    fn start(dir: &Path, listen: &str) -> Node {
        let any = || "127.0.0.1:0".to_string();
        let config = Settings {
            data_dir: dir.to_path_buf(),
            listen: listen.into(),
            peer: any(),
            admin: any(),
            http: any(),
            bootstrap: true,
            free_space_floor: ByteSize(1),
            shutdown_grace_ms: 100,
            ..Settings::default()
        };
        let (stop, stopping) = watch(false);
        let ended = tokio::spawn(async move {
            let ended = Server::new(config)?.run_until(stopping, |_| ()).await;
            ended.inspect_err(|error| eprintln!("the node ended: {error}"))
        });
        Node { stop, ended }
    }

    async fn stop(self) {
        self.stop.set(true);
        tokio::time::timeout(SOON, self.ended).await.unwrap().unwrap().unwrap();
    }
}

/// An address outside the ephemeral port range, so that it is still free when the node restarts.
fn a_free_address() -> String {
    let mut candidates =
        std::iter::repeat_with(|| format!("127.0.0.1:{}", fastrand::u16(20_000..30_000)));
    candidates.find(|addr| std::net::TcpListener::bind(addr).is_ok()).unwrap()
}

fn world(addr: &str, memory: &Arc<Memory>) -> World<TcpNet, TokioRuntime> {
    World {
        net: Arc::new(|_: &str| TcpNet),
        env: TokioRuntime::new(),
        servers: vec![addr.to_string()],
        token: String::new(),
        recorder: memory.clone(),
        commit_time: Duration::ZERO,
    }
}

/// The outcomes of events and consumers, according to the history.
#[derive(Default)]
struct Outcomes {
    accepted: BTreeSet<EventId>,
    got: BTreeMap<String, BTreeSet<EventId>>,
    acked: BTreeMap<String, BTreeSet<u64>>,
    notes: BTreeMap<String, u64>,
}

fn tell(records: &[(String, What)]) -> Outcomes {
    let mut told = Outcomes::default();
    let mut numbers = BTreeMap::new();
    let mut open = BTreeMap::<EventId, u32>::new();
    for (by, what) in records {
        match what {
            What::Publish { event, lane, number, .. } => {
                let one = numbers.entry((lane.clone(), *number)).or_insert(*event);
                assert_eq!(one, event, "a number of a lane stands for one event");
                *open.entry(*event).or_default() += 1;
            }
            What::Published { event, outcome } => {
                let attempts = open.get_mut(event).filter(|attempts| **attempts > 0);
                *attempts.expect("announced before") -= 1;
                if matches!(outcome, Outcome::Ok(_)) {
                    told.accepted.insert(*event);
                }
            }
            What::Delivered { consumer, event: Some(event), .. } => {
                assert!(open.contains_key(event), "{by} got {event} before it was announced");
                told.got.entry(consumer.clone()).or_default().insert(*event);
            }
            What::Settled { consumer, seqs, verdict: Verdict::Ack, outcome: Outcome::Ok(()) } => {
                told.acked.entry(consumer.clone()).or_default().extend(seqs);
            }
            What::Note { key, count, .. } => *told.notes.entry(key.clone()).or_default() += count,
            _ => {}
        }
    }
    told
}

/// Waits until further events have flowed, and the clients have again failed in each of their ways.
async fn until_exercised(memory: &Memory) {
    let deadline = Instant::now() + SOON;
    let tailed = |told: &Outcomes| told.got.get("tail").map_or(0, BTreeSet::len);
    let keys = ["supplier_crashes", "lanes_resumed", "events_repeated", "consumers_vanished"];
    let before = tell(&memory.0.lock());
    loop {
        let now = tell(&memory.0.lock());
        let accepted = now.accepted.len() - before.accepted.len();
        let read = tailed(&now) - tailed(&before);
        let has_grown = |key: &str| now.notes.get(key) > before.notes.get(key).or(Some(&0));
        if accepted > 500 && read > 100 && keys.into_iter().all(has_grown) {
            return;
        }
        assert!(Instant::now() < deadline, "{accepted} accepted, {read} read, {:?}", now.notes);
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_load_survives_a_restart_and_ends_with_everything_settled() {
    let dir = tempfile::tempdir().unwrap();
    let addr = a_free_address();
    let node = Node::start(dir.path(), &addr);
    let memory = Arc::new(Memory::default());
    let mut load = Load::default();
    load.suppliers[2].crash_every = Some(Span::ms(100, 400));
    load.consumers.iter_mut().for_each(|consumer| {
        consumer.behaviour.vanish_every = Some(Span::ms(200, 900));
        consumer.ack_wait_ms = 500;
    });
    let mut running = load.start(world(&addr, &memory), 7).await.unwrap();
    let probe = Arc::new(OneNode { admin: AdminClient::new(AdminOptions::new([addr.clone()])) });
    running.watch(&probe, &[1], Duration::from_millis(200), Duration::from_millis(200));

    until_exercised(&memory).await;
    node.stop().await;
    let node = Node::start(dir.path(), &addr);
    until_exercised(&memory).await;
    assert!(running.quiet(Duration::from_secs(20)).await, "{}", memory.ends());
    assert!(running.drain(Duration::from_secs(20), &*probe).await);
    running.stop().await;
    node.stop().await;

    let records = memory.0.lock();
    let told = tell(&records);
    for consumer in ["worker", "audit"] {
        assert!(told.got[consumer].is_superset(&told.accepted), "{consumer} misses events");
        // Some were committed while their client vanished and never heard of it.
        assert!(told.acked[consumer].len() > told.accepted.len() / 10, "{consumer} settles");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_events_are_settled_if_the_drain_begins_during_the_last_batch() {
    let dir = tempfile::tempdir().unwrap();
    let addr = a_free_address();
    let node = Node::start(dir.path(), &addr);
    let memory = Arc::new(Memory::default());
    let holder = ConsumerSpec {
        behaviour: Behaviour { hold: 1.0, work: Span::ms(1_000, 1_000), ..Behaviour::good() },
        ack_wait_ms: 600_000,
        clients: 1,
        ..ConsumerSpec::new("holder")
    };
    let suppliers = vec![SupplierSpec { rate: 20, ..SupplierSpec::default() }];
    let load = Load { suppliers, consumers: vec![holder], listeners: vec![], ..Load::default() };
    let mut running = load.start(world(&addr, &memory), 7).await.unwrap();
    let until = async |holds: fn(usize, usize) -> bool| {
        let deadline = Instant::now() + SOON;
        loop {
            let told = tell(&memory.0.lock());
            if holds(told.got.get("holder").map_or(0, BTreeSet::len), told.accepted.len()) {
                return;
            }
            assert!(Instant::now() < deadline, "{}", memory.ends());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };

    until(|got, _| got > 20).await;
    assert!(running.quiet(SOON).await, "{}", memory.ends());
    until(|got, accepted| got >= accepted).await;
    let probe = OneNode { admin: AdminClient::new(AdminOptions::new([addr.clone()])) };
    assert!(running.drain(Duration::from_secs(20), &probe).await, "{}", memory.ends());
    running.stop().await;
    node.stop().await;
}
