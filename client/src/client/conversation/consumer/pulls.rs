//! The fetch of a pull consumer, and the pulls that it sends.

use std::time::Duration;

use super::{AttachState, Consumer, Fetch};
use crate::types::{Code, Rejection};
use crate::wire::Pull;

impl Consumer {
    /// Starts a fetch of up to `events_max` events, which waits for the first until `until`.
    pub fn fetch(&mut self, events_max: u32, bytes_max: u64, until: Duration) {
        let before = self.fetch.take();
        let fetch = Fetch::new(events_max, bytes_max, until, self.options.deadline);
        self.fetch = Some(fetch.after(before));
    }

    /// Restarts the wait for the answer to its pull, or to the first attach request, which is due at
    /// `opened_by`.
    pub(in crate::client::conversation) fn postpone(
        &mut self,
        opened_by: Option<&mut Duration>,
        now: Duration,
    ) {
        let at = now.saturating_add(self.options.deadline);
        if let Some(fetch) = &mut self.fetch {
            fetch.postpone(at);
        }
        if let Some(opened_by) = opened_by
            && self.attach_state == AttachState::Asked
            && self.refusal.is_none()
        {
            *opened_by = at;
        }
    }

    /// The result of the fetch, once it has completed or timed out.
    pub fn fetched(&mut self) -> Option<Result<(), Rejection>> {
        let fetch = self.fetch.filter(Fetch::is_over)?;
        if !fetch.is_left() {
            self.fetch = None;
        }
        if !fetch.is_late() {
            return Some(Ok(()));
        }
        let message = "no leader answered the request for events in time";
        Some(Err(Rejection::new(Code::NoLeader, message).hint("check the cluster's status")))
    }

    /// Whether a fetch is going on.
    pub fn is_fetching(&self) -> bool {
        self.fetch.is_some()
    }

    /// The pull to send now.
    pub fn pull(&mut self, request: u32, consumer: u32, now: Duration) -> Option<Pull> {
        let fetch = self.fetch.as_mut().filter(|_| self.attach_state == AttachState::Attached)?;
        fetch.ask(request, consumer, now)
    }

    /// Handles `PullDone`.
    pub fn pull_done(&mut self, now: Duration) {
        if let Some(fetch) = &mut self.fetch {
            fetch.answered(now);
        }
    }

    /// Handles a refused pull. Retries after `pause` if the rejection is retryable.
    pub fn pull_refused(
        &mut self,
        rejection: Rejection,
        now: Duration,
        pause: impl FnOnce(u32) -> Duration,
    ) {
        if !rejection.code.retryable() {
            return self.fail(rejection);
        }
        let again_at = now + pause(self.attempts);
        self.attempts = self.attempts.saturating_add(1);
        if let Some(fetch) = &mut self.fetch {
            fetch.refused(again_at);
        }
    }
}
