//! Consuming by push: events as they come, verdicts back.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::client::{Attachment, ClientGuard};
use super::conversation::{Mode, Settlements, Verdict};
use super::{DeliveryToken, SubscribeOptions};
use crate::types::{Lease, Name, ProxyId, Rejection, Seq, SeqRange, Timestamp};
use crate::wire::Delivery;

/// A consumer that is sent events. Dropping it ends it; verdicts given are still confirmed as long
/// as the client lives.
///
/// The leases of events that wait in the client are renewed. An event that was taken must be settled
/// within its lease, or be covered by [`Settler::keep_leased`]. Of an exclusive consumer, waiting
/// events are renewed only while its user takes, settles or guards events: one that hangs is replaced.
pub struct Subscriber {
    settler: Settler,
    channel: Name,
    /// Taken from the client, and put back unprocessed.
    local: VecDeque<Delivery>,
    local_leases: Option<LeaseGuard>,
}

/// Renews the leases of some deliveries until it is dropped. Made by [`Settler::keep_leased`].
#[must_use = "the leases are renewed only while the guard lives"]
pub struct LeaseGuard {
    attachment: Arc<Attachment>,
    number: Option<u64>,
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        let mut state = self.attachment.alive.shared.lock();
        let consumer = state.conversation.consumer(self.attachment.key);
        if let Some((consumer, number)) = consumer.zip(self.number) {
            consumer.unguard(number);
        }
    }
}

/// Gives verdicts on the deliveries of a durable consumer. Cheap to clone.
#[derive(Clone)]
pub struct Settler {
    pub(super) attachment: Arc<Attachment>,
}

/// Events settled before the limit of unconfirmed ones is looked at again.
const SETTLE_AT_ONCE: usize = 1024;

impl Subscriber {
    pub(super) async fn open(
        alive: Arc<ClientGuard>,
        channel: Name,
        options: SubscribeOptions,
    ) -> Result<Subscriber, Rejection> {
        let attachment = Attachment::open(alive, channel.clone(), options, Mode::Push).await?;
        let settler = Settler { attachment: Arc::new(attachment) };
        Ok(Subscriber { settler, channel, local: VecDeque::new(), local_leases: None })
    }

    pub fn channel(&self) -> &Name {
        &self.channel
    }

    /// Says goodbye and waits until the cluster has heard it: what was not settled goes to others at
    /// once, and that it was here counts as no failure. Dropped without it, as when the process dies,
    /// a consumer may be one whose events made it fail.
    pub async fn leave(self) {
        self.settler.attachment.say_goodbye().await;
    }

    /// What gives verdicts, for use elsewhere.
    pub fn settler(&self) -> Settler {
        self.settler.clone()
    }

    /// The next event; waits for it. Cancel-safe.
    ///
    /// # Errors
    /// The consumer has ended: its channel or proxy is gone, or the client was closed.
    pub async fn next(&mut self) -> Result<Delivery, Rejection> {
        loop {
            if let Some(delivery) = self.local.pop_front() {
                self.guard_local();
                return Ok(delivery);
            }
            // What the client keeps meanwhile has its leases renewed.
            self.local = self.take(1).await?;
        }
    }

    /// All events that have arrived, at least one; waits for it. Cancel-safe. For quick work: the leases of
    /// all of them run from now on.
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

    /// The next events, at most `max` and at least one; waits for it. Cancel-safe.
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

    /// Keeps the leases of what was put back, after that has changed.
    fn guard_local(&mut self) {
        let seqs: Vec<Seq> = self.local.iter().map(|delivery| delivery.seq).collect();
        self.local_leases = (!seqs.is_empty()).then(|| self.settler.keep_leased(&seqs));
    }

    async fn take(&self, max: usize) -> Result<VecDeque<Delivery>, Rejection> {
        let attachment = &self.settler.attachment;
        let taken = attachment.wait(|consumer| {
            if consumer.has_received() {
                return Some(Ok((consumer.take(max), consumer.has_word())));
            }
            consumer.failed().map(|rejection| Err(rejection.clone()))
        });
        let (taken, has_word) = taken.await?;
        if has_word {
            attachment.alive.shared.wake.notify_one();
        }
        Ok(taken)
    }

    /// Sequences that this ephemeral consumer missed since the last call, because they were not
    /// retained any more when it came back.
    pub fn missed(&self) -> Vec<SeqRange> {
        let attachment = &self.settler.attachment;
        let mut state = attachment.alive.shared.lock();
        let consumer = state.conversation.consumer(attachment.key);
        consumer.map(|consumer| consumer.take_gaps()).unwrap_or_default()
    }

    /// See [`Settler::ack`].
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn ack(&self, seqs: &[Seq]) -> Result<(), Rejection> {
        self.settler.ack(seqs).await
    }

    /// Processes events with `work` in batches of at most `max`, and acknowledges each batch that it
    /// has done, until it says no.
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

    /// Processes events one by one with `work`, and acknowledges what it has done, until it says
    /// no: a shorthand for the common loop.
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
    /// The durable proxy that is settled for; `None` for an ephemeral consumer.
    pub fn proxy(&self) -> Option<ProxyId> {
        let mut state = self.attachment.alive.shared.lock();
        state.conversation.consumer(self.attachment.key).and_then(|consumer| consumer.proxy())
    }

    /// The name of the proxy, if this consumer has it for itself. It expires when its client has gone for a
    /// while; whoever knows that nothing is left to say of its events may delete it.
    pub fn own_proxy(&self) -> Option<Name> {
        let state = self.attachment.alive.shared.lock();
        state.conversation.own_proxy(self.attachment.key).cloned()
    }

    /// Whether events come from the leader's memory alone: what a leader had is lost with it.
    pub fn is_best_effort(&self) -> bool {
        let mut state = self.attachment.alive.shared.lock();
        let consumer = state.conversation.consumer(self.attachment.key);
        consumer.is_some_and(|consumer| consumer.best_effort())
    }

    /// Of a bridge: bytes of events that it did not want, as far as the server has told.
    pub fn spared_bytes(&self) -> u64 {
        let mut state = self.attachment.alive.shared.lock();
        let consumer = state.conversation.consumer(self.attachment.key);
        consumer.map_or(0, |consumer| consumer.spared_bytes())
    }

    /// What the clock that events are accepted by says now. 0: the server has not told.
    pub fn server_time(&self) -> Timestamp {
        let shared = &self.attachment.alive.shared;
        let mut state = shared.lock();
        let consumer = state.conversation.consumer(self.attachment.key);
        consumer.map_or(Timestamp(0), |consumer| consumer.server_time(shared.now()))
    }

    /// The token of a delivery of this consumer; `None` for an ephemeral one.
    pub fn token(&self, delivery: &Delivery) -> Option<DeliveryToken> {
        let Delivery { seq, tenure, delivery, fencing, .. } = *delivery;
        let lease = Some(Lease { tenure, delivery });
        self.proxy().map(|proxy| DeliveryToken { proxy, seq, lease, fencing })
    }

    /// Gives a verdict on deliveries. Returns when it is queued: verdicts travel together, and are
    /// sent again until they are confirmed. Waits while too many are unconfirmed. An ephemeral
    /// consumer has nothing to settle, and nothing happens.
    ///
    /// # Errors
    /// The consumer has ended.
    pub async fn settle(&self, seqs: &[Seq], verdict: Verdict) -> Result<(), Rejection> {
        for chunk in seqs.chunks(SETTLE_AT_ONCE) {
            self.settle_some(chunk, &verdict).await?;
        }
        Ok(())
    }

    async fn settle_some(&self, seqs: &[Seq], verdict: &Verdict) -> Result<(), Rejection> {
        let attachment = &self.attachment;
        let (shared, key) = (&attachment.alive.shared, attachment.key);
        let queued = shared.wait(&attachment.news, |state| {
            let consumer = state.conversation.consumer(key)?;
            if let Some(rejection) = consumer.failed() {
                return Some(Err(rejection.clone()));
            }
            if !consumer.has_room() {
                return None;
            }
            state.conversation.settle(key, seqs, verdict.clone());
            Some(Ok(()))
        });
        let queued = queued.await;
        shared.wake.notify_one();
        queued
    }

    /// These were processed: never again.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn ack(&self, seqs: &[Seq]) -> Result<(), Rejection> {
        self.settle(seqs, Verdict::Ack).await
    }

    /// These were not processed: again, after a delay.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn nack(&self, seqs: &[Seq], delay: Duration) -> Result<(), Rejection> {
        self.settle(seqs, Verdict::Nack { delay_ms: delay.as_millis() as u64 }).await
    }

    /// These can never be processed: to the dead-letter channel, with the reason.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn terminate(&self, seqs: &[Seq], reason: &str) -> Result<(), Rejection> {
        self.settle(seqs, Verdict::Terminate { reason: reason.into() }).await
    }

    /// These are still being processed: their leases begin again.
    ///
    /// # Errors
    /// As [`Settler::settle`].
    pub async fn touch(&self, seqs: &[Seq]) -> Result<(), Rejection> {
        self.settle(seqs, Verdict::Touch).await
    }

    /// Renews the leases of these deliveries in the background while the guard lives: for work that may
    /// take longer than `ack_wait`. The client's task must be able to run meanwhile.
    pub fn keep_leased(&self, seqs: &[Seq]) -> LeaseGuard {
        let attachment = self.attachment.clone();
        let shared = &self.attachment.alive.shared;
        let mut state = shared.lock();
        let number = state.conversation.consumer(attachment.key).map(|c| c.guard(seqs.to_vec()));
        drop(state);
        shared.wake.notify_one();
        LeaseGuard { attachment, number }
    }

    /// What settling came to so far.
    pub fn settlements(&self) -> Settlements {
        let mut state = self.attachment.alive.shared.lock();
        let consumer = state.conversation.consumer(self.attachment.key);
        consumer.map(|consumer| consumer.settling.totals().clone()).unwrap_or_default()
    }

    /// Waits until more verdicts are confirmed than `known`; returns how many are. For counting
    /// confirmed acknowledgements.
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

    /// Waits until every verdict given is confirmed.
    ///
    /// # Errors
    /// The last refusal, if any verdict was ever refused for good; or the consumer has ended with
    /// verdicts unconfirmed.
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
        self.settler.attachment.leave();
    }
}

impl std::ops::Deref for Subscriber {
    type Target = Settler;

    fn deref(&self) -> &Settler {
        &self.settler
    }
}
