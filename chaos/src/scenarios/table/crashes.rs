//! Scenarios that kill or pause processes.

use super::consumers::sleeping;
use super::{BUSY_SNAPSHOTS, DEFAULT, PLAIN};
use crate::faults::Fault;
use crate::faults::absence::Absence;
use crate::faults::kill::Kill;
use crate::faults::pause::Pause;
use crate::faults::restart_under_load::{CAUGHT_UP, RestartUnderLoad};
use crate::faults::target::Target;
use crate::scenarios::{Plan, Round, Scenario, TestbedNeeds};
use crate::workloads::{Load, Span, SupplierSpec};

pub const ALL: &[Scenario] = &[
    Scenario {
        name: "leader-kills",
        guards: "every failover: nothing acknowledged is lost, nothing is published twice, and \
                 the time from a kill of the leader to the next acknowledgement",
        smoke: true,
        plan: |_| Plan::of(Span::ms(600, 1_800), [(kill(Target::Leader), Span::ms(0, 1_200))]),
        required: &[("fault:kill(leader)", 2), ("events_repeated", 1)],
        ..DEFAULT
    },
    Scenario {
        name: "kills",
        guards: "deaths of anybody at any time: a follower, a minority, a majority, all at once, \
                 with snapshots being taken all the time",
        nodes: 5,
        testbed: BUSY_SNAPSHOTS,
        plan: |_| {
            let short = Span::ms(0, 2_500);
            let whom =
                [Target::Leader, Target::Follower, Target::Minority, Target::Majority, Target::All];
            Plan::of(Span::ms(300, 2_000), whom.map(|whom| (kill(whom), short))).shuffled()
        },
        required: &[("fault:kill(majority)", 1), ("fault:kill(all)", 1)],
        ..DEFAULT
    },
    Scenario {
        name: "leader-restarts-in-its-term",
        guards: "a leader that dies and is back before anybody noticed: it must not serve in the \
                 term it had, and its new life is not mistaken for the old one",
        // The others miss no heartbeat for long if nothing else delays it.
        plan: |_| Plan::of(Span::ms(800, 2_000), [(kill(Target::Leader), Span::ms(0, 0))]),
        required: &[("fault:kill(leader)", 3)],
        ..DEFAULT
    },
    Scenario {
        name: "streamed-catch-up",
        guards: "a node that was away longer than the log reaches gets a snapshot with its events \
                 while the leader serves; the leader dies on the way, and the next one goes on",
        testbed: BUSY_SNAPSHOTS,
        load: bulky,
        plan: |rng| {
            // Late first: the less is missing, the more there is to lose.
            let absences = [90, rng.u8(1..90)].map(|sender_dies_at| {
                (Fault::Absence(Absence { sender_dies_at }), Span::ms(8_000, 12_000))
            });
            Plan::of(Span::ms(1_000, 2_000), absences)
        },
        required: &[("fault:absence", 1), ("snapshots_received", 1), ("senders_died_late", 1)],
        ..DEFAULT
    },
    Scenario {
        name: "catch-up-under-load",
        guards: "a follower that is restarted under full load catches up while that load goes on, \
                 so a rolling restart needs no quiet hour",
        seconds: 30,
        plan: |_| {
            // More than the leader keeps in memory, and then more than its log reaches back.
            let restarts = [72, 400].map(|missed_mib| {
                (Fault::RestartUnderLoad(RestartUnderLoad { missed_mib }), Span::ms(0, 0))
            });
            Plan::of(Span::ms(1_000, 2_000), restarts)
        },
        required: &[(CAUGHT_UP, 2)],
        ..DEFAULT
    },
    Scenario {
        name: "pauses-and-kills",
        guards: "the choreography that lost events elsewhere: a paused leader wakes up and goes \
                 on as if nothing had been, while others were killed meanwhile \
                 (Jepsen: NATS 2.12.1, Redpanda 21.10, Bufstream 0.1.0)",
        smoke: true,
        nodes: 5,
        testbed: TestbedNeeds { ..PLAIN },
        plan: |_| choreography(),
        required: &[("fault:pause(leader)", 1), ("fault:kill(leader)", 1)],
        ..DEFAULT
    },
];

pub fn kill(whom: Target) -> Fault {
    Fault::Kill(Kill { whom })
}

pub fn pause(whom: Target) -> Fault {
    Fault::Pause(Pause { whom })
}

/// The usual load plus large events that stay pending, so that the snapshots of successive senders
/// need the same segments.
fn bulky(_: &mut fastrand::Rng) -> Load {
    let bulk = SupplierSpec {
        rate: 60,
        in_flight: 16,
        bytes: Span::bytes(30_000, 60_000),
        ..SupplierSpec::default()
    };
    let mut load = Load::default();
    load.suppliers.push(bulk);
    load.consumers.push(sleeping());
    load
}

fn choreography() -> Plan {
    let rounds = vec![
        // The leader is deposed while paused, its successor dies, and then it resumes.
        Round::one(pause(Target::Leader), Span::ms(1_500, 4_000)).and(
            Span::ms(1_000, 1_400),
            kill(Target::Leader),
            Span::ms(0, 3_000),
        ),
        // Shorter than an election takes: it may still believe that it leads.
        Round::one(pause(Target::Leader), Span::ms(100, 700)),
        // A majority sleeps, and the leader that is alone dies.
        Round::one(pause(Target::Minority), Span::ms(500, 3_000)).and(
            Span::ms(200, 800),
            kill(Target::Leader),
            Span::ms(200, 2_000),
        ),
        Round::one(pause(Target::All), Span::ms(200, 3_000)),
        Round::one(pause(Target::Follower), Span::ms(200, 4_000)).and(
            Span::ms(100, 500),
            pause(Target::Follower),
            Span::ms(200, 4_000),
        ),
    ];
    Plan { rounds, pause: Span::ms(300, 1_500), drawn: true, rounds_max: 0 }
}
