//! A consumer's demand: push credit or waiting pull requests.

use std::collections::VecDeque;

use crate::dispatch::{Mode, Pull};
use crate::types::{Timestamp, limits};

/// Converts bytes to a signed balance, which the last event may overdraw.
fn bytes(amount: u64) -> i64 {
    amount.min(limits::CREDIT_BYTES_MAX) as i64
}

/// Push credit, or pull requests in order.
#[derive(Debug)]
pub enum Demand {
    Push { events: u32, bytes: i64 },
    Pull(VecDeque<OpenPull>),
}

/// What a pull asks of the leases of its events.
#[derive(Debug, Clone, Copy, Default)]
pub struct Terms {
    /// Their length in milliseconds, instead of the proxy's `ack_wait`.
    pub length_ms: Option<u32>,
    /// The events are sent only after their records are committed.
    pub commit: bool,
    /// The id under which the pull can be repeated.
    pub id: Option<u64>,
    /// It takes several events of an ordered key.
    pub key_batches: bool,
    /// Its events are settled under the lenient rule.
    pub is_lenient: bool,
    /// A node pulls on behalf of a worker, and detaches when that worker stops asking.
    pub is_for_worker: bool,
}

/// A pull request under way.
#[derive(Debug, Clone, Copy)]
pub struct OpenPull {
    pub pull: Pull,
    pub delivered: u32,
    pub terms: Terms,
    bytes_left: i64,
}

impl OpenPull {
    fn is_full(&self) -> bool {
        self.delivered >= self.pull.events_max || self.bytes_left <= 0
    }
}

impl Demand {
    pub fn new(mode: Mode) -> Demand {
        let mut demand = match mode {
            Mode::Push { .. } => Demand::Push { events: 0, bytes: 0 },
            Mode::Pull => Demand::Pull(VecDeque::new()),
        };
        if let Mode::Push { events, bytes } = mode {
            demand.grant(events, bytes);
        }
        demand
    }

    /// Adds push credit, up to the limits. False if the consumer pulls.
    pub fn grant(&mut self, more_events: u32, more_bytes: u64) -> bool {
        let Demand::Push { events, bytes: left } = self else { return false };
        *events = events.saturating_add(more_events).min(limits::CREDIT_EVENTS_MAX);
        *left = left.saturating_add(bytes(more_bytes)).min(limits::CREDIT_BYTES_MAX as i64);
        true
    }

    /// Queues a pull request. A request for nothing counts as one for the least possible.
    pub fn request(&mut self, pull: Pull) -> Result<(), RequestError> {
        let Demand::Pull(open) = self else { return Err(RequestError::Pushed) };
        if open.len() >= limits::PULLS_PER_CONSUMER_MAX {
            return Err(RequestError::TooMany);
        }
        if open.iter().any(|other| other.pull.request == pull.request) {
            return Err(RequestError::Duplicate);
        }
        let pull = Pull { events_max: pull.events_max.clamp(1, limits::CREDIT_EVENTS_MAX), ..pull };
        let (terms, bytes_left) = (Terms::default(), bytes(pull.bytes_max).max(1));
        open.push_back(OpenPull { pull, delivered: 0, terms, bytes_left });
        Ok(())
    }

    /// Whether an event may go now.
    pub fn wants(&self) -> bool {
        match self {
            Demand::Push { events, bytes } => *events > 0 && *bytes > 0,
            Demand::Pull(open) => !open.is_empty(),
        }
    }

    /// Sets the terms of the latest pull.
    pub fn set_terms(&mut self, terms: Terms) {
        if let Demand::Pull(open) = self {
            open.back_mut().into_iter().for_each(|latest| latest.terms = terms);
        }
    }

    /// The terms of the next event's lease.
    pub fn terms(&self) -> Terms {
        self.pulls().next().map(|open| open.terms).unwrap_or_default()
    }

    /// Accounts for one delivered event; returns the pull that it completes, if any.
    pub fn spend(&mut self, size: u32) -> Option<OpenPull> {
        match self {
            Demand::Push { events, bytes } => {
                *events = events.saturating_sub(1);
                *bytes -= i64::from(size);
                None
            }
            Demand::Pull(open) => {
                let front = open.front_mut()?;
                front.delivered += 1;
                front.bytes_left -= i64::from(size);
                if front.is_full() { open.pop_front() } else { None }
            }
        }
    }

    /// Takes the partly filled pull, if any: a pull ends with its round.
    pub fn end_round(&mut self) -> Option<OpenPull> {
        let Demand::Pull(open) = self else { return None };
        open.front().is_some_and(|front| front.delivered > 0).then(|| open.pop_front()).flatten()
    }

    /// Ends the pull of this number.
    pub fn cancel(&mut self, request: u64) -> Option<OpenPull> {
        let Demand::Pull(open) = self else { return None };
        let at = open.iter().position(|p| p.pull.request == request)?;
        open.remove(at)
    }

    /// Changes the deadline of a pull; returns the old one.
    pub fn set_deadline(&mut self, request: u64, deadline: Timestamp) -> Option<Timestamp> {
        let Demand::Pull(open) = self else { return None };
        let found = open.iter_mut().find(|open| open.pull.request == request)?;
        Some(std::mem::replace(&mut found.pull.deadline, deadline))
    }

    /// The pulls waiting.
    pub fn pulls(&self) -> impl Iterator<Item = &OpenPull> {
        let open = if let Demand::Pull(open) = self { Some(open) } else { None };
        open.into_iter().flatten()
    }
}

/// Why a pull request is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestError {
    /// The consumer is a push consumer.
    Pushed,
    /// It has too many requests waiting.
    TooMany,
    /// It has a request of that number waiting.
    Duplicate,
}
