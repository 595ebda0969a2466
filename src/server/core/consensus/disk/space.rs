//! Rules for free disk space: how much a node must keep, and when publishes are refused.
//!
//! ```text
//! enough ─► short: no publishes, another leads, snapshots early ─► full: the node stops
//!    ▲        │
//!    └────────┘ with a margin above the floor
//! ```
//!
//! Below the floor publishes stop. The remaining space is kept for settlements, snapshots and log
//! purging, so consuming events frees the disk again. An acknowledgement needs the disks of a
//! majority, so publishes are refused when some voter is short and no majority is known to have
//! space. Silence alone never blocks publishes.
//!
//! This module does no I/O; [`super::monitor`] measures the disk and polls the voters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytesize::ByteSize;
use serde::{Deserialize, Serialize};

/// Upper bound of the hysteresis [`margin`].
const MARGIN_MAX: u64 = 64 << 20;
/// How long a leader keeps accepting publishes after it has started a handover.
const HANDOVER_MAX: Duration = Duration::from_secs(2);
/// Minimum time between two handover attempts.
const HANDOVER_PAUSE: Duration = Duration::from_secs(10);

/// Free space on a node's disk, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpace {
    /// Bytes free.
    pub free: u64,
    /// Bytes that must stay free.
    pub floor: u64,
    /// Free space fell below the floor and has not yet risen a margin above it.
    pub short: bool,
}

/// The bytes that a node must be able to write in order to free space again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SpaceNeeds {
    /// The configured minimum.
    pub setting: u64,
    /// Live events that are stored only in the log.
    pub unrelocated: u64,
    /// Size of the machine state in the newest snapshot.
    pub machine: u64,
    /// Reserved for the log's own writes.
    pub reserve: u64,
    /// The part of the ballast that is not yet allocated.
    pub ballast: u64,
}

impl SpaceNeeds {
    /// The bytes to keep free. The machine counts twice, as the next snapshot may be larger.
    pub fn floor(&self) -> u64 {
        let snapshot = self.unrelocated.saturating_add(self.machine.saturating_mul(2));
        let computed = snapshot.saturating_add(self.reserve);
        self.setting.max(computed).saturating_add(self.ballast)
    }
}

/// Hysteresis: how far free space must rise above the floor before a disk stops being short.
pub(crate) fn margin(floor: u64) -> u64 {
    (floor / 8).min(MARGIN_MAX)
}

impl DiskSpace {
    /// The state after a new measurement.
    pub(crate) fn updated(self, free: u64, floor: u64) -> DiskSpace {
        let enough = match self.short {
            true => floor.saturating_add(margin(floor)),
            false => floor,
        };
        DiskSpace { free, floor, short: free < enough }
    }

    /// Whether the ballast can be created with space to spare.
    pub(crate) fn is_plenty(&self) -> bool {
        !self.short && self.free >= self.floor.saturating_add(margin(self.floor))
    }
}

/// What a leader knows of the disk of a voter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VoterSpace {
    /// The voter's latest report.
    Reported(DiskSpace),
    /// The voter has not answered recently.
    Silent,
}

impl VoterSpace {
    fn is_short(&self) -> bool {
        matches!(self, VoterSpace::Reported(DiskSpace { short: true, .. }))
    }

    /// Whether this voter counts towards a majority with space.
    fn has_space(&self) -> bool {
        matches!(self, VoterSpace::Reported(DiskSpace { short: false, .. }))
    }
}

/// The disk state of all voters, this node included, by node id.
pub(crate) type ClusterSpace = BTreeMap<u64, VoterSpace>;

/// The reason to refuse publishes, if a voter set has a short disk and no majority with space.
pub(crate) fn shortage(voters: &[BTreeSet<u64>], reports: &ClusterSpace) -> Option<String> {
    let known = |id: &u64| reports.get(id).copied().unwrap_or(VoterSpace::Silent);
    let lacks = |set: &&BTreeSet<u64>| {
        let with_space = set.iter().filter(|id| known(id).has_space()).count();
        set.iter().any(|id| known(id).is_short()) && with_space <= set.len() / 2
    };
    let set = voters.iter().find(lacks)?;
    let without = set.iter().filter(|id| !known(id).has_space());
    let told: Vec<String> = without.map(|id| describe(*id, known(id))).collect();
    Some(told.join("; "))
}

/// Describes a voter without space, for an error message.
fn describe(id: u64, known: VoterSpace) -> String {
    match known {
        VoterSpace::Reported(DiskSpace { free, floor, .. }) => {
            let needed = floor.saturating_add(margin(floor));
            let [free, needed] = [free, needed].map(|bytes| ByteSize(bytes).display().iec());
            format!("node {id} has {free} free, and publishes need {needed}")
        }
        _ => format!("node {id} does not answer"),
    }
}

/// Chooses a successor for `me`, whose disk is short: the voter with the least lag among those that
/// reported enough space. `lags` holds the number of entries that each voter lacks.
pub(crate) fn successor(me: u64, reports: &ClusterSpace, lags: &BTreeMap<u64, u64>) -> Option<u64> {
    let has_space = |id: &u64| reports.get(id).is_some_and(VoterSpace::has_space);
    let others = lags.iter().filter(|(id, _)| **id != me && has_space(id));
    others.min_by_key(|(_, lag)| **lag).map(|(id, _)| *id)
}

/// Rate-limits a leader's handovers by the start time of the last one.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct HandoverAttempts(Option<Duration>);

impl HandoverAttempts {
    /// Records an attempt and returns true, unless the last one was too recent.
    pub fn try_begin(&mut self, now: Duration) -> bool {
        let may = self.0.is_none_or(|at| now >= at + HANDOVER_PAUSE);
        if may {
            self.0 = Some(now);
        }
        may
    }

    /// Whether an attempt is under way.
    pub fn is_in_progress(&self, now: Duration) -> bool {
        self.0.is_some_and(|at| now < at + HANDOVER_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn said(short: bool) -> VoterSpace {
        VoterSpace::Reported(DiskSpace { free: 3 * MIB / 2, floor: 2 * MIB, short })
    }

    #[test]
    fn the_floor_is_what_makes_room_again() {
        let none = SpaceNeeds::default();
        for (needs, floor) in [
            (none, 0),
            (SpaceNeeds { setting: 512, ..none }, 512),
            (SpaceNeeds { setting: 512, unrelocated: 300, machine: 50, reserve: 100, ..none }, 512),
            (SpaceNeeds { setting: 512, unrelocated: 400, machine: 50, reserve: 100, ..none }, 600),
            (SpaceNeeds { setting: 512, reserve: 100, ballast: 64, ..none }, 576),
            (SpaceNeeds { unrelocated: 400, ballast: 64, ..none }, 464),
            (SpaceNeeds { setting: 1, machine: u64::MAX, ballast: 1, ..none }, u64::MAX),
        ] {
            assert_eq!(needs.floor(), floor, "{needs:?}");
        }
    }

    #[test]
    fn room_returns_with_a_margin() {
        let mut space = DiskSpace::default();
        for (free, short) in
            [(800, false), (799, true), (800, true), (899, true), (900, false), (800, false)]
        {
            space = space.updated(free, 800);
            assert_eq!(space, DiskSpace { free, floor: 800, short }, "{free} free");
        }
        assert!(!space.is_plenty() && space.updated(900, 800).is_plenty());
        assert!(!DiskSpace { short: true, ..space.updated(900, 800) }.is_plenty());
        // A floor that rises makes a disk short, one that falls makes it roomy again.
        assert!(space.updated(800, 801).short && !space.updated(800, 801).updated(800, 700).short);
        assert_eq!(margin(1 << 40), MARGIN_MAX);
        assert!(DiskSpace::default().updated(u64::MAX, u64::MAX).updated(0, u64::MAX).short);
    }

    #[test]
    fn publishes_need_a_majority_with_room() {
        use VoterSpace::Silent;
        let (short, with_space) = (said(true), said(false));
        for (known, refused) in [
            ([with_space, with_space, with_space], false),
            ([with_space, with_space, short], false),
            ([short, with_space, with_space], false),
            ([short, with_space, short], true),
            ([short, short, short], true),
            // Silence alone is held against nobody.
            ([with_space, Silent, Silent], false),
            ([with_space, Silent, short], true),
            ([short, with_space, Silent], true),
        ] {
            let reports: ClusterSpace = (1..).zip(known).collect();
            let lack = shortage(&[BTreeSet::from([1, 2, 3])], &reports);
            assert_eq!(lack.is_some(), refused, "{known:?}: {lack:?}");
        }
    }

    #[test]
    fn a_refusal_names_who_has_no_room() {
        let reports = ClusterSpace::from([(1, said(true)), (2, said(false)), (9, said(true))]);
        assert_eq!(
            shortage(&[BTreeSet::from([1, 2, 3])], &reports).unwrap(),
            "node 1 has 1.5 MiB free, and publishes need 2.2 MiB; node 3 does not answer"
        );
        // Who is no voter does not count; each set of a joint configuration does.
        let set = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<_>>();
        assert_eq!(shortage(&[set(&[2])], &reports), None);
        assert!(shortage(&[set(&[2]), set(&[1])], &reports).is_some());
    }

    #[test]
    fn the_successor_has_room_and_most_of_the_log() {
        let reports = ClusterSpace::from([
            (1, said(true)),
            (2, said(false)),
            (3, said(false)),
            (4, said(true)),
            (5, VoterSpace::Silent),
        ]);
        let lags = |all: &[(u64, u64)]| all.iter().copied().collect::<BTreeMap<_, _>>();
        let all = lags(&[(1, 0), (2, 7), (3, 5), (4, 0), (5, 0)]);
        assert_eq!(successor(1, &reports, &all), Some(3));
        assert_eq!(successor(3, &reports, &all), Some(2), "never itself");
        assert_eq!(successor(1, &reports, &lags(&[(1, 0), (4, 0), (5, 0)])), None);
    }

    #[test]
    fn leaving_is_tried_once_in_a_while() {
        let s = Duration::from_secs;
        let mut handover = HandoverAttempts::default();
        assert!(!handover.is_in_progress(s(100)));
        assert!(handover.try_begin(s(100)) && handover.is_in_progress(s(101)));
        assert!(!handover.is_in_progress(s(102)) && !handover.try_begin(s(109)));
        assert!(handover.try_begin(s(110)));
    }
}
