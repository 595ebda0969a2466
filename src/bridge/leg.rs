//! One leg: events of a channel here become events of a channel there, each once.
//!
//! ```text
//! source ─ deliveries ─► judge ─► lane ─► destination
//!    ▲                                        │ its quorum has it
//!    └──────────── acks, in order ◄───────────┘
//! ```
//!
//! Many events are on their way. What is not acknowledged when a leg ends stays with the source, and
//! goes again; the destination knows it by its route.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::source::SourceProxy;
use super::status::{LegBacklog, LegKey, LegState, StatusWriter};
use super::transform::{Decision, Transform};
use super::window::{SendPermission, SendWindow};
use crate::client::{
    self, AckRange, Client, Delivery, LaneChoice, PublishOptions, Publisher, Settler,
    SubscribeOptions, Subscriber,
};
use crate::delivery::Cluster;
use crate::env::Runtime;
use crate::planted::{Bug, planted};
use crate::session::Suppliers;
use crate::types::{Code, Direction, EventBytes, Name, Rejection, Seq, Timestamp};
use crate::wire::DATED_SINCE;

/// Bytes of events that a leg takes from its source beforehand, and as many on their way.
const WINDOW_BYTES: usize = 8 << 20;
/// Events that it takes beforehand from a source in this cluster. It takes them in halves, and what
/// that costs the leader others wait for.
const NEAR_EVENTS: u32 = 1024;

/// How often it is looked whether the destination refuses for now.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A source is quiet for so many looks before it counts as empty: one with a rate of an event a
/// second is not.
const QUIET_LOOKS: u32 = 4;
/// As good as for ever.
const FOR_EVER: Duration = Duration::from_secs(u32::MAX as u64);

/// How a leg consumes. A proxy that exists may have been changed since: it is taken as it is.
pub fn consuming(way: Direction) -> SubscribeOptions {
    let usual = SubscribeOptions::default();
    let credit_events = if way == Direction::Export { NEAR_EVENTS } else { usual.credit_events };
    SubscribeOptions {
        credit_events,
        credit_bytes: WINDOW_BYTES as u64,
        takes_as_is: true,
        ..usual
    }
}

/// What a leg needs to know.
pub struct LegTask<C> {
    pub key: LegKey,
    pub source: SourceProxy<C>,
    pub to: Name,
    /// Its lane there.
    pub lane: Name,
    pub passage: Transform,
    /// Whoever else publishes here.
    pub suppliers: Suppliers,
    pub notes: StatusWriter,
}

/// What is on its way, and what is to follow.
struct InFlight<'e, E> {
    env: &'e E,
    /// Whoever else publishes here.
    suppliers: &'e Suppliers,
    known: Mutex<SourceProgress>,
    /// Something was answered: there may be room for more.
    answered: Notify,
}

struct SourceProgress {
    /// In the order in which they were sent.
    sent: VecDeque<SentEvent>,
    window: SendWindow,
    /// Events that the source has not delivered yet, about: what it told last, less what was settled
    /// meanwhile.
    behind: u64,
    /// See [`LegBacklog::spared_bytes`].
    spared_bytes: u64,
    /// Looks in a row without a delivery.
    quiet: u32,
    /// Since when there is no connection to the source: events may wait there that nobody tells of.
    away: Option<Timestamp>,
}

/// An event on its way.
struct SentEvent {
    /// Its place at the source.
    seq: Seq,
    /// When it was accepted there.
    accepted: Timestamp,
    /// When it was sent, by the monotonic clock.
    at: Duration,
}

impl<'e, E: Runtime> InFlight<'e, E> {
    fn new(env: &'e E, suppliers: &'e Suppliers) -> Self {
        let window = SendWindow::new(env.monotonic());
        let known = SourceProgress {
            sent: VecDeque::new(),
            window,
            behind: 0,
            spared_bytes: 0,
            quiet: 0,
            away: None,
        };
        InFlight { env, suppliers, known: Mutex::new(known), answered: Notify::new() }
    }

    fn lock(&self) -> MutexGuard<'_, SourceProgress> {
        self.known.lock()
    }

    /// Writes down an event that is about to go: before it can be answered.
    fn goes(&self, seq: Seq, accepted: Timestamp) {
        let at = self.env.monotonic();
        let mut known = self.lock();
        known.window.sent();
        known.sent.push_back(SentEvent { seq, accepted, at });
    }

    /// Waits until more events may go: how many.
    async fn room(&self) -> usize {
        loop {
            let room = {
                let (known, now) = (&mut *self.lock(), self.env.monotonic());
                known.window.hear(self.suppliers.published(), now);
                known.window.room(known.sent.len(), now)
            };
            match room {
                SendPermission::For(events) => return events,
                SendPermission::Full => self.answered.notified().await,
                SendPermission::From(due) => {
                    self.env.sleep(due.saturating_sub(self.env.monotonic())).await;
                }
            }
        }
    }

    /// The oldest so many, which were answered.
    fn take(&self, count: u32) -> Vec<Seq> {
        let now = self.env.monotonic();
        let SourceProgress { sent, window, .. } = &mut *self.lock();
        let count = sent.len().min(count as usize);
        self.answered.notify_one();
        let answered = sent.drain(..count).map(|event| {
            window.answered(now.saturating_sub(event.at), now);
            event.seq
        });
        answered.collect()
    }

    /// Takes a look. A source that delivers nothing although nothing is on its way has nothing left, if
    /// it is `there`.
    fn look(&self, there: bool) {
        let mut known = self.lock();
        if !there {
            let now = Timestamp(self.env.wall().as_micros() as u64);
            (known.away, known.quiet) = (known.away.or(Some(now)), 0);
            return;
        }
        known.away = None;
        known.quiet += 1;
        if known.quiet >= QUIET_LOOKS && known.sent.is_empty() {
            known.behind = 0;
        }
    }

    /// What waits at the source: what it has not delivered, and what the destination has not answered.
    fn waiting(&self) -> LegBacklog {
        let known = self.lock();
        let events = known.behind + known.sent.len() as u64;
        let oldest = known.sent.front().map(|event| event.accepted);
        let since = oldest.into_iter().chain(known.away).min();
        LegBacklog { events, spared_bytes: known.spared_bytes, since }
    }
}

impl<C: Cluster> LegTask<C> {
    /// Carries events until something ends it: says what.
    pub async fn run<E: Runtime>(
        &mut self,
        env: &E,
        source: &Client,
        destination: &Client,
    ) -> Rejection {
        let opened = async {
            let subscriber = self.source.attach(source).await?;
            // It waits for the destination as long as it takes.
            let options = PublishOptions {
                lane: LaneChoice::Named(self.lane.clone()),
                bridged: true,
                deadline: FOR_EVER,
                in_flight_bytes: WINDOW_BYTES,
                ..PublishOptions::default()
            };
            Ok::<_, Rejection>((subscriber, destination.publisher(self.to.clone(), options).await?))
        };
        let (mut subscriber, publisher) = match opened.await {
            Ok(opened) => opened,
            Err(rejection) => return rejection,
        };
        let Some(there) = destination.server() else {
            return Rejection::new(Code::NoLeader, "the connection was gone at once");
        };
        self.passage.dated = there.version >= DATED_SINCE;
        let (settler, flight) = (subscriber.settler(), InFlight::new(env, &self.suppliers));
        tokio::select! { biased;
            ended = self.settle(&publisher, &settler, &flight) => ended,
            ended = self.send(&mut subscriber, &publisher, &flight) => ended,
            ended = self.watch((source, &settler), &publisher, &flight) => ended,
        }
    }

    /// Says what waits, and whether the destination takes what is sent. Ends when an import is to be
    /// moored that began while some member could not read that.
    async fn watch<E: Runtime>(
        &self,
        (source, settler): (&Client, &Settler),
        publisher: &Publisher,
        flight: &InFlight<'_, E>,
    ) -> Rejection {
        while !settler.proxy().is_some_and(|proxy| self.source.is_adrift(proxy)) {
            let state = match publisher.hindrance() {
                Some(rejection) => {
                    let there = if self.passage.way == Direction::Export {
                        "in the other cluster, "
                    } else {
                        ""
                    };
                    LegState::Blocked(format!("{there}'{}': {rejection}", self.to))
                }
                None => LegState::Carrying,
            };
            if let LegState::Blocked(why) = &state {
                self.notes.write(|progress| progress.last_error = Some(why.clone()));
            }
            self.notes.leg(&self.key, state);
            self.notes.waiting(&self.key, flight.waiting());
            flight.env.sleep(LOOK_EVERY).await;
            flight.look(source.server().is_some());
        }
        Rejection::new(Code::UnknownProxy, "it begins again, to put its proxy on record")
    }

    /// Sends what the source delivers.
    async fn send<E: Runtime>(
        &self,
        subscriber: &mut Subscriber,
        publisher: &Publisher,
        flight: &InFlight<'_, E>,
    ) -> Rejection {
        loop {
            let sent = match subscriber.next_batch().await {
                Ok(batch) => self.send_batch(batch, subscriber, publisher, flight).await,
                Err(rejection) => Err(rejection),
            };
            if let Err(rejection) = sent {
                return rejection;
            }
        }
    }

    async fn send_batch<E: Runtime>(
        &self,
        mut batch: Vec<Delivery>,
        settler: &Settler,
        publisher: &Publisher,
        flight: &InFlight<'_, E>,
    ) -> Result<(), Rejection> {
        let proxy = settler.proxy().ok_or_else(|| self.source.gone())?;
        // They may have waited here since they came.
        let now = settler.server_time();
        batch.iter_mut().for_each(|delivery| delivery.now = delivery.now.max(now));
        if let Some(last) = batch.last() {
            // Verdicts that are not confirmed are pending there, and done here.
            let told = settler.settlements().unconfirmed() + batch.len() as u64;
            let mut known = flight.lock();
            known.behind = last.pending.saturating_sub(told + known.sent.len() as u64);
            (known.quiet, known.spared_bytes) = (0, settler.spared_bytes());
        }
        let repeats = self.source.take_repeats(&mut batch);
        let mut staying: Vec<Seq> = repeats.into_iter().map(|delivery| delivery.seq).collect();
        let mut going = Vec::with_capacity(batch.len());
        let (mut echoes, mut elsewhere, mut too_far) = (0, 0, 0);
        let wall = flight.env.wall().as_micros() as u64;
        for delivery in &batch {
            match self.passage.judge(delivery, proxy) {
                Decision::Goes(event) => {
                    going.push((delivery.seq, accepted(delivery, wall), event))
                }
                Decision::Echo => {
                    staying.push(delivery.seq);
                    echoes += 1;
                }
                Decision::Elsewhere => {
                    staying.push(delivery.seq);
                    elsewhere += 1;
                }
                Decision::TooFar => {
                    staying.push(delivery.seq);
                    too_far += 1;
                }
            }
        }
        drop(batch);
        if planted(Bug::SentIsSettled) {
            staying.extend(going.iter().map(|(seq, ..)| *seq));
        }
        self.notes.count(|counts| {
            counts.sent += going.len() as u64;
            counts.echo_refused += echoes;
            counts.addressed_elsewhere += elsewhere;
            counts.hops_refused += too_far;
        });
        if too_far > 0 {
            let max = self.passage.hops_max;
            let said = format!("{too_far} events have been in {max} clusters, and go no further");
            self.notes.write(|progress| progress.last_error = Some(said));
        }
        if !staying.is_empty() {
            settler.ack(&staying).await?;
        }
        self.publish(going, settler, publisher, flight).await
    }

    async fn publish<E: Runtime>(
        &self,
        events: Vec<(Seq, Timestamp, EventBytes)>,
        settler: &Settler,
        publisher: &Publisher,
        flight: &InFlight<'_, E>,
    ) -> Result<(), Rejection> {
        let judged = flight.env.monotonic();
        let mut events = events.into_iter();
        while events.len() > 0 {
            let going = events.by_ref().take(flight.room().await).map(|(seq, accepted, event)| {
                flight.goes(seq, accepted);
                let waited = flight.env.monotonic().saturating_sub(judged);
                event.having_waited(waited.as_millis() as u64)
            });
            let Err(error) = publisher.publish_many(going).await else { continue };
            let rejection = error.rejection().clone();
            if !is_about_the_event(&rejection) {
                return Err(rejection);
            }
            // It was the last one that was looked at.
            let refused = flight.lock().sent.pop_back().map(|event| event.seq);
            self.give_up(refused.as_slice(), &rejection, settler).await?;
        }
        Ok(())
    }

    /// Tells the source what the destination has.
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
                self.notes.count(|counts| {
                    counts.settled += events;
                    counts.deduplicated += if duplicate { events } else { 0 };
                });
                let waiting = flight.waiting();
                self.notes.waiting(&self.key, waiting);
                Ok(())
            }
            client::PublishOutcome::Refused(Rejection { code: Code::Echo, .. }) => {
                self.notes.count(|counts| counts.echo_refused += seqs.len() as u64);
                settler.ack(&seqs).await
            }
            client::PublishOutcome::Refused(rejection) if is_about_the_event(&rejection) => {
                self.give_up(&seqs, &rejection, settler).await
            }
            client::PublishOutcome::Refused(rejection)
            | client::PublishOutcome::Unknown(rejection) => Err(rejection),
        }
    }

    /// The destination will never take these: they become dead letters at the source.
    async fn give_up(
        &self,
        seqs: &[Seq],
        rejection: &Rejection,
        settler: &Settler,
    ) -> Result<(), Rejection> {
        self.notes.write(|progress| {
            progress.counts.dead_lettered += seqs.len() as u64;
            progress.last_error = Some(format!("an event was refused for good: {rejection}"));
        });
        settler.terminate(seqs, &format!("the other cluster refused it: {rejection}")).await
    }
}

/// When the source accepted an event, by the clock here: its own may be another.
fn accepted(delivery: &Delivery, wall: u64) -> Timestamp {
    match delivery.now {
        Timestamp(0) => delivery.accepted,
        now => Timestamp(wall.saturating_sub(now.0.saturating_sub(delivery.accepted.0))),
    }
}

/// Whether another event could be accepted.
fn is_about_the_event(rejection: &Rejection) -> bool {
    matches!(rejection.code, Code::EventTooLarge | Code::BadRequest)
}
