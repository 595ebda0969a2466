//! The handle through which sessions and the node reach the delivery task.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::consumers::{ConsumerSource, Page};
use super::cron::BlockedSchedules;
use super::driver::SessionUser;
use super::jobs::DispatcherCall;
use super::longest_step::LongestStep;
use super::outbox::Outbox;
use super::request::{ConsumerId, Request, SessionId, SessionKind};
use crate::core::consensus::Prepare;
use crate::core::dispatch::{Departure, Explanation};
use crate::core::machine::{Expectation, Transact, TransactionResult};
use crate::types::{ChannelId, ConsumerIdentity, FilterErrors, Name, ProxyId, Seq, limits};
use crate::wire::admin::{LegLedger, ProxyBacklog};

/// The proxies whose backlogs the delivery task counts between two other inputs.
pub(super) const BACKLOGS_AT_ONCE: usize = 64;
/// The bytes of large messages, as they were sent, that all sessions together have in the queue.
const LARGE_MESSAGES_BYTES: usize = 2 * limits::MESSAGE_HEAD_BYTES_MAX;

/// A handle on the delivery task; cheap to clone.
#[derive(Clone)]
pub struct Handle {
    /// Bounded: sessions wait here when delivery cannot keep up.
    queued: mpsc::Sender<QueuedInput>,
    /// Inputs that must not wait. Bounded by the number of sessions.
    urgent: mpsc::UnboundedSender<UrgentInput>,
    /// Has [`LARGE_MESSAGES_BYTES`] permits.
    large_messages: Arc<Semaphore>,
    shared: Arc<Shared>,
}

#[derive(Default)]
pub(super) struct Shared {
    next_session: AtomicU64,
    subscribers: Mutex<BTreeMap<ChannelId, usize>>,
    pub blocked_schedules: Mutex<Arc<BlockedSchedules>>,
    pub longest_step: LongestStep,
    pub dropped_attempts: AtomicU64,
}

/// What a transaction depends on, and who gets its result.
pub(super) enum TransactionKind {
    /// The client gets it, under this request id.
    Plain(u64),
    /// The caller gets it, and may propose the transaction again.
    Expecting(Vec<Expectation>, oneshot::Sender<TransactionResult>),
}

/// An input that is handled in order, through the bounded queue.
pub(super) enum QueuedInput {
    Request(Request),
    /// Settlements and the pulls that follow them, to be handled in one round.
    SettleAndPull(Vec<Request>),
    Transact(SessionId, Box<Transact>, TransactionKind),
    /// Follows the requests of a large message, with their room.
    Release(OwnedSemaphorePermit),
    Leave(SessionId, Departure),
    /// The session is about to leave through no fault of its client.
    AwaitClaims(SessionId),
    Stats(Vec<ProxyId>, oneshot::Sender<Stats>),
    ProxyStats(Vec<ProxyId>, oneshot::Sender<Vec<ProxyStats>>),
    Explain(Vec<ProxyId>, Option<Seq>, oneshot::Sender<BTreeMap<ProxyId, Explanation>>),
    Backlogs(Vec<ProxyId>, oneshot::Sender<Vec<(ProxyId, ProxyBacklog)>>),
    LegLedgers(Vec<ProxyId>, oneshot::Sender<BTreeMap<ProxyId, LegLedger>>),
    FilterErrors(Option<ChannelId>, oneshot::Sender<BTreeMap<ChannelId, FilterErrors>>),
    Purged(ProxyId),
    Call(DispatcherCall),
    /// A call that counts or lists delayed jobs.
    Report(DispatcherCall),
    Consumers(ConsumerId, oneshot::Sender<Page<ConsumerSource, ConsumerId>>),
    InFlight(ProxyId, oneshot::Sender<Page<u64, ProxyId>>),
}

impl QueuedInput {
    /// Whether its answer needs all delayed events of a channel.
    pub fn counts_delayed(&self) -> bool {
        matches!(
            self,
            Self::Explain(..) | Self::Backlogs(..) | Self::LegLedgers(..) | Self::Report(_)
        )
    }
}

/// An input that bypasses the queue.
pub(super) enum UrgentInput {
    Connect(SessionId, Outbox),
    Describe(SessionId, String),
    User(SessionId, SessionUser),
    Kind(SessionId, SessionKind),
    Silent(SessionId, bool),
    /// Prepares a handover, and answers when the node is ready for it.
    BeginHandover(oneshot::Sender<()>),
    /// Follows each `BeginHandover`. Deliveries resume when none is left.
    EndHandover,
    /// A session's task was dropped without calling [`Connection::leave`].
    Drop(SessionId),
}

/// Live statistics of a durable proxy, or of all plain subscribers of a channel together.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProxyStats {
    /// Unsettled deliveries.
    pub in_flight: u64,
    /// Clients attached.
    pub clients: u64,
    /// How many scheduling turns the proxy has had.
    pub turns: u64,
    /// How long the proxy has been waiting for its next turn, in milliseconds; 0 if it has no work.
    pub waiting_ms: u64,
    /// The longest wait for a turn, in milliseconds.
    pub longest_wait_ms: u64,
    /// For an exclusive proxy: the consumers that wait to hold it, in order of arrival.
    pub standby: Vec<ConsumerIdentity>,
}

/// Live statistics of delivery.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stats {
    /// The proxies asked about.
    pub proxies: BTreeMap<ProxyId, ProxyStats>,
    /// The plain subscribers of each channel that has any.
    pub subscribers: BTreeMap<ChannelId, ProxyStats>,
    /// Consumers attached, volatile ones included.
    pub consumers: usize,
}

impl Handle {
    pub(super) fn new(
        queued: mpsc::Sender<QueuedInput>,
        urgent: mpsc::UnboundedSender<UrgentInput>,
        shared: Arc<Shared>,
    ) -> Handle {
        let large_messages = Arc::new(Semaphore::new(LARGE_MESSAGES_BYTES));
        Handle { queued, urgent, large_messages, shared }
    }

    /// Registers a session. Its messages and deliveries go to `outbox`.
    pub fn connect(&self, outbox: Outbox) -> Connection {
        let session = SessionId(self.shared.next_session.fetch_add(1, Ordering::Relaxed) + 1);
        // If the delivery task is gone, the session ends with its tenure.
        let _ = self.urgent.send(UrgentInput::Connect(session, outbox));
        Connection { session, handle: self.clone(), left: false }
    }

    /// Reports that a session's client has fallen silent, or is heard again.
    pub(crate) fn set_silent(&self, session: SessionId, is_silent: bool) {
        let _ = self.urgent.send(UrgentInput::Silent(session, is_silent));
    }

    /// Passes a request on. Waits while delivery is behind.
    pub async fn ask(&self, request: Request) {
        let _ = self.queued.send(QueuedInput::Request(request)).await;
    }

    /// Waits until the queue has room for the requests of a large message.
    pub(crate) async fn room_for(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let bytes = bytes.min(limits::MESSAGE_HEAD_BYTES_MAX) as u32;
        self.large_messages.clone().acquire_many_owned(bytes).await.ok()
    }

    /// Gives such room back, once the requests that are queued now have been handled.
    pub(crate) async fn release(&self, room: OwnedSemaphorePermit) {
        self.enqueue(QueuedInput::Release(room)).await;
    }

    /// Like [`Handle::ask`], for settlements and pulls that are to share a log entry.
    pub(crate) async fn settle_and_pull(&self, requests: Vec<Request>) {
        self.enqueue(QueuedInput::SettleAndPull(requests)).await;
    }

    /// Like [`Handle::ask`], for a transaction. Answered by `Transacted`.
    pub(crate) async fn transact(&self, session: SessionId, request: u64, transact: Transact) {
        let kind = TransactionKind::Plain(request);
        self.enqueue(QueuedInput::Transact(session, Box::new(transact), kind)).await;
    }

    /// Proposes a transaction with expectations. `None` if the session or the tenure has ended.
    pub(crate) async fn transact_if(
        &self,
        session: SessionId,
        transact: Transact,
        expectations: Vec<Expectation>,
    ) -> Option<TransactionResult> {
        let (tell, told) = oneshot::channel();
        let kind = TransactionKind::Expecting(expectations, tell);
        self.enqueue(QueuedInput::Transact(session, Box::new(transact), kind)).await;
        told.await.ok()
    }

    /// The step before a planned change of leader. It does not keep the delivery task alive.
    pub(super) fn handover_step(&self) -> Prepare {
        let urgent = self.urgent.downgrade();
        Box::new(move || {
            let (ready, is_ready) = oneshot::channel();
            if let Some(urgent) = urgent.upgrade() {
                let _ = urgent.send(UrgentInput::BeginHandover(ready));
            }
            (Box::new(HandoverGuard(urgent.clone())), is_ready)
        })
    }

    /// Queues an input. It is dropped if the delivery task is gone.
    pub(super) async fn enqueue(&self, input: QueuedInput) {
        let _ = self.queued.send(input).await;
    }

    /// The schedules whose due event could not be published at the last try.
    pub(crate) fn blocked_schedules(&self) -> Arc<BlockedSchedules> {
        self.shared.blocked_schedules.lock().clone()
    }

    /// How many attempts `job_history` has not recorded at this node, because its buffer was full.
    pub fn dropped_attempts(&self) -> u64 {
        self.shared.dropped_attempts.load(Ordering::Relaxed)
    }

    /// The longest step of the delivery task in the last one to two minutes. `now` is monotonic.
    pub fn longest_step(&self, now: Duration) -> Duration {
        self.shared.longest_step.at(now)
    }

    /// Whether the channel has a plain subscriber: one without a durable proxy.
    pub fn has_subscribers(&self, channel: ChannelId) -> bool {
        self.shared.subscribers().contains_key(&channel)
    }

    /// How much is in flight for these proxies, and how many consumers are attached. All zero on
    /// a node that does not serve.
    pub async fn stats(&self, proxies: Vec<ProxyId>) -> Stats {
        let (answer, stats) = oneshot::channel();
        let _ = self.queued.send(QueuedInput::Stats(proxies, answer)).await;
        stats.await.unwrap_or_default()
    }

    /// The statistics of these proxies, in their order. Empty on a node that does not serve.
    pub(crate) async fn proxy_stats(&self, proxies: Vec<ProxyId>) -> Vec<ProxyStats> {
        let (answer, stats) = oneshot::channel();
        let _ = self.queued.send(QueuedInput::ProxyStats(proxies, answer)).await;
        stats.await.unwrap_or_default()
    }

    /// The delivery state of these proxies, and of the event `seq` or else their oldest pending one.
    /// Empty on a node that does not serve.
    pub(crate) async fn explain(
        &self,
        proxies: Vec<ProxyId>,
        seq: Option<Seq>,
    ) -> BTreeMap<ProxyId, Explanation> {
        let (answer, explained) = oneshot::channel();
        let _ = self.queued.send(QueuedInput::Explain(proxies, seq, answer)).await;
        explained.await.unwrap_or_default()
    }

    /// The backlogs of those of these proxies that exist. `None` on a node that does not serve.
    pub(crate) async fn backlogs(
        &self,
        proxies: &[ProxyId],
    ) -> Option<BTreeMap<ProxyId, ProxyBacklog>> {
        let mut all = BTreeMap::new();
        for page in proxies.chunks(BACKLOGS_AT_ONCE) {
            let (answer, counted) = oneshot::channel();
            self.enqueue(QueuedInput::Backlogs(page.into(), answer)).await;
            all.extend(counted.await.ok()?);
        }
        Some(all)
    }

    /// The ledgers of those of these proxies that exist. Empty on a node that does not serve.
    pub(crate) async fn leg_ledgers(&self, proxies: Vec<ProxyId>) -> BTreeMap<ProxyId, LegLedger> {
        if proxies.is_empty() {
            return BTreeMap::new();
        }
        let (answer, ledgers) = oneshot::channel();
        self.enqueue(QueuedInput::LegLedgers(proxies, answer)).await;
        ledgers.await.unwrap_or_default()
    }

    /// The filter errors of plain subscribers in this tenure, for the channels that had any, or for `only`.
    pub(crate) async fn subscriber_filter_errors(
        &self,
        only: Option<ChannelId>,
    ) -> BTreeMap<ChannelId, FilterErrors> {
        let (answer, errors) = oneshot::channel();
        let _ = self.queued.send(QueuedInput::FilterErrors(only, answer)).await;
        errors.await.unwrap_or_default()
    }

    /// Reports a committed purge, so that its events stop counting as in flight.
    pub async fn purged(&self, proxy: ProxyId) {
        let _ = self.queued.send(QueuedInput::Purged(proxy)).await;
    }
}

/// Keeps deliveries stopped for a handover until it is dropped.
struct HandoverGuard(mpsc::WeakUnboundedSender<UrgentInput>);

impl Drop for HandoverGuard {
    fn drop(&mut self) {
        if let Some(urgent) = self.0.upgrade() {
            let _ = urgent.send(UrgentInput::EndHandover);
        }
    }
}

impl Shared {
    pub fn set_subscribers(&self, subscribers: BTreeMap<ChannelId, usize>) {
        *self.subscribers() = subscribers;
    }

    fn subscribers(&self) -> parking_lot::MutexGuard<'_, BTreeMap<ChannelId, usize>> {
        self.subscribers.lock()
    }
}

/// A session's registration with delivery. Dropping it detaches the session's consumers.
pub struct Connection {
    session: SessionId,
    handle: Handle,
    left: bool,
}

impl Connection {
    /// Which session this is.
    pub fn id(&self) -> SessionId {
        self.session
    }

    /// Sets the words by which explanations name the session's client.
    pub fn describe(&self, label: String) {
        let _ = self.handle.urgent.send(UrgentInput::Describe(self.session, label));
    }

    /// Sets the user that the session's deliveries go to. Call it before the first request.
    pub(crate) fn set_user(&self, user: Name) {
        let user = SessionUser { name: user, restricted: false };
        let _ = self.handle.urgent.send(UrgentInput::User(self.session, user));
    }

    /// Like [`Connection::set_user`], and keeps the session from settling events whose latest
    /// delivery went to another user.
    pub(crate) fn restrict_to(&self, user: Name) {
        let user = SessionUser { name: user, restricted: true };
        let _ = self.handle.urgent.send(UrgentInput::User(self.session, user));
    }

    /// Says which leases of the session outlive the leader. Call it before the first request.
    pub(crate) fn set_kind(&self, kind: SessionKind) {
        let _ = self.handle.urgent.send(UrgentInput::Kind(self.session, kind));
    }

    /// Keeps the events of the session's consumers for their claims. Call it before
    /// [`Connection::leave`], if the session ends through no fault of its client.
    pub(crate) async fn await_claims(&self) {
        self.handle.enqueue(QueuedInput::AwaitClaims(self.session)).await;
    }

    /// Detaches the session's consumers, after all of its earlier requests.
    pub async fn leave(mut self, departure: Departure) {
        let _ = self.handle.queued.send(QueuedInput::Leave(self.session, departure)).await;
        self.left = true;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if !self.left {
            let _ = self.handle.urgent.send(UrgentInput::Drop(self.session));
        }
    }
}
