//! What a [`Worker`](super::Worker) gives its handler, and how the handler reports a failure.

use std::error::Error;
use std::fmt;
use std::time::Duration;

use super::Delivery;
use crate::types::Event;

/// One attempt at an event.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Job {
    /// The event. [`Event::json`] reads its data.
    pub event: Event,
    /// The event's sequence, the attempt's number, and whether it may be a repeat.
    pub delivery: Delivery,
}

/// Why a job has failed. `?` makes one of any error or text; the event then comes again after a delay.
#[derive(Debug)]
pub struct JobError(pub(super) Reaction);

#[derive(Debug)]
pub(super) enum Reaction {
    BackOff(Box<dyn Error + Send + Sync>),
    Retry(Duration),
    GiveUp(String),
}

impl JobError {
    /// Has the event come again after `delay`, of at most an hour. This counts as a failed attempt.
    pub fn retry(delay: Duration) -> JobError {
        JobError(Reaction::Retry(delay))
    }

    /// Makes the event a dead letter, with this reason.
    pub fn give_up(reason: impl fmt::Display) -> JobError {
        JobError(Reaction::GiveUp(reason.to_string()))
    }
}

impl<E: Into<Box<dyn Error + Send + Sync>>> From<E> for JobError {
    fn from(error: E) -> JobError {
        JobError(Reaction::BackOff(error.into()))
    }
}
