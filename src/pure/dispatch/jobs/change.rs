//! Retries a job, cancels it or gives it up, for an operator or an application.

use super::list::recorded_failures;
use crate::dispatch::owner::Owner;
use crate::dispatch::proxy::window::State;
use crate::dispatch::{Dispatcher, Ending, Failure, StateView};
use crate::types::{Code, JobState, Outcome, ProxyId, Rejection, Seq, SeqRange, Timestamp};

impl Dispatcher {
    /// Ends a job's lease or its wait for a retry, without counting a failure. The caller ends the
    /// delay in the replicated state.
    pub fn retry_job(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        seq: Seq,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        self.check_unsettled(view, proxy, seq)?;
        let state = self.job(view, proxy, seq, now).map(|job| job.state);
        if state == Some(JobState::Delayed) {
            let message = format!("event {seq} waits for its start time, not for a retry");
            return Err(Rejection::new(Code::NotAllowed, message).hint("`jobs start` runs it now"));
        }
        if state.is_none() {
            let message = format!("event {seq} is neither running nor waiting for a retry");
            return Err(
                Rejection::new(Code::NotAllowed, message).hint("`explain` says what it waits for")
            );
        }
        self.report(proxy, |queue| {
            let state = queue.window.get(seq).map(|entry| entry.state);
            if let Some(State::InFlight { consumer, .. }) = state
                && queue.attached.contains_key(&consumer)
            {
                // A worker that hangs may have credit left, so the others go first.
                queue.turns.remove(consumer);
                queue.turns.insert(consumer);
            }
            if let Some(entry) = queue.window.get_mut(seq) {
                entry.attempts.may_be_acked_late |= entry.state.is_in_flight();
            }
            if state != Some(State::Ready) {
                queue.requeue(seq, None);
            }
            // Without a record, the worker could claim the lease from the next leader.
            queue.record(seq);
        });
        Ok(())
    }

    /// Refuses an event that does not wait for its start time.
    pub fn check_delayed(
        &self,
        view: &impl StateView,
        proxy: ProxyId,
        seq: Seq,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        self.check_unsettled(view, proxy, seq)?;
        if self.job(view, proxy, seq, now).is_some_and(|job| job.state == JobState::Delayed) {
            return Ok(());
        }
        let message = format!("event {seq} does not wait for a start time");
        Err(Rejection::new(Code::NotAllowed, message)
            .hint("`explain` says what it waits for; `jobs retry` ends the wait for a retry"))
    }

    /// Makes a pending event a dead letter, whoever has it. Its state and last error follow `reason`.
    pub fn give_up_job(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        seq: Seq,
        reason: &str,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        self.check_unsettled(view, proxy, seq)?;
        let mut reason = reason.to_string();
        let job = self.job(view, proxy, seq, now).unwrap_or_default();
        if let Some(ms) = job.running_ms {
            reason += &format!("; it had run for {} s", ms / 1000);
        }
        if job.suspect {
            reason += "; it was suspected of killing its workers";
        }
        if let Some(failure) = job.last_error {
            reason += &format!("; last error: {failure}");
        }
        let queue = self.queue(view, proxy)?;
        let range = SeqRange::one(seq);
        let is_delivered = queue.window.holds(seq);
        if queue.definition.awaits_letter_room && !is_delivered {
            let message = format!(
                "event {seq} stays pending, because too many jobs wait for room among the dead letters"
            );
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint("make room with `dead replay` or `dead drop`"));
        }
        queue.block_keys(view, range, is_delivered);
        if is_delivered {
            queue.end_attempts(range, || Ending::Failed(Failure::reported(&reason)), true);
            queue.terminate(view, range, &reason);
        } else {
            let failures = recorded_failures(view, proxy, seq, now);
            queue.record_attempts(seq, failures.saturating_sub(view.attempts(proxy, seq)));
            queue.dead_letter(range, &reason);
        }
        self.recent_work.note(proxy, true, now);
        self.run_queue.wake(Owner::Proxy(proxy));
        Ok(())
    }

    /// Settles a pending event as `skipped`, whoever has it.
    pub fn cancel_job(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        seq: Seq,
    ) -> Result<(), Rejection> {
        self.check_unsettled(view, proxy, seq)?;
        let queue = self.queue(view, proxy)?;
        let range = SeqRange::one(seq);
        queue.block_keys(view, range, queue.window.holds(seq));
        queue.settle_by_policy(range, Outcome::Skipped);
        self.run_queue.wake(Owner::Proxy(proxy));
        Ok(())
    }

    /// The sequences of the events that are at consumers, in ascending order.
    pub fn running_jobs(&self, proxy: ProxyId) -> Vec<Seq> {
        let running = self.window_of(proxy).filter(|entry| entry.state.is_in_flight());
        let mut seqs: Vec<Seq> = running.map(|entry| entry.seq).collect();
        seqs.sort_unstable();
        seqs
    }

    /// Whether the settlement of an event waits for its commit.
    pub fn is_settling(&self, proxy: ProxyId, seq: Seq) -> bool {
        self.queues.get(&proxy).is_some_and(|queue| queue.settling.contains(seq))
    }

    /// Whether an event is not pending, or its settlement only waits for its commit.
    pub(crate) fn is_settled(&self, view: &impl StateView, proxy: ProxyId, seq: Seq) -> bool {
        !view.is_pending(proxy, seq) || self.is_settling(proxy, seq)
    }

    fn check_unsettled(
        &self,
        view: &impl StateView,
        proxy: ProxyId,
        seq: Seq,
    ) -> Result<(), Rejection> {
        if !self.is_settled(view, proxy, seq) {
            return Ok(());
        }
        let message = if view.spent(proxy) > 0 && view.is_dead_letter(proxy, seq) {
            format!("event {seq} was given up: it is a dead letter, or waits for room among them")
        } else {
            format!("event {seq} is not pending for this proxy")
        };
        Err(Rejection::new(Code::AlreadySettled, message)
            .hint("`explain` says what became of it; `dead replay` retries a dead letter"))
    }
}
