//! Where `sub` and `pull` get events from, and how they leave.

use std::time::Duration;

use super::settle::unconfirmed;
use crate::cli::args::{Common, ConsumerSettings};
use crate::cli::support::exit::Failure;
use crate::cli::support::interrupt::Shutdown;
use crate::cli::support::{connect, values};
use crate::client::{Delivery, Puller, Settler, Subscriber};
use crate::types::{Code, Level, Property, Qos, Rejection, Seq, SeqRange};

/// How long a goodbye may take. A cluster that is away sees the end of the connection instead.
pub const GOODBYE_MAX: Duration = Duration::from_secs(2);
/// How long the confirmation of settlements may still take after a signal.
const CONFIRM_GRACE: Duration = Duration::from_secs(3);
/// How long one request of a consumer that pulls without end waits for events.
const FETCH_WAIT: Duration = Duration::from_secs(20);

/// An attached consumer.
pub enum Source {
    /// Whatever it has not settled goes back when it leaves.
    Push(Subscriber),
    /// What it has handled stays leased when it leaves, for tokens to settle.
    Pull(Puller),
}

impl Source {
    pub fn settler(&self) -> Settler {
        match self {
            Source::Push(subscriber) => subscriber.settler(),
            Source::Pull(puller) => puller.settler(),
        }
    }

    /// Waits for 1 to `max` events. Cancel-safe.
    pub async fn next(&mut self, max: u32) -> Result<Vec<Delivery>, Rejection> {
        match self {
            Source::Push(subscriber) => subscriber.next_sequence(max as usize).await,
            Source::Pull(puller) => loop {
                match puller.fetch(max, FETCH_WAIT).await {
                    Ok(batch) if batch.is_empty() => {}
                    // Like a subscriber, it outlasts an outage of any length.
                    Err(rejection) if rejection.code == Code::NoLeader => {}
                    fetched => return fetched,
                }
            },
        }
    }

    /// Events that were not retained any more when their turn came.
    pub fn missed(&self) -> Vec<SeqRange> {
        match self {
            Source::Push(subscriber) => subscriber.missed(),
            Source::Pull(_) => Vec::new(),
        }
    }

    /// Waits until settlements are committed, then gives back everything that was not handled.
    pub async fn close(
        self,
        common: &Common,
        unhandled: &[Seq],
        shutdown: &mut Shutdown,
    ) -> Result<(), Failure> {
        let settler = self.settler();
        let flush = tokio::time::timeout(connect::patience(common)?, settler.flush());
        let flushed = shutdown.allow(CONFIRM_GRACE, flush).await.and_then(Result::ok);
        let goodbye = async {
            match self {
                Source::Push(subscriber) => subscriber.leave().await,
                // If this is refused, the events go again when their leases end.
                Source::Pull(puller) => drop(puller.leave(unhandled).await),
            }
        };
        let _ = tokio::time::timeout(GOODBYE_MAX, goodbye).await;
        flushed.ok_or_else(unconfirmed)??;
        Ok(())
    }
}

/// What is to be set for a durable consumer: flags of their own are short for properties.
pub fn consumer_qos(flags: &ConsumerSettings) -> Result<Qos, Failure> {
    let wait = flags.ack_wait.map(|wait| connect::seconds("--ack-wait", wait)).transpose()?;
    let own = [
        (Property::AckWait, wait.map(|wait| wait.as_micros().div_ceil(1000) as u64)),
        (Property::MaxDeliveries, flags.max_deliveries.map(u64::from)),
        (Property::MaxInFlight, flags.max_in_flight.map(u64::from)),
    ];
    values::qos(Level::Proxy, &values::with_flags(&flags.qos, own))
}
