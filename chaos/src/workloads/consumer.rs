//! One client of a durable consumer.

use std::time::Duration;

use aqueduct::client::{self, ConnectionEvent, Delivery, Settler};
use aqueduct::transport::Net;
use aqueduct::types::Rejection;
use aqueduct::unstable::env::Runtime;

use super::actor::{Actor, LoadPhase, after};
use super::attachment::Attachment;
use super::{ConsumerSpec, lane_number};
use crate::history::{Outcome, Verdict, What, body};

/// One client of a durable consumer.
pub struct ConsumerClient<N, E> {
    actor: Actor<N, E>,
    spec: ConsumerSpec,
    /// Events without a verdict, for the drain. Lost when the client goes.
    held: Vec<u64>,
}

/// Held events remembered; older ones come again when their lease ends.
const HELD_MAX: usize = 4_096;
/// Pause after an attachment that failed.
const AGAIN: Duration = Duration::from_millis(100);

/// Events that are settled with the same verdict.
struct Group {
    verdict: Verdict,
    delay_ms: u64,
    seqs: Vec<u64>,
}

/// The history record of a delivery.
pub fn delivered(consumer: &str, channel: &str, delivery: &Delivery) -> What {
    let body = delivery.event.body();
    What::Delivered {
        consumer: consumer.into(),
        channel: channel.into(),
        seq: delivery.seq,
        lane: lane_number(delivery.lane),
        number: delivery.sequence,
        event: body::event(&body),
        digest: body::digest(&body),
        delivery: delivery.delivery,
        marked: delivery.delivery > 1 || delivery.maybe_redelivered,
        tenure: delivery.tenure.0,
        accepted_us: delivery.accepted.0,
        fencing: delivery.fencing,
    }
}

impl<N: Net, E: Runtime> ConsumerClient<N, E> {
    pub fn new(actor: Actor<N, E>, spec: ConsumerSpec) -> ConsumerClient<N, E> {
        ConsumerClient { actor, spec, held: Vec::new() }
    }

    /// Attaches and reattaches until the load stops.
    pub async fn run(mut self) {
        while let Some(client) = self.actor.client(LoadPhase::Stop).await {
            let vanish = match self.actor.reached(LoadPhase::Drain) {
                true => None,
                false => self.spec.behaviour.vanish_every,
            };
            let vanish = vanish.map(|span| span.draw_ms(&mut self.actor.rng));
            let (env, stop) = (self.actor.world.env.clone(), self.actor.until(LoadPhase::Stop));
            let absences = self.record_absences(&client);
            let why = tokio::select! {
                biased;
                () = absences => "its client was closed".to_string(),
                () = stop => "the load stops".to_string(),
                () = after(&env, vanish) => {
                    self.actor.note("consumers_vanished", "");
                    "it vanished".into()
                }
                Err(rejection) = self.life(&client) => rejection.to_string(),
            };
            client.close();
            self.held.clear();
            self.actor.record(What::Detached { consumer: self.spec.name.clone(), why });
            let away = match vanish {
                Some(_) => self.spec.behaviour.away.draw_ms(&mut self.actor.rng),
                None => AGAIN,
            };
            self.actor.pause(away, LoadPhase::Stop).await;
        }
    }

    /// Records the client's times without a connection. Ends with the client.
    fn record_absences(&self, client: &client::Client) -> impl Future<Output = ()> + use<N, E> {
        let (mut events, name) = (client.observe(), self.spec.name.clone());
        let (world, by) = (self.actor.world.clone(), self.actor.by.clone());
        async move {
            let mut left = None;
            while let Some(event) = events.recv().await {
                let now = world.env.monotonic();
                match event {
                    ConnectionEvent::Reconnecting { .. } => left = left.or(Some(now)),
                    ConnectionEvent::Connected { .. } => {
                        let Some(left) = left.take() else { continue };
                        let (consumer, away_ms) = (name.clone(), (now - left).as_millis() as u64);
                        world.recorder.record(&by, What::Reconnected { consumer, away_ms });
                    }
                    _ => {}
                }
            }
        }
    }

    /// Receives and settles events until the client is no longer usable.
    async fn life(&mut self, client: &client::Client) -> Result<(), Rejection> {
        let mut attachment = Attachment::open(client, &self.spec).await?;
        self.actor.record(What::Attached { consumer: self.spec.name.clone() });
        let settler = attachment.settler();
        loop {
            let drain = self.actor.until(LoadPhase::Drain);
            let draining = self.actor.reached(LoadPhase::Drain);
            let batch = tokio::select! {
                biased;
                // The drain may have begun during the last batch, and no further one may come.
                () = drain, if !draining || !self.held.is_empty() => Vec::new(),
                batch = attachment.next() => batch?,
            };
            for delivery in &batch {
                self.actor.record(delivered(&self.spec.name, &self.spec.channel, delivery));
                if let Some(kind) = self.spec.lease_kind() {
                    let (consumer, tenure) = (self.spec.name.clone(), delivery.tenure.0);
                    let Delivery { seq, delivery, .. } = *delivery;
                    self.actor.record(What::Leased { consumer, seq, tenure, delivery, kind });
                }
            }
            self.work(&batch, &settler).await?;
        }
    }

    /// Draws a verdict for each event of a batch.
    async fn work(&mut self, batch: &[Delivery], settler: &Settler) -> Result<(), Rejection> {
        let draining = self.actor.reached(LoadPhase::Drain);
        if !draining && !batch.is_empty() {
            let work = self.spec.behaviour.work.draw_ms(&mut self.actor.rng);
            if work > Duration::ZERO {
                self.actor.pause(work, LoadPhase::Drain).await;
            }
        }
        let mut groups = self.draw(batch);
        if draining && !self.held.is_empty() {
            let seqs = std::mem::take(&mut self.held);
            groups.push(Group { verdict: Verdict::Ack, delay_ms: 0, seqs });
        }
        if !groups.is_empty() {
            self.settle(groups, settler).await?;
        }
        if !draining && self.actor.rng.f64() < self.spec.behaviour.stall && !batch.is_empty() {
            self.actor.note("consumers_stalled", "");
            let time = self.spec.behaviour.stall_time.draw_ms(&mut self.actor.rng);
            self.actor.pause(time, LoadPhase::Drain).await;
        }
        Ok(())
    }

    fn draw(&mut self, batch: &[Delivery]) -> Vec<Group> {
        let behaviour = &self.spec.behaviour;
        let draining = self.actor.reached(LoadPhase::Drain);
        let (mut acks, mut nacks, mut terms) = (Vec::new(), Vec::new(), Vec::new());
        for delivery in batch {
            let drawn = if draining { 1.0 } else { self.actor.rng.f64() };
            let nack = behaviour.nack;
            let hold = nack + behaviour.hold;
            match drawn {
                drawn if drawn < nack => nacks.push(delivery.seq),
                drawn if drawn < hold => self.held.push(delivery.seq),
                drawn if drawn < hold + behaviour.terminate => terms.push(delivery.seq),
                _ => acks.push(delivery.seq),
            }
        }
        // A long lease outlasts the run, so the drain must know every event that can be in flight.
        let held_max = HELD_MAX.max(self.spec.max_in_flight as usize);
        let forgotten = self.held.len().saturating_sub(held_max);
        self.held.drain(..forgotten);
        let delay_ms = behaviour.nack_delay.draw(&mut self.actor.rng);
        let groups = [
            Group { verdict: Verdict::Ack, delay_ms: 0, seqs: acks },
            Group { verdict: Verdict::Nack, delay_ms, seqs: nacks },
            Group { verdict: Verdict::Terminate, delay_ms: 0, seqs: terms },
        ];
        groups.into_iter().filter(|group| !group.seqs.is_empty()).collect()
    }

    /// Gives verdicts and waits until they are committed.
    async fn settle(&self, groups: Vec<Group>, settler: &Settler) -> Result<(), Rejection> {
        let before = settler.settlements();
        for Group { verdict, delay_ms, seqs } in &groups {
            self.actor.record(What::Settle {
                consumer: self.spec.name.clone(),
                seqs: seqs.clone(),
                verdict: *verdict,
            });
            let said = match verdict {
                Verdict::Ack => client::Verdict::Ack,
                Verdict::Nack => client::Verdict::Nack { delay_ms: *delay_ms },
                Verdict::Terminate => client::Verdict::Terminate { reason: "it was drawn".into() },
            };
            settler.settle(seqs, said).await?;
        }
        // An error here may concern earlier settlements, so the counts decide.
        let flushed = settler.flush().await;
        let after = settler.settlements();
        let given: u64 = groups.iter().map(|group| group.seqs.len() as u64).sum();
        let late = after.already > before.already;
        let confirmed = after.confirmed >= before.confirmed + given && after.unconfirmed() == 0;
        for Group { verdict, seqs, .. } in groups {
            let outcome = match &flushed {
                // Somebody else may have the event.
                _ if late && verdict == Verdict::Terminate => {
                    Outcome::Unknown("some came too late".into())
                }
                _ if confirmed => Outcome::Ok(()),
                Err(rejection) => Outcome::Unknown(rejection.code.to_string()),
                Ok(_) => Outcome::Unknown("not all were confirmed".into()),
            };
            let consumer = self.spec.name.clone();
            self.actor.record(What::Settled { consumer, seqs, verdict, outcome });
        }
        if confirmed { Ok(()) } else { flushed.map(|_| ()) }
    }
}
