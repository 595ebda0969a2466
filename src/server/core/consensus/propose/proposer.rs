//! Batches commands from many sources into log entries and routes the replies back.
//!
//! Commands wait in an [`Intake`], which is fair between submitters and bounded in bytes. If
//! several lanes of a channel wait, the channel's current policy orders them. A new entry is formed
//! whenever commands wait and few entries are in flight ([`Depth`]), so batches grow with the load.
//! Settlements are the exception: while events are
//! being published, they wait briefly to share the next entry of events.
//!
//! Invariants:
//! - Every command is answered exactly once. Submitting never blocks: a full queue refuses.
//! - `NotLeader` and `ShuttingDown` mean that the command never entered the log. If that is
//!   uncertain, the error is `TenureLost`.
//! - Entries are applied in the order in which they were formed, or refused. An entry refused for
//!   an expired lease is not retried once a later entry has been applied.
//! - Commands enter the log only during this node's tenure, and carry that tenure. If another
//!   leader's tenure has begun by then, the machine refuses them.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc};

use crate::core::fairness::Policy;
use crate::core::intake::{Intake, LaneTurns, Submitter};
use crate::core::machine::{Batch, Command, Reply};
use crate::support::env::Runtime;
use crate::types::{ChannelId, LaneId, Tenure, Timestamp, limits};

use super::clock::LogClock;
use super::depth::Depth;
use super::order::{SchedulingRules, WaitingLane};
use crate::core::consensus::error::ProposeError;
use crate::core::consensus::member::Member;

/// Called with the outcome of a command. Must be quick: it runs on the proposer's task.
pub type Done = Box<dyn FnOnce(Result<Reply, ProposeError>) + Send>;

/// Pause before retrying an entry that was refused because the leader had no lease. That also
/// happens just after an election.
const LEASE_PAUSE: Duration = Duration::from_millis(20);
/// Retries of such an entry before its commands are refused.
const LEASE_TRIES: u32 = 50;

/// For this long after an entry with other commands, settlements wait to share the next one. At a
/// steady trickle of events this halves the number of entries. Deliveries are not delayed, only the
/// confirmations of settlements.
const PIGGYBACK_PAUSE: Duration = Duration::from_millis(5);

/// The outcome of a proposed entry.
#[derive(Debug)]
pub(crate) enum EntryOutcome {
    Applied(Vec<Reply>),
    /// The entry never entered the log: another node leads.
    Refused(Option<Member>),
    /// The entry never entered the log: this leader has not heard from a majority recently.
    NoLease,
    /// The entry may or may not take effect.
    Unknown,
}

/// Where entries go: openraft, or a fake in tests.
pub(crate) trait EntryWriter: Send + Sync + 'static {
    /// Proposes an entry. `answer` is called once, or dropped if the outcome is unknown.
    fn write(
        &self,
        entry: Bytes,
        answer: impl FnOnce(EntryOutcome) + Send + 'static,
    ) -> impl Future<Output = ()> + Send;

    /// The latency of the links to a majority.
    fn round_trip(&self) -> Duration;

    /// Learns how long an entry took until it was applied.
    fn applied(&self, _took: Duration) {}
}

/// A handle to the proposer's task. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Proposer {
    shared: Arc<Shared>,
    events: mpsc::UnboundedSender<ProposerEvent>,
}

struct Shared {
    inner: Mutex<Inner>,
    wake: Notify,
    now: Box<dyn Fn() -> Timestamp + Send + Sync>,
}

struct Inner {
    state: WriteState,
    intake: Intake<Submission>,
    /// The number of queued commands other than settlements.
    urgent: usize,
    /// No entry is formed, because more commands are to join the queued ones.
    is_gathering: bool,
    /// The queued settlements must not wait for other commands.
    is_awaited: bool,
}

#[derive(Clone)]
enum WriteState {
    Open(Tenure),
    Closed { leader: Option<Member> },
    Stopped,
}

struct Submission {
    command: Command,
    done: Done,
}

enum ProposerEvent {
    /// One for each entry in flight, which [`Depth`] bounds.
    Answered(u64, EntryOutcome),
    /// The tenure ended: the outcome of the entries in flight is unknown.
    Lost,
    Stopped,
}

impl Proposer {
    /// Spawns the proposer's task. It refuses commands until [`Proposer::open`].
    pub fn start<E: Runtime>(
        writer: impl EntryWriter,
        rules: impl SchedulingRules,
        clock: LogClock<E>,
        env: E,
    ) -> Proposer {
        let (events, inbox) = mpsc::unbounded_channel();
        let state = WriteState::Closed { leader: None };
        let inner = Inner {
            state,
            intake: Intake::default(),
            urgent: 0,
            is_gathering: false,
            is_awaited: false,
        };
        let time = clock.clone();
        let (inner, wake) = (Mutex::new(inner), Notify::new());
        let shared = Arc::new(Shared { inner, wake, now: Box::new(move || time.now()) });
        let task = Task {
            shared: shared.clone(),
            events: events.clone(),
            writer,
            rules,
            clock,
            env: env.clone(),
            next_ticket: 0,
            piggyback_until: Duration::ZERO,
            throttled_until: Duration::ZERO,
            applied: None,
            depth: Depth::new(),
            flights: BTreeMap::new(),
            held: BTreeMap::new(),
            retry_at: Duration::ZERO,
        };
        env.spawn(task.run(inbox));
        Proposer { shared, events }
    }

    /// Queues a command. `done` is called with its outcome, possibly before this returns.
    pub fn submit(&self, source: u64, command: Command, done: Done) {
        let cost = command.size();
        let urgent = !can_piggyback(&command);
        let from = (source, submitter(source, &command));
        let now = (self.shared.now)();
        let mut inner = self.shared.lock();
        let (error, done) = match &inner.state {
            WriteState::Open(_) => {
                match inner.intake.offer(from, cost, Submission { command, done }, now) {
                    Ok(()) => {
                        inner.urgent += usize::from(urgent);
                        drop(inner);
                        return self.shared.wake.notify_one();
                    }
                    Err((full, asked)) => (ProposeError::Overloaded(full.to_string()), asked.done),
                }
            }
            WriteState::Closed { leader } => {
                (ProposeError::NotLeader { leader: leader.clone() }, done)
            }
            WriteState::Stopped => (ProposeError::ShuttingDown, done),
        };
        drop(inner);
        done(Err(error));
    }

    /// Lets the commands that `submit` queues share the next entry, as far as they fit. Settlements among
    /// them do not wait for other commands. For one caller at a time.
    pub fn submit_together(&self, submit: impl FnOnce()) {
        self.shared.lock().is_gathering = true;
        submit();
        let mut inner = self.shared.lock();
        inner.is_gathering = false;
        inner.is_awaited = !inner.intake.is_empty();
        drop(inner);
        self.shared.wake.notify_one();
    }

    /// Bytes of commands that wait for an entry.
    pub fn waiting_bytes(&self) -> usize {
        self.shared.lock().intake.bytes()
    }

    /// Scheduling statistics of these lanes.
    pub fn lane_turns(&self, lanes: &[(ChannelId, LaneId)]) -> Vec<LaneTurns> {
        let now = (self.shared.now)();
        let inner = self.shared.lock();
        lanes.iter().map(|(channel, lane)| inner.intake.lane_turns(*channel, *lane, now)).collect()
    }

    /// Starts accepting commands for `tenure`.
    pub fn open(&self, tenure: Tenure) {
        self.shared.lock().state = WriteState::Open(tenure);
    }

    /// Ends the tenure at once: queued commands fail with `NotLeader`, those in flight with
    /// `TenureLost`.
    pub fn close(&self, leader: Option<Member>) {
        let closed = WriteState::Closed { leader: leader.clone() };
        self.shut(closed, ProposerEvent::Lost, ProposeError::NotLeader { leader });
    }

    /// Fails all pending commands and ends the task.
    pub fn stop(&self) {
        self.shut(WriteState::Stopped, ProposerEvent::Stopped, ProposeError::ShuttingDown);
    }

    fn shut(&self, state: WriteState, event: ProposerEvent, error: ProposeError) {
        let mut inner = self.shared.lock();
        if matches!(inner.state, WriteState::Stopped) {
            return;
        }
        let was_open = matches!(inner.state, WriteState::Open(_));
        inner.state = state;
        let waiting = inner.take(usize::MAX, usize::MAX, (self.shared.now)());
        drop(inner);
        if was_open || matches!(event, ProposerEvent::Stopped) {
            let _ = self.events.send(event);
        }
        waiting.into_iter().for_each(|asked| (asked.done)(Err(error.clone())));
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }
}

impl Inner {
    fn is_ready(&self) -> bool {
        !self.intake.is_empty() && !self.is_gathering
    }

    fn may_wait(&self) -> bool {
        self.urgent == 0 && !self.is_awaited
    }

    fn waiting(&self, channel: ChannelId) -> Vec<WaitingLane> {
        let waiting = self.intake.waiting(channel).into_iter();
        waiting.map(|(lane, since, asked)| WaitingLane::new(lane, since, &asked.command)).collect()
    }

    fn take(&mut self, bytes_target: usize, count_max: usize, now: Timestamp) -> Vec<Submission> {
        let taken = self.intake.take(bytes_target, count_max, now);
        self.urgent -= taken.iter().filter(|asked| !can_piggyback(&asked.command)).count();
        self.is_awaited &= !self.intake.is_empty();
        taken
    }
}

/// A formed entry, and the callbacks of its commands.
struct EntryInFlight {
    entry: Bytes,
    dones: Vec<Done>,
    formed_at: Duration,
    tries: u32,
}

struct Task<E, W, R> {
    shared: Arc<Shared>,
    events: mpsc::UnboundedSender<ProposerEvent>,
    writer: W,
    rules: R,
    clock: LogClock<E>,
    env: E,
    next_ticket: u64,
    /// Until this monotonic time, settlements wait to share an entry with other commands.
    piggyback_until: Duration,
    /// Until this monotonic time no entry is formed, so that a follower catches up.
    throttled_until: Duration,
    /// The ticket of the newest entry known to be applied.
    applied: Option<u64>,
    depth: Depth,
    flights: BTreeMap<u64, EntryInFlight>,
    /// Entries refused for an expired lease, to be retried in order.
    held: BTreeMap<u64, EntryInFlight>,
    /// The monotonic time from which held entries are retried.
    retry_at: Duration,
}

impl<E: Runtime, W: EntryWriter, R: SchedulingRules> Task<E, W, R> {
    async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<ProposerEvent>) {
        loop {
            // One by one: the lease may come back between two of them.
            if self.flights.is_empty()
                && self.env.monotonic() >= self.retry_at
                && let Some((ticket, flight)) = self.held.pop_first()
            {
                self.send(ticket, flight).await;
            }
            while self.next_entry_at().is_some_and(|at| at <= self.env.monotonic()) {
                let Some(flight) = self.form() else { break };
                let ticket = self.next_ticket;
                self.next_ticket += 1;
                self.send(ticket, flight).await;
            }
            let event = tokio::select! { biased;
                event = inbox.recv() => event,
                () = self.lease_pause() => continue,
                () = self.shared.wake.notified() => continue,
                () = self.entry_due() => continue,
            };
            match event {
                Some(ProposerEvent::Answered(ticket, outcome)) => self.answered(ticket, outcome),
                Some(ProposerEvent::Lost) => self.lose(&ProposeError::TenureLost),
                Some(ProposerEvent::Stopped) | None => return self.lose(&ProposeError::TenureLost),
            }
        }
    }

    /// Completes when held entries are due for a retry and no other entry is in flight.
    fn lease_pause(&self) -> impl Future<Output = ()> + use<E, W, R> {
        let due = !self.held.is_empty() && self.flights.is_empty();
        let pause = self.retry_at.saturating_sub(self.env.monotonic());
        let env = self.env.clone();
        async move {
            match due {
                true => env.sleep(pause).await,
                false => std::future::pending().await,
            }
        }
    }

    /// From when an entry may be formed. `None` while others must finish first.
    fn next_entry_at(&self) -> Option<Duration> {
        let in_flight = self.flights.values().map(|flight| flight.entry.len());
        let at = self.depth.next_at(in_flight, || self.writer.round_trip());
        at.filter(|_| self.held.is_empty()).map(|at| at.max(self.throttled_until))
    }

    /// Completes when the queued commands have waited long enough for an entry.
    fn entry_due(&self) -> impl Future<Output = ()> + use<E, W, R> {
        let due = self.next_entry_at().and_then(|at| {
            let inner = self.shared.lock();
            let at = if inner.may_wait() { at.max(self.piggyback_until) } else { at };
            inner.is_ready().then_some(at)
        });
        let env = self.env.clone();
        async move {
            match due {
                Some(at) => env.sleep(at.saturating_sub(env.monotonic())).await,
                None => std::future::pending().await,
            }
        }
    }

    /// Forms an entry from the queued commands, if the tenure is open and any are due.
    fn form(&mut self) -> Option<EntryInFlight> {
        let now = self.env.monotonic();
        self.set_orders();
        let mut inner = self.shared.lock();
        let WriteState::Open(tenure) = inner.state else { return None };
        if !inner.is_ready() || (inner.may_wait() && now < self.piggyback_until) {
            return None;
        }
        let stamp = self.clock.now();
        let asked = inner.take(limits::BATCH_BYTES_TARGET, limits::BATCH_COMMANDS_MAX, stamp);
        drop(inner);
        // The worker that gets a lease asks for no other until its settlement is confirmed.
        let expects_more = |command: &Command| !can_piggyback(command) && !command.records_leases();
        if asked.iter().any(|asked| expects_more(&asked.command)) {
            self.piggyback_until = now + PIGGYBACK_PAUSE;
        }
        let (commands, dones) = asked.into_iter().map(|a| (a.command, a.done)).unzip();
        let entry = Batch { tenure, stamp, commands }.encode();
        self.depth.formed(now);
        self.throttled_until = self.rules.next_entry_at(entry.len(), now);
        Some(EntryInFlight { entry, dones, formed_at: now, tries: 0 })
    }

    /// Applies the current policy of each channel on which several lanes wait. The machine is read
    /// outside the queue's lock, so that submitters are not blocked.
    fn set_orders(&self) {
        let contended = self.shared.lock().intake.contended();
        if contended.is_empty() {
            return;
        }
        let policies = self.rules.policies(&contended);
        for (channel, policy) in contended.into_iter().zip(policies) {
            let precedences = match policy {
                Policy::RoundRobin => Vec::new(),
                _ => {
                    let waiting = self.shared.lock().waiting(channel);
                    self.rules.precedences(&waiting)
                }
            };
            let now = (self.shared.now)();
            self.shared.lock().intake.set_order(channel, policy, precedences, now);
        }
    }

    async fn send(&mut self, ticket: u64, flight: EntryInFlight) {
        let entry = flight.entry.clone();
        self.flights.insert(ticket, flight);
        let events = self.events.clone();
        let answer = move |outcome| {
            let _ = events.send(ProposerEvent::Answered(ticket, outcome));
        };
        self.writer.write(entry, answer).await;
    }

    fn answered(&mut self, ticket: u64, outcome: EntryOutcome) {
        // An unknown ticket: its tenure has ended, and its commands were answered then.
        let Some(mut flight) = self.flights.remove(&ticket) else { return };
        match outcome {
            EntryOutcome::Applied(replies) if replies.len() == flight.dones.len() => {
                let took = self.env.monotonic().saturating_sub(flight.formed_at);
                self.writer.applied(took);
                self.depth.applied(flight.entry.len(), took, self.writer.round_trip());
                self.applied = self.applied.max(Some(ticket));
                self.refuse_overtaken();
                flight.dones.into_iter().zip(replies).for_each(|(done, reply)| done(Ok(reply)));
            }
            EntryOutcome::NoLease if flight.tries < LEASE_TRIES => {
                flight.tries += 1;
                self.held.insert(ticket, flight);
                self.retry_at = self.env.monotonic() + LEASE_PAUSE;
                self.refuse_overtaken();
            }
            EntryOutcome::NoLease => flight.fail(&ProposeError::NotLeader { leader: None }),
            EntryOutcome::Refused(leader) => flight.fail(&ProposeError::NotLeader { leader }),
            EntryOutcome::Unknown | EntryOutcome::Applied(_) => {
                flight.fail(&ProposeError::TenureLost)
            }
        }
    }

    /// Refuses held entries that a later entry has overtaken. They are in no log, and retrying them
    /// would reorder a supplier's events.
    fn refuse_overtaken(&mut self) {
        let Some(applied) = self.applied else { return };
        let later = self.held.split_off(&applied);
        for flight in std::mem::replace(&mut self.held, later).into_values() {
            flight.fail(&ProposeError::Overloaded("the leader had paused; try again".into()));
        }
    }

    fn lose(&mut self, error: &ProposeError) {
        // Held entries were refused, so they are in no log.
        for flight in std::mem::take(&mut self.held).into_values() {
            flight.fail(&ProposeError::NotLeader { leader: None });
        }
        for flight in std::mem::take(&mut self.flights).into_values() {
            flight.fail(error);
        }
    }
}

impl EntryInFlight {
    fn fail(self, error: &ProposeError) {
        self.dones.into_iter().for_each(|done| done(Err(error.clone())));
    }
}

/// The queue in which a command waits.
fn submitter(source: u64, command: &Command) -> Submitter {
    match command {
        Command::Publish(publish) => Submitter::Lane(publish.channel, publish.lane),
        _ => Submitter::Source(source),
    }
}

/// Whether the command may be delayed to share an entry with others.
fn can_piggyback(command: &Command) -> bool {
    matches!(command, Command::Settle(_) | Command::SettleUnwanted(_))
}

#[cfg(test)]
mod tests;
