//! [`Settler`], which settles a consumer's events, and [`LeaseGuard`], which keeps them leased.

use std::sync::Arc;
use std::time::Duration;

use super::client::Attachment;
use super::conversation::{Conversation, Key, Settlements, Verdict};
use super::{Client, DeliveryToken};
use crate::types::{ClusterId, FilterErrors, Lease, Name, ProxyId, Rejection, Seq, Timestamp};
use crate::wire::{Delivery, Nack};

/// Renews the leases of some deliveries until it is dropped. Created by [`Settler::keep_leased`].
#[must_use = "the leases are renewed only while the guard lives"]
#[derive(Debug)]
pub struct LeaseGuard {
    attachment: Arc<Attachment>,
    number: Option<u64>,
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        let mut state = self.attachment.client_guard.shared.lock();
        let consumer = state.conversation.consumer(self.attachment.key);
        if let Some((consumer, number)) = consumer.zip(self.number) {
            consumer.unguard(number);
            if consumer.is_draining() {
                self.attachment.client_guard.shared.wake.notify_one();
            }
        }
    }
}

/// Settles the deliveries of a durable consumer, identified by their [`seq`](Delivery::seq). Cheap
/// to clone.
///
/// The methods queue a [`Verdict`], which is final only when the cluster has committed it.
/// [`Settler::flush`] waits for that.
#[derive(Debug, Clone)]
pub struct Settler {
    pub(super) attachment: Arc<Attachment>,
}

/// Events settled between two checks of the limit on unconfirmed verdicts.
const SETTLE_AT_ONCE: usize = 1024;

impl Settler {
    /// The id of the consumer's durable proxy, or `None` for a plain subscriber. It changes
    /// when the proxy is moved by `aqueduct proxy seek`.
    pub fn proxy(&self) -> Option<ProxyId> {
        let mut state = self.attachment.client_guard.shared.lock();
        state.conversation.consumer(self.attachment.key).and_then(|consumer| consumer.proxy())
    }

    /// The clusters of [`Predecessors`](crate::wire::Predecessors), once one of their events has come.
    #[doc(hidden)]
    pub fn predecessors(&self) -> Vec<(Seq, ClusterId)> {
        let mut state = self.attachment.client_guard.shared.lock();
        let consumer = state.conversation.consumer(self.attachment.key);
        consumer.map(|consumer| consumer.predecessors.clone()).unwrap_or_default()
    }

    /// The generated name of the consumer's private proxy, if it has one. The proxy expires some
    /// time after the client has gone, and can be deleted sooner once nothing is left to settle.
    pub fn own_proxy(&self) -> Option<Name> {
        let state = self.attachment.client_guard.shared.lock();
        state.conversation.own_proxy(self.attachment.key).cloned()
    }

    /// Whether the channel is best-effort, so that its events are lost if the leader fails.
    pub fn is_best_effort(&self) -> bool {
        let mut state = self.attachment.client_guard.shared.lock();
        let consumer = state.conversation.consumer(self.attachment.key);
        consumer.is_some_and(|consumer| consumer.best_effort())
    }

    /// The events on which a plain subscriber's filter has failed, over all its connections. The
    /// cluster reports them with a short delay, and may count some again after a reconnection.
    ///
    /// Always empty for a durable consumer: its proxy keeps the count.
    pub fn filter_errors(&self) -> FilterErrors {
        let mut state = self.attachment.client_guard.shared.lock();
        let consumer = state.conversation.consumer(self.attachment.key);
        consumer.map(|consumer| consumer.filter_errors().clone()).unwrap_or_default()
    }

    /// For bridges: the bytes of events that the subscription kept from being sent, as last
    /// reported.
    pub fn spared_bytes(&self) -> u64 {
        let mut state = self.attachment.client_guard.shared.lock();
        let consumer = state.conversation.consumer(self.attachment.key);
        consumer.map_or(0, |consumer| consumer.spared_bytes())
    }

    /// An estimate of the cluster's current time, comparable with [`Delivery::accepted`]. 0 until
    /// the server has reported its time.
    pub fn server_time(&self) -> Timestamp {
        let shared = &self.attachment.client_guard.shared;
        let mut state = shared.lock();
        let consumer = state.conversation.consumer(self.attachment.key);
        consumer.map_or(Timestamp(0), |consumer| consumer.server_time(shared.now()))
    }

    /// The token with which any client can settle `delivery`, or `None` for a plain subscriber.
    pub fn token(&self, delivery: &Delivery) -> Option<DeliveryToken> {
        let Delivery { seq, tenure, delivery, fencing, .. } = *delivery;
        let lease = Some(Lease { tenure, delivery });
        let mut state = self.attachment.client_guard.shared.lock();
        let proxy = state.conversation.consumer(self.attachment.key)?.proxy_of(seq)?;
        Some(DeliveryToken { proxy, seq, lease, fencing })
    }

    /// Queues a verdict on the deliveries `seqs`. Verdicts are batched, and resent until the
    /// cluster confirms them. Waits while
    /// [`SubscribeOptions::unconfirmed_max`](super::SubscribeOptions::unconfirmed_max) verdicts are
    /// unconfirmed. Does nothing for a plain subscriber.
    ///
    /// # Errors
    /// The consumer has ended, or `bad_request` for a delay of more than seven days.
    pub async fn settle(&self, seqs: &[Seq], verdict: Verdict) -> Result<(), Rejection> {
        verdict.check()?;
        for chunk in seqs.chunks(SETTLE_AT_ONCE) {
            self.queue(|conversation, key| conversation.settle(key, chunk, verdict.clone()))
                .await?;
        }
        Ok(())
    }

    /// Calls `give` once there is room for a verdict.
    async fn queue(&self, give: impl Fn(&mut Conversation, Key)) -> Result<(), Rejection> {
        let attachment = &self.attachment;
        let (shared, key) = (&attachment.client_guard.shared, attachment.key);
        let queued = shared.wait(&attachment.notify, |state| {
            let consumer = state.conversation.consumer(key)?;
            if let Some(rejection) = consumer.failed() {
                return Some(Err(rejection.clone()));
            }
            if !consumer.has_room() {
                return None;
            }
            give(&mut state.conversation, key);
            Some(Ok(()))
        });
        let queued = queued.await;
        shared.wake.notify_one();
        queued
    }

    /// Acknowledges the events as processed, so that they are not delivered again.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn ack(&self, seqs: &[Seq]) -> Result<(), Rejection> {
        self.settle(seqs, Verdict::Ack).await
    }

    /// Reports a failed attempt, so that the events are redelivered after `delay`. With zero, they get the
    /// proxy's pause, which doubles by default.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn nack(&self, seqs: &[Seq], delay: Duration) -> Result<(), Rejection> {
        self.settle(seqs, Verdict::Nack { delay_ms: Nack::checked_ms(delay)? }).await
    }

    /// Like [`Settler::nack`] for one event, with the reason for `aqueduct jobs` and the dead letter. It
    /// is cut at 512 bytes.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn fail(&self, seq: Seq, delay: Duration, reason: &str) -> Result<(), Rejection> {
        let verdict = Verdict::Nack { delay_ms: Nack::checked_ms(delay)? };
        let fail = |conversation: &mut Conversation, key| {
            conversation.settle(key, &[seq], verdict.clone());
            conversation.add_reason(key, seq, reason);
        };
        self.queue(fail).await
    }

    /// Like [`Settler::fail`], with the proxy's `redelivery_delay` and `redelivery_delay_max`. By
    /// default, the delay doubles from a second to an hour.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn back_off(&self, delivery: &Delivery, reason: &str) -> Result<(), Rejection> {
        let fail = |conversation: &mut Conversation, key| {
            conversation.back_off(key, delivery.seq);
            conversation.add_reason(key, delivery.seq, reason);
        };
        self.queue(fail).await
    }

    /// Has the event come again after `delay`, of at most seven days, and counts no failed attempt.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn snooze(&self, seq: Seq, delay: Duration) -> Result<(), Rejection> {
        let delay_ms = Nack::checked_ms(delay)?;
        self.queue(|conversation, key| conversation.snooze(key, seq, delay_ms)).await
    }

    /// Releases an event that lies after `last`, and asks for no more of those. The leader forgets that with
    /// the connection, so call this for each one that comes.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    #[doc(hidden)]
    pub async fn release_beyond(&self, seq: Seq, last: Seq) -> Result<(), Rejection> {
        self.queue(|conversation, key| conversation.release_beyond(key, seq, last)).await
    }

    /// Moves the events to the dead-letter channel, with `reason`.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn terminate(&self, seqs: &[Seq], reason: &str) -> Result<(), Rejection> {
        self.settle(seqs, Verdict::Terminate { reason: reason.into() }).await
    }

    /// Restarts the leases of events that are still being processed.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn touch(&self, seqs: &[Seq]) -> Result<(), Rejection> {
        self.settle(seqs, Verdict::Touch).await
    }

    /// Lets the leases of `deliveries` end after `length` from now, and waits for the commit.
    ///
    /// # Errors
    /// The first error of [`Client::touch_tokens`].
    pub async fn touch_for(
        &self,
        deliveries: &[Delivery],
        length: Duration,
    ) -> Result<(), Rejection> {
        let tokens: Vec<_> =
            deliveries.iter().filter_map(|delivery| self.token(delivery)).collect();
        let client = Client { client_guard: self.attachment.client_guard.clone() };
        client.touch_tokens(&tokens, length).await.into_iter().collect()
    }

    /// Renews the leases of these deliveries in the background until the guard is dropped. Use it
    /// for work that may outlast `ack_wait`. The work must not block the client's task. The leases
    /// outlast the subscriber or puller.
    pub fn keep_leased(&self, seqs: &[Seq]) -> LeaseGuard {
        let attachment = self.attachment.clone();
        let shared = &self.attachment.client_guard.shared;
        let mut state = shared.lock();
        let number = state.conversation.consumer(attachment.key).map(|c| c.guard(seqs.to_vec()));
        drop(state);
        shared.wake.notify_one();
        LeaseGuard { attachment, number }
    }

    /// The current counts of this consumer's verdicts.
    pub fn settlements(&self) -> Settlements {
        let mut state = self.attachment.client_guard.shared.lock();
        let consumer = state.conversation.consumer(self.attachment.key);
        consumer.map(|consumer| consumer.settling.totals().clone()).unwrap_or_default()
    }

    /// Waits until more than `known` verdicts are confirmed, and returns the new count.
    ///
    /// # Errors
    /// The consumer has ended.
    pub async fn confirmed_beyond(&self, known: u64) -> Result<u64, Rejection> {
        let confirmed = self.attachment.wait(|consumer| {
            let confirmed = consumer.settling.totals().confirmed;
            let more = (confirmed > known).then_some(Ok(confirmed));
            more.or_else(|| consumer.failed().map(|rejection| Err(rejection.clone())))
        });
        confirmed.await
    }

    /// Waits until the cluster has confirmed or refused every verdict given.
    ///
    /// # Errors
    /// The latest rejection, if any verdict of this consumer was ever refused permanently. Also
    /// fails if the consumer ends while verdicts are unconfirmed.
    pub async fn flush(&self) -> Result<Settlements, Rejection> {
        let flushed = self.attachment.wait(|consumer| {
            let totals = consumer.settling.totals();
            if consumer.settling.is_idle() {
                return Some(totals.last_refusal.clone().map_or_else(|| Ok(totals.clone()), Err));
            }
            consumer.failed().map(|rejection| Err(rejection.clone()))
        });
        flushed.await
    }
}
