//! Scenarios for membership changes, restarts, backups, misbehaving connections and clock jumps.

use super::crashes::kill;
use super::{BUSY_SNAPSHOTS, DEFAULT, PLAIN};
use crate::faults::Fault;
use crate::faults::backup::Backup;
use crate::faults::clock::Clock;
use crate::faults::finish_upgrade::FinishUpgrade;
use crate::faults::flood::Flood;
use crate::faults::frames::Frames;
use crate::faults::membership::{Change, Membership};
use crate::faults::newer_format::NewerFormat;
use crate::faults::partition::{Cut, Partition};
use crate::faults::redeploy::{How, Redeploy};
use crate::faults::rolling_restart::RollingRestart;
use crate::faults::target::Target;
use crate::scenarios::{Plan, Round, Scenario, TestbedNeeds};
use crate::testbed::NetworkKind;
use crate::workloads::{Load, Span};

const NOW: Span = Span::ms(0, 0);

pub const ALL: &[Scenario] = &[
    Scenario {
        name: "membership-with-partition-and-kill",
        guards: "members join, leave and are removed while others are cut off or die: the classic \
                 place where majorities stop to overlap (Jepsen: Redpanda 21.10)",
        // So many that a majority is left when one is taken out and another dies.
        nodes: 5,
        testbed: BUSY_SNAPSHOTS,
        plan: |_| reconfigurations(),
        required: &[
            ("fault:membership(grow)", 1),
            ("fault:membership(remove one)", 1),
            ("fault:kill(leader, meanwhile)", 1),
        ],
        ..DEFAULT
    },
    Scenario {
        name: "rolling-restart",
        guards: "an upgrade under load: each node is stopped and started in turn, and nobody \
                 notices more than a pause",
        testbed: BUSY_SNAPSHOTS,
        plan: |_| {
            // With two builds: to the newer one, back, to the newer one again, and on with it.
            let restart = || (Fault::RollingRestart(RollingRestart {}), NOW);
            let finish = (Fault::FinishUpgrade(FinishUpgrade {}), NOW);
            Plan::of(Span::ms(1_000, 2_000), [restart(), restart(), restart(), finish, restart()])
        },
        required: &[("fault:rolling_restart", 4), ("fault:finish_upgrade", 1)],
        ..DEFAULT
    },
    Scenario {
        name: "orchestrator",
        guards: "nodes with the same settings start in any order, lose volumes, move to new addresses \
                 and are restarted by `/readyz` alone: they stay one cluster, in which all vote",
        testbed: TestbedNeeds {
            network: NetworkKind::Auto,
            shim: true,
            orchestrated: true,
            ..BUSY_SNAPSHOTS
        },
        load: |_| {
            let mut load = Load::default();
            load.suppliers.iter_mut().for_each(|supplier| supplier.rate = 50);
            load
        },
        plan: |_| {
            let redeploy = |how, whom| Fault::Redeploy(Redeploy { how, whom });
            let faults = [
                redeploy(How::Wipe, Target::Leader),
                redeploy(How::Wipe, Target::Follower),
                redeploy(How::Wipe, Target::First),
                redeploy(How::Move, Target::Leader),
                redeploy(How::Move, Target::All),
                redeploy(How::Roll, Target::All),
                kill(Target::One),
            ];
            Plan::of(Span::ms(300, 1_200), faults.map(|fault| (fault, Span::ms(0, 500)))).shuffled()
        },
        required: &[
            ("fault:redeploy(wipe leader)", 1),
            ("fault:redeploy(wipe follower)", 1),
            ("fault:redeploy(wipe first)", 1),
            ("fault:redeploy(move all)", 1),
            ("fault:redeploy(roll all)", 1),
            ("new_addresses", 2),
        ],
        ..DEFAULT
    },
    Scenario {
        name: "newer-formats",
        guards: "an upgrade that is taken back too late: a node refuses what a newer build wrote, says \
                 so, and does not take it for damage to be repaired",
        testbed: BUSY_SNAPSHOTS,
        plan: |_| {
            let faults = ["identity", "vote", "mark", "floor"].map(|register| {
                Fault::NewerFormat(NewerFormat { whom: Target::One, register: register.into() })
            });
            Plan::of(Span::ms(1_000, 2_000), faults.map(|fault| (fault, Span::ms(0, 500))))
        },
        required: &[("fault:newer_format(one, floor)", 1)],
        ..DEFAULT
    },
    Scenario {
        name: "backups-under-load",
        guards: "a backup taken while events flow and leaders die has all that was acknowledged before \
                 it was asked for, at one place of the log, and can be restored",
        testbed: BUSY_SNAPSHOTS,
        plan: |_| {
            let backup = |whom| Fault::Backup(Backup { whom });
            let rounds = vec![
                Round::one(backup(Target::Leader), NOW),
                Round::one(kill(Target::Leader), Span::ms(1_000, 2_500)).and(
                    Span::ms(0, 900),
                    backup(Target::One),
                    NOW,
                ),
                Round::one(backup(Target::Follower), NOW),
            ];
            Plan { rounds, pause: Span::ms(500, 1_500), drawn: false, rounds_max: 0 }
        },
        required: &[("backups_restored", 3), ("fault:kill(leader)", 1)],
        ..DEFAULT
    },
    Scenario {
        name: "transfers",
        guards: "leadership is handed over under load, with and without a death on the way",
        plan: |_| {
            let transfer = change(Change::Transfer);
            let after_a_kill = Round::one(kill(Target::Follower), Span::ms(300, 1_500)).and(
                Span::ms(50, 250),
                transfer.clone(),
                NOW,
            );
            let rounds = vec![Round::one(transfer, NOW), after_a_kill];
            Plan { rounds, pause: Span::ms(300, 1_200), drawn: false, rounds_max: 0 }
        },
        required: &[("fault:membership(transfer)", 3)],
        ..DEFAULT
    },
    Scenario {
        name: "clock-jumps",
        guards: "wall clocks that jump by seconds and hours, forward and back: no event is lost, \
                 no lease ends too early, states stay equal",
        testbed: TestbedNeeds { shim: true, ..PLAIN },
        plan: |_| {
            let jumps = [
                (Target::Leader, 30_000),
                (Target::Leader, -30_000),
                (Target::One, 86_400_000),
                (Target::All, -3_600_000),
                (Target::Minority, 700),
            ];
            let clocks = jumps.map(|(whom, jump_ms)| Fault::Clock(Clock { whom, jump_ms }));
            let rounds = clocks.into_iter().map(|clock| {
                let lasts = Span::ms(2_000, 4_000);
                Round::one(clock, lasts).and(
                    Span::ms(500, 1_500),
                    kill(Target::Leader),
                    Span::ms(0, 800),
                )
            });
            Plan { rounds: rounds.collect(), pause: Span::ms(300, 900), drawn: true, rounds_max: 0 }
        },
        required: &[("fault:clock(leader, +30000 ms)", 1)],
        ..DEFAULT
    },
    Scenario {
        name: "connection-flood",
        guards: "thousands of connections that say nothing: the cluster goes on among its own, \
                 in bounded memory and descriptors",
        plan: |_| {
            let flood = |whom, connections| Fault::Flood(Flood { whom, connections });
            let faults = [flood(Target::All, 300), flood(Target::Leader, 3_000)];
            Plan::of(Span::ms(1_000, 2_000), faults.map(|fault| (fault, Span::ms(3_000, 6_000))))
        },
        required: &[("fault:flood(all, 300 connections)", 1)],
        ..DEFAULT
    },
    Scenario {
        name: "malformed-frames",
        guards: "malformed, huge and unfinished frames on every port: no crash, no memory to \
                 speak of, no harm to anybody else",
        smoke: true,
        plan: |_| {
            let frames = Fault::Frames(Frames { whom: Target::All });
            Plan::of(Span::ms(500, 1_000), [(frames, Span::ms(4_000, 8_000))])
        },
        required: &[("fault:frames(all)", 1)],
        ..DEFAULT
    },
];

fn change(change: Change) -> Fault {
    Fault::Membership(Membership { change })
}

fn reconfigurations() -> Plan {
    let cut = |cut| Fault::Partition(Partition { cut });
    let (soon, short, long) = (Span::ms(0, 900), Span::ms(200, 800), Span::ms(1_000, 3_000));
    let during = |first: Fault, change| Round::one(first, long).and(short, change, short);
    let rounds = vec![
        Round::one(change(Change::Grow), short).and(short, kill(Target::Leader), long),
        Round::one(change(Change::Grow), short).while_the_leader_dies(soon),
        Round::one(change(Change::Remove(Target::Follower)), short).while_the_leader_dies(soon),
        during(kill(Target::Leader), change(Change::Grow)),
        during(cut(Cut::IsolateLeader), change(Change::Transfer)),
        Round::one(change(Change::Remove(Target::One)), short),
        Round::one(change(Change::Grow), long).and(short, cut(Cut::Split), short),
        Round::one(change(Change::Leave(Target::Follower)), short),
        Round::one(change(Change::Leave(Target::Leader)), short),
    ];
    Plan { rounds, pause: Span::ms(500, 1_500), drawn: true, rounds_max: 0 }
}
