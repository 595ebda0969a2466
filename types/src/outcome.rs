//! Settlement outcomes. Each event ends with exactly one outcome per proxy, and the ledger counts
//! them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// How an event was settled for one proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[repr(u8)]
pub enum Outcome {
    /// The consumer acknowledged the event.
    Acked = 0,
    /// The event did not match the proxy's subscription.
    Filtered = 1,
    /// The event expired before it was delivered.
    Expired = 2,
    /// A discard policy dropped the event.
    Discarded = 3,
    /// The event moved to the dead-letter channel, in the same replicated step.
    DeadLettered = 4,
    /// An administrator or the consumer skipped the event.
    Skipped = 5,
}

impl Outcome {
    /// All outcomes, in numeric order.
    pub const ALL: [Outcome; 6] = [
        Outcome::Acked,
        Outcome::Filtered,
        Outcome::Expired,
        Outcome::Discarded,
        Outcome::DeadLettered,
        Outcome::Skipped,
    ];

    /// The stable name used in JSON, metrics and messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Outcome::Acked => "acked",
            Outcome::Filtered => "filtered",
            Outcome::Expired => "expired",
            Outcome::Discarded => "discarded",
            Outcome::DeadLettered => "dead_lettered",
            Outcome::Skipped => "skipped",
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The number of settled events for each [`Outcome`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts([u64; 6]);

impl Counts {
    /// Adds `n` to the count of `outcome`.
    pub fn add(&mut self, outcome: Outcome, n: u64) {
        self.0[outcome as usize] += n;
    }

    /// The count of `outcome`.
    pub fn get(&self, outcome: Outcome) -> u64 {
        self.0[outcome as usize]
    }

    /// The sum over all outcomes.
    pub fn total(&self) -> u64 {
        self.0.into_iter().fold(0, u64::saturating_add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_of_decoded_counts_does_not_overflow() {
        assert_eq!(Counts([u64::MAX, 2, 0, 0, 0, 0]).total(), u64::MAX);
    }
}
