//! The client that publishes the queued datagrams. It reconnects and resends like any other, so a
//! failover neither loses nor repeats an event.

use std::time::Duration;

use tokio::sync::mpsc;

use super::queue::Queue;
use super::{Counts, DropReason};
use crate::adapters::interface::LocalDialer;
use crate::client::{PublishError, PublishOptions, Publisher, Receipt};
use crate::support::env::Watch;
use crate::types::{Code, Name, Rejection};

/// Pause before another lane is opened.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// In place of a deadline: datagrams wait for the cluster as long as the queue has room for later ones.
const FOREVER: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Where datagrams are published, and by whom.
pub struct Supplier {
    pub dialer: LocalDialer,
    /// A reload may change it. Without one, root publishes.
    pub token: Option<Watch<String>>,
    pub channel: Name,
}

impl Supplier {
    /// Publishes the events of `queue` until it is closed and all have their outcome.
    pub(super) async fn publish(&self, queue: &Queue, counts: &Counts) {
        while queue.front().await.is_some() {
            // Later ones get an attempt of their own: the channel may have been created meanwhile.
            let queued_before = queue.count();
            let used = self.token.as_ref().map(Watch::peek).unwrap_or_default();
            let replaced = async {
                let Some(mut token) = self.token.clone() else {
                    return std::future::pending().await;
                };
                token.wait_for(|now| *now != used).await;
            };
            match self.open(&used).await {
                Ok(lane) => {
                    if feed(&lane, queue, counts, replaced).await.is_ok() {
                        continue;
                    }
                }
                Err(rejection) if rejection.code.retryable() => {}
                Err(rejection) => (0..queued_before).for_each(|_| {
                    queue.pop();
                    counts.drop_one(DropReason::Refused, &rejection);
                }),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn open(&self, token: &str) -> Result<Publisher, Rejection> {
        let options = PublishOptions { deadline: FOREVER, ..PublishOptions::default() };
        self.dialer.connect(token).await?.publisher(self.channel.clone(), options).await
    }
}

/// Publishes on one lane until the queue ends, the token is `replaced` or the lane fails. Returns
/// when all outcomes are counted.
async fn feed(
    lane: &Publisher,
    queue: &Queue,
    counts: &Counts,
    replaced: impl Future,
) -> Result<(), PublishError> {
    // The lane limits the unanswered events, and so these receipts.
    let (sent, mut receipts) = mpsc::unbounded_channel::<Receipt>();
    let send = async move {
        let mut replaced = std::pin::pin!(replaced);
        loop {
            let event = tokio::select! { biased;
                _ = &mut replaced => None,
                event = queue.front() => event,
            };
            let Some(event) = event else { return Ok(()) };
            match lane.send(event).await {
                Ok(receipt) => drop(sent.send(receipt)),
                Err(error) if drop_reason(&error) == DropReason::TooLarge => {
                    counts.drop_one(DropReason::TooLarge, error.rejection());
                }
                // The event stays queued for the next lane.
                Err(error) => return Err(error),
            }
            queue.pop();
        }
    };
    let count = async {
        while let Some(receipt) = receipts.recv().await {
            match receipt.await {
                Ok(_) => counts.add_published(),
                Err(error) => counts.drop_one(drop_reason(&error), error.rejection()),
            }
        }
    };
    tokio::join!(send, count).0
}

fn drop_reason(error: &PublishError) -> DropReason {
    match error {
        PublishError::Refused(why) if why.code == Code::EventTooLarge => DropReason::TooLarge,
        PublishError::Refused(why) if why.code == Code::ShuttingDown => DropReason::OutOfService,
        PublishError::Refused(_) => DropReason::Refused,
        PublishError::Unknown(_) => DropReason::Unanswered,
    }
}
