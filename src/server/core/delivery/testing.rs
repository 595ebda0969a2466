//! A fake `Cluster` for the tests of sessions and delivery: one state machine, without Raft.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::cluster::{Changes, Cluster, Done};
use crate::core::machine::{Batch, Command, Machine, Reply, Target};
use crate::support::env::testing::TestTime;
use crate::support::env::{Runtime, Watch, WatchSender, watch};
use crate::types::{
    ChannelId, Code, Event, EventBytes, NodeId, Payload, PayloadKey, QosKey, Rejection, Tenure,
    Timestamp,
};

/// Applies every command at once, as an entry of its own.
#[derive(Clone)]
pub struct FakeCluster(Arc<Inner>);

struct Inner {
    machines: Mutex<World>,
    tenure: WatchSender<Option<Tenure>>,
    tenures: Watch<Option<Tenure>>,
    changed: Notify,
    pub time: TestTime,
}

struct World {
    machine: Machine,
    index: u64,
    payloads: BTreeMap<PayloadKey, Payload>,
    unreadable: BTreeSet<PayloadKey>,
    on_disk: bool,
    /// How long a read of the disk takes.
    read_ms: u64,
    dirty: BTreeSet<ChannelId>,
    held: Option<Vec<(Command, Done)>>,
    refusing: Option<Rejection>,
    before_reads: VecDeque<Command>,
}

/// Small, so that tests use up many blocks.
pub const SEQUENCE_BLOCK: u64 = 1 << 10;

impl FakeCluster {
    /// A cluster of one node that serves its first tenure.
    pub fn new() -> FakeCluster {
        let machines = World {
            machine: Machine::with_sequence_block(SEQUENCE_BLOCK),
            index: 0,
            payloads: BTreeMap::new(),
            unreadable: BTreeSet::new(),
            on_disk: false,
            read_ms: 0,
            dirty: BTreeSet::new(),
            held: None,
            refusing: None,
            before_reads: VecDeque::new(),
        };
        let (tenure, tenures) = watch(None);
        let (changed, time) = (Notify::new(), TestTime::default());
        let machines = Mutex::new(machines);
        let cluster = FakeCluster(Arc::new(Inner { machines, tenure, tenures, changed, time }));
        cluster.begin_tenure();
        // Tests of the mechanics want each failed delivery back at once, and set the limits that they need.
        let keys = [QosKey::REDELIVERY_DELAY_MAX, QosKey::MAX_DELIVERIES, QosKey::ON_FILTER_ERROR];
        let settings = keys.map(|key| (key, Some(0))).to_vec();
        let target = Target::Channel(cluster.read(default_channel));
        cluster.apply(Command::ChangeQos { target, settings });
        cluster
    }

    pub fn time(&self) -> TestTime {
        self.0.time.clone()
    }

    /// Begins and serves another tenure.
    pub fn begin_tenure(&self) {
        let founders = Some(crate::wire::PROTOCOL_VERSION);
        self.apply_entry(crate::core::consensus::tenure_commands(NodeId(1), founders));
        let tenure = self.0.machines.lock().machine.tenure();
        self.0.tenure.set(Some(tenure));
    }

    /// Stops serving.
    pub fn end_tenure(&self) {
        self.0.tenure.set(None);
    }

    /// Applies a command now, whatever is held.
    pub fn apply(&self, command: Command) -> Reply {
        self.apply_entry(vec![command])
    }

    /// Applies these commands as one entry, and returns the reply to the first.
    fn apply_entry(&self, commands: Vec<Command>) -> Reply {
        let mut machines = self.0.machines.lock();
        machines.index += 1;
        let (index, tenure, stamp) = (machines.index, machines.machine.tenure(), self.now());
        machines.keep_payloads(&commands[0], stamp);
        let replies = machines.machine.apply_batch(index, &Batch { tenure, stamp, commands });
        let touched = machines.machine.take_touched();
        machines.dirty.extend(touched);
        drop(machines);
        self.0.changed.notify_one();
        replies.into_iter().next().unwrap()
    }

    /// Before each of the next reads, a millisecond passes and one of these commands is applied, as
    /// if another thread had been running meanwhile.
    pub fn apply_before_reads(&self, commands: impl IntoIterator<Item = Command>) {
        self.0.machines.lock().before_reads.extend(commands);
    }

    /// From now on commands wait for [`FakeCluster::release`].
    pub fn hold(&self) {
        self.0.machines.lock().held.get_or_insert_default();
    }

    /// How many commands wait.
    pub fn held(&self) -> usize {
        self.0.machines.lock().held.as_ref().map_or(0, Vec::len)
    }

    /// Applies what waited, and goes on without waiting.
    pub fn release(&self) {
        let held = self.0.machines.lock().held.take();
        for (command, done) in held.into_iter().flatten() {
            done(Ok(self.apply(command)));
        }
    }

    /// Commands are refused with this, or taken again.
    pub fn refuse(&self, rejection: Option<Rejection>) {
        self.0.machines.lock().refusing = rejection;
    }

    /// Damages the payload of the event with this sequence in the default channel, or mends it.
    pub fn damage(&self, seq: u64, damaged: bool) {
        let mut machines = self.0.machines.lock();
        let channel = default_channel(&machines.machine);
        let key = machines.machine.channel(channel).unwrap().slot(seq).unwrap().key();
        machines.on_disk = true;
        match damaged {
            true => machines.unreadable.insert(key),
            false => machines.unreadable.remove(&key),
        };
    }

    /// Payloads are on a disk that takes so long for each read.
    pub fn slow_down(&self, read_ms: u64) {
        let mut machines = self.0.machines.lock();
        (machines.on_disk, machines.read_ms) = (true, read_ms);
    }
}

/// The channel that is always there.
pub fn default_channel(machine: &Machine) -> ChannelId {
    machine.channel_by_name(&crate::types::Name::default_channel()).unwrap().id()
}

impl World {
    fn keep_payloads(&mut self, command: &Command, accepted: Timestamp) {
        let Command::Publish(publish) = command else { return };
        for (position, bytes) in crate::core::machine::events(publish).enumerate() {
            let key = PayloadKey { index: self.index, position: position as u32 };
            let event = EventBytes::check(bytes, 1 << 20).unwrap();
            let sequence = publish.first_sequence + position as u64;
            self.payloads.insert(key, Payload { lane: publish.lane, sequence, accepted, event });
        }
    }
}

impl Cluster for FakeCluster {
    type Changes = FakeChanges;

    fn submit(&self, _source: u64, command: Command, done: Done) {
        let mut machines = self.0.machines.lock();
        if let Some(rejection) = machines.refusing.clone() {
            drop(machines);
            return done(Err(rejection));
        }
        if let Some(held) = &mut machines.held {
            return held.push((command, done));
        }
        drop(machines);
        done(Ok(self.apply(command)));
    }

    fn is_congested(&self) -> bool {
        self.0.machines.lock().held.is_some()
    }

    fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
        let next = self.0.machines.lock().before_reads.pop_front();
        if let Some(command) = next {
            self.0.time.advance(1);
            self.apply(command);
        }
        read(&self.0.machines.lock().machine)
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.0.time.monotonic().as_micros() as u64)
    }

    fn tenure(&self) -> Option<Tenure> {
        self.0.tenures.peek()
    }

    fn was_handed_over(&self) -> bool {
        false
    }

    fn leader_patience_ms(&self) -> u64 {
        1000
    }

    fn tenure_after(&self, seen: Option<Tenure>) -> impl Future<Output = Option<Tenure>> + Send {
        let mut tenures = self.0.tenures.clone();
        async move { tenures.wait_for(|tenure| *tenure != seen).await.flatten() }
    }

    async fn confirm(&self) -> Result<(), Rejection> {
        self.0.machines.lock().refusing.clone().map_or(Ok(()), Err)
    }

    fn not_serving(&self) -> Rejection {
        Rejection::new(Code::NoLeader, "this node does not lead")
    }

    fn changes(&self) -> FakeChanges {
        FakeChanges(self.clone())
    }

    fn cached_payload(&self, key: PayloadKey) -> Option<Payload> {
        let machines = self.0.machines.lock();
        (!machines.on_disk).then(|| machines.payloads.get(&key).cloned()).flatten()
    }

    async fn payloads(&self, keys: Vec<PayloadKey>) -> Vec<Result<Payload, String>> {
        let read_ms = self.0.machines.lock().read_ms;
        self.0.time.sleep(std::time::Duration::from_millis(read_ms)).await;
        let machines = self.0.machines.lock();
        let read = |key: PayloadKey| match machines.payloads.get(&key) {
            Some(payload) if !machines.unreadable.contains(&key) => Ok(payload.clone()),
            _ => Err(format!("{key} is damaged")),
        };
        keys.into_iter().map(read).collect()
    }
}

pub struct FakeChanges(FakeCluster);

impl Changes for FakeChanges {
    async fn next(&mut self) -> Option<BTreeSet<ChannelId>> {
        loop {
            let dirty = std::mem::take(&mut self.0.0.machines.lock().dirty);
            if !dirty.is_empty() {
                return Some(dirty);
            }
            self.0.0.changed.notified().await;
        }
    }
}

/// An events block of these bodies.
pub fn block(bodies: &[&str]) -> Bytes {
    let mut builder = crate::wire::EventsBlockBuilder::new();
    for body in bodies {
        builder.push(&Event::of_body(Bytes::copy_from_slice(body.as_bytes())).encode().unwrap());
    }
    builder.finish().into_bytes()
}
