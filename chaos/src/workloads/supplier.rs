//! A supplier: publishes on a lane until stopped, and crashes periodically if configured to.

use std::sync::Arc;
use std::time::Duration;

use aqueduct::client::{Client, LaneChoice, PublishError, PublishOptions, Publisher, Receipt};
use aqueduct::transport::Net;
use aqueduct::types::{Code, Event, EventBytes, Header, Name, Rejection};
use aqueduct::unstable::env::Runtime;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc;

use super::actor::{Actor, LoadPhase, after};
use super::journal::{Entry, LaneJournal, PublishState, Resume};
use super::lane_number;
use super::pacer::Pacer;
use super::{LaneKind, SupplierSpec};
use crate::history::content::WITH_CONTENT;
use crate::history::{Content, EventId, EventQos, Outcome, Place, What, body};

/// Delay before retrying after a failed start.
const AGAIN: Duration = Duration::from_millis(100);
/// The slow commits that the last repeats may take beyond their deadline. Opening the lane and a publish
/// need one each, and an entry that arrives during a sync waits for two.
const LAST_COMMITS: u32 = 4;

/// The actor that publishes on one lane.
pub struct Supplier<N, E> {
    actor: Actor<N, E>,
    spec: SupplierSpec,
    /// Which supplier it is, from 1: the upper half of its events' ids.
    number: u32,
    /// Events made up so far.
    made: u64,
    pacer: Pacer,
    journal: SharedJournal,
    /// Whether all events with unknown outcomes were resent at the end.
    reconciled: bool,
}

/// The journal, shared by the code that publishes and the code that awaits receipts.
type SharedJournal = Arc<Mutex<LaneJournal>>;

fn open(pages: &SharedJournal) -> MutexGuard<'_, LaneJournal> {
    pages.lock()
}

/// An event that was handed to the client.
struct SubmittedEvent {
    number: u64,
    event: EventId,
    receipt: Receipt,
}

impl<N: Net, E: Runtime> Supplier<N, E> {
    pub fn new(actor: Actor<N, E>, spec: SupplierSpec, number: u32) -> Supplier<N, E> {
        let pacer = Pacer::new(spec.rate);
        let journal = SharedJournal::default();
        Supplier { actor, spec, number, made: 0, pacer, journal, reconciled: false }
    }

    /// Runs until the load is quiet and no outcome remains to be resolved.
    pub async fn run(mut self) {
        while !self.actor.reached(LoadPhase::Stop) && !self.is_finished() {
            self.life().await;
        }
    }

    fn is_done_making(&self) -> bool {
        let max = self.spec.events_max;
        self.actor.reached(LoadPhase::Quiet) || (max > 0 && self.made >= max)
    }

    fn is_finished(&self) -> bool {
        let clear = match self.spec.lane {
            LaneKind::Fresh | LaneKind::Http | LaneKind::Sqs(_) => true,
            LaneKind::Named(_) => self.reconciled && !open(&self.journal).has_open(),
        };
        self.is_done_making() && clear
    }

    /// Runs one client until it finishes or crashes.
    async fn life(&mut self) {
        let Some(client) = self.actor.client(LoadPhase::Stop).await else { return };
        let crash = self.spec.crash_every.map(|span| span.draw_ms(&mut self.actor.rng));
        let (env, stop) = (self.actor.world.env.clone(), self.actor.until(LoadPhase::Stop));
        let crashed = tokio::select! {
            biased;
            () = stop => false,
            () = after(&env, crash) => true,
            () = self.publish(&client) => false,
        };
        // A crashed supplier receives no further answers.
        client.close();
        for event in open(&self.journal).abandon() {
            let outcome = Outcome::Unknown("the supplier is gone".into());
            self.actor.record(What::Published { event, outcome });
        }
        if crashed {
            self.actor.note("supplier_crashes", "");
        }
        if self.spec.lane == LaneKind::Fresh {
            self.journal = SharedJournal::default();
        }
    }

    async fn publish(&mut self, client: &Client) {
        let Some(publisher) = self.open_lane(client).await else {
            self.actor.pause(AGAIN, LoadPhase::Stop).await;
            return;
        };
        let (sender, given) = mpsc::channel(self.spec.in_flight.max(1));
        let recorder = self.actor.world.recorder.clone();
        let (by, journal) = (self.actor.by.clone(), self.journal.clone());
        let await_receipts = await_receipts(given, journal, move |what| recorder.record(&by, what));
        tokio::join!(self.give(&publisher, sender), await_receipts);
    }

    /// Opens the lane. A reopened lane resumes at a randomly chosen point.
    async fn open_lane(&mut self, client: &Client) -> Option<Publisher> {
        let resume = match self.actor.rng.u32(..4) {
            // If each life began at a skipped number, a supplier that crashes might never reach the end.
            _ if self.is_done_making() => Resume::Unresolved,
            0 => Resume::Doubt,
            1 => Resume::Overlap(self.actor.rng.u64(1..64)),
            _ => Resume::Open,
        };
        self.reconciled = self.is_done_making();
        let first = open(&self.journal).first(resume);
        let opened = match self.try_open(client, first).await {
            // Numbers before it never arrived, and never will: they are repeated, too.
            Err(rejection) if first.is_some() && rejection.expected.is_some() => {
                self.try_open(client, rejection.expected).await
            }
            opened => opened,
        };
        match opened {
            Ok(publisher) => {
                if first.is_some() {
                    self.actor.note("lanes_resumed", "");
                }
                Some(publisher)
            }
            Err(rejection) => {
                self.actor.note("lanes_not_opened", rejection.to_string());
                self.reconciled = false;
                None
            }
        }
    }

    async fn try_open(&self, client: &Client, first: Option<u64>) -> Result<Publisher, Rejection> {
        let lane = match &self.spec.lane {
            LaneKind::Fresh | LaneKind::Http | LaneKind::Sqs(_) => LaneChoice::Fresh,
            LaneKind::Named(name) => LaneChoice::Named(valid(name)?),
        };
        let mut deadline = Duration::from_millis(self.spec.deadline_ms);
        // A deadline that is shorter than a slow commit would leave the last outcomes unknown for ever.
        if self.is_done_making() {
            deadline += LAST_COMMITS * self.actor.world.commit_time;
        }
        let options = PublishOptions {
            lane,
            first_sequence: first,
            deadline,
            in_flight_events: self.spec.in_flight,
            ..PublishOptions::default()
        };
        client.publisher(valid(&self.spec.channel)?, options).await
    }

    /// Publishes on the lane: resends first, then new events at the configured rate.
    async fn give(&mut self, publisher: &Publisher, given: mpsc::Sender<SubmittedEvent>) {
        let lane = lane_number(publisher.lane()).to_string();
        loop {
            let number = publisher.next_sequence();
            let before = open(&self.journal).get(number);
            let (event, bytes, asks) = match before {
                Some(entry) => (entry.event, entry.bytes, entry.asks),
                None => match self.make().await {
                    Some(made) => made,
                    None => return,
                },
            };
            if let Some(refusal) = publisher.hindrance().filter(|why| why.quota().is_some()) {
                self.actor.note(&format!("quota_refused:{}", refusal.code), "");
            }
            let announced = self.announce(&lane, number, event, bytes, asks);
            let Some(encoded) = announced else { return };
            open(&self.journal).give(number, event, bytes, asks);
            match publisher.send(encoded).await {
                Ok(receipt) => {
                    if before.is_some() {
                        self.actor.note("events_repeated", "");
                    }
                    let number = receipt.sequence();
                    if given.send(SubmittedEvent { number, event, receipt }).await.is_err() {
                        return;
                    }
                }
                Err(error) => return self.not_given(number, event, before, &error),
            }
        }
    }

    /// Waits until a new event is due and creates it. `None` if no more are to be published.
    async fn make(&mut self) -> Option<(EventId, usize, EventQos)> {
        loop {
            if self.is_done_making() {
                return None;
            }
            match self.pacer.next(self.actor.now()) {
                Duration::ZERO => break,
                wait => self.actor.pause(wait, LoadPhase::Quiet).await,
            };
        }
        self.made += 1;
        let bytes = self.spec.bytes.draw(&mut self.actor.rng) as usize;
        let content = if self.spec.content { WITH_CONTENT } else { 0 };
        let event = content | u64::from(self.number) << 32 | self.made;
        let now = self.actor.world.env.wall();
        let asks = self.spec.asks.draw(&mut self.actor.rng, now);
        Some((event, bytes.max(body::BYTES_MIN), asks))
    }

    /// Records that an event is about to be published.
    fn announce(
        &self,
        lane: &str,
        number: u64,
        event: EventId,
        bytes: usize,
        asks: EventQos,
    ) -> Option<EventBytes> {
        let body = body::make(event, bytes);
        self.actor.record(What::Publish {
            event,
            channel: self.spec.channel.clone(),
            lane: lane.to_string(),
            number,
            digest: body::digest(&body),
            bytes: body.len() as u32,
            asks,
        });
        let EventQos { priority, timeout_ms, start_ms, stop_ms } = asks;
        let header = Header { fields: Content::of(event).fields(), ..Header::default() };
        let event = Event { header, ..Event::of_body(body) };
        Event { priority, timeout_ms, start_ms, stop_ms, ..event }.encode().ok()
    }

    /// The client did not take the event, which says nothing about earlier attempts.
    fn not_given(&self, number: u64, event: EventId, before: Option<Entry>, error: &PublishError) {
        let reason = error.rejection().code.to_string();
        let known = before.map_or(PublishState::Refused, |entry| entry.known);
        open(&self.journal).note(number, known);
        let outcome = match known {
            PublishState::Refused | PublishState::Skipped => Outcome::Fail(reason),
            _ => Outcome::Unknown(reason),
        };
        self.actor.record(What::Published { event, outcome });
    }
}

/// Awaits the receipts, which arrive in lane order.
async fn await_receipts(
    mut given: mpsc::Receiver<SubmittedEvent>,
    journal: SharedJournal,
    record: impl Fn(What),
) {
    while let Some(SubmittedEvent { number, event, receipt }) = given.recv().await {
        let (known, outcome) = match receipt.await {
            Ok(ack) => {
                let place = Place { seq: ack.seq, duplicate: ack.duplicate };
                (PublishState::Accepted, Outcome::Ok(place))
            }
            Err(PublishError::Refused(rejection)) => {
                let is_skipped = rejection.code == Code::OutOfSequence;
                let known = if is_skipped { PublishState::Skipped } else { PublishState::Refused };
                (known, Outcome::Fail(rejection.code.to_string()))
            }
            Err(PublishError::Unknown(rejection)) => {
                (PublishState::Unknown, Outcome::Unknown(rejection.code.to_string()))
            }
        };
        open(&journal).note(number, known);
        record(What::Published { event, outcome });
    }
}

/// Validates a name from the load.
pub fn valid(name: &str) -> Result<Name, Rejection> {
    Name::new(name).map_err(|e| Rejection::new(aqueduct::types::Code::BadRequest, e.to_string()))
}
