//! A replacement for the crate `base2histogram`, which openraft uses for statistics.
//!
//! openraft always records its batch sizes. The original crate builds tables for sixteen degrees of
//! precision, 25 MiB in each process, and openraft uses only one of them. Here a bucket is a power of
//! two, and a histogram takes 512 bytes. This has only the functions that openraft calls. Remove the
//! patch from `Cargo.toml` when the original no longer builds those tables.

use std::fmt;
use std::marker::PhantomData;

/// Buckets: one for zero, and one for each length of a `u64` in bits.
const BUCKETS: usize = u64::BITS as usize + 1;

/// How often values of each magnitude were recorded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    counts: [u64; BUCKETS],
    slots: PhantomData<T>,
}

/// Some percentiles of a histogram, each rounded up to the end of its bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

/// A chart, which only a build with openraft's feature `runtime-stats` would print.
#[derive(Debug, Clone, Copy)]
pub struct AsciiChart;

impl<T> Histogram<T> {
    /// An empty histogram.
    #[allow(clippy::new_without_default)]
    pub fn new() -> Self {
        Histogram { counts: [0; BUCKETS], slots: PhantomData }
    }

    /// Counts a value.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Counts a value so many times.
    pub fn record_n(&mut self, value: u64, times: u64) {
        self.counts[(u64::BITS - value.leading_zeros()) as usize] += times;
    }

    /// Number of values recorded.
    pub fn total(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The percentiles that are usually looked at.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.total(),
            p0_1: self.per_mille(1),
            p1: self.per_mille(10),
            p5: self.per_mille(50),
            p10: self.per_mille(100),
            p50: self.per_mille(500),
            p90: self.per_mille(900),
            p99: self.per_mille(990),
            p99_9: self.per_mille(999),
        }
    }

    /// The end of the bucket below which, or in which, so many of a thousand values lie.
    fn per_mille(&self, share: u128) -> u64 {
        let rank = (u128::from(self.total()) * share).div_ceil(1000);
        let mut below = 0;
        let bucket = self.counts.iter().position(|&count| {
            below += u128::from(count);
            below >= rank
        });
        match bucket {
            None | Some(0) => 0,
            Some(bits) => u64::MAX >> (u64::BITS as usize - bits),
        }
    }
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} samples, half up to {}, 99 % up to {}", self.samples, self.p50, self.p99)
    }
}

impl AsciiChart {
    /// An empty chart.
    #[allow(clippy::new_without_default)]
    pub fn new() -> Self {
        AsciiChart
    }

    /// Adds a row.
    #[must_use]
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
