//! The one policy by which requests are repeated. No single answer of a store is believed to be its last word.

use std::time::{Duration, Instant};

use super::explain::Answer;
use super::{Place, Store};
use crate::support::exit::Failure;
use crate::support::output;

/// Every failure, and every object that is missing or wrong, has been seen this often.
const ATTEMPTS_MIN: u32 = 3;
/// How long a failure that may pass is tried again in silence. An archiver then reports it, and begins anew.
pub const BRIEF: Duration = Duration::from_secs(3);
/// The same for other commands, once the store has answered. A restore of hours should outlast a short outage.
pub const PATIENT: Duration = Duration::from_secs(180);
const PAUSE_FIRST: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A listing is believed when this many further ones in a row have added nothing.
const CONFIRMATIONS: u32 = 2;
/// An archiver adds objects all the time, so the listings may never agree.
const LISTINGS_MAX: u32 = 6;

/// Counts the attempts at one thing.
#[derive(Default)]
pub struct Attempts(u32);

impl Attempts {
    /// After a failure: whether it is too early to believe it. If so, this has paused.
    pub async fn doubts(&mut self) -> bool {
        self.doubts_or(false).await
    }

    async fn doubts_or(&mut self, may_pass: bool) -> bool {
        let pause = PAUSE_FIRST.saturating_mul(1 << self.0.min(16)).min(PAUSE_MAX);
        self.0 += 1;
        let goes_on = may_pass || self.0 < ATTEMPTS_MIN;
        if goes_on {
            tokio::time::sleep(pause).await;
        }
        goes_on
    }
}

/// Counts the listings of one thing, any of which may be short or stale.
#[derive(Default)]
pub struct Listings {
    count: u32,
    agreeing: u32,
    found: Option<usize>,
}

impl Listings {
    /// Whether those so far can be believed. `found` is the number of names that they have shown together.
    pub fn agree(&mut self, found: usize) -> bool {
        self.count += 1;
        self.agreeing =
            if self.found.replace(found) == Some(found) { self.agreeing + 1 } else { 0 };
        self.agreeing >= CONFIRMATIONS || self.count >= LISTINGS_MAX
    }
}

impl Store {
    /// Repeats a request until it succeeds, or its failure can be believed.
    pub(super) async fn ask<T, F>(
        &self,
        action: &str,
        request: impl Fn() -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let mut first_failure = None;
        let mut attempts = Attempts::default();
        loop {
            let error = match request().await {
                Ok(answer) => {
                    let _ = self.has_answered.set(());
                    return Ok(answer);
                }
                Err(error) => error,
            };
            let began = *first_failure.get_or_insert_with(Instant::now);
            let failure = self.explain(action, &error);
            let mut patience = Duration::ZERO;
            if let Place::Bucket(bucket) = &self.place {
                let answer = Answer::of(&error);
                if answer.refuses_keys() {
                    bucket.forget_keys();
                } else if answer.demands_checksum() {
                    bucket.send_checksums();
                }
                patience = self.has_answered.get().map_or(BRIEF, |()| self.patience);
            }
            let may_pass = failure.retryable && began.elapsed() < patience;
            if may_pass && began.elapsed() >= BRIEF {
                output::warn(&format!("{}; trying again", failure.message), "");
            }
            if !attempts.doubts_or(may_pass).await {
                return Err(failure);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listings_go_on_until_two_in_a_row_add_nothing_but_not_for_ever() {
        let needed = |found: &[usize]| {
            let mut listings = Listings::default();
            found.iter().position(|found| listings.agree(*found)).map(|last| last + 1)
        };
        assert_eq!(needed(&[0, 0, 0, 0]), Some(3));
        assert_eq!(needed(&[0, 0, 2, 2, 2, 2]), Some(5));
        assert_eq!(needed(&[1, 2, 3, 4, 5, 6, 7]), Some(6));
    }
}
