//! [`PullSupplier`]: publishing events when the cluster polls for them.

use std::future::Future;
use std::pin::pin;

use super::conversation::PollToAnswer;
use super::{AckRange, PublishError, Publisher};
use crate::types::{EventBytes, Rejection};

/// The source of a [`PullSupplier`]'s events.
///
/// The supplier resends each event that it took, across reconnections, until the cluster answers.
/// The cluster accepts it at most once.
pub trait Source: Send {
    /// Returns up to `most` events; any extra events are published too. An empty vector means that
    /// there are none now, and `None` that the source is exhausted. Calls never overlap.
    fn take(&mut self, most: usize) -> impl Future<Output = Option<Vec<EventBytes>>> + Send;

    /// Reports the outcomes of events taken earlier, in order. A source that stores its events can
    /// delete them here.
    fn answered(&mut self, answers: &[AckRange]) {
        let _ = answers;
    }
}

/// A closure that returns a future is a source.
impl<F, T> Source for F
where
    F: FnMut(usize) -> T + Send,
    T: Future<Output = Option<Vec<EventBytes>>> + Send,
{
    fn take(&mut self, most: usize) -> impl Future<Output = Option<Vec<EventBytes>>> + Send {
        self(most)
    }
}

/// A supplier that the cluster polls for events. Created by
/// [`Client::pull_supplier`](super::Client::pull_supplier).
///
/// The cluster polls every `poll_interval`, and again at once after a full batch. It does not poll
/// while the channel is full, or while the lane or its admin is suspended.
#[derive(Debug)]
pub struct PullSupplier {
    publisher: Publisher,
}

impl PullSupplier {
    pub(super) fn new(publisher: Publisher) -> PullSupplier {
        PullSupplier { publisher }
    }

    /// The publisher of the polled lane.
    pub fn publisher(&self) -> &Publisher {
        &self.publisher
    }

    /// Answers polls from `source` until it is exhausted and all its events have an outcome.
    ///
    /// # Errors
    /// The lane was removed or taken over, the client was closed, or the source returned an event
    /// that is too large. In each case the source first learns the outcomes of the queued events.
    /// The cluster's refusal of a single event is reported only to [`Source::answered`].
    pub async fn serve(&self, mut source: impl Source) -> Result<(), PublishError> {
        let (mut given, mut answered) = (0, 0);
        // Earlier events belong to another caller, which may already have read their outcomes.
        let first = self.publisher.next_sequence();
        let mut ended = false;
        let mut outcome = Ok(());
        while !ended || answered < given {
            tokio::select! { biased;
                answers = self.publisher.acks() => answered += self.report_outcomes(&mut source, answers, first)?,
                poll = self.publisher.poll(), if !ended => {
                    let poll = poll.map_err(PublishError::Refused)?;
                    let taken = source.take(poll.most as usize).await;
                    ended = taken.is_none();
                    let events = taken.unwrap_or_default();
                    let before = self.publisher.next_sequence();
                    // Keep reading outcomes, because queueing may wait for that.
                    let mut giving = pin!(self.publisher.publish_many(events));
                    loop {
                        tokio::select! { biased;
                            result = &mut giving => {
                                outcome = result.map(drop);
                                break;
                            }
                            answers = self.publisher.acks() => {
                                answered += self.report_outcomes(&mut source, answers, first)?;
                            }
                        }
                    }
                    let count = self.publisher.next_sequence().saturating_sub(before);
                    given += count;
                    ended |= outcome.is_err();
                    self.publisher.answer_poll(poll, count as u32);
                }
            }
        }
        outcome
    }

    /// Reports the outcomes from lane sequence `first` on to the source, and returns their number.
    fn report_outcomes(
        &self,
        source: &mut impl Source,
        answers: Option<Vec<AckRange>>,
        first: u64,
    ) -> Result<u64, PublishError> {
        let answers = answers.ok_or_else(|| PublishError::Refused(self.why()))?;
        let own = |range: AckRange| {
            let before = first.saturating_sub(range.first_sequence).min(range.count.into()) as u32;
            (before < range.count).then(|| range.part(before, range.count - before))
        };
        let answers: Vec<AckRange> = answers.into_iter().filter_map(own).collect();
        source.answered(&answers);
        Ok(answers.iter().map(|range| u64::from(range.count)).sum())
    }

    fn why(&self) -> Rejection {
        self.publisher.failure()
    }
}

impl Publisher {
    /// Waits for the cluster's next poll.
    async fn poll(&self) -> Result<PollToAnswer, Rejection> {
        self.wait_on_lane(|lane| {
            let failed = lane.failed().cloned().map(Err);
            failed.or_else(|| lane.poll_to_answer().map(Ok))
        })
        .await
    }

    fn answer_poll(&self, poll: PollToAnswer, count: u32) {
        self.on_lane(|lane| lane.answer_poll(poll, count));
    }
}
