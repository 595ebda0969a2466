//! [`Subscriber`], which receives events by push, and [`Settler`], which settles them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::client::{Attachment, ClientGuard};
use super::conversation::{Conversation, Key, Mode, Settlements, Verdict};
use super::{Client, DeliveryToken, SubscribeOptions};
use crate::types::{
    ChannelId, ClusterId, FilterErrors, Lease, Name, ProxyId, Rejection, Seq, SeqRange, Timestamp,
};
use crate::wire::Delivery;

/// A consumer that receives events as they arrive. Created by
/// [`Client::subscribe`](super::Client::subscribe).
///
/// It dereferences to a [`Settler`] for settling the events. Dropping the subscriber detaches it,
/// once no [`LeaseGuard`] is left; verdicts already given are still sent as long as the client is open.
///
/// The client renews the leases of events in its buffer. Once taken, an event must be settled
/// within its lease or covered by [`Settler::keep_leased`]. For an exclusive consumer, buffered
/// events are renewed only while the application takes, settles or guards events, so that a hung
/// holder is replaced.
#[derive(Debug)]
pub struct Subscriber {
    settler: Settler,
    channel: Name,
    /// Deliveries that were taken and then put back unprocessed.
    local: VecDeque<Delivery>,
    local_leases: Option<LeaseGuard>,
}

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

impl Subscriber {
    pub(super) async fn open(
        client_guard: Arc<ClientGuard>,
        channel: Name,
        options: SubscribeOptions,
    ) -> Result<Subscriber, Rejection> {
        let attachment =
            Attachment::open(client_guard, channel.clone(), options, Mode::Push, None).await?;
        Ok(Subscriber::of(attachment, channel))
    }

    pub(super) fn of(attachment: Attachment, channel: Name) -> Subscriber {
        let settler = Settler { attachment: Arc::new(attachment) };
        Subscriber { settler, channel, local: VecDeque::new(), local_leases: None }
    }

    /// The channel that the consumer reads.
    pub fn channel(&self) -> &Name {
        &self.channel
    }

    /// Detaches and waits for the cluster's confirmation. Unsettled events go to other consumers at
    /// once, and no failed attempt is counted. If the connection ends without a detach, as when the
    /// process dies, each unsettled delivery counts as a failed attempt.
    ///
    /// Unconfirmed verdicts are resent until [`SubscribeOptions::deadline`]. Their loss is then logged,
    /// and [`Settler::flush`] reports it. While a [`LeaseGuard`] lives, only the events that the program
    /// has not taken go to others, and the detach follows the last guard.
    pub async fn leave(mut self) {
        self.stop_taking();
        self.settler.attachment.detach_and_wait().await;
        if let Err(error) = self.settler.attachment.finish_settling().await {
            tracing::warn!(channel = %self.channel, %error, "a consumer's last verdicts were lost");
        }
    }

    fn stop_taking(&mut self) {
        self.local_leases = None;
        let attachment = &self.settler.attachment;
        attachment.leave();
        let put_back: Vec<Seq> = self.local.drain(..).map(|delivery| delivery.seq).collect();
        let conversation = &mut attachment.client_guard.shared.lock().conversation;
        if conversation.consumer(attachment.key).is_some_and(|consumer| consumer.is_draining()) {
            conversation.release_pulled(attachment.key, &put_back);
        }
    }

    /// Returns a handle for settling this consumer's events from another task.
    pub fn settler(&self) -> Settler {
        self.settler.clone()
    }

    /// Says that the program will take only `events` more, so that no further ones are taken away from
    /// other consumers. Credit that was granted stays: subscribe with no more than that.
    pub fn stop_after(&self, events: u64) {
        let attachment = &self.settler.attachment;
        let mut state = attachment.client_guard.shared.lock();
        state.conversation.consumer(attachment.key).into_iter().for_each(|c| c.stop_after(events));
    }

    /// Counts the events that the program has taken towards `credit_events` until it asks for the next.
    /// With a credit of 1, a worker then holds no event besides the one that it works on.
    pub fn withhold_credit(&self) {
        let attachment = &self.settler.attachment;
        let mut state = attachment.client_guard.shared.lock();
        state.conversation.consumer(attachment.key).into_iter().for_each(|c| c.withhold_credit());
    }

    /// Whether this subscriber has received a [suspect](super::Puller::is_suspect), which may still be in
    /// its buffer. If that kills the program, all buffered events fail with it.
    pub fn has_received_suspect(&self) -> bool {
        let attachment = &self.settler.attachment;
        let mut state = attachment.client_guard.shared.lock();
        state.conversation.consumer(attachment.key).is_some_and(|c| c.suspect.is_some())
    }

    /// For bridges: replaces [`SubscribeOptions::credit_bytes`].
    #[doc(hidden)]
    pub fn set_credit_bytes(&self, bytes: u64) {
        let attachment = &self.settler.attachment;
        let shared = &attachment.client_guard.shared;
        if let Some(consumer) = shared.lock().conversation.consumer(attachment.key) {
            consumer.set_credit_bytes(bytes);
        }
        shared.wake.notify_one();
    }

    /// Waits for the next event. Cancel-safe.
    ///
    /// # Errors
    /// The consumer has ended, for example because its channel or proxy was deleted or the client
    /// was closed.
    pub async fn next(&mut self) -> Result<Delivery, Rejection> {
        loop {
            if let Some(delivery) = self.local.pop_front() {
                self.guard_local();
                return Ok(delivery);
            }
            // Take only one, so that the client keeps renewing the leases of the rest.
            self.local = self.take(1).await?;
        }
    }

    /// Waits for an event, then returns all that are buffered. Cancel-safe. The client stops
    /// renewing their leases, so use this only for quick work.
    ///
    /// # Errors
    /// As [`Subscriber::next`].
    pub async fn next_batch(&mut self) -> Result<Vec<Delivery>, Rejection> {
        if self.local.is_empty() {
            return self.take(usize::MAX).await.map(Vec::from);
        }
        self.local_leases = None;
        Ok(Vec::from(std::mem::take(&mut self.local)))
    }

    /// Waits for an event, then returns up to `max`. Cancel-safe.
    ///
    /// # Errors
    /// As [`Subscriber::next`].
    pub async fn next_sequence(&mut self, max: usize) -> Result<Vec<Delivery>, Rejection> {
        if self.local.is_empty() {
            self.local = self.take(max.max(1)).await?;
        }
        let taken = self.local.drain(..max.clamp(1, self.local.len())).collect();
        self.guard_local();
        Ok(taken)
    }

    /// Updates the lease guard after the deliveries that were put back have changed.
    fn guard_local(&mut self) {
        let seqs: Vec<Seq> = self.local.iter().map(|delivery| delivery.seq).collect();
        self.local_leases = (!seqs.is_empty()).then(|| self.settler.keep_leased(&seqs));
    }

    async fn take(&self, max: usize) -> Result<VecDeque<Delivery>, Rejection> {
        let attachment = &self.settler.attachment;
        let taken = attachment.wait(|consumer| {
            if consumer.release_credit() {
                attachment.client_guard.shared.wake.notify_one();
            }
            if consumer.has_received() {
                return Some(Ok((consumer.take(max), consumer.has_word())));
            }
            consumer.failed().map(|rejection| Err(rejection.clone()))
        });
        let (taken, has_word) = taken.await?;
        if has_word {
            attachment.client_guard.shared.wake.notify_one();
        }
        Ok(taken)
    }

    /// The sequences that this plain subscriber has missed since the last call, because the
    /// channel no longer retained them.
    pub fn missed(&self) -> Vec<SeqRange> {
        let attachment = &self.settler.attachment;
        let mut state = attachment.client_guard.shared.lock();
        let consumer = state.conversation.consumer(attachment.key);
        consumer.map(|consumer| consumer.take_gaps()).unwrap_or_default()
    }

    /// Waits for an event or a gap, then returns all buffered events and what [`Subscriber::missed`]
    /// would. Either may be empty. Cancel-safe.
    ///
    /// # Errors
    /// As [`Subscriber::next`].
    pub async fn next_with_gaps(&mut self) -> Result<(Vec<Delivery>, Vec<SeqRange>), Rejection> {
        let (attachment, has_local) = (&self.settler.attachment, !self.local.is_empty());
        let taken = attachment.wait(|consumer| {
            if has_local || consumer.has_untaken() {
                let (events, gaps) = (consumer.take(usize::MAX), consumer.take_gaps());
                return Some(Ok((events, gaps, consumer.has_word())));
            }
            consumer.failed().map(|rejection| Err(rejection.clone()))
        });
        let (events, gaps, has_word) = taken.await?;
        if has_word {
            attachment.client_guard.shared.wake.notify_one();
        }
        self.local_leases = None;
        Ok((self.local.drain(..).chain(events).collect(), gaps))
    }

    /// The sequence after which this plain subscriber can [resume](super::Client::resume). It moves
    /// past events that the subscription excludes. `None` while events or gaps wait to be taken, and
    /// before the position is known.
    pub fn position(&self) -> Option<Seq> {
        let attachment = &self.settler.attachment;
        let mut state = attachment.client_guard.shared.lock();
        state
            .conversation
            .consumer(attachment.key)?
            .taken_through()
            .filter(|_| self.local.is_empty())
    }

    /// The id of a plain subscriber's channel. `None` for a durable consumer.
    pub fn channel_id(&self) -> Option<ChannelId> {
        let attachment = &self.settler.attachment;
        attachment.client_guard.shared.lock().conversation.consumer(attachment.key)?.channel_id()
    }

    /// See [`Settler::ack`].
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn ack(&self, seqs: &[Seq]) -> Result<(), Rejection> {
        self.settler.ack(seqs).await
    }

    /// Calls `work` with batches of up to `max` events, and acknowledges each batch for which it
    /// returns true. Stops when it returns false, and puts that batch back for the next call.
    ///
    /// # Errors
    /// As [`Subscriber::next`].
    pub async fn for_each_batch(
        &mut self,
        max: usize,
        mut work: impl FnMut(&[Delivery]) -> bool,
    ) -> Result<(), Rejection> {
        loop {
            let batch = self.next_sequence(max).await?;
            if !work(&batch) {
                batch.into_iter().rev().for_each(|delivery| self.local.push_front(delivery));
                self.guard_local();
                return Ok(());
            }
            let seqs: Vec<Seq> = batch.iter().map(|delivery| delivery.seq).collect();
            self.settler.ack(&seqs).await?;
        }
    }

    /// Calls `work` with each event, and acknowledges the event if it returns true. Stops when it
    /// returns false, and puts that event back for the next call.
    ///
    /// # Errors
    /// As [`Subscriber::next`].
    pub async fn for_each(
        &mut self,
        mut work: impl FnMut(&Delivery) -> bool,
    ) -> Result<(), Rejection> {
        loop {
            let delivery = self.next().await?;
            if !work(&delivery) {
                self.local.push_front(delivery);
                self.guard_local();
                return Ok(());
            }
            self.settler.ack(&[delivery.seq]).await?;
        }
    }
}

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
    /// cluster confirms them. Waits while [`SubscribeOptions::unconfirmed_max`] verdicts are
    /// unconfirmed. Does nothing for a plain subscriber.
    ///
    /// # Errors
    /// The consumer has ended.
    pub async fn settle(&self, seqs: &[Seq], verdict: Verdict) -> Result<(), Rejection> {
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

    /// Reports a failed attempt, so that the events are redelivered after `delay`.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn nack(&self, seqs: &[Seq], delay: Duration) -> Result<(), Rejection> {
        self.settle(seqs, Verdict::Nack { delay_ms: delay.as_millis() as u64 }).await
    }

    /// Like [`Settler::nack`] for one event, with the reason for `aqueduct jobs` and the dead letter. It
    /// is cut at 512 bytes, and a cluster before protocol version 15 does not get it.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn fail(&self, seq: Seq, delay: Duration, reason: &str) -> Result<(), Rejection> {
        let verdict = Verdict::Nack { delay_ms: delay.as_millis().try_into().unwrap_or(u64::MAX) };
        let fail = |conversation: &mut Conversation, key| {
            conversation.settle(key, &[seq], verdict.clone());
            conversation.add_reason(key, seq, reason);
        };
        self.queue(fail).await
    }

    /// Like [`Settler::fail`], with the proxy's `redelivery_delay` and `redelivery_delay_max`. If it has
    /// neither, the delay doubles from a second to a minute.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn back_off(&self, delivery: &Delivery, reason: &str) -> Result<(), Rejection> {
        let fail = |conversation: &mut Conversation, key| {
            conversation.back_off(key, delivery.seq, delivery.delivery);
            conversation.add_reason(key, delivery.seq, reason);
        };
        self.queue(fail).await
    }

    /// Has the event come again after `delay`, of at most seven days, and counts no failed attempt. A
    /// leader before protocol version 16 counts one, and waits at most an hour.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn snooze(&self, seq: Seq, delay: Duration) -> Result<(), Rejection> {
        self.queue(|conversation, key| conversation.snooze(key, seq, delay)).await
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

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.stop_taking();
    }
}

impl std::ops::Deref for Subscriber {
    type Target = Settler;

    fn deref(&self) -> &Settler {
        &self.settler
    }
}
