//! Wakes the requests that wait for a job or a subject.
//!
//! While any request waits, one task follows the channels that change at this node, and looks up what
//! their waiters await. A wake-up is only a hint: the answer comes from a read at the leader.

mod table;

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use self::table::{Key, Table};
use crate::core::consensus::Replica;
use crate::core::delivery::{BestEffort, Changes, Cluster, Transient};
use crate::core::machine::{Channel, Machine, Proxy, SubjectKey};
use crate::support::env::TokioRuntime;
use crate::types::{ChannelId, Code, Name, ProxyId, Rejection, Seq, limits};

/// The task rests after so many lookups, which bounds what many waiters on a busy channel cost.
const LOOKUPS_MAX: usize = 512;
const REST: Duration = Duration::from_millis(1);

/// What a request waits for in a channel.
pub enum Awaited {
    /// The job is no longer pending at the proxy, or is spent.
    JobEnd { proxy: Name, seq: Seq },
    /// The channel has accepted an event with a sequence of at least `from`, or the proxy was moved.
    NewEvent { proxy: ProxyId, from: Seq },
    /// The subject's last event has a sequence above `after`.
    Subject { subject: SubjectKey, after: Seq },
    /// The subject's cancelled events are settled, except those with a lease on record.
    Skips { subject: SubjectKey },
}

impl Awaited {
    /// Whether it has happened, or a read would fail.
    fn is_over(&self, machine: &Machine, channel: ChannelId) -> bool {
        let Some(channel) = machine.channel(channel) else { return true };
        match self {
            // A follower may not have the job yet.
            Awaited::JobEnd { proxy, seq } => channel
                .proxy(proxy)
                .is_none_or(|proxy| *seq < channel.next_seq() && !machine.is_live(proxy, *seq)),
            Awaited::NewEvent { proxy, from } => {
                channel.next_seq() > *from || machine.proxy(*proxy).is_none()
            }
            Awaited::Subject { subject, after } => {
                !channel.keeps_last() || channel.last_of_subject(*subject).unwrap_or(0) > *after
            }
            Awaited::Skips { subject } => machine
                .pending_events(channel.id(), *subject)
                .filter(|seq| channel.is_cancelled(*seq))
                .all(|seq| {
                    let is_leased = |proxy: &Proxy| {
                        proxy.leases().get(seq).is_some_and(|record| record.holder.is_some())
                    };
                    machine.waiting_proxies(channel.id(), seq).all(is_leased)
                }),
        }
    }
}

/// The waiting requests of one node. Cheap to clone.
#[derive(Clone)]
pub struct Waits(Arc<Shared>);

struct Shared {
    replica: Replica<TokioRuntime>,
    /// The replica together with the events of best-effort channels.
    events: BestEffort<Replica<TokioRuntime>>,
    /// Whoever also needs the machines' locks takes those first.
    state: Mutex<State>,
}

struct State {
    table: Table<Awaited>,
    has_task: bool,
}

/// A place in the table, until it is dropped.
struct Waiter<'a> {
    shared: &'a Shared,
    key: Key,
    woken: oneshot::Receiver<()>,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.shared.state.lock().table.remove(self.key);
    }
}

impl Waits {
    /// Creates the waits for the state of `replica`, and for that of its best-effort channels.
    pub fn new(replica: Replica<TokioRuntime>, transient: Transient) -> Waits {
        let events = BestEffort::sharing(replica.clone(), transient);
        let state = State { table: Table::new(limits::WAITS_MAX), has_task: false };
        Waits(Arc::new(Shared { replica, events, state: Mutex::new(state) }))
    }

    /// How many requests wait now.
    pub fn count(&self) -> usize {
        self.0.state.lock().table.count()
    }

    /// Whether this node leads, and so is the first to learn of a change.
    pub fn is_leader(&self) -> bool {
        self.0.replica.leadership().peek().tenure.is_some()
    }

    /// Whether `seq` will still name its job when the event is gone.
    pub fn keeps_meaning(&self, channel: &Name, seq: Seq) -> bool {
        self.0.replica.read(|machine| {
            machine.channel_by_name(channel).is_some_and(|channel| is_unambiguous(channel, seq))
        })
    }

    /// What to await if a search that begins now finds no job. `None` if this node knows no such proxy.
    pub fn next_event(&self, channel: &Name, proxy: &Name) -> Option<Awaited> {
        self.0.events.read_pair(|machines| {
            let id = machines.replicated().channel_by_name(channel)?.id();
            let channel = machines.of(id).channel(id)?;
            Some(Awaited::NewEvent { proxy: channel.proxy(proxy)?, from: channel.next_seq() })
        })
    }

    /// Waits for up to `most`, until `awaited` has happened, its channel or proxy is gone, or leadership
    /// changes. Returns false if this node's state shows nothing to wait for. On a follower, that includes
    /// the jobs of a best-effort channel.
    pub async fn until(
        &self,
        channel: &Name,
        awaited: Awaited,
        most: Duration,
    ) -> Result<bool, Rejection> {
        let mut leadership = self.0.replica.leadership();
        leadership.get();
        let Some(mut waiter) = self.enter(channel, awaited)? else { return Ok(false) };
        tokio::select! { biased;
            _ = &mut waiter.woken => {}
            Some(_) = leadership.changed() => {}
            () = tokio::time::sleep(most) => {}
        }
        Ok(true)
    }

    /// Holds the machines' locks throughout, so that no change is missed.
    fn enter(&self, channel: &Name, awaited: Awaited) -> Result<Option<Waiter<'_>>, Rejection> {
        let shared = &*self.0;
        shared.events.read_pair(|machines| {
            let channel = machines.replicated().channel_by_name(channel).filter(|channel| {
                (self.is_leader() || !channel.admission().best_effort)
                    && !awaited.is_over(machines.of(channel.id()), channel.id())
            });
            let Some(channel) = channel else { return Ok(None) };
            let mut state = shared.state.lock();
            let (key, woken) = state.table.add(channel.id(), awaited).ok_or_else(too_many)?;
            if !std::mem::replace(&mut state.has_task, true) {
                tokio::spawn(wake_waiters(Arc::downgrade(&self.0), shared.events.changes()));
            }
            Ok(Some(Waiter { shared, key, woken }))
        })
    }
}

/// Whether no other job can have had the sequence `seq`. A restore gives those after its backup out again.
pub fn is_unambiguous(channel: &Channel, seq: Seq) -> bool {
    channel.predecessors().first().is_none_or(|(last, _)| seq <= *last)
}

/// Ends when nobody waits, so that commits then pay nothing.
async fn wake_waiters(shared: Weak<Shared>, mut changes: impl Changes) {
    let mut budget = LOOKUPS_MAX;
    loop {
        let channels = changes.next().await;
        let has_stopped = channels.is_none();
        for channel in channels.unwrap_or_default() {
            let mut next = Some((channel, 0));
            while let Some(from) = next {
                if budget == 0 {
                    tokio::time::sleep(REST).await;
                    budget = LOOKUPS_MAX;
                }
                let Some(shared) = shared.upgrade() else { return };
                next = shared.events.read_pair(|machines| {
                    let machine = machines.of(channel);
                    let is_over = |awaited: &Awaited| awaited.is_over(machine, channel);
                    shared.state.lock().table.wake(from, &mut budget, is_over)
                });
            }
        }
        let Some(shared) = shared.upgrade() else { return };
        let mut state = shared.state.lock();
        if has_stopped || state.table.count() == 0 {
            state.has_task = false;
            return;
        }
    }
}

fn too_many() -> Rejection {
    let message = format!("{} requests wait for jobs or subjects at this node", limits::WAITS_MAX);
    Rejection::new(Code::Overloaded, message).hint("try again, with fewer waits at a time")
}
