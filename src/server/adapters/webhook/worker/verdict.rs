//! Turns the outcome of a request into a verdict on its event, and into the webhook's status.

use std::time::Duration;

use tokio::time::Instant;

use super::Worker;
use crate::adapters::webhook::message::Message;
use crate::adapters::webhook::outcome::{Kind, Outcome};
use crate::adapters::webhook::requests::Finished;
use crate::adapters::webhook::{Answer, State};
use crate::client::{Settler, Verdict};
use crate::support::log::{info, warn};
use crate::types::Rejection;

impl Worker {
    pub(super) async fn settle(
        &mut self,
        settler: &Settler,
        Finished { message, outcome, took }: Finished,
    ) -> Result<(), Rejection> {
        self.adjust_pace(&outcome, self.is_retry(outcome.kind, &message));
        let Outcome { kind, status, text, .. } = outcome;
        let (at, seq) = (self.context.state.time(), message.seq);
        let reason = if kind == Kind::Accepted { String::new() } else { text.clone() };
        let answer = Answer { at, seq, status, text, took_ms: took.as_millis() as u64 };
        let verdict = self.verdict(kind, &message, answer);
        // The event may have been erased while its request was open. A later erasure finds the text itself.
        if kind != Kind::Accepted && !self.context.state.is_pending(self.plan.proxy, seq) {
            self.record.lock().delete_texts_of(seq);
        }
        match verdict {
            Some(Verdict::Nack { delay_ms }) => {
                settler.fail(seq, Duration::from_millis(delay_ms), &reason).await?;
            }
            Some(verdict) => settler.settle(&[seq], verdict).await?,
            None => {
                self.unprocessed.push(seq);
                self.is_leaving = true;
            }
        }
        if kind == Kind::Gone {
            self.suspend().await;
        }
        Ok(())
    }

    /// Records the answer. `None` gives the event back without a failed attempt.
    fn verdict(&self, kind: Kind, message: &Message, answer: Answer) -> Option<Verdict> {
        if kind == Kind::Accepted {
            self.record.lock().succeeded(answer);
            return Some(Verdict::Ack);
        }
        let counts = matches!(kind, Kind::Refused | Kind::Unavailable);
        let attempts = self.earlier_attempts(message).saturating_add(counts.into());
        let reason = answer.text.clone();
        let mut record = self.record.lock();
        record.failed(answer, attempts);
        if counts && (1..=attempts).contains(&self.plan.max_deliveries) {
            // The dead letter gets the answer as its reason.
            record.forget(message.seq);
            return Some(Verdict::Terminate { reason });
        }
        // Without a delay of its own, the proxy's `redelivery_delay` applies.
        let least = self.pace.retry_delay().as_millis() as u64;
        let is_longer =
            attempts > 1 && least > self.plan.delays.doubling(attempts, self.plan.delay_max_ms, 0);
        counts.then_some(Verdict::Nack { delay_ms: if is_longer { least } else { 0 } })
    }

    /// Whether an event that failed with `kind` has failed before.
    fn is_retry(&self, kind: Kind, message: &Message) -> bool {
        match kind {
            // A new leader must notice an outage in which every event has failed already.
            Kind::Unavailable => self.record.lock().attempts(message.seq) > 0,
            Kind::Refused => self.earlier_attempts(message) > 0,
            _ => false,
        }
    }

    /// The failed attempts before this one. The log may not have the latest yet, and after a failover
    /// it may have this one already. The number of the delivery also counts events given back.
    fn earlier_attempts(&self, message: &Message) -> u32 {
        let recorded = self.context.state.recorded_attempts(self.plan.proxy, message.seq);
        let remembered = self.record.lock().attempts(message.seq);
        remembered.max(recorded.min(message.delivery.saturating_sub(1)))
    }

    fn adjust_pace(&mut self, outcome: &Outcome, is_retry: bool) {
        let (now, window) = (Instant::now(), self.pace.window());
        self.pace.record(outcome, is_retry, now);
        let pause = self.pace.not_before(now).map(|until| until - now);
        let waits = outcome.kind == Kind::Throttled || outcome.retry_after.is_some();
        let health = match outcome.kind {
            Kind::Accepted if pause.is_some() => self.health.clone(),
            Kind::Accepted => (State::Running, None),
            Kind::NotAllowed => (State::Blocked, Some(outcome.text.clone())),
            _ if waits => (State::Waiting, None),
            _ => (State::Failing, None),
        };
        // An answer's body can quote an event, and no erasure reaches the log.
        let answer = || outcome.status.map_or(outcome.text.clone(), |it| format!("HTTP {it}"));
        let (channel, proxy) = (&self.plan.channel, &self.plan.name);
        // With a wider window a pull may be open.
        if self.pace.window() < window {
            self.is_leaving = true;
            warn!(%channel, %proxy, answer = %answer(), "a webhook slows down");
        } else if window == 1 && outcome.kind == Kind::Accepted {
            info!(%channel, %proxy, answer = %answer(), "a webhook delivers again");
        }
        self.health = health;
        let end = |pause: std::time::Duration| {
            self.context.state.time().plus_millis(pause.as_millis() as u64)
        };
        self.record.lock().status.next_attempt = pause.map(end);
    }

    /// Suspends the proxy. If that fails, the next request gets 410 again.
    async fn suspend(&mut self) {
        if self.plan.suspended {
            return;
        }
        let (channel, proxy) = (&self.plan.channel, &self.plan.name);
        match self.context.suspend(self.plan.proxy).await {
            Ok(()) => warn!(%channel, %proxy, "a webhook is suspended: its endpoint answered 410"),
            Err(error) => warn!(%channel, %proxy, %error, "cannot suspend a webhook after 410"),
        }
        self.context.handle.notify_changed();
    }
}
