//! Scenarios in which an operator clones or reverts whole data directories.

use super::damage::snapshots_soon;
use super::{BUSY_SNAPSHOTS, DEFAULT};
use crate::faults::Fault;
use crate::faults::clones::{COPIES_REFUSED, Clones};
use crate::faults::revert::{DIVERGED, Revert};
use crate::faults::target::Target;
use crate::scenarios::{Plan, Scenario, TestbedNeeds};
use crate::workloads::Span;

const PAUSE: Span = Span::ms(1_000, 2_000);
/// These faults do their checks while they begin.
const AT_ONCE: Span = Span::ms(0, 0);

pub const ALL: &[Scenario] = &[
    Scenario {
        name: "cloned-directories",
        guards: "current and old copies of running nodes start at other addresses: they serve \
                 nobody, no original leaves, and nothing acknowledged is lost",
        testbed: TestbedNeeds { rejoins: true, ..BUSY_SNAPSHOTS },
        plan: |_| {
            let clones = [Target::Follower, Target::Leader, Target::All].map(|whom| {
                [0, 2_000].map(|age_ms| Fault::Clones(Clones { whom: whom.clone(), age_ms }))
            });
            Plan::of(PAUSE, clones.into_iter().flatten().map(|fault| (fault, AT_ONCE)))
        },
        required: &[(COPIES_REFUSED, 10)],
        ..DEFAULT
    },
    Scenario {
        name: "reverted-disks",
        guards: "a disk returns to an image, and the cluster loses committed entries: the node that \
                 has them stops and keeps them, and no two ready nodes differ at one index",
        testbed: TestbedNeeds { rejoins: true, ..BUSY_SNAPSHOTS },
        load: snapshots_soon,
        plan: |_| {
            // The witness meets a shorter log than its own, and then a longer one.
            let reverts = [(3_000, 0), (1_000, 8_000)].map(|(lost_ms, apart_ms)| {
                [false, true].map(|restarts| Fault::Revert(Revert { restarts, lost_ms, apart_ms }))
            });
            Plan::of(PAUSE, reverts.into_iter().flatten().map(|fault| (fault, AT_ONCE)))
        },
        rules: |rules| rules.loses_commits = true,
        required: &[(DIVERGED, 4)],
        ..DEFAULT
    },
];
