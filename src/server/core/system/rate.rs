//! A limit on a rate that allows bursts.

use std::time::{Duration, Instant};

/// A token bucket, which begins full. It keeps only the time at which it is full again.
#[derive(Debug, Default)]
pub struct Bucket(Option<Instant>);

impl Bucket {
    /// Takes `count` tokens if it has them. It holds `burst` tokens, and gains one in each `interval`.
    pub fn take(&mut self, count: u32, (burst, interval): (u32, Duration), now: Instant) -> bool {
        let full_at = self.0.map_or(now, |at| at.max(now)) + interval * count;
        let has_them = full_at - now <= interval * burst;
        if has_them {
            self.0 = Some(full_at);
        }
        has_them
    }

    pub fn is_full(&self, now: Instant) -> bool {
        self.0.is_none_or(|at| at <= now)
    }
}
