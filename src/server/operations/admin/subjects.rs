//! Admin operations that read, await, list and cancel the events of subjects.

use std::time::Duration;

use super::context::AdminContext;
use super::events::criteria;
use super::qos::find_channel;
use super::rejections::unexpected_reply;
use super::scan::Candidates;
use crate::core::machine::{Cancellation, Channel, Command, Reply, SubjectKey};
use crate::core::waits::Awaited;
use crate::types::{Code, Name, Payload, Rejection, Seq, advice, limits};
use crate::wire::admin::{Answer, EventPage, EventQuery, RetainedEvent, SubjectCancelled};

/// How long a cancellation waits for the leader to skip its events.
const SKIP_WAIT: Duration = Duration::from_secs(1);
/// The most pending events that its answer names.
const PENDING_MAX: usize = 1000;

impl AdminContext {
    /// Returns a page with the subject's last event if that is above `after`, or else an empty page.
    pub(crate) async fn last_of_subject(
        &self,
        name: &Name,
        subject: &str,
        after: Seq,
        wait_ms: u64,
    ) -> Result<Answer<EventPage>, Rejection> {
        let wait = Duration::from_millis(wait_ms.min(limits::SUBJECT_WAIT_MS_MAX));
        self.await_subject(name, subject_key(subject)?, after, wait).await?;
        let last = self.replica().last_of_subject(name, subject).await?;
        let (mut page, origin, applied) = self.replica().read(|machine| {
            find_channel(machine, name)
                .map(|channel| (self.empty_page(channel), self.origin(channel), machine.applied()))
        })?;
        if let Some((seq, payload)) = last.filter(|(seq, _)| *seq > after) {
            let event = origin.delivered(payload.event, seq, None);
            let accepted = self.calendar().date(payload.accepted);
            page.events.push(RetainedEvent::new(seq, Payload { accepted, event, ..payload }));
        }
        Ok(self.answer(Some(applied), page))
    }

    /// Waits until a read would find an event above `after`, or would fail.
    async fn await_subject(
        &self,
        name: &Name,
        subject: SubjectKey,
        after: Seq,
        wait: Duration,
    ) -> Result<(), Rejection> {
        if !wait.is_zero() && self.leadership().tenure.is_some() {
            self.waits().until(name, Awaited::Subject { subject, after }, wait).await?;
        }
        Ok(())
    }

    /// Counts the last values that a channel keeps. Refused unless it has `keep_last`.
    pub(crate) async fn count_last_values(&self, name: &Name) -> Result<u64, Rejection> {
        self.linearize().await?;
        self.replica().read(|machine| {
            machine.channel_with_last_events(name).map(|channel| channel.subject_usage().events)
        })
    }

    /// Returns one page of the last events that `query` selects. It ignores `query.end`, which would hide a
    /// subject that changes between two pages.
    pub(crate) async fn subjects(
        &self,
        name: &Name,
        query: &EventQuery,
    ) -> Result<EventPage, Rejection> {
        if query.proxy.is_some() {
            return Err(Rejection::new(Code::BadRequest, "subjects cannot be listed by proxy")
                .hint(concat!(advice!(events_pending), " lists a proxy's pending events")));
        }
        let criteria = criteria(query)?;
        let (page, candidates) = self.replica().read(|machine| {
            let channel = machine.channel_with_last_events(name)?;
            let start = machine.calendar().log_start(query.from);
            let range = channel.start_seq(start)..channel.next_seq();
            let next = |from| channel.next_last_of_subject(from);
            let candidates =
                Candidates::among(machine, channel, self.origin(channel), &next, range);
            Ok::<_, Rejection>((self.empty_page(channel), candidates))
        })?;
        Ok(self.scan(candidates, criteria).await?.fill(page))
    }

    /// Cancels the subject's delayed event, or with `pending` all its pending ones, and forgets its last one.
    pub(crate) async fn cancel_subject(
        &self,
        name: &Name,
        subject: &str,
        pending: bool,
    ) -> Result<SubjectCancelled, Rejection> {
        let subject = subject_key(subject)?;
        let channel =
            self.replica().read(|machine| find_channel(machine, name).map(Channel::id))?;
        let command = if pending {
            Command::CancelPending { channel, subject }
        } else {
            Command::CancelSubject { channel, subject }
        };
        let reply = self.execute(command).await?;
        let Reply::Cancelled(Cancellation { cancelled, forgotten, deliverable_from }) = reply
        else {
            return Err(unexpected_reply(&reply));
        };
        let mut result = SubjectCancelled::default();
        result.cancelled = cancelled;
        result.forgotten = forgotten;
        result.may_have_been_delivered =
            cancelled.is_some() && deliverable_from <= self.replica().now();
        if pending {
            // The cancellation has taken effect, so a full table of waits only makes the answer earlier.
            let _ = self.waits().until(name, Awaited::Skips { subject }, SKIP_WAIT).await;
        }
        result.pending = self
            .replica()
            .read(|machine| machine.pending_events(channel, subject).take(PENDING_MAX).collect());
        Ok(result)
    }
}

pub(super) fn subject_key(subject: &str) -> Result<SubjectKey, Rejection> {
    if subject.is_empty() {
        return Err(Rejection::new(Code::BadRequest, "the subject is empty")
            .hint("give the subject that the event was published with"));
    }
    Ok(SubjectKey::of(subject))
}
