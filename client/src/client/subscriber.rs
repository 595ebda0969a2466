//! [`Subscriber`], which receives events by push.

use std::collections::VecDeque;
use std::sync::Arc;

use super::SubscribeOptions;
use super::client::{Attachment, ClientGuard};
use super::conversation::Mode;
use super::settler::{LeaseGuard, Settler};
use crate::types::{ChannelId, Name, Rejection, Seq, SeqRange};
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
