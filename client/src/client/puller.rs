//! [`Puller`]: consuming events on request.

use std::sync::Arc;
use std::time::Duration;

use super::client::{Attachment, ClientGuard};
use super::conversation::Mode;
use super::settler::Settler;
use super::{LeaseTerms, SubscribeOptions};
use crate::types::{Lease, Name, Rejection, Seq, limits};
use crate::wire::{Delivery, LeaseRule};

/// A consumer that fetches events on request. Created by [`Client::puller`](super::Client::puller).
///
/// It dereferences to a [`Settler`] for settling the events. Any other client can settle them by
/// [token](Settler::token). Dropping the puller detaches it, once no
/// [`LeaseGuard`](super::LeaseGuard) is left.
#[derive(Debug)]
pub struct Puller {
    settler: Settler,
    channel: Name,
    bytes_max: u64,
}

impl Puller {
    pub(super) async fn open(
        client_guard: Arc<ClientGuard>,
        channel: Name,
        options: SubscribeOptions,
    ) -> Result<Puller, Rejection> {
        let bytes_max = options.credit_bytes.clamp(1, limits::CREDIT_BYTES_MAX);
        let attachment =
            Attachment::open(client_guard, channel.clone(), options, Mode::Pull, None).await?;
        Ok(Puller { settler: Settler { attachment: Arc::new(attachment) }, channel, bytes_max })
    }

    /// The channel that the consumer reads.
    pub fn channel(&self) -> &Name {
        &self.channel
    }

    /// Returns a handle for settling this consumer's events from another task.
    pub fn settler(&self) -> Settler {
        self.settler.clone()
    }

    /// Whether a delivery of the latest fetch is a *suspect*: its earlier attempts ended without a
    /// verdict, so it may have killed its worker. It comes alone, and should run beside no other job.
    pub fn is_suspect(&self, delivery: &Delivery) -> bool {
        let attachment = &self.settler.attachment;
        let lease = Lease { tenure: delivery.tenure, delivery: delivery.delivery };
        let latest = || {
            let mut state = attachment.client_guard.shared.lock();
            state.conversation.consumer(attachment.key)?.suspect
        };
        lease.delivery > 1
            && latest().is_some_and(|suspect| suspect.seq == delivery.seq && suspect.lease == lease)
    }

    /// Detaches, and releases `unprocessed` and any events that arrived but were not fetched. They
    /// go to other consumers at once, and no failed attempt is counted. Other deliveries stay
    /// leased and can be settled by token.
    ///
    /// # Errors
    /// As [`Settler::flush`], and `no_leader` if verdicts are still unconfirmed at
    /// [`SubscribeOptions::deadline`].
    pub async fn leave(self, unprocessed: &[Seq]) -> Result<(), Rejection> {
        self.finish(unprocessed).await?;
        self.settler.flush().await.map(drop)
    }

    /// Like [`Puller::leave`], but fails only for verdicts that are lost now.
    pub(super) async fn finish(&self, unprocessed: &[Seq]) -> Result<(), Rejection> {
        let attachment = &self.settler.attachment;
        // Once the server confirms, no delivery is in transit.
        attachment.detach_and_wait().await;
        let shared = &attachment.client_guard.shared;
        shared.lock().conversation.release_pulled(attachment.key, unprocessed);
        attachment.finish_settling().await
    }

    /// Stops deliveries, so that [`Puller::await_last_pull`] can follow.
    pub(super) fn begin_to_leave(&self) {
        self.need_confirmed_detach(true);
        self.settler.attachment.leave();
    }

    /// Waits until a leader knows that no pull is open, and has freed the events of one whose answer was lost.
    pub(super) async fn await_last_pull(&self, patience: Duration) {
        let attachment = &self.settler.attachment;
        let detached = async {
            loop {
                attachment.detach_and_wait().await;
                if !attachment.wait(|consumer| Some(consumer.is_absent())).await {
                    return;
                }
                attachment.wait(|consumer| (!consumer.is_absent()).then_some(())).await;
            }
        };
        let _may_be_late = tokio::time::timeout(patience, detached).await;
        self.need_confirmed_detach(false);
    }

    fn need_confirmed_detach(&self, is_needed: bool) {
        let attachment = &self.settler.attachment;
        if let Some(consumer) =
            attachment.client_guard.shared.lock().conversation.consumer(attachment.key)
        {
            consumer.needs_confirmed_detach = is_needed;
        }
    }

    /// Sets these fields for the fetches that follow: see [`PullNamed`](crate::wire::PullNamed).
    /// Settle the events of a fetch with an id by token.
    #[doc(hidden)]
    pub fn name_pulls(&mut self, id: Option<u64>, worker: Option<String>, rule: LeaseRule) {
        let attachment = &self.settler.attachment;
        let mut state = attachment.client_guard.shared.lock();
        if let Some(consumer) = state.conversation.consumer(attachment.key) {
            consumer.name_pulls(id, worker);
            consumer.pull_rule = rule;
        }
    }

    /// Fetches up to `max` events, waiting up to `wait` for the first. The result may be empty. If
    /// the future is dropped, the next call returns the events that were sent for it.
    ///
    /// # Errors
    /// The consumer has ended, or `no_leader` if no server answered within `wait` plus
    /// [`SubscribeOptions::deadline`].
    pub async fn fetch(&mut self, max: u32, wait: Duration) -> Result<Vec<Delivery>, Rejection> {
        self.fetch_with(max, wait, LeaseTerms::default()).await
    }

    /// Like [`Puller::fetch`], with terms for the leases of the events. Events that were sent for a
    /// dropped call have the terms of that call.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use aqueduct_client::client::{LeaseTerms, Puller};
    /// # async fn work(mut puller: Puller) -> Result<(), aqueduct_client::types::Rejection> {
    /// let terms = LeaseTerms::default().length(Duration::from_secs(1800)).commit(true);
    /// let jobs = puller.fetch_with(1, Duration::from_secs(20), terms).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Puller::fetch`], and `bad_request` for a lease that is too long.
    pub async fn fetch_with(
        &mut self,
        max: u32,
        wait: Duration,
        terms: LeaseTerms,
    ) -> Result<Vec<Delivery>, Rejection> {
        self.begin_fetch(max, wait, terms.check()?, false);
        self.fetched(max).await
    }

    /// For workers and adapters: like [`Puller::fetch_with`], in one message and one commit with the
    /// verdicts that `give` queues at this client. `give` must be quick, because the client sends
    /// nothing meanwhile.
    #[doc(hidden)]
    pub async fn fetch_after(
        &mut self,
        give: impl FnOnce(),
        max: u32,
        wait: Duration,
        terms: LeaseTerms,
    ) -> Result<Vec<Delivery>, Rejection> {
        {
            let _sending = self.settler.attachment.client_guard.shared.sending.lock();
            give();
            self.begin_fetch(max, wait, terms.check()?, true);
        }
        self.fetched(max).await
    }

    fn begin_fetch(&self, max: u32, wait: Duration, terms: LeaseTerms, joins_verdicts: bool) {
        let attachment = &self.settler.attachment;
        let shared = &attachment.client_guard.shared;
        let mut state = shared.lock();
        let until = shared.now().saturating_add(wait);
        if let Some(consumer) = state.conversation.consumer(attachment.key)
            && !consumer.has_received()
        {
            consumer.joins_verdicts = joins_verdicts;
            consumer.set_terms(terms);
            consumer.fetch(max, self.bytes_max, until);
        }
    }

    async fn fetched(&self, max: u32) -> Result<Vec<Delivery>, Rejection> {
        let attachment = &self.settler.attachment;
        attachment.client_guard.shared.wake.notify_one();
        let fetched = attachment.wait(|consumer| {
            if let Some(rejection) = consumer.failed() {
                return Some(Err(rejection.clone()));
            }
            match consumer.fetched() {
                Some(Err(rejection)) => Some(Err(rejection)),
                Some(Ok(())) => Some(Ok(consumer.take(max as usize))),
                None if consumer.is_fetching() => None,
                None => Some(Ok(consumer.take(max as usize))),
            }
        });
        fetched.await.map(Vec::from)
    }
}

impl Drop for Puller {
    fn drop(&mut self) {
        self.need_confirmed_detach(false);
        self.settler.attachment.leave();
    }
}

impl std::ops::Deref for Puller {
    type Target = Settler;

    fn deref(&self) -> &Settler {
        &self.settler
    }
}
