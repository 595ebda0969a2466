//! The admin client's operations on the event of one subject.

use std::time::{Duration, Instant};

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{Name, Seq};
use crate::wire::admin::{Answer, EventPage, RetainedEvent, SubjectCancelled};

/// Subjects. An event's subject is [`Header::name`](crate::types::Header::name).
impl<N: Net> AdminClient<N> {
    /// Returns the last event of a subject, in a channel with `keep_last`. The read is linearizable.
    pub async fn last_event(
        &self,
        channel: &Name,
        subject: &str,
    ) -> Result<Option<RetainedEvent>, AdminError> {
        self.wait_for_subject(channel, subject, 0, Duration::ZERO).await
    }

    /// Like [`Self::last_event`], but waits for up to `wait` until the last event has a sequence above
    /// `after`; with 0 any event will do. A wait holds up no other request, and lasts through failovers.
    pub async fn wait_for_subject(
        &self,
        channel: &Name,
        subject: &str,
        after: Seq,
        wait: Duration,
    ) -> Result<Option<RetainedEvent>, AdminError> {
        Ok(self.subject_page(channel, subject, after, wait).await?.events.pop())
    }

    /// Like [`Self::wait_for_subject`], as a page, which also has the event's default `source`.
    #[doc(hidden)]
    pub async fn subject_page(
        &self,
        channel: &Name,
        subject: &str,
        after: Seq,
        wait: Duration,
    ) -> Result<EventPage, AdminError> {
        let began = Instant::now();
        let client = if wait.is_zero() { self.clone() } else { self.apart() };
        loop {
            let wait_ms = self.next_wait_ms(wait.saturating_sub(began.elapsed()));
            let answer: Answer<EventPage> = request!(
                client,
                LastOfSubject { channel: channel.clone(), subject: subject.into(), after, wait_ms }
            )?;
            if !answer.value.events.is_empty() || began.elapsed() >= wait {
                return Ok(answer.value);
            }
        }
    }

    /// Cancels the subject's latest event if its start time has not come, and stops keeping it as the
    /// last. The channel must have `on_same_subject` or `keep_last`.
    pub async fn cancel_subject(
        &self,
        channel: &Name,
        subject: &str,
    ) -> Result<Answer<SubjectCancelled>, AdminError> {
        request!(self, CancelSubject { channel: channel.clone(), subject: subject.into() })
    }

    /// Like [`Self::cancel_subject`], and also cancels the subject's events that are due or wait for a
    /// retry. One that is in flight may finish, and is not delivered again.
    pub async fn cancel_pending(
        &self,
        channel: &Name,
        subject: &str,
    ) -> Result<Answer<SubjectCancelled>, AdminError> {
        request!(self, CancelPending { channel: channel.clone(), subject: subject.into() })
    }
}
