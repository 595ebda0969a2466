//! The consumer that `sub` and `pull` read from: its QoS, receiving, and detaching.

use std::time::Duration;

use super::settle::unconfirmed;
use crate::args::{Common, ConsumerSettings};
use crate::client::{Delivery, Puller, Settler, Subscriber};
use crate::support::exit::Failure;
use crate::support::interrupt::Shutdown;
use crate::support::{connect, values};
use crate::types::{Code, Level, Qos, QosKey, Rejection, Seq, SeqRange};

/// Time limit for detaching. After it, the cluster sees the connection close instead.
pub const DETACH_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the confirmation of settlements may still take after a signal.
const CONFIRM_GRACE: Duration = Duration::from_secs(3);
/// How long each fetch of a continuously pulling consumer waits for events.
const FETCH_WAIT: Duration = Duration::from_secs(20);

/// An attached consumer.
pub enum Source {
    /// Its unsettled events are released when it detaches.
    Push(Subscriber),
    /// Its handled events stay leased when it detaches, to be settled by token.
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

    /// Events that were no longer retained when they were due for delivery.
    pub fn missed(&self) -> Vec<SeqRange> {
        match self {
            Source::Push(subscriber) => subscriber.missed(),
            Source::Pull(_) => Vec::new(),
        }
    }

    /// The sequence up to which a plain subscriber has taken everything, if that is known.
    pub fn position(&self) -> Option<Seq> {
        match self {
            Source::Push(subscriber) => subscriber.position(),
            Source::Pull(_) => None,
        }
    }

    /// Waits until settlements are committed, then detaches and releases all unhandled events.
    pub async fn close(
        self,
        common: &Common,
        unhandled: &[Seq],
        shutdown: &mut Shutdown,
    ) -> Result<(), Failure> {
        let settler = self.settler();
        let flush = tokio::time::timeout(connect::timeout(common)?, settler.flush());
        let flushed = shutdown.allow(CONFIRM_GRACE, flush).await.and_then(Result::ok);
        let detach = async {
            match self {
                Source::Push(subscriber) => subscriber.leave().await,
                // If this fails, the events are redelivered when their leases expire.
                Source::Pull(puller) => drop(puller.leave(unhandled).await),
            }
        };
        let _ = tokio::time::timeout(DETACH_TIMEOUT, detach).await;
        flushed.ok_or_else(unconfirmed)??;
        Ok(())
    }
}

/// The QoS of a durable consumer, from `--qos` and from the shorthand flags.
pub fn consumer_qos(flags: &ConsumerSettings) -> Result<Qos, Failure> {
    let wait = flags.ack_wait.map(|wait| connect::seconds("--ack-wait", wait)).transpose()?;
    let own = [
        (QosKey::ACK_WAIT, wait.map(|wait| wait.as_micros().div_ceil(1000) as u64)),
        (QosKey::MAX_DELIVERIES, flags.max_deliveries.map(u64::from)),
        (QosKey::MAX_IN_FLIGHT, flags.max_in_flight.map(u64::from)),
    ];
    values::qos(Level::Proxy, &values::with_flags(&flags.qos, own))
}
