//! Scenarios with power cuts, and with failing, slow or full disks.

use super::crashes::kill;
use super::{DEFAULT, PLAIN, SHORT_LOG};
use crate::faults::Fault;
use crate::faults::disk_full::DiskFull;
use crate::faults::failing_sync::FailingSync;
use crate::faults::power_cut::PowerCut;
use crate::faults::slow_disk::SlowDisk;
use crate::faults::target::Target;
use crate::scenarios::{Plan, Scenario, TestbedNeeds};
use crate::testbed::DiskKind;
use crate::workloads::{Behaviour, ConsumerSpec, LaneKind, Load, Mode, Span, SupplierSpec};

/// Disk images that can lose power, and nodes with default settings.
const IMAGES: TestbedNeeds = TestbedNeeds { disks: DiskKind::Auto, ..PLAIN };
/// Small disks that can be filled, and nodes that monitor free space.
const SMALL: TestbedNeeds = TestbedNeeds {
    disks: DiskKind::Auto,
    disk_bytes: 512 << 20,
    config: "free_space_floor = \"48MiB\"\nsnapshot_log_bytes = \"8MiB\"\n",
    ..PLAIN
};
/// Settings without a ballast, so that nodes can free nothing and must wait.
const NO_BALLAST: &str =
    "free_space_floor = \"48MiB\"\nsnapshot_log_bytes = \"8MiB\"\nballast = \"0MiB\"\n";
/// Disks whose floor is more than their nodes can give back.
const HIGH_FLOOR: TestbedNeeds =
    TestbedNeeds { disk_bytes: 1 << 30, config: "free_space_floor = \"384MiB\"\n", ..IMAGES };
const SHIMMED: TestbedNeeds = TestbedNeeds { shim: true, config: SHORT_LOG, ..PLAIN };

/// Snapshots every few seconds of the load; and a log that is polled, however quiet the host.
const FREQUENT_SNAPSHOTS: &str =
    "snapshot_log_bytes = \"4MiB\"\nfree_space_floor = \"16MiB\"\nbusy_poll = \"always\"\n";

pub const ALL: &[Scenario] = &[
    Scenario {
        name: "coordinated-power-failure",
        guards: "all nodes lose power at one moment, with default settings: NATS 2.12.1 lost 14 % \
                 of what it had acknowledged (Jepsen, 2025-12)",
        smoke: true,
        testbed: IMAGES,
        load: heavy,
        plan: |_| Plan::of(Span::ms(2_000, 5_000), [(cut(Target::All), Span::ms(0, 500))]),
        required: &[("fault:power_cut(all)", 1), ("acked", 2_000)],
        ..DEFAULT
    },
    Scenario {
        name: "power-failures",
        guards: "power cuts of one node, a majority and all, while snapshots are taken all the \
                 time",
        nodes: 5,
        testbed: TestbedNeeds { config: FREQUENT_SNAPSHOTS, ..IMAGES },
        load: steady,
        plan: |_| {
            let whom = [Target::One, Target::Leader, Target::Majority, Target::All];
            let cuts = whom.map(|whom| (cut(whom), Span::ms(0, 1_500)));
            Plan::of(Span::ms(1_000, 3_000), cuts).shuffled()
        },
        required: &[("fault:power_cut(majority)", 1), ("fault:power_cut(all)", 1)],
        ..DEFAULT
    },
    Scenario {
        name: "power-cuts-in-a-used-log",
        guards: "power cuts while log databases are created and purged in quick succession: synced \
                 entries stay, and purged ones do not come back",
        testbed: TestbedNeeds { config: FREQUENT_SNAPSHOTS, ..IMAGES },
        load: |rng| {
            let mut load = bulky(rng);
            load.suppliers.iter_mut().for_each(|supplier| supplier.rate = 500);
            load
        },
        plan: |_| Plan::of(Span::ms(3_000, 6_000), [(cut(Target::All), Span::ms(0, 500))]),
        // Ten databases.
        required: &[("fault:power_cut(all)", 3), ("acked", 10_000)],
        ..DEFAULT
    },
    Scenario {
        name: "failing-syncs",
        guards: "fsync that fails: what was written then may be gone, and no retry brings it back, \
                 so the node must not acknowledge anything after it",
        smoke: true,
        testbed: SHIMMED,
        plan: |_| {
            let faults = [
                (Target::Leader, 1, false),
                (Target::Follower, 1, true),
                (Target::Leader, 1, true),
                (Target::One, 0, false),
            ]
            .map(|(whom, count, late)| Fault::FailingSync(FailingSync { whom, count, late }));
            Plan::of(Span::ms(1_000, 2_500), faults.map(|fault| (fault, Span::ms(500, 2_500))))
        },
        required: &[("fault:failing_sync(leader, 1 times)", 1), ("failed_logs_judged", 1)],
        ..DEFAULT
    },
    Scenario {
        name: "slow-disks",
        guards: "a disk that takes its time: a slow follower holds nobody up, a slow leader is \
                 slow and not wrong",
        testbed: SHIMMED,
        plan: |_| {
            let faults = [(Target::Follower, 200), (Target::Leader, 60), (Target::All, 30)]
                .map(|(whom, sync_ms)| Fault::SlowDisk(SlowDisk { whom, sync_ms }));
            Plan::of(Span::ms(1_000, 2_000), faults.map(|fault| (fault, Span::ms(3_000, 6_000))))
        },
        required: &[("acked", 300)],
        ..DEFAULT
    },
    Scenario {
        name: "short-disks",
        guards: "a disk that is nearly full is spared: its node hands the leadership over, and where \
                 no majority has room nothing is accepted, while consumers go on settling",
        testbed: HIGH_FLOOR,
        load: lagging,
        plan: |_| {
            let short = |whom| Fault::DiskFull(DiskFull { whom, leave: 128 << 20 });
            let faults =
                [Target::Leader, Target::All].map(|whom| (short(whom), Span::ms(9_000, 11_000)));
            Plan::of(Span::ms(3_000, 4_000), faults)
        },
        rules: |rules| rules.filled_is_short = true,
        required: &[("shortages_judged", 2), ("refused_for_room", 1)],
        seconds: 30,
        ..DEFAULT
    },
    Scenario {
        name: "full-disks",
        guards: "a disk that fills up: publishes are refused with a reason before anything breaks, \
                 and nothing acknowledged is lost",
        testbed: SMALL,
        load: heavy,
        plan: |_| {
            let full = |whom, leave| Fault::DiskFull(DiskFull { whom, leave });
            let (soon, lasts) = (Span::ms(1_500, 3_000), Span::ms(3_000, 6_000));
            let some = 32 << 20;
            Plan::of(
                soon,
                [
                    // Longer than a supplier keeps retrying.
                    (full(Target::All, some), Span::ms(7_000, 10_000)),
                    (full(Target::Follower, 0), lasts),
                    (full(Target::Leader, some), lasts),
                    (kill(Target::Leader), Span::ms(0, 500)),
                ],
            )
        },
        required: &[("refused_for_room", 1)],
        ..DEFAULT
    },
    Scenario {
        name: "recovery-from-a-full-disk",
        guards: "a node whose disk was full to the last byte takes part again once there is room, \
                 without a restart by hand",
        testbed: TestbedNeeds { config: NO_BALLAST, ..SMALL },
        load: bulky,
        plan: |_| {
            let full = |whom, leave| Fault::DiskFull(DiskFull { whom, leave });
            let (soon, lasts) = (Span::ms(1_500, 3_000), Span::ms(3_000, 6_000));
            Plan::of(
                soon,
                [
                    (full(Target::Follower, 0), lasts),
                    (full(Target::Leader, 0), lasts),
                    (full(Target::All, 0), lasts),
                    (full(Target::All, 40 << 20), Span::ms(6_000, 9_000)),
                ],
            )
        },
        // Room comes back before a supplier gives up: `full-disks` has refusals.
        required: &[("waited_for_room", 1)],
        ..DEFAULT
    },
];

fn cut(whom: Target) -> Fault {
    Fault::PowerCut(PowerCut { whom })
}

/// As much as a few connections publish, with consumers that keep up.
pub fn heavy(_: &mut fastrand::Rng) -> Load {
    let fast = SupplierSpec { rate: 0, in_flight: 512, ..SupplierSpec::default() };
    let named = SupplierSpec {
        lane: LaneKind::Named("orders".into()),
        crash_every: Some(Span::ms(2_000, 6_000)),
        ..fast.clone()
    };
    let fleeting = Behaviour { vanish_every: Some(Span::ms(3_000, 9_000)), ..Behaviour::good() };
    let pulling = ConsumerSpec { mode: Mode::Pull, ..ConsumerSpec::new("audit") };
    Load {
        suppliers: vec![fast.clone(), fast, named],
        consumers: vec![
            ConsumerSpec { behaviour: Behaviour::good(), ..ConsumerSpec::new("worker") },
            ConsumerSpec { behaviour: fleeting, ..pulling },
        ],
        ..Load::default()
    }
}

/// The usual load, and a consumer that always has something left to settle.
fn lagging(_: &mut fastrand::Rng) -> Load {
    let behaviour = Behaviour { work: Span::ms(200, 200), ..Behaviour::good() };
    let slow = ConsumerSpec { behaviour, clients: 1, credit: 4, ..ConsumerSpec::new("slow") };
    let mut load = Load::default();
    load.consumers.push(slow);
    load
}

/// The same as [`heavy`] with events so large that they need more than what log databases have reserved.
fn bulky(rng: &mut fastrand::Rng) -> Load {
    let mut load = heavy(rng);
    load.suppliers.iter_mut().for_each(|supplier| supplier.bytes = Span::bytes(4_000, 12_000));
    load
}

/// The same as [`heavy`] at a pace that leaves room for elections: five nodes share the machine's one disk.
fn steady(rng: &mut fastrand::Rng) -> Load {
    let mut load = heavy(rng);
    load.suppliers.iter_mut().for_each(|supplier| supplier.rate = 1_000);
    load
}
