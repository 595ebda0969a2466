//! Acknowledges a job in one transaction with its result, and with the events that it has published.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::interrupts::Interrupts;
use super::results::JobResults;
use super::rules;
use crate::client::job::Reaction;
use crate::client::transaction::commit;
use crate::client::{Client, Committed, DeliveryToken, JobError, Transaction, TransactionError};
use crate::types::{Cause, Code, Event, EventBytes, Rejection, TransactionItem, limits};

/// The first and the longest pause of a job that waits for room.
const FULL_PAUSE: Duration = Duration::from_millis(100);
const FULL_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Why a finished job still needs a verdict.
pub enum Uncommitted {
    Refused(JobError),
    /// The worker stops while the job waits for room, which is no fault of the job.
    Stopped,
    /// The channel of results stays removed. The job goes back, and the worker ends.
    Fault(Rejection),
}

/// A job whose handler has succeeded.
pub struct Finished<'a> {
    pub client: &'a Client,
    pub interrupts: &'a Interrupts,
    /// How long a stop waits for the cluster's answer.
    pub patience: Duration,
    pub token: DeliveryToken,
    /// The number of this delivery of the job.
    pub delivery: u32,
    pub published: Transaction,
}

/// A job's result, or the failure that has taken its place.
struct Stored<'a> {
    job: &'a JobResults,
    event: EventBytes,
    is_replaced: bool,
}

impl Finished<'_> {
    /// `Ok` means that the job needs no further verdict. While a channel is full, the job waits with its lease.
    pub async fn commit(
        self,
        result: Option<(&JobResults, Result<Event, serde_json::Error>)>,
    ) -> Result<(), Uncommitted> {
        let seq = self.token.seq;
        let mut stored = result.and_then(|(job, value)| {
            let value = value.map_err(|error| error.to_string());
            match value
                .and_then(|value| job.result(value).encode().map_err(|error| error.to_string()))
            {
                Ok(event) => Some(Stored { job, event, is_replaced: false }),
                Err(why) => in_place_of_result(job, &why),
            }
        });
        let count = self.published.events.len();
        if stored.is_some() && count >= limits::TRANSACTION_ITEMS_MAX {
            let message = format!("a job with a result can publish at most {} events", count - 1);
            return Err(Uncommitted::Refused(format!("{message}: split it").into()));
        }
        let (began, mut pause) = (Instant::now(), FULL_PAUSE);
        let mut was_restored = false;
        loop {
            let mut transaction = self.published.clone();
            transaction.ack(self.token);
            if let Some(Stored { job, event, .. }) = &stored {
                transaction.publish(job.results.channel.clone(), event.clone());
            }
            let error = match self.until_answered(transaction).await {
                Some(Ok(committed)) => {
                    self.log_duplicates(committed);
                    return Ok(());
                }
                Some(Err(error)) => error,
                None => return Ok(()),
            };
            let code = error.rejection.code;
            let is_for_result = match error.at {
                Some(item) => item == TransactionItem::Publish(count as u32),
                None => code == Code::EventTooLarge,
            };
            let restore = stored
                .as_ref()
                .filter(|_| is_for_result && code == Code::UnknownChannel)
                .and_then(|stored| stored.job.results.restore.as_ref());
            if let Some(restore) = restore {
                if was_restored {
                    let message =
                        format!("the channel of results was removed: {}", error.rejection.message);
                    let hint = "create it again with keep_last=true, or leave out keep_results";
                    return Err(Uncommitted::Fault(Rejection::new(code, message).hint(hint)));
                }
                was_restored = true;
                let restored = restore();
                tokio::select! {
                    () = restored => {}
                    () = self.interrupts.stop_timed_out(self.patience) => {
                        return Err(Uncommitted::Stopped);
                    }
                }
            } else if matches!(
                code,
                Code::AlreadySettled | Code::Fenced | Code::LeaseEnded | Code::UnknownProxy
            ) {
                tracing::warn!(seq, %error, "a job is no longer this worker's, so it publishes nothing");
                return Ok(());
            } else if error.conflict.is_some() {
                return Err(Uncommitted::Refused(self.after_conflict(&error)));
            } else if code.retryable() && !self.client.is_closed() {
                if !rules::repeats_settlement(self.interrupts.stopping_since(began), self.patience)
                {
                    tracing::warn!(seq, %error, "a job is given back, because the worker stops");
                    return Err(Uncommitted::Stopped);
                }
                if pause == FULL_PAUSE {
                    tracing::warn!(seq, %error, "a finished job waits for room");
                }
                sleep(pause).await;
                pause = FULL_PAUSE_MAX.min(2 * pause);
            } else if let Some(refused) = stored.take_if(|_| {
                is_for_result
                    && matches!(code, Code::UnknownChannel | Code::BadRequest | Code::EventTooLarge)
            }) {
                // No further run could store it.
                if refused.is_replaced || code == Code::UnknownChannel {
                    tracing::warn!(seq, %error, "a job is acknowledged without its result");
                } else {
                    stored = in_place_of_result(refused.job, &error.rejection.message);
                }
            } else if matches!(error.rejection.cause(), Some(Cause::IdConflict { .. })) {
                // Retries would run the job until the id is forgotten, and then publish a second event.
                return Err(Uncommitted::Refused(JobError::give_up(error)));
            } else {
                return Err(Uncommitted::Refused(error.into()));
            }
        }
    }

    /// A lost race is no error of the program, and its next attempt need not wait for anything to recover.
    fn after_conflict(&self, error: &TransactionError) -> JobError {
        let reason = format!("version conflict: {}", error.rejection.message);
        tracing::info!(seq = self.token.seq, reason, "a job has published nothing");
        let delay = rules::pause_after_conflict(self.delivery, fastrand::f64());
        JobError(Reaction::Retry { delay, reason })
    }

    /// Repeats a transaction under one id until the cluster answers. `None` if a stop has timed out.
    async fn until_answered(
        &self,
        mut transaction: Transaction,
    ) -> Option<Result<Committed, TransactionError>> {
        transaction.id = Some(fastrand::u128(..));
        loop {
            let answer = tokio::select! {
                answer = commit(&self.client.client_guard.shared, &transaction) => answer,
                () = self.interrupts.stop_timed_out(self.patience) => return None,
            };
            let is_unanswered = |error: &TransactionError| {
                matches!(
                    error.rejection.code,
                    Code::NoLeader | Code::TenureLost | Code::ShuttingDown | Code::Quarantined
                )
            };
            if !answer.as_ref().is_err_and(is_unanswered) || self.client.is_closed() {
                return Some(answer);
            }
        }
    }

    fn log_duplicates(&self, committed: Committed) {
        let placed = self.published.events.iter().zip(committed.accepted).enumerate();
        for (index, ((channel, _), at)) in placed.filter(|(_, (_, at))| at.duplicate) {
            tracing::warn!(seq = self.token.seq, index, %channel, duplicate_of = at.seq, "an event that a job has published is left out as a duplicate");
        }
    }
}

fn in_place_of_result<'a>(job: &'a JobResults, why: &str) -> Option<Stored<'a>> {
    tracing::error!(seq = job.seq, why, "the result of a job could not be stored");
    let event = job.failure(&format!("the result could not be stored: {why}")).encode().ok()?;
    Some(Stored { job, event, is_replaced: true })
}
