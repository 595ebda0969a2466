//! Consuming by pull: events when asked for.

use std::sync::Arc;
use std::time::Duration;

use super::SubscribeOptions;
use super::client::{Attachment, ClientGuard};
use super::conversation::Mode;
use super::subscriber::Settler;
use crate::types::{Name, Rejection, Seq, limits};
use crate::wire::Delivery;

/// A consumer that asks for events. Verdicts are given as with [`super::Subscriber`]; by token,
/// any other client can give them too. Dropping it ends it, as with a subscriber.
pub struct Puller {
    settler: Settler,
    channel: Name,
    bytes_max: u64,
}

impl Puller {
    pub(super) async fn open(
        alive: Arc<ClientGuard>,
        channel: Name,
        options: SubscribeOptions,
    ) -> Result<Puller, Rejection> {
        let bytes_max = options.credit_bytes.clamp(1, limits::CREDIT_BYTES_MAX);
        let attachment = Attachment::open(alive, channel.clone(), options, Mode::Pull).await?;
        Ok(Puller { settler: Settler { attachment: Arc::new(attachment) }, channel, bytes_max })
    }

    pub fn channel(&self) -> &Name {
        &self.channel
    }

    /// What gives verdicts, for use elsewhere.
    pub fn settler(&self) -> Settler {
        self.settler.clone()
    }

    /// Says goodbye, and gives back `unprocessed` and whatever has arrived but was not fetched: they
    /// go to others at once, and no attempt is counted. All other deliveries stay leased, to be settled
    /// by token. A cluster before protocol version 13 lets the leases of all of them end instead.
    ///
    /// # Errors
    /// As [`Settler::flush`].
    pub async fn leave(self, unprocessed: &[Seq]) -> Result<(), Rejection> {
        let attachment = &self.settler.attachment;
        // After the goodbye no delivery is on its way any more.
        attachment.say_goodbye().await;
        let shared = &attachment.alive.shared;
        shared.lock().conversation.release_pulled(attachment.key, unprocessed);
        shared.wake.notify_one();
        self.settler.flush().await.map(drop)
    }

    /// Fetches up to `max` events, waiting up to `wait` for the first. Fewer, or none, is no
    /// error. If the future is dropped, what it was sent comes with the next call.
    ///
    /// # Errors
    /// The consumer has ended; or `no_leader` if there was no connection during the wait and a
    /// while after it.
    pub async fn fetch(&mut self, max: u32, wait: Duration) -> Result<Vec<Delivery>, Rejection> {
        let attachment = &self.settler.attachment;
        let shared = &attachment.alive.shared;
        {
            let mut state = shared.lock();
            let until = shared.now().saturating_add(wait);
            if let Some(consumer) = state.conversation.consumer(attachment.key)
                && !consumer.has_received()
            {
                consumer.fetch(max, self.bytes_max, until);
            }
        }
        shared.wake.notify_one();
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
        self.settler.attachment.leave();
    }
}

impl std::ops::Deref for Puller {
    type Target = Settler;

    fn deref(&self) -> &Settler {
        &self.settler
    }
}
