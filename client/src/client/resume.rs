//! Resuming a plain subscriber after a known sequence.

use super::client::Attachment;
use super::conversation::Mode;
use super::{Client, SubscribeOptions, Subscriber};
use crate::types::{Name, Rejection, Seq};

impl Client {
    /// Attaches a plain subscriber that continues after the event `seen`, as one does after a lost
    /// connection. Later events that the channel no longer retains are reported as
    /// [missed](Subscriber::missed).
    ///
    /// [`SubscribeOptions::from`] is where the subscriber first began. Events between there and `seen`
    /// that had to wait for a start time are delivered, and may be repeats. `max_consumers` does not
    /// refuse a subscriber that resumes. A durable consumer ignores `seen`.
    ///
    /// # Errors
    /// As [`Client::subscribe`].
    pub async fn resume(
        &self,
        channel: Name,
        options: SubscribeOptions,
        seen: Seq,
    ) -> Result<Subscriber, Rejection> {
        let client_guard = self.client_guard.clone();
        let attachment =
            Attachment::open(client_guard, channel.clone(), options, Mode::Push, Some(seen))
                .await?;
        Ok(Subscriber::of(attachment, channel))
    }
}
