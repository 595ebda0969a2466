//! Decides whether a series of samples is flat. It is a pure function of the samples.
//!
//! ```text
//! │ warm-up │  early  │         │  late   │
//! ```
//!
//! The warm-up, in which caches and histories fill, is ignored. The rest is divided into three equal
//! windows. Each window has a low and a high level, which do not depend on the phase of a sawtooth,
//! or on a short peak. A series is flat if neither level rises by more than an allowance from the
//! early window to the late one.
//!
//! A leader uses more than a follower, so levels are taken from the samples of one role. The windows
//! are those of the whole series, so that the same rate of growth fails in each role.

use serde::{Deserialize, Serialize};

/// The warm-up is a quarter of the series, and at least this long, in microseconds.
const WARM_UP_MIN: u64 = 60_000_000;
/// A window with fewer samples has no levels.
const SAMPLES_MIN: usize = 10;
/// The number of values in a summary of the samples.
const SUMMARY: usize = 60;

/// One measurement of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sample {
    /// The time in microseconds.
    pub at: u64,
    /// `None` while the node changes its role.
    pub role: Option<Role>,
    pub value: u64,
}

/// What a node was doing when it was measured.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// It serves a tenure.
    Leader,
    /// It serves none.
    Follower,
    /// Nobody asks for its status, as with the only node of a second cluster.
    #[default]
    Unobserved,
}

impl Role {
    /// Its name, for messages.
    pub fn name(self) -> &'static str {
        match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Unobserved => "unobserved",
        }
    }
}

/// What is measured of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    RssBytes,
    Descriptors,
    DiskBytes,
}

impl Resource {
    /// The rise that is noise: a tenth of the level, and at least what the allocator holds back,
    /// the connections of a few clients, or two databases of the log.
    fn allowance(self, level: u64) -> u64 {
        let least = match self {
            Resource::RssBytes => 8 << 20,
            Resource::Descriptors => 12,
            Resource::DiskBytes => 16 << 20,
        };
        least.max(level / 10)
    }

    /// The unit of its values, for messages.
    pub fn unit(self) -> &'static str {
        match self {
            Resource::RssBytes => "bytes of memory",
            Resource::Descriptors => "descriptors",
            Resource::DiskBytes => "bytes of disk",
        }
    }
}

/// The 10th and the 90th percentile of a window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Levels {
    pub low: u64,
    pub high: u64,
}

impl Levels {
    fn of(samples: &[Sample], role: Role, from: u64, to: u64) -> Option<Levels> {
        let within =
            samples.iter().filter(|one| one.role == Some(role) && (from..=to).contains(&one.at));
        let mut values: Vec<u64> = within.map(|one| one.value).collect();
        values.sort_unstable();
        let (count, tenth) = (values.len(), values.len() / 10);
        (count >= SAMPLES_MIN)
            .then(|| Levels { low: values[tenth], high: values[count - 1 - tenth] })
    }
}

/// How one resource of a node developed in one role during a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trend {
    pub resource: Resource,
    #[serde(default)]
    pub role: Role,
    pub early: Levels,
    pub late: Levels,
    /// The largest rise of a level that counts as flat.
    pub allowed: u64,
    /// The largest sample of each of up to 60 equal parts of the series, with the warm-up and all
    /// roles.
    pub samples: Vec<u64>,
}

impl Trend {
    /// The trend of samples in order of time; `None` if the early or the late window has too few
    /// in this role.
    pub fn of(resource: Resource, role: Role, samples: &[Sample]) -> Option<Trend> {
        let (first, last) = (samples.first()?.at, samples.last()?.at);
        let warm = first + WARM_UP_MIN.max((last - first) / 4);
        let window = last.checked_sub(warm)? / 3;
        let early = Levels::of(samples, role, warm, warm + window)?;
        let late = Levels::of(samples, role, last - window, last)?;
        let parts = samples.chunks(samples.len().div_ceil(SUMMARY));
        let samples = parts.filter_map(|part| part.iter().map(|one| one.value).max()).collect();
        let allowed = resource.allowance(early.high);
        Some(Trend { resource, role, early, late, allowed, samples })
    }

    /// The larger rise of the two levels; 0 if neither rose.
    pub fn rise(&self) -> u64 {
        let Trend { early, late, .. } = self;
        late.low.saturating_sub(early.low).max(late.high.saturating_sub(early.high))
    }

    pub fn is_flat(&self) -> bool {
        self.rise() <= self.allowed
    }
}

#[cfg(test)]
mod tests {
    use super::Resource::*;
    use super::*;

    const MIB: u64 = 1 << 20;
    const HOUR: u64 = 3_600;

    /// A name, the resource, the length in seconds, the value at each second, and whether it is flat.
    type Case = (&'static str, Resource, u64, fn(u64) -> u64, Option<bool>);

    const CASES: &[Case] = &[
        ("constant", RssBytes, HOUR, |_| 50 * MIB, Some(true)),
        ("falling", RssBytes, HOUR, |s| (4_000 - s) * MIB, Some(true)),
        ("a warm-up of 14 minutes", RssBytes, HOUR, |s| s.min(840) * MIB, Some(true)),
        ("the warm-up of a short run", RssBytes, 120, |s| s.min(60) * MIB, Some(true)),
        ("a sawtooth", DiskBytes, HOUR, |s| (30 + s % 290) * MIB, Some(true)),
        ("a peak at the end", RssBytes, HOUR, |s| (50 + s / 3_560 * 500) * MIB, Some(true)),
        ("leading and following", Descriptors, HOUR, |s| 30 + s / 30 % 2 * 40, Some(true)),
        ("a step within the allowance", RssBytes, HOUR, |s| (50 + s / 2_000 * 8) * MIB, Some(true)),
        ("a twentieth more", RssBytes, HOUR, |s| (1_000 + s / 2_000 * 50) * MIB, Some(true)),
        ("a larger step", RssBytes, HOUR, |s| (50 + s / 2_000 * 9) * MIB, Some(false)),
        ("5 kB a second", RssBytes, HOUR, |s| 50 * MIB + s * 5_000, Some(false)),
        ("a descriptor for each failover", Descriptors, HOUR, |s| 40 + s / 60, Some(false)),
        ("a leak under a sawtooth", DiskBytes, HOUR, |s| (s % 60 + s / 60) * MIB, Some(false)),
        ("rising peaks", DiskBytes, HOUR, |s| s % 60 * s * MIB / 1_000, Some(false)),
        ("a rising floor", RssBytes, HOUR, |s| (s / 60).max(s % 2 * 99) * MIB, Some(false)),
        ("a leak that begins late", RssBytes, HOUR, |s| s.saturating_sub(3_300) * MIB, Some(false)),
        ("a leak in a short run", RssBytes, 120, |s| s * MIB / 2, Some(false)),
        ("only a warm-up", RssBytes, 50, |s| s * MIB, None),
        ("too few samples", RssBytes, 80, |s| s * MIB, None),
        ("no samples", RssBytes, 0, |_| 0, None),
    ];

    #[test]
    fn growth_is_told_from_warm_up_and_noise() {
        for (name, resource, seconds, value, flat) in CASES {
            let sample =
                |s| Sample { at: s * 1_000_000, role: Some(Role::Leader), value: value(s) };
            let samples: Vec<Sample> = (0..*seconds).map(sample).collect();
            let trend = Trend::of(*resource, Role::Leader, &samples);
            assert_eq!(trend.as_ref().map(Trend::is_flat), *flat, "{name}: {trend:?}");
            assert!(trend.is_none_or(|trend| trend.samples.len() == SUMMARY), "{name}");
        }
    }
}
