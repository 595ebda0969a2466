//! One leg of a bridge: forwards each event of a source channel to a destination channel once.
//!
//! ```text
//! source ─ deliveries ─► Transform ─► lane ─► destination
//!    ▲                                            │ committed by its quorum
//!    └────────────── acks, in order ◄─────────────┘
//! ```
//!
//! Many events are in flight at a time. Those that are unacknowledged when a leg ends stay at the
//! source and are sent again; the destination recognizes duplicates by their route.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::byte_window::{self, ByteWindow};
use super::source::SourceProxy;
use super::status::{LegBacklog, LegKey, LegState, StatusWriter};
use super::transform::{Decision, Transform};
use super::window::{SendPermission, SendWindow};
use crate::client::{
    self, AckRange, Client, Delivery, LaneChoice, PublishOptions, Publisher, Settler,
    SubscribeOptions, Subscriber,
};
use crate::core::delivery::Cluster;
use crate::core::session::Suppliers;
use crate::support::env::Runtime;
use crate::support::planted::{Bug, planted};
use crate::types::{Code, Direction, EventBytes, Name, Rejection, Seq, Timestamp, advice};

/// The credit, in events, for a source in this cluster. It is small because it is renewed in
/// halves, and other clients wait while the leader serves each half.
const LOCAL_CREDIT_EVENTS: u32 = 1024;

/// How often a leg updates its status, including whether the destination is blocking.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A source counts as empty after this many checks without a delivery: enough that one with a rate
/// of an event a second does not.
const QUIET_POLLS: u32 = 4;
/// A deadline that never expires in practice.
const FOR_EVER: Duration = Duration::from_secs(u32::MAX as u64);

/// The subscription options of a leg. An existing proxy is used as it is, since an administrator
/// may have changed it.
pub fn subscribe_options(way: Direction) -> SubscribeOptions {
    let usual = SubscribeOptions::default();
    let (credit_events, credit_bytes) = match way {
        Direction::Export => (LOCAL_CREDIT_EVENTS, byte_window::BYTES_MAX as u64),
        Direction::Import => (usual.credit_events, byte_window::BYTES_MIN as u64),
    };
    SubscribeOptions { credit_events, credit_bytes, takes_as_is: true, ..usual }
}

/// Asks the destination whether it takes events that have come from other clusters.
pub type MayRelay = Box<dyn Fn() -> BoxFuture<'static, Result<bool, Rejection>> + Send + Sync>;

/// One leg's configuration, and the task that runs it.
pub struct LegTask<C> {
    pub key: LegKey,
    pub source: SourceProxy<C>,
    /// The destination channel.
    pub to: Name,
    /// The leg's lane at the destination.
    pub lane: Name,
    pub transform: Transform,
    /// Set for the export of a member cluster, which needs a right for that.
    pub may_relay: Option<MayRelay>,
    /// Signalled when an import has attached to its proxy.
    pub attached: Arc<Notify>,
    /// The other suppliers of this cluster.
    pub suppliers: Suppliers,
    pub status: StatusWriter,
}

/// State shared by a leg's send, settle and status loops.
struct InFlight<'e, E> {
    env: &'e E,
    /// The other suppliers of this cluster.
    suppliers: &'e Suppliers,
    progress: Mutex<SourceProgress>,
    /// Signalled when the destination answers, which may open the window.
    answered: Notify,
}

struct SourceProgress {
    /// Events in flight, in the order of sending.
    sent: VecDeque<SentEvent>,
    sent_bytes: usize,
    window: SendWindow,
    /// For an export, the limit on `sent_bytes`. An import limits its credit instead.
    byte_window: Option<ByteWindow>,
    /// An estimate of the events that the source has not delivered yet: its last pending count,
    /// less the events settled since.
    behind: u64,
    /// See [`LegBacklog::spared_bytes`].
    spared_bytes: u64,
    /// Consecutive checks without a delivery.
    quiet: u32,
    /// Since when the source has been disconnected. Unreported events may be waiting there.
    disconnected_at: Option<Timestamp>,
}

/// An event in flight to the destination.
struct SentEvent {
    /// The event's sequence at the source.
    seq: Seq,
    /// When the source accepted the event.
    accepted: Timestamp,
    /// When it was sent, by the monotonic clock.
    at: Duration,
    bytes: usize,
}

impl<'e, E: Runtime> InFlight<'e, E> {
    fn new(env: &'e E, suppliers: &'e Suppliers, way: Direction) -> Self {
        let window = SendWindow::new(env.monotonic());
        let progress = SourceProgress {
            sent: VecDeque::new(),
            sent_bytes: 0,
            window,
            byte_window: (way == Direction::Export).then(|| ByteWindow::new(env.monotonic())),
            behind: 0,
            spared_bytes: 0,
            quiet: 0,
            disconnected_at: None,
        };
        InFlight { env, suppliers, progress: Mutex::new(progress), answered: Notify::new() }
    }

    fn lock(&self) -> MutexGuard<'_, SourceProgress> {
        self.progress.lock()
    }

    /// Records an event as in flight. Called before sending, so that the answer cannot come first.
    fn record_sent(&self, seq: Seq, accepted: Timestamp, bytes: usize) {
        let at = self.env.monotonic();
        let mut progress = self.lock();
        progress.window.sent();
        progress.sent_bytes += bytes;
        progress.sent.push_back(SentEvent { seq, accepted, at, bytes });
    }

    /// Takes back the event that was recorded last, and returns its sequence.
    fn take_last(&self) -> Option<Seq> {
        let mut progress = self.lock();
        let event = progress.sent.pop_back()?;
        progress.sent_bytes -= event.bytes;
        Some(event.seq)
    }

    /// Waits until the window is open, and returns how many events and bytes may be sent.
    async fn wait_for_window(&self) -> (usize, usize) {
        loop {
            let (permission, bytes) = {
                let (progress, now) = (&mut *self.lock(), self.env.monotonic());
                progress.window.observe_publishes(self.suppliers.published(), now);
                let most = progress.byte_window.as_ref().map_or(usize::MAX, ByteWindow::size);
                match most.saturating_sub(progress.sent_bytes) {
                    0 => (SendPermission::Full, 0),
                    bytes => (progress.window.permission(progress.sent.len(), now), bytes),
                }
            };
            match permission {
                SendPermission::For(events) => return (events, bytes),
                SendPermission::Full => self.answered.notified().await,
                SendPermission::From(due) => {
                    self.env.sleep(due.saturating_sub(self.env.monotonic())).await;
                }
            }
        }
    }

    /// Removes the `count` oldest events in flight, which were answered, and returns their
    /// sequences.
    fn take(&self, count: u32) -> Vec<Seq> {
        let now = self.env.monotonic();
        let SourceProgress { sent, sent_bytes, window, byte_window, .. } = &mut *self.lock();
        let count = sent.len().min(count as usize);
        self.answered.notify_one();
        let bytes = sent.iter().take(count).map(|event| event.bytes).sum();
        *sent_bytes -= bytes;
        let answered = sent.drain(..count).map(|event| {
            window.answered(now.saturating_sub(event.at), now);
            event.seq
        });
        let answered = answered.collect();
        byte_window.iter_mut().for_each(|limit| limit.record(bytes, window.base_round_trip(), now));
        answered
    }

    /// The periodic check. A connected source that delivers nothing while nothing is in flight has
    /// no backlog.
    fn poll_source(&self, connected: bool) {
        let mut progress = self.lock();
        if !connected {
            let now = Timestamp(self.env.wall().as_micros() as u64);
            (progress.disconnected_at, progress.quiet) =
                (progress.disconnected_at.or(Some(now)), 0);
            return;
        }
        progress.disconnected_at = None;
        progress.quiet += 1;
        if progress.quiet >= QUIET_POLLS && progress.sent.is_empty() {
            progress.behind = 0;
        }
    }

    /// The backlog: events that the source has not delivered, plus those in flight.
    fn waiting(&self) -> LegBacklog {
        let progress = self.lock();
        let events = progress.behind + progress.sent.len() as u64;
        let oldest = progress.sent.front().map(|event| event.accepted);
        let since = oldest.into_iter().chain(progress.disconnected_at).min();
        LegBacklog { events, spared_bytes: progress.spared_bytes, since }
    }
}

impl<C: Cluster> LegTask<C> {
    /// Forwards events until an error occurs, and returns that error.
    pub async fn run<E: Runtime>(
        &mut self,
        env: &E,
        source: &Client,
        destination: &Client,
    ) -> Rejection {
        // A leg waits for the destination indefinitely.
        let options = PublishOptions {
            lane: LaneChoice::Named(self.lane.clone()),
            bridged: true,
            deadline: FOR_EVER,
            in_flight_bytes: byte_window::BYTES_MAX,
            ..PublishOptions::default()
        };
        let opened = tokio::try_join!(biased;
            self.source.attach(source),
            self.source.origin(source, self.transform.source),
            destination.publisher(self.to.clone(), options),
        );
        let (mut subscriber, origin, publisher) = match opened {
            Ok(opened) => opened,
            Err(rejection) => return rejection,
        };
        if self.transform.way == Direction::Import {
            self.attached.notify_one();
        }
        let Some(there) = destination.server() else {
            return Rejection::new(
                Code::NoLeader,
                "the destination disconnected right after the handshake",
            );
        };
        self.transform.origin = origin;
        self.transform.event_bytes_max = there.event_bytes_max as usize;
        let settler = subscriber.settler();
        let flight = InFlight::new(env, &self.suppliers, self.transform.way);
        tokio::select! { biased;
            ended = self.settle(&publisher, &settler, &flight) => ended,
            ended = self.send(&mut subscriber, &publisher, &flight) => ended,
            ended = self.watch((source, &settler), &publisher, &flight) => ended,
        }
    }

    /// Publishes the leg's backlog, and whether the destination is blocking. Returns, to restart
    /// the leg, if an import's proxy needs recording: a client that reconnects may have created
    /// another one.
    async fn watch<E: Runtime>(
        &self,
        (source, settler): (&Client, &Settler),
        publisher: &Publisher,
        flight: &InFlight<'_, E>,
    ) -> Rejection {
        while !settler.proxy().is_some_and(|proxy| self.source.is_unbound(proxy)) {
            let state = match publisher.hindrance() {
                Some(rejection) => {
                    let there = if self.transform.way == Direction::Export {
                        "in the other cluster, "
                    } else {
                        ""
                    };
                    LegState::Blocked(format!("{there}'{}': {rejection}", self.to))
                }
                None => LegState::Carrying,
            };
            self.status.leg(&self.key, state);
            self.status.waiting(&self.key, flight.waiting());
            flight.env.sleep(POLL_INTERVAL).await;
            flight.poll_source(source.server().is_some());
        }
        Rejection::new(Code::UnknownProxy, "the import restarts to record its proxy")
    }

    /// Sends the source's deliveries to the destination.
    async fn send<E: Runtime>(
        &self,
        subscriber: &mut Subscriber,
        publisher: &Publisher,
        flight: &InFlight<'_, E>,
    ) -> Rejection {
        let mut credit = ByteWindow::new(flight.env.monotonic());
        let mut transform = self.transform.clone();
        let mut may_relay = self.may_relay.as_ref();
        loop {
            let batch = match subscriber.next_batch().await {
                Ok(batch) => batch,
                Err(rejection) => return rejection,
            };
            if transform.way == Direction::Import {
                let (before, bytes) =
                    (credit.size(), batch.iter().map(|one| one.event.len()).sum());
                credit.record(bytes, Duration::ZERO, flight.env.monotonic());
                if credit.size() != before {
                    subscriber.set_credit_bytes(credit.size() as u64);
                }
            }
            // A refusal is asked for anew each time, so that a new right counts at once. If the
            // right is withdrawn, the destination ends the lane.
            if let Some(ask) = may_relay.filter(|_| batch.iter().any(|one| one.event.is_routed())) {
                match ask().await {
                    Ok(true) => (transform.hops_max, may_relay) = (self.transform.hops_max, None),
                    Ok(false) => transform.hops_max = 1,
                    Err(rejection) => return rejection,
                }
            }
            let sent = self.send_batch(batch, &transform, subscriber, publisher, flight).await;
            if let Err(rejection) = sent {
                return rejection;
            }
        }
    }

    async fn send_batch<E: Runtime>(
        &self,
        mut batch: Vec<Delivery>,
        transform: &Transform,
        settler: &Settler,
        publisher: &Publisher,
        flight: &InFlight<'_, E>,
    ) -> Result<(), Rejection> {
        let proxy = settler.proxy().ok_or_else(|| self.source.gone())?;
        // The deliveries may have waited in the client's buffer.
        let now = settler.server_time();
        batch.iter_mut().for_each(|delivery| delivery.now = delivery.now.max(now));
        if let Some(last) = batch.last() {
            // The source still counts unconfirmed settlements as pending.
            let already_handled = settler.settlements().unconfirmed() + batch.len() as u64;
            let mut progress = flight.lock();
            progress.behind =
                last.pending.saturating_sub(already_handled + progress.sent.len() as u64);
            (progress.quiet, progress.spared_bytes) = (0, settler.spared_bytes());
        }
        let mut transform = transform.clone();
        if let Some(origin) = &mut transform.origin {
            origin.set_predecessors(&settler.predecessors());
        }
        let repeats = self.source.take_repeats(&mut batch);
        let mut not_forwarded: Vec<Seq> =
            repeats.into_iter().map(|delivery| delivery.seq).collect();
        let mut forwarded = Vec::with_capacity(batch.len());
        let (mut echoes, mut elsewhere, mut too_far) = (0, 0, Vec::new());
        let wall = flight.env.wall().as_micros() as u64;
        for delivery in &batch {
            match transform.decide(delivery, proxy) {
                Decision::Forward(event) => {
                    forwarded.push((delivery.seq, accepted(delivery, wall), event))
                }
                Decision::Echo => {
                    not_forwarded.push(delivery.seq);
                    echoes += 1;
                }
                Decision::Elsewhere => {
                    not_forwarded.push(delivery.seq);
                    elsewhere += 1;
                }
                Decision::TooFar => too_far.push(delivery.seq),
            }
        }
        drop(batch);
        if planted(Bug::SentIsSettled) {
            not_forwarded.extend(forwarded.iter().map(|(seq, ..)| *seq));
        }
        self.status.count(|counts| {
            counts.sent += forwarded.len() as u64;
            counts.echo_refused += echoes;
            counts.addressed_elsewhere += elsewhere;
            counts.hops_refused += too_far.len() as u64;
        });
        if !too_far.is_empty() {
            let reason = match transform.hops_max {
                1 => concat!(
                    "it is another cluster's, and this member lacks the right to relay: run ",
                    advice!(clusters_relay),
                    " at the peer, and replay it"
                )
                .into(),
                max => format!("it has been in {max} clusters, which is the limit"),
            };
            self.status.fail(format!("an event became a dead letter: {reason}"));
            settler.terminate(&too_far, &reason).await?;
        }
        if !not_forwarded.is_empty() {
            settler.ack(&not_forwarded).await?;
        }
        self.publish(forwarded, settler, publisher, flight).await?;
        Ok(())
    }

    async fn publish<E: Runtime>(
        &self,
        events: Vec<(Seq, Timestamp, EventBytes)>,
        settler: &Settler,
        publisher: &Publisher,
        flight: &InFlight<'_, E>,
    ) -> Result<(), Rejection> {
        let decided_at = flight.env.monotonic();
        let mut events = events.into_iter();
        while events.len() > 0 {
            let (most, mut bytes) = flight.wait_for_window().await;
            let next = || {
                let (seq, accepted, event) = if bytes > 0 { events.next()? } else { return None };
                bytes = bytes.saturating_sub(event.len());
                flight.record_sent(seq, accepted, event.len());
                let waited = flight.env.monotonic().saturating_sub(decided_at);
                Some(event.having_waited(waited.as_millis() as u64))
            };
            let forwarded = std::iter::from_fn(next).take(most);
            let Err(error) = publisher.publish_many(forwarded).await else { continue };
            let rejection = error.rejection().clone();
            if !is_event_specific(&rejection) {
                return Err(rejection);
            }
            // The rejected event is the last one taken from the iterator.
            let refused = flight.take_last();
            self.dead_letter(refused.as_slice(), &rejection, settler).await?;
        }
        Ok(())
    }

    /// Settles events at the source as the destination answers them.
    async fn settle<E: Runtime>(
        &self,
        publisher: &Publisher,
        settler: &Settler,
        flight: &InFlight<'_, E>,
    ) -> Rejection {
        while let Some(ranges) = publisher.acks().await {
            for range in ranges {
                if let Err(rejection) = self.settle_range(range, settler, flight).await {
                    return rejection;
                }
            }
        }
        publisher.failure()
    }

    async fn settle_range<E: Runtime>(
        &self,
        range: AckRange,
        settler: &Settler,
        flight: &InFlight<'_, E>,
    ) -> Result<(), Rejection> {
        let seqs = flight.take(range.count);
        match range.fate {
            client::PublishOutcome::Accepted { duplicate, .. } => {
                settler.ack(&seqs).await?;
                let events = seqs.len() as u64;
                self.status.count(|counts| {
                    counts.settled += events;
                    counts.deduplicated += if duplicate { events } else { 0 };
                });
                let waiting = flight.waiting();
                self.status.waiting(&self.key, waiting);
                Ok(())
            }
            client::PublishOutcome::Refused(Rejection { code: Code::Echo, .. }) => {
                self.status.count(|counts| counts.echo_refused += seqs.len() as u64);
                settler.ack(&seqs).await
            }
            client::PublishOutcome::Refused(rejection) if is_event_specific(&rejection) => {
                self.dead_letter(&seqs, &rejection, settler).await
            }
            client::PublishOutcome::Refused(rejection)
            | client::PublishOutcome::Unknown(rejection) => Err(rejection),
        }
    }

    /// Dead-letters at the source the events that the destination rejects permanently.
    async fn dead_letter(
        &self,
        seqs: &[Seq],
        rejection: &Rejection,
        settler: &Settler,
    ) -> Result<(), Rejection> {
        self.status.count(|counts| counts.dead_lettered += seqs.len() as u64);
        self.status.fail(format!("an event was refused for good: {rejection}"));
        settler.terminate(seqs, &format!("the other cluster refused it: {rejection}")).await
    }
}

/// Converts a delivery's acceptance time to the local clock, since the source's clock may differ.
fn accepted(delivery: &Delivery, wall: u64) -> Timestamp {
    match delivery.now {
        Timestamp(0) => delivery.accepted,
        now => Timestamp(wall.saturating_sub(now.0.saturating_sub(delivery.accepted.0))),
    }
}

/// Whether the rejection concerns only this event, so that others may still be accepted.
fn is_event_specific(rejection: &Rejection) -> bool {
    matches!(rejection.code, Code::EventTooLarge | Code::BadRequest)
}
