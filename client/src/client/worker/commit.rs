//! Acknowledges a job in one transaction with its result, and with the events that it has published.

use std::time::Duration;

use super::interrupts::Interrupts;
use super::results::JobResults;
use crate::client::transaction::commit;
use crate::client::{Client, Committed, DeliveryToken, JobError, Transaction, TransactionError};
use crate::types::{Code, Event, EventBytes, TransactionItem, limits};

/// A job whose handler has succeeded.
pub struct Finished<'a> {
    pub client: &'a Client,
    pub interrupts: &'a Interrupts,
    /// How long a stop waits for the cluster's answer.
    pub patience: Duration,
    pub token: DeliveryToken,
    pub published: Transaction,
}

/// A job's result, or the failure that has taken its place.
struct Stored<'a> {
    job: &'a JobResults,
    event: EventBytes,
    is_replaced: bool,
}

impl Finished<'_> {
    /// `Ok` means that the job needs no further verdict. It has done its work, so no fault of its result makes
    /// it run again.
    pub async fn commit(
        self,
        result: Option<(&JobResults, Result<Event, serde_json::Error>)>,
    ) -> Result<(), JobError> {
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
        if stored.take_if(|_| count >= limits::TRANSACTION_ITEMS_MAX).is_some() {
            tracing::warn!(
                seq,
                "a job is acknowledged without its result, because it has published {count} events"
            );
        }
        // A full channel of results holds up no job.
        let mut waits_for_room = stored.is_none();
        loop {
            let mut transaction = self.published.clone();
            transaction.ack(self.token);
            transaction.waits_for_room = waits_for_room;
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
                None => code == Code::EventTooLarge || (code == Code::ChannelFull && count == 0),
            };
            if matches!(
                code,
                Code::AlreadySettled | Code::Fenced | Code::LeaseEnded | Code::UnknownProxy
            ) {
                tracing::warn!(seq, %error, "a job is no longer this worker's, so it publishes nothing");
                return Ok(());
            } else if let Some(refused) =
                stored.take_if(|_| is_for_result && code != Code::Overloaded)
            {
                if refused.is_replaced || code.retryable() || code == Code::UnknownChannel {
                    tracing::warn!(seq, %error, "a job is acknowledged without its result");
                } else {
                    stored = in_place_of_result(refused.job, &error.rejection.message);
                }
            } else if code.retryable() && !waits_for_room {
                waits_for_room = true;
            } else {
                return Err(error.into());
            }
        }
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
            let is_unanswered = |error: &TransactionError| match error.rejection.code {
                Code::NoLeader | Code::TenureLost | Code::ShuttingDown | Code::Quarantined => true,
                // The cluster is short of memory or disk space, which is no fault of the job.
                Code::Overloaded | Code::StorageFailed => transaction.waits_for_room,
                _ => false,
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
