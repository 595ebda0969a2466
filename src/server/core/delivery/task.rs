//! The delivery task: feeds inputs to the [`Driver`] and carries out its outputs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::cluster::{Changes, Cluster};
use super::consumers::PAGE_ITEMS;
use super::driver::{Driver, Output, SessionUser};
use super::handle::TransactionKind;
use super::handle::{Handle, QueuedInput, Shared, Stats, UrgentInput};
use super::outbox::Outbox;
use super::request::{Request, SessionId, SessionKind};
use super::sweep::Sweep;
use super::{cron, filter_job, pages};
use crate::core::attempts::Proposal;
use crate::core::dispatch::{Departure, Explanation, FilterJobResult};
use crate::core::intake::SourceId;
use crate::core::machine::{Command, Reply, Transact, TransactionResult};
use crate::core::pager::{PagePlace, Pager, TaskEnd};
use crate::support::env::Runtime;
use crate::support::log::info;
use crate::support::planted::{Bug, planted};
use crate::types::{ChannelId, LaneId, ProxyId, Rejection, Seq, Tenure, Timestamp, limits};

/// Requests taken before the next poll.
const ROUND_REQUESTS: usize = 1024;

/// Starts the delivery task of a node. It ends when every handle is gone.
pub fn start<C: Cluster, E: Runtime>(cluster: C, env: E) -> Handle {
    let (task, handle) = create(cluster, env.clone());
    task.cluster.before_handover(handle.handover_step());
    env.spawn(task.run());
    handle
}

fn create<C: Cluster, E: Runtime>(cluster: C, env: E) -> (Task<C, E>, Handle) {
    let (queued_in, queued) = mpsc::channel(limits::DELIVERY_REQUESTS_MAX);
    let (urgent_in, urgent) = mpsc::unbounded_channel();
    let (completions_in, completions) = mpsc::unbounded_channel();
    let shared = Arc::new(Shared::default());
    let task = Task {
        changes: cluster.changes(),
        cluster,
        env,
        queued,
        urgent,
        completions_in,
        completions,
        shared: shared.clone(),
        outboxes: BTreeMap::new(),
        labels: BTreeMap::new(),
        users: BTreeMap::new(),
        kinds: BTreeMap::new(),
        handovers: 0,
        handover_waiters: Vec::new(),
        driver: None,
        overtaken: false,
        next_token: 1,
        next_note: 1,
        sweep: Sweep::new(Timestamp(0)),
        pager: Pager::new(Timestamp(0)),
        has_schedule_timer: false,
        has_awaited_settlement: false,
        held_reports: Vec::new(),
    };
    (task, Handle::new(queued_in, urgent_in, shared))
}

/// The end of work that the task has started.
enum Completion {
    /// The outcome of the proposal with this token.
    Proposal(u64, Result<Reply, Rejection>),
    FilterJob(Tenure, FilterJobResult),
    Page(Tenure, PagePlace, TaskEnd),
    /// Whether the proposed notes about attempts are stored.
    Attempts(Tenure, bool),
    Transaction {
        session: SessionId,
        kind: TransactionKind,
        acks: Vec<(ProxyId, Seq, u64)>,
        /// The channel of each event.
        channels: Vec<ChannelId>,
        outcome: Result<Reply, Rejection>,
    },
}

struct Task<C: Cluster, E> {
    cluster: C,
    env: E,
    changes: C::Changes,
    queued: mpsc::Receiver<QueuedInput>,
    urgent: mpsc::UnboundedReceiver<UrgentInput>,
    completions_in: mpsc::UnboundedSender<Completion>,
    /// Bounded, because each proxy and session has few proposals in flight, and few filter jobs run.
    completions: mpsc::UnboundedReceiver<Completion>,
    shared: Arc<Shared>,
    outboxes: BTreeMap<SessionId, Outbox>,
    /// The words that name each session's client.
    labels: BTreeMap<SessionId, String>,
    /// Kept for the next driver: a session may connect before the task has seen its tenure.
    users: BTreeMap<SessionId, SessionUser>,
    kinds: BTreeMap<SessionId, SessionKind>,
    /// The handovers that are under way, and those of them that wait until the node is ready.
    handovers: usize,
    handover_waiters: Vec<oneshot::Sender<()>>,
    /// Set while this node serves.
    driver: Option<Driver>,
    /// The machine has applied a later tenure, so another leader delivers now.
    overtaken: bool,
    next_token: u64,
    /// The lane sequence of the next note about an attempt.
    next_note: u64,
    sweep: Sweep,
    pager: Pager,
    /// Whether this tenure's timer for schedules runs. The first schedule starts it.
    has_schedule_timer: bool,
    /// Whether a settlement of this round came with a pull, so that a worker is idle until its commit.
    has_awaited_settlement: bool,
    /// The reports that wait until the indexes of a new tenure are built.
    held_reports: Vec<QueuedInput>,
}

/// The input that starts a round.
enum Wakeup {
    Tenure(Option<Tenure>),
    Urgent(UrgentInput),
    Completion(Completion),
    Queued(QueuedInput),
    Changed(BTreeSet<ChannelId>),
    Time,
    Stop,
}

impl<C: Cluster, E: Runtime> Task<C, E> {
    async fn run(mut self) {
        self.set_tenure(self.cluster.tenure());
        loop {
            let mut wakeup = self.next_event().await;
            if planted(Bug::LateAcksAwaited) && matches!(wakeup, Wakeup::Tenure(Some(_))) {
                self.env.sleep(Duration::from_secs(1)).await;
                wakeup = Wakeup::Tenure(self.cluster.tenure());
            }
            let began = self.env.monotonic();
            match wakeup {
                Wakeup::Tenure(tenure) => self.set_tenure(tenure),
                Wakeup::Urgent(notice) => self.notice(notice),
                Wakeup::Completion(completion) => self.completed(completion),
                Wakeup::Queued(ask) => self.ask(ask),
                Wakeup::Changed(channels) => self.changed(&channels),
                Wakeup::Time => {}
                Wakeup::Stop => return,
            }
            self.drain_inputs();
            self.round();
            std::mem::take(&mut self.held_reports).into_iter().for_each(|report| self.ask(report));
            self.shared.longest_step.note(began, self.env.monotonic());
            if self.overtaken || self.driver.as_ref().is_none_or(Driver::is_ready_to_hand_over) {
                // A caller may have given up.
                self.handover_waiters.drain(..).for_each(|waiter| _ = waiter.send(()));
            }
        }
    }

    async fn next_event(&mut self) -> Wakeup {
        let served = self.driver.as_ref().map(Driver::tenure);
        let wait = self.wait();
        // The commit of one slice starts the next, and a thread that always has a task rarely reads its sockets.
        if wait == Some(Duration::ZERO) {
            self.env.yield_now().await;
        }
        tokio::select! { biased;
            tenure = self.cluster.tenure_after(served) => Wakeup::Tenure(tenure),
            notice = self.urgent.recv() => notice.map_or(Wakeup::Stop, Wakeup::Urgent),
            end = self.completions.recv() => end.map_or(Wakeup::Stop, Wakeup::Completion),
            // Ahead of requests: changes are coalesced, so they cannot starve requests.
            changed = self.changes.next() => changed.map_or(Wakeup::Stop, Wakeup::Changed),
            ask = self.queued.recv() => ask.map_or(Wakeup::Stop, Wakeup::Queued),
            () = sleep(&self.env, wait) => Wakeup::Time,
        }
    }

    /// The time until the next timer, or `None` if only an input can cause work.
    fn wait(&self) -> Option<Duration> {
        let driver = self.driver.as_ref().filter(|_| !self.overtaken)?;
        let others = driver.next_wakeup().into_iter().chain(self.pager.next_due());
        let due = others.fold(self.sweep.due(), Timestamp::min);
        if due == Timestamp(0) {
            return Some(Duration::ZERO);
        }
        Some(Duration::from_micros(due.0.saturating_sub(self.cluster.now().0)))
    }

    /// Drains the queues into the current round.
    fn drain_inputs(&mut self) {
        self.drain_urgent();
        while let Ok(completion) = self.completions.try_recv() {
            self.completed(completion);
        }
        for _ in 0..ROUND_REQUESTS {
            let Ok(ask) = self.queued.try_recv() else { break };
            self.ask(ask);
        }
    }

    fn drain_urgent(&mut self) {
        while let Ok(notice) = self.urgent.try_recv() {
            self.notice(notice);
        }
    }

    fn set_tenure(&mut self, tenure: Option<Tenure>) {
        if let Some(old) = &self.driver {
            self.next_token = old.next_token();
        }
        let handed_over = self.cluster.was_handed_over();
        self.driver = tenure.map(|tenure| Driver::new(tenure, self.next_token, handed_over));
        if let Some(driver) = &mut self.driver {
            self.users.iter().for_each(|(session, user)| driver.set_user(*session, user));
            self.labels.iter().for_each(|(session, label)| driver.set_label(*session, label));
            let now = self.cluster.now();
            driver.dispatcher_mut().allow_for_overlap(self.cluster.leader_patience_ms());
            self.cluster.read_pair(|machines| driver.inherit(&machines, now));
            if self.handovers > 0 {
                driver.begin_handover(now);
            }
        }
        self.overtaken = false;
        // Reading the state drops the best-effort events of the previous tenure.
        self.cluster.read_pair(|_| ());
        self.sweep = Sweep::new(self.cluster.now());
        self.pager = Pager::new(self.cluster.now());
        self.has_schedule_timer = false;
        self.shared.set_subscribers(BTreeMap::new());
    }

    fn notice(&mut self, notice: UrgentInput) {
        match notice {
            UrgentInput::Connect(session, outbox) => {
                self.outboxes.insert(session, outbox);
            }
            UrgentInput::Describe(session, label) => {
                if self.outboxes.contains_key(&session) {
                    self.driver.iter_mut().for_each(|driver| driver.set_label(session, &label));
                    self.labels.insert(session, label);
                }
            }
            UrgentInput::User(session, user) => {
                if self.outboxes.contains_key(&session) {
                    self.driver.iter_mut().for_each(|driver| driver.set_user(session, &user));
                    self.users.insert(session, user);
                }
            }
            UrgentInput::Kind(session, kind) => {
                if self.outboxes.contains_key(&session) {
                    self.kinds.insert(session, kind);
                }
            }
            UrgentInput::Silent(session, is_silent) => {
                self.driver.iter_mut().for_each(|driver| driver.set_silent(session, is_silent));
            }
            UrgentInput::BeginHandover(waiter) => {
                self.handovers += 1;
                self.handover_waiters.push(waiter);
                self.driver.iter_mut().for_each(|driver| driver.begin_handover(self.cluster.now()));
            }
            UrgentInput::EndHandover => {
                self.handovers = self.handovers.saturating_sub(1);
                if self.handovers == 0 {
                    self.handover_waiters.clear();
                    self.driver.iter_mut().for_each(Driver::cancel_handover);
                }
            }
            // The node has cut the session off, as when its token is replaced, so the client may return.
            UrgentInput::Drop(session) => {
                self.await_claims(session);
                self.leave(session, Departure::Lost);
            }
        }
    }

    fn await_claims(&mut self, session: SessionId) {
        let now = self.cluster.now();
        self.driver.iter_mut().for_each(|driver| driver.await_claims(session, now));
    }

    fn leave(&mut self, session: SessionId, departure: Departure) {
        self.outboxes.remove(&session);
        self.labels.remove(&session);
        self.users.remove(&session);
        self.kinds.remove(&session);
        if let Some(driver) = &mut self.driver {
            driver.disconnect(session, departure);
            self.shared.set_subscribers(driver.subscribers());
        }
    }

    fn completed(&mut self, completion: Completion) {
        let Some(driver) = &mut self.driver else { return };
        let now = self.cluster.now();
        match completion {
            Completion::Proposal(token, outcome) => driver.on_outcome(token, outcome, now),
            Completion::FilterJob(tenure, result) if tenure == driver.tenure() => {
                self.cluster.read_pair(|machines| driver.evaluated(&machines, result, now));
            }
            Completion::Page(tenure, place, end) if tenure == driver.tenure() => {
                let dispatcher = driver.dispatcher_mut();
                self.cluster
                    .read(|machine| self.pager.ended(machine, dispatcher, (place, end), now));
            }
            Completion::Attempts(tenure, is_stored) if tenure == driver.tenure() => {
                driver.dispatcher_mut().attempts_stored(is_stored, now);
            }
            Completion::FilterJob(..) | Completion::Page(..) | Completion::Attempts(..) => {}
            Completion::Transaction { session, kind, acks, channels, outcome } => {
                let result = driver.end_transaction(&acks, &channels, outcome, now);
                self.answer_transaction(session, kind, result);
            }
        }
    }

    fn answer_transaction(
        &self,
        session: SessionId,
        kind: TransactionKind,
        result: TransactionResult,
    ) {
        match kind {
            TransactionKind::Plain(request) => {
                if let Some(outbox) = self.outboxes.get(&session) {
                    outbox.answer_transaction(request, result);
                }
            }
            TransactionKind::Expecting(_, caller) => drop(caller.send(result)),
        }
    }

    fn changed(&mut self, channels: &BTreeSet<ChannelId>) {
        if let Some(driver) = &mut self.driver {
            driver.changed(channels);
            self.pager.changed(channels);
            self.sweep.changed(channels);
        }
    }

    fn ask(&mut self, ask: QueuedInput) {
        // A session's user must be known before its first request.
        self.drain_urgent();
        // The sender may already be in a tenure that began after this round did.
        let tenure = self.cluster.tenure();
        if tenure != self.driver.as_ref().map(Driver::tenure) {
            self.set_tenure(tenure);
        }
        let is_building = |driver: &mut Driver| driver.dispatcher_mut().is_building_indexes();
        if ask.counts_delayed() && !self.overtaken && self.driver.as_mut().is_some_and(is_building)
        {
            return self.held_reports.push(ask);
        }
        match ask {
            QueuedInput::Request(request) => self.request(request),
            QueuedInput::SettleAndPull(requests) => self.settle_and_pull(requests),
            QueuedInput::Transact(session, transact, kind) => {
                self.transact(session, transact, kind)
            }
            QueuedInput::Release(room) => drop(room),
            QueuedInput::Leave(session, departure) => self.leave(session, departure),
            QueuedInput::AwaitClaims(session) => self.await_claims(session),
            QueuedInput::Stats(proxies, answer) => {
                let (driver, now) = (self.driver.as_ref(), self.cluster.now());
                let proxies = driver.map(|d| d.stats(&proxies, now)).unwrap_or_default();
                let subscribers = driver.map(|d| d.subscriber_stats(now)).unwrap_or_default();
                let consumers = driver.map_or(0, Driver::consumers);
                // The caller may have gone.
                let _ = answer.send(Stats { proxies, subscribers, consumers });
            }
            QueuedInput::ProxyStats(proxies, answer) => {
                if let Some(driver) = &self.driver {
                    let now = self.cluster.now();
                    let stats = proxies.into_iter().map(|proxy| driver.proxy_stats(proxy, now));
                    let _ = answer.send(stats.collect());
                }
            }
            QueuedInput::Explain(proxies, seq, answer) => {
                let _ = answer.send(self.explain(proxies, seq));
            }
            QueuedInput::Backlogs(proxies, answer) => {
                if let Some(driver) = &mut self.driver {
                    let now = self.cluster.now();
                    let count = |id| {
                        Some((id, self.cluster.read_pair(|state| driver.backlog(&state, id, now))?))
                    };
                    let _ = answer.send(proxies.into_iter().filter_map(count).collect());
                }
            }
            QueuedInput::LegLedgers(proxies, answer) => {
                if let Some(driver) = &mut self.driver {
                    let now = self.cluster.now();
                    let count = |id| {
                        Some((
                            id,
                            self.cluster.read_pair(|state| driver.leg_ledger(&state, id, now))?,
                        ))
                    };
                    let _ = answer.send(proxies.into_iter().filter_map(count).collect());
                }
            }
            QueuedInput::FilterErrors(only, answer) => {
                let errors = self.driver.as_ref().map(|d| d.subscriber_filter_errors(only));
                let _ = answer.send(errors.unwrap_or_default());
            }
            QueuedInput::Consumers(first, answer) => {
                if let Some(driver) = &self.driver {
                    let _ = answer.send(driver.consumer_page(first, PAGE_ITEMS));
                }
            }
            QueuedInput::InFlight(first, answer) => {
                if let Some(driver) = &self.driver {
                    let _ = answer.send(driver.in_flight_page(first, PAGE_ITEMS));
                }
            }
            QueuedInput::Call(call) | QueuedInput::Report(call) => {
                if let Some(driver) = &mut self.driver {
                    let now = self.cluster.now();
                    self.cluster.read_pair(|state| call(driver.dispatcher_mut(), &state, now));
                }
            }
            QueuedInput::Purged(proxy) => {
                if let Some(driver) = &mut self.driver {
                    self.cluster.read_pair(|machines| driver.purged(&machines, proxy));
                }
            }
        }
    }

    fn explain(
        &mut self,
        proxies: Vec<ProxyId>,
        seq: Option<Seq>,
    ) -> BTreeMap<ProxyId, Explanation> {
        let Some(driver) = &mut self.driver else { return BTreeMap::new() };
        let now = self.cluster.now();
        let label = |session: &SessionId| {
            Some(self.labels.get(session).cloned().unwrap_or_else(|| "a client".into()))
        };
        let explain = |proxy| {
            let found =
                self.cluster.read_pair(|machines| driver.explain(&machines, proxy, seq, now))?;
            Some((proxy, found.named(label)))
        };
        proxies.into_iter().filter_map(explain).collect()
    }

    fn request(&mut self, request: Request) {
        let Some(driver) = &mut self.driver else { return };
        let attach = match &request {
            // Its session ended first: nobody would take the deliveries.
            Request::Attach { consumer, .. } if !self.outboxes.contains_key(&consumer.session) => {
                return;
            }
            // Its session was dropped, so it is no longer known which user asks.
            Request::Claim { session, .. }
            | Request::Pull { session, .. }
            | Request::Settle { session, .. }
                if !self.outboxes.contains_key(session) =>
            {
                return;
            }
            Request::Claim { session, .. }
                if self.kinds.get(session) == Some(&SessionKind::Internal) =>
            {
                return;
            }
            Request::Attach { .. } | Request::Detach { .. } => true,
            _ => false,
        };
        let now = self.cluster.now();
        let new =
            if let Request::Attach { consumer, .. } = request { Some(consumer) } else { None };
        self.cluster.read_pair(|machines| {
            driver.request(&machines, request, now);
            if let Some(consumer) = new {
                let kind = self.kinds.get(&consumer.session).copied().unwrap_or_default();
                driver.classify(&machines, consumer, kind);
                if kind == SessionKind::Internal {
                    driver.take_export_over(machines.replicated(), consumer);
                }
            }
        });
        if attach {
            self.shared.set_subscribers(driver.subscribers());
        }
    }

    fn settle_and_pull(&mut self, requests: Vec<Request>) {
        for request in requests {
            if let (Some(driver), Request::Settle { settlement, .. }) = (&mut self.driver, &request)
            {
                driver.dispatcher_mut().settle_with_records(settlement.settle.proxy);
                self.has_awaited_settlement = true;
            }
            self.request(request);
        }
    }

    fn transact(
        &mut self,
        session: SessionId,
        mut transact: Box<Transact>,
        mut kind: TransactionKind,
    ) {
        // Without either, the session has ended or is about to.
        let Some(driver) = self.driver.as_mut().filter(|_| self.outboxes.contains_key(&session))
        else {
            return;
        };
        if let Err(refused) = driver.begin_transaction(session, &mut transact) {
            return self.answer_transaction(session, kind, Err(refused));
        }
        let acks = transact.acks.clone();
        let channels: Vec<_> = transact.publishes.iter().map(|publish| publish.channel).collect();
        let command = match &mut kind {
            TransactionKind::Plain(_) => Command::Transact(transact),
            TransactionKind::Expecting(expectations, _) => {
                Command::TransactIf(transact, std::mem::take(expectations))
            }
        };
        let completions = self.completions_in.clone();
        let done = move |outcome| {
            // The task may have ended meanwhile.
            let _ = completions.send(Completion::Transaction {
                session,
                kind,
                acks,
                channels,
                outcome,
            });
        };
        self.cluster.submit(SourceId::Session(session.0).into(), command, Box::new(done));
    }

    fn round(&mut self) {
        let now = self.cluster.now();
        let Some(driver) = &mut self.driver else { return };
        let mut has_schedules = false;
        let outputs = self.cluster.read_pair(|machines| {
            has_schedules = machines.replicated().has_schedules();
            let is_current = machines.replicated().tenure() <= driver.tenure();
            // Entries may have been applied since `now`. Their events must not overtake one whose
            // start time has passed meanwhile.
            is_current.then(|| driver.poll(&machines, self.cluster.now()))
        });
        self.overtaken = outputs.is_none();
        let Some(outputs) = outputs else { return };
        if has_schedules && !self.has_schedule_timer {
            self.has_schedule_timer = true;
            let cluster = self.cluster.clone();
            self.env.spawn(cron::run(
                cluster,
                self.env.clone(),
                driver.tenure(),
                self.shared.clone(),
            ));
        }
        for job in driver.take_filter_jobs() {
            let running = filter_job::run(self.cluster.clone(), self.env.clone(), job);
            let (tenure, completions) = (driver.tenure(), self.completions_in.clone());
            self.env.spawn(async move {
                // The task may have ended meanwhile.
                let _ = completions.send(Completion::FilterJob(tenure, running.await));
            });
        }
        let shares_entry =
            std::mem::take(&mut self.has_awaited_settlement) || outputs.iter().any(records_leases);
        let carry_out = || outputs.into_iter().for_each(|output| self.carry_out(output));
        if shares_entry {
            self.cluster.submit_together(carry_out);
        } else {
            carry_out();
        }
        self.store_attempts(now);
        self.seal_and_load(now);
        if self.sweep.due() <= now {
            let active = || self.driver.as_mut().map(Driver::take_active).unwrap_or_default();
            let commands =
                self.cluster.read_pair(|machines| self.sweep.commands(&machines, active, now));
            for command in commands {
                self.cluster.submit(SourceId::Housekeeping.into(), command, Box::new(log_expired));
            }
        }
    }

    fn store_attempts(&mut self, now: Timestamp) {
        let Some(driver) = &mut self.driver else { return };
        let tenure = driver.tenure();
        let dispatcher = driver.dispatcher_mut();
        if let dropped @ 1.. = dispatcher.take_dropped_attempts() {
            self.shared.dropped_attempts.fetch_add(dropped, Ordering::Relaxed);
        }
        let notes = dispatcher.propose_attempts(now, self.handovers > 0);
        if notes.is_empty() {
            return;
        }
        // No entry has a command at this position, so no real lane has this id.
        let lane = LaneId { index: tenure.0, position: u32::MAX - 1 };
        let proposal = self.cluster.read(|machine| Proposal::new(machine, &notes));
        let command = proposal.command(lane, &mut self.next_note);
        let completions = self.completions_in.clone();
        let done = move |outcome| {
            let is_stored = matches!(outcome, Ok(Reply::Done));
            // The task may have ended meanwhile.
            let _ = completions.send(Completion::Attempts(tenure, is_stored));
        };
        self.cluster.submit(SourceId::Attempts.into(), command, Box::new(done));
    }

    fn seal_and_load(&mut self, now: Timestamp) {
        let Some(driver) = &mut self.driver else { return };
        let tenure = driver.tenure();
        let dispatcher = driver.dispatcher_mut();
        if !self.pager.is_due(dispatcher, now) {
            return;
        }
        let budget = self.cluster.page_budget();
        let tasks =
            self.cluster.read_pair(|machines| self.pager.plan(&machines, dispatcher, budget, now));
        for task in tasks {
            let completions = self.completions_in.clone();
            // The task may have ended meanwhile.
            let ended =
                move |place, end| drop(completions.send(Completion::Page(tenure, place, end)));
            pages::begin(&self.cluster, &self.env, task, ended);
        }
    }

    fn carry_out(&self, output: Output) {
        match output {
            Output::Send { session, message } => {
                if let Some(outbox) = self.outboxes.get(&session) {
                    outbox.send(message);
                }
            }
            Output::Deliver { session, heads } => {
                if let Some(outbox) = self.outboxes.get(&session) {
                    outbox.deliver(heads);
                }
            }
            Output::Propose { proxy, command, token } => {
                let completions = self.completions_in.clone();
                let done = move |outcome| {
                    // The task may have ended meanwhile.
                    let _ = completions.send(Completion::Proposal(token, outcome));
                };
                self.cluster.submit(SourceId::Proxy(proxy).into(), command, Box::new(done));
            }
        }
    }
}

fn records_leases(output: &Output) -> bool {
    matches!(output, Output::Propose { command, .. } if command.records_leases())
}

/// Logs expired proxies, so that an operator can find out why one is gone.
fn log_expired(outcome: Result<Reply, Rejection>) {
    let Ok(Reply::Expired(proxies)) = outcome else { return };
    for (proxy, channel, name) in proxies {
        info!(%channel, %name, %proxy, "a proxy was deleted: it had no client for too long");
    }
}

async fn sleep(env: &impl Runtime, wait: Option<Duration>) {
    match wait {
        Some(wait) => env.sleep(wait).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{FakeCluster, default_channel};
    use super::super::{ConsumerId, Outbox};
    use super::*;
    use crate::core::dispatch::{Attachment, Mode};

    #[tokio::test]
    async fn whoever_attaches_in_a_new_tenure_is_not_lost_with_the_old_one() {
        let cluster = FakeCluster::new();
        let (mut task, handle) = create(cluster.clone(), cluster.time());
        task.set_tenure(cluster.tenure());
        // The tenure changes after the task has looked, and before it takes what waits.
        cluster.begin_tenure();
        let connection = handle.connect(Outbox::default());
        let consumer = ConsumerId { session: connection.id(), handle: 1 };
        let channel = cluster.read(default_channel);
        let attachment =
            Attachment::Volatile { channel, next_seq: 1, types: Default::default(), resumes: None };
        let member = crate::types::ConsumerIdentity::default();
        let (mode, dead_letters) = (Mode::Push { events: 1, bytes: 1 }, false);
        handle.ask(Request::Attach { consumer, attachment, mode, member, dead_letters }).await;
        task.drain_inputs();
        let driver = task.driver.as_ref().unwrap();
        assert_eq!((Some(driver.tenure()), driver.consumers()), (cluster.tenure(), 1));
    }

    /// The machine can apply the next leader's tenure before this node's is withdrawn.
    #[tokio::test]
    async fn what_the_next_leader_delivers_goes_from_here_no_more() {
        let cluster = FakeCluster::new();
        let (mut task, _handle) = create(cluster.clone(), cluster.time());
        task.set_tenure(cluster.tenure());
        task.round();
        assert!(task.wait().is_some());
        cluster.begin_tenure();
        task.round();
        assert!(task.overtaken && task.wait().is_none());
        task.set_tenure(cluster.tenure());
        task.round();
        assert!(!task.overtaken && task.wait().is_some());
    }
}
