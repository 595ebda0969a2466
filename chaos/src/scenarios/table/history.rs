//! Scenarios with a history whose records are on disk.

use super::consumers::sleeping;
use super::crashes::kill;
use super::{DEFAULT, PLAIN};
use crate::faults::Fault;
use crate::faults::disk_full::DiskFull;
use crate::faults::membership::{Change, Membership};
use crate::faults::power_cut::PowerCut;
use crate::faults::rot::Rot;
use crate::faults::target::Target;
use crate::scenarios::pages::PAGES_LOADED;
use crate::scenarios::{Plan, Scenario, TestbedNeeds};
use crate::testbed::DiskKind;
use crate::workloads::replay::{REPLAYED_WHOLE, REPLAYS};
use crate::workloads::{Load, Span};

/// Pages of 1,024 events, four of which stay loaded; frequent snapshots, which write their files.
const SMALL_PAGES: &str =
    "event_records_max = 0\nsnapshot_log_bytes = \"1MiB\"\nfree_space_floor = \"48MiB\"\n";

pub const ALL: &[Scenario] = &[Scenario {
    name: "sealed-history",
    guards: "a history whose records have left memory is replayed through kills, power cuts, a \
             flipped bit in a page's file, full disks and a new node: no event is skipped or changed",
    testbed: TestbedNeeds {
        disks: DiskKind::Auto,
        disk_bytes: 512 << 20,
        config: SMALL_PAGES,
        ..PLAIN
    },
    load: |_| {
        let mut load = Load { replay: true, ..Load::default() };
        load.consumers.push(sleeping());
        load
    },
    plan: |_| {
        let (briefly, a_while) = (Span::ms(0, 1_500), Span::ms(3_000, 5_000));
        let cut = |whom| Fault::PowerCut(PowerCut { whom });
        let full = |whom, leave| Fault::DiskFull(DiskFull { whom, leave });
        let renew = Fault::Membership(Membership { change: Change::Remove(Target::Follower) });
        let faults = [
            (kill(Target::Leader), briefly),
            (cut(Target::All), briefly),
            (Fault::Rot(Rot { in_page: true }), Span::ms(0, 0)),
            (full(Target::All, 32 << 20), a_while),
            (renew, briefly),
            (cut(Target::Leader), briefly),
            (full(Target::Follower, 0), a_while),
            (kill(Target::All), briefly),
        ];
        // A leader makes no page in its first 5 s.
        Plan::of(Span::ms(6_000, 8_000), faults)
    },
    required: &[(REPLAYS, 2), (REPLAYED_WHOLE, 1), (PAGES_LOADED, 1), ("fault:rot(page)", 1)],
    ..DEFAULT
}];
