//! Scenarios with a history whose records are on disk.

use super::consumers::sleeping;
use super::crashes::kill;
use super::{DEFAULT, PLAIN};
use crate::faults::Fault;
use crate::faults::archiver::Archiver;
use crate::faults::disk_full::DiskFull;
use crate::faults::membership::{Change, Membership};
use crate::faults::partition::{Cut, Partition};
use crate::faults::pause::Pause;
use crate::faults::power_cut::PowerCut;
use crate::faults::rot::Rot;
use crate::faults::site_loss::{DESTROYED, PAGES_RESTORED, SiteLoss};
use crate::faults::store::{STORE_FAULTS, Store};
use crate::faults::target::Target;
use crate::scenarios::pages::PAGES_LOADED;
use crate::scenarios::{Plan, Round, Scenario, TestbedNeeds};
use crate::testbed::DiskKind;
use crate::workloads::replay::{REPLAYED_WHOLE, REPLAYS};
use crate::workloads::{Load, Span, SupplierSpec};

/// Pages of 1,024 events, four of which stay loaded; frequent snapshots, which write their files.
const SMALL_PAGES: &str =
    "event_records_max = 0\nsnapshot_log_bytes = \"1MiB\"\nfree_space_floor = \"48MiB\"\n";

pub const ALL: &[Scenario] = &[
    Scenario {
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
    },
    Scenario {
        name: "racing-writers",
        guards: "through kills, hangs and partitions of the leader and power cuts, one of the writers that \
             expect a version wins, a key's list is whole, erased events stay away, and neither a \
             replay nor a repeat adds to the history",
        testbed: TestbedNeeds { disks: DiskKind::Auto, config: SMALL_PAGES, ..PLAIN },
        load: |_| {
            let suppliers = vec![SupplierSpec { rate: 30, ..SupplierSpec::default() }];
            Load { versions: true, history_once: true, suppliers, ..Load::default() }
        },
        plan: |_| {
            let faults = [
                (kill(Target::Leader), Span::ms(300, 1_500)),
                (Fault::Pause(Pause { whom: Target::Leader }), Span::ms(3_000, 4_000)),
                (Fault::Partition(Partition { cut: Cut::IsolateLeader }), Span::ms(2_000, 3_000)),
                (Fault::PowerCut(PowerCut { whom: Target::All }), Span::ms(0, 1_500)),
            ];
            // A leader makes no page in its first 5 s.
            Plan::of(Span::ms(6_000, 8_000), faults)
        },
        required: &[
            ("fault:kill(leader)", 1),
            ("fault:pause(leader)", 1),
            ("versions_accepted", 20),
            ("version_conflicts", 20),
            ("keys_read", 20),
            ("keys_erased", 2),
            ("letters_replayed", 2),
            ("letters_replayed_to_all", 2),
            ("events_replayed_twice", 2),
            ("keys_read_after_replays", 2),
            ("versions_accepted_after_replays", 2),
            ("replays_passed_by_later_proxies", 2),
            ("replays_passed_by_subscribers", 2),
            ("expecting_publishes_repeated", 2),
            ("rivals_for_ids_refused", 2),
        ],
        ..DEFAULT
    },
    Scenario {
        name: "site-lost",
        guards: "an encrypted archive is kept through faults of its store, kills of leaders, and kills and \
             hangs of archivers: when all nodes are lost, a restore has every event but those of the last \
             seconds, unchanged",
        seconds: 45,
        testbed: TestbedNeeds { config: SMALL_PAGES, ..PLAIN },
        load: |_| Load { replay: true, ..Load::default() },
        plan: |_| {
            let archiver = |hangs| Fault::Archiver(Archiver { hangs });
            let (briefly, a_while) = (Span::ms(0, 1_500), Span::ms(3_000, 5_000));
            // The archivers get 5 s after the faults before, since a stopped one is behind by design.
            let loss = Round::default().and(
                Span::ms(3_000, 4_000),
                Fault::SiteLoss(SiteLoss {}),
                Span::ms(0, 0),
            );
            // It outlasts the archiver's fault, so that the next archiver starts and prunes meanwhile.
            let store = |round: Round| {
                round.and(Span::ms(0, 0), Fault::Store(Store {}), Span::ms(6_000, 8_000))
            };
            let rounds = vec![
                store(Round::one(kill(Target::Leader), briefly)),
                store(Round::one(archiver(false), a_while).and(
                    briefly,
                    kill(Target::Leader),
                    briefly,
                )),
                store(Round::one(archiver(true), a_while)),
                Round::one(kill(Target::Leader), briefly),
                loss,
            ];
            Plan { rounds, pause: Span::ms(2_000, 4_000), drawn: false, rounds_max: 0 }
        },
        rules: |rules| rules.is_archived = true,
        required: &[
            ("fault:kill(leader)", 3),
            ("fault:archiver(kill)", 1),
            ("fault:archiver(hang)", 1),
            ("fault:store", 3),
            (STORE_FAULTS, 10),
            ("fault:site_loss", 1),
            (DESTROYED, 1),
            (PAGES_RESTORED, 1),
            ("restored_events_compared", 1_000),
        ],
        ..DEFAULT
    },
];
