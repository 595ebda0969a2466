//! A simulated cluster: its nodes, disks and network, and the operations that start and kill nodes.

mod inspect;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use aqueduct::unstable::env::disk::{Disk, Keep, MemDisk};
use aqueduct::unstable::storage::Ballast;
use parking_lot::{Mutex, MutexGuard};

use super::env::{SharedRng, SimEnv};
use super::executor;
use super::net::Fabric;
use super::node::{self, Process, Started};
use super::placement::Placement;
use super::plan::{Founding, Left, Sizes};
use super::recorder::SimRecorder;
use super::site::Site;
use crate::history::{NodeView, Recorder, What};

/// The longest delay before a process that exited is restarted.
const SUPERVISED_MS: u64 = 800;

/// How often a node that waits for disk space checks again.
const SPACE_POLL_EVERY: Duration = Duration::from_millis(200);

/// A simulated cluster. Clones share it.
#[derive(Clone)]
pub struct Cluster(Arc<Inner>);

struct Inner {
    site: Site,
    fabric: Fabric,
    chance: SharedRng,
    scribe: SimRecorder,
    sizes: Sizes,
    has_journal: bool,
    placement: Placement,
    founders: u64,
    hosts: Mutex<BTreeMap<u64, Host>>,
    /// The committed indexes inspected on any node. Not only the highest: one node may purge an
    /// entry before it is inspected, and another show it later.
    inspected: Mutex<BTreeSet<u64>>,
}

/// A simulated machine: a disk and a clock that outlive its processes.
struct Host {
    /// The node's id; that of a host that has not joined is 0.
    id: u64,
    standing: Standing,
    disk: MemDisk,
    state: State,
    life: u64,
    drift_ppm: i64,
    ahead_ms: i64,
    slow_disk: Duration,
    /// The number of faults that keep it down. It starts when this reaches zero.
    holds: u32,
    full: u32,
    /// The bytes left free when the disk was filled.
    leave: u64,
    failing_sync: u32,
    /// A bit of it flipped, whether that was noticed or not.
    damaged: bool,
    /// Only relocated events were damaged, which peers can supply again. They are in these files.
    repairable: bool,
    /// The paths and contents of its damaged files.
    damaged_files: Vec<(String, Vec<u8>)>,
    /// The last committed entry that was looked at.
    seen: u64,
    hashed: u64,
    /// Snapshots received since the node started.
    received: u64,
}

enum State {
    Up(Process),
    /// On its way up.
    Starting(SimEnv),
    Down,
    Quarantined,
    /// It is no member any more.
    Retired,
}

/// What is certain about a node's vote.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    Joining,
    Voter,
    /// Its removal was asked for, and can take effect at any time.
    Leaving,
}

/// The number of a host. A founding node's id equals the number of its host.
pub type Slot = u64;

impl Cluster {
    /// Creates the cluster's hosts, with empty disks.
    pub fn new(
        site: Site,
        founding: &Founding,
        fabric: Fabric,
        chance: SharedRng,
        scribe: SimRecorder,
    ) -> Cluster {
        let placement = founding.placement;
        fabric.set_round_trip(Duration::from_millis(placement.round_trip_ms));
        let pump_us = founding.sizes.pump_us + 1_000 * placement.sync_ms;
        let cluster = Cluster(Arc::new(Inner {
            site,
            fabric,
            chance,
            scribe,
            sizes: Sizes { pump_us, ..founding.sizes },
            has_journal: founding.journal,
            placement,
            founders: founding.nodes,
            hosts: Mutex::default(),
            inspected: Mutex::default(),
        }));
        for slot in cluster.founders() {
            let at = slot as usize - 1;
            let drift = founding.drift_ppm.get(at).copied().unwrap_or(0);
            let ahead = founding.ahead_ms.get(at).copied().unwrap_or(0);
            cluster.add_host(slot, drift, ahead);
        }
        cluster
    }

    pub fn site(&self) -> &Site {
        &self.0.site
    }

    /// A time `limit` for work that takes this many `commits` in a row, at this cluster's placement.
    pub fn allow(&self, limit: Duration, commits: u32) -> Duration {
        limit + self.0.placement.commits(commits)
    }

    /// The hosts of the founding members.
    pub fn founders(&self) -> impl Iterator<Item = Slot> + use<> {
        1..=self.0.founders
    }

    /// Their addresses, for clients.
    pub fn servers(&self) -> Vec<String> {
        self.founders().map(|slot| self.0.site.addr(slot)).collect()
    }

    /// What the founders' addresses stand for in a client that starts now. Once all founders are gone,
    /// an operator gives it those of members. Clients that run already must have learned them.
    pub fn aliases(&self) -> BTreeMap<String, String> {
        let members = self.slots();
        if self.founders().any(|slot| members.contains(&slot)) {
            return BTreeMap::new();
        }
        self.servers().into_iter().zip(members.into_iter().map(|at| self.0.site.addr(at))).collect()
    }

    pub fn fabric(&self) -> &Fabric {
        &self.0.fabric
    }

    pub fn chance(&self) -> &SharedRng {
        &self.0.chance
    }

    fn hosts(&self) -> MutexGuard<'_, BTreeMap<Slot, Host>> {
        self.0.hosts.lock()
    }

    fn host<T>(&self, slot: Slot, act: impl FnOnce(&mut Host) -> T) -> Option<T> {
        self.hosts().get_mut(&slot).map(act)
    }

    fn add_host(&self, slot: Slot, drift_ppm: i64, ahead_ms: i64) {
        let host = Host {
            id: 0,
            standing: Standing::Joining,
            disk: MemDisk::new(),
            state: State::Down,
            life: 0,
            drift_ppm,
            ahead_ms,
            slow_disk: Duration::ZERO,
            holds: 0,
            full: 0,
            leave: 0,
            failing_sync: 0,
            damaged: false,
            repairable: false,
            damaged_files: Vec::new(),
            seen: 0,
            hashed: 0,
            received: 0,
        };
        self.hosts().insert(slot, host);
    }

    /// Adds a new host.
    pub fn new_host(&self) -> Slot {
        let slot = self.hosts().keys().next_back().map_or(1, |last| last + 1);
        self.add_host(slot, 0, 0);
        slot
    }

    // Starting and stopping ---------------------------------------------------------------------

    /// Starts a host's process. With `id` its disk, which is empty, becomes that of the node.
    pub async fn start(&self, slot: Slot, id: Option<u64>) {
        let prepared = self.host(slot, |host| {
            host.life += 1;
            host.id = id.unwrap_or(host.id);
            let env = SimEnv::new(self.0.chance.clone(), host.drift_ppm, host.ahead_ms);
            env.slow_blocking(host.slow_disk);
            host.state = State::Starting(env.clone());
            (host.id, host.life, host.disk.clone(), env)
        });
        let Some((node, life, disk, env)) = prepared else { return };
        let host = self.0.site.node(slot);
        self.0.fabric.end_silence(&host);
        let (cluster, net) = (self.clone(), self.0.fabric.host(host));
        let site = self.0.site.clone();
        let place = node::NodeLocation { site, slot, id: node, founding: id.is_some() };
        if has_journaled_records(&disk) {
            self.note("journals_recovered", &format!("node {node}"));
        }
        let Inner { sizes, has_journal, .. } = *self.0;
        let started = node::start(place, &disk, sizes, has_journal, net, env.clone()).await;
        let current = self.host(slot, |host| host.life == life && env.is_alive());
        match started {
            Started::Up(process) if current != Some(true) => process.replica.shutdown().await,
            _ if current != Some(true) => {}
            Started::Up(process) => {
                let replica = process.replica.clone();
                self.host(slot, |host| {
                    (host.seen, host.received) = (0, 0);
                    host.state = State::Up(process);
                });
                executor::spawn(async move {
                    replica.stopped().await;
                    cluster.exited(slot, life).await;
                });
            }
            Started::Quarantined(reason) => {
                env.die();
                self.host(slot, |host| host.state = State::Quarantined);
                self.note("quarantined", &format!("node {node}: {reason}"));
                let view = NodeView { role: "quarantined".into(), ..NodeView::default() };
                self.record(&format!("node-{node}"), What::Node { node, view });
            }
            Started::Full(reason) => {
                env.die();
                self.host(slot, |host| host.state = State::Down);
                self.wait_for_space(slot, &reason);
            }
            Started::Failed(reason) => {
                env.die();
                self.host(slot, |host| host.state = State::Down);
                self.note("failed_starts", &format!("node {node}: {reason}"));
                self.supervise(slot);
            }
        }
    }

    /// A process ended by itself: storage failed under it, or it was removed.
    async fn exited(&self, slot: Slot, life: u64) {
        let same = |host: &mut Host| matches!(host.state, State::Up(_)) && host.life == life;
        if self.host(slot, same) != Some(true) {
            return;
        }
        let removed = self.replica(slot).is_some_and(|replica| replica.leadership().peek().removed);
        let full =
            self.replica(slot).and_then(|replica| replica.failure()?.is_full().then_some(()));
        let failure = self.replica(slot).and_then(|replica| replica.status().failure);
        if full.is_some() {
            // The process lives, and nothing that it wrote is lost.
            self.kill(slot, Left::Everything, false);
            return self.wait_for_space(slot, &format!("{failure:?}"));
        }
        self.note("exits", &format!("host {slot}: {failure:?} removed: {removed}"));
        if !removed {
            let (node, how) = (self.id(slot), format!("{failure:?}"));
            self.record(&format!("node-{node}"), What::Exited { node, how });
        }
        // The kernel may have dropped what it could not write.
        let left = if failure.is_some() { Left::Some } else { Left::Everything };
        self.kill(slot, left, false);
        if removed {
            self.host(slot, |host| host.state = State::Retired);
            return;
        }
        self.supervise(slot);
    }

    /// Handles a full disk as a real node does: frees the ballast, and restarts when there is
    /// space.
    fn wait_for_space(&self, slot: Slot, why: &str) {
        self.hold(slot);
        self.note("waited_for_room", &format!("host {slot}: {why}"));
        let cluster = self.clone();
        let again: Pin<Box<dyn Future<Output = ()> + Send>> = Box::pin(async move {
            loop {
                executor::sleep(SPACE_POLL_EVERY).await;
                let room = cluster.disk(slot, |disk| {
                    let ballast = Ballast::new(Arc::new(disk.clone()), node::SPACE.ballast);
                    ballast.give_up().is_ok() && ballast.is_room_for(node::SPACE_TO_OPEN)
                });
                if room != Some(false) {
                    break;
                }
            }
            cluster.release(slot).await;
        });
        executor::spawn(again);
    }

    /// Schedules a restart of the host's process.
    fn supervise(&self, slot: Slot) {
        self.hold(slot);
        let pause = self.0.chance.draw(|chance| chance.u64(50..SUPERVISED_MS));
        let cluster = self.clone();
        let again: Pin<Box<dyn Future<Output = ()> + Send>> = Box::pin(async move {
            executor::sleep(Duration::from_millis(pause)).await;
            cluster.release(slot).await;
        });
        executor::spawn(again);
    }

    /// Kills a process. Its remaining tasks have no effect, because its network is gone and the
    /// next process gets a separate disk.
    pub fn kill(&self, slot: Slot, left: Left, silently: bool) {
        let seed = self.0.chance.draw(|chance| chance.u64(..));
        let keep = match left {
            Left::Everything => Keep::Everything,
            Left::Nothing => Keep::Nothing,
            Left::Some => Keep::Some,
        };
        let died = self.host(slot, |host| {
            let left = host.disk.free_bytes().unwrap_or(0);
            host.disk = host.disk.crash(keep, seed);
            host.leave = if host.full > 0 { left } else { host.leave };
            host.repair();
            match std::mem::replace(&mut host.state, State::Down) {
                State::Up(process) => {
                    process.env.die();
                    Some((host.id, process.replica))
                }
                State::Starting(env) => {
                    env.die();
                    None
                }
                other => {
                    host.state = other;
                    None
                }
            }
        });
        let Some(Some((node, replica))) = died else { return };
        self.0.fabric.die(&self.0.site.node(slot), silently);
        self.record(&format!("node-{node}"), What::NodeDown { node });
        executor::spawn(async move { replica.shutdown().await });
    }

    /// Stops a process gracefully.
    pub async fn stop(&self, slot: Slot) {
        let running = self.host(slot, |host| match &host.state {
            State::Up(process) => Some(process.node.clone()),
            _ => None,
        });
        let Some(node) = running.flatten() else { return };
        let _prepared = node.hand_over().await;
        node.end_sessions();
        executor::sleep(Duration::from_millis(20)).await;
        self.kill(slot, Left::Everything, false);
    }

    /// Keeps a host down.
    pub fn hold(&self, slot: Slot) {
        self.host(slot, |host| host.holds += 1);
    }

    /// Releases one hold on a host, and starts it if that was the last.
    pub async fn release(&self, slot: Slot) {
        let start = self.host(slot, |host| {
            host.holds = host.holds.saturating_sub(1);
            host.holds == 0 && matches!(host.state, State::Down)
        });
        if start == Some(true) {
            self.start(slot, None).await;
        }
    }

    /// Permanently removes a host.
    pub fn retire(&self, slot: Slot) {
        self.kill(slot, Left::Everything, false);
        self.host(slot, |host| host.state = State::Retired);
    }

    /// Stops the nodes whose removal was given up, and was committed nevertheless. A real node
    /// asks the others when it misses its leader, but the simulation does not run that code.
    pub fn retire_removed(&self) {
        let Some(leader) = self.leader().and_then(|leader| self.replica(leader)) else { return };
        let status = leader.status();
        if status.committed < status.last_log {
            return;
        }
        let members = leader.members();
        for slot in self.slots() {
            let is_leaving = self.host(slot, |host| host.standing) == Some(Standing::Leaving);
            if is_leaving && members.iter().all(|info| info.member.id.0 != self.id(slot)) {
                self.retire(slot);
            }
        }
    }

    // Faults of hosts ----------------------------------------------------------------------------

    /// Changes something about a host's disk, for a down or running process alike.
    pub fn disk<T>(&self, slot: Slot, act: impl FnOnce(&MemDisk) -> T) -> Option<T> {
        self.host(slot, |host| act(&host.disk))
    }

    /// Adds a fault that fills the disk, leaving `leave` bytes free, or removes one.
    pub fn fill(&self, slot: Slot, leave: Option<u64>) {
        self.host(slot, |host| {
            host.full = if leave.is_some() { host.full + 1 } else { host.full.saturating_sub(1) };
            host.leave = leave.unwrap_or(host.leave);
            if leave.is_some() || host.full == 0 {
                host.disk.fill(leave);
            }
        });
    }

    /// Adds or removes a fault that makes syncs fail.
    pub fn fail_sync(&self, slot: Slot, fail: bool) {
        self.host(slot, |host| {
            let now = host.failing_sync;
            host.failing_sync = if fail { now + 1 } else { now.saturating_sub(1) };
            host.disk.fail_sync(host.failing_sync > 0);
        });
    }

    /// Records a step of a node's membership. A promotion that ends late does not undo a removal.
    pub fn advance(&self, slot: Slot, standing: Standing) {
        self.host(slot, |host| host.standing = host.standing.max(standing));
    }

    /// Whether this disk may be damaged too: the sound voters must stay a majority, whichever way the
    /// joins and removals under way end. If so it counts as damaged from now on.
    pub fn may_damage(&self, slot: Slot) -> bool {
        let is_damaged =
            |other: &Slot| *other == slot || self.host(*other, |host| host.damaged) == Some(true);
        let (damaged, mut sound): (Vec<_>, Vec<_>) = self.slots().into_iter().partition(is_damaged);
        sound.retain(|other| self.host(*other, |host| host.standing) == Some(Standing::Voter));
        sound.len() > damaged.len() && self.host(slot, |host| host.damaged = true).is_some()
    }

    /// Records whether the node can repair the damage by itself.
    pub fn set_repairable(&self, slot: Slot, first: bool, repairable: bool) {
        self.host(slot, |host| host.repairable = repairable && (first || host.repairable));
    }

    /// Records a damaged file that must be repaired.
    pub fn mark_file_damaged(&self, slot: Slot, file: &str) {
        self.host(slot, |host| {
            let content = host.disk.read_all(file).unwrap_or_default();
            host.damaged_files.push((file.to_owned(), content));
        });
    }

    /// Whether all damaged files are gone. A repair writes a new file. Contents are compared,
    /// because a start deletes the segments that no manifest lists, and reuses their names.
    pub fn is_repaired(&self, slot: Slot) -> bool {
        let is_gone = |disk: &MemDisk, (path, content): &(String, Vec<u8>)| {
            !disk.paths().contains(path) || disk.read_all(path).is_ok_and(|now| now != *content)
        };
        self.host(slot, |host| host.damaged_files.iter().all(|file| is_gone(&host.disk, file)))
            == Some(true)
    }

    /// Whether the node is damaged and can repair itself.
    pub fn is_repairable(&self, slot: Slot) -> bool {
        self.is_up(slot) && self.host(slot, |host| host.repairable) == Some(true)
    }

    /// Marks the disk as undamaged.
    pub fn mark_repaired(&self, slot: Slot) {
        self.host(slot, |host| {
            host.damaged = false;
            host.damaged_files.clear();
        });
    }

    pub fn slow_disk(&self, slot: Slot, longest: Duration) {
        self.host(slot, |host| {
            host.slow_disk = longest;
            if let Some(env) = host.state.env() {
                env.slow_blocking(longest);
            }
        });
    }

    pub fn set_clock(&self, slot: Slot, ahead_ms: i64) {
        self.host(slot, |host| {
            host.ahead_ms = ahead_ms;
            if let Some(env) = host.state.env() {
                env.set_clock_ahead(ahead_ms);
            }
        });
    }

    // For the history ----------------------------------------------------------------------------

    pub fn record(&self, by: &str, what: What) {
        self.0.scribe.record(by, what);
    }

    pub fn note(&self, key: &str, text: &str) {
        let what = What::Note { key: key.into(), count: 1, text: text.into() };
        self.record("nemesis", what);
    }
}

impl State {
    /// The runtime of a running or starting process.
    fn env(&self) -> Option<&SimEnv> {
        match self {
            State::Up(process) => Some(&process.env),
            State::Starting(env) => Some(env),
            State::Down | State::Quarantined | State::Retired => None,
        }
    }
}

impl Host {
    /// Applies the active disk faults to the disk.
    fn repair(&mut self) {
        self.disk.fill((self.full > 0).then_some(self.leave));
        self.disk.fail_sync(self.failing_sync > 0);
    }
}

/// Whether a journal holds records. It then begins with the length of the first.
fn has_journaled_records(disk: &MemDisk) -> bool {
    disk.read("log/journal", 0, 4).is_ok_and(|length| length != [0; 4])
}

/// Polls a condition every few milliseconds. Returns false after `longest`.
pub async fn until(longest: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let deadline = super::env::now() + longest;
    while !holds() {
        if super::env::now() >= deadline {
            return false;
        }
        executor::sleep(Duration::from_millis(5)).await;
    }
    true
}
