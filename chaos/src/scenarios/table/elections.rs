//! Scenarios for fast failover, and against needless elections.

use aqueduct::client::Options;

use super::crashes::{kill, pause};
use super::links::{NETWORK, part};
use super::power::heavy;
use super::{DEFAULT, PLAIN, mixed};
use crate::faults::Fault;
use crate::faults::membership::{Change, Membership};
use crate::faults::partition::Cut;
use crate::faults::reset::Reset;
use crate::faults::slow_disk::SlowDisk;
use crate::faults::target::Target;
use crate::scenarios::{Plan, Round, Scenario, TestbedNeeds};
use crate::workloads::{Behaviour, ConsumerSpec, Load, Mode, Span, SupplierSpec};

pub const ALL: &[Scenario] = &[
    Scenario {
        name: "quick-failovers",
        guards: "a leader whose process is gone is replaced by that evidence, not after a timeout",
        // It stays away longer than timeouts take.
        plan: |_| {
            Plan::of(Span::ms(1_000, 2_000), [(kill(Target::Leader), Span::ms(1_500, 2_000))])
        },
        // Through the proxies of this network it takes some 200 ms; by timeout, 600 and more.
        rules: |rules| rules.failover_ms_max = Some(300),
        required: &[("fault:kill(leader)", 3)],
        ..DEFAULT
    },
    Scenario {
        name: "failovers-with-a-backlog",
        guards: "a new leader serves each consumer at once, although up to a million events wait for it",
        testbed: NETWORK,
        load: outpaced,
        plan: |_| {
            Plan::of(Span::ms(4_000, 6_000), [(kill(Target::Leader), Span::ms(1_500, 2_000))])
        },
        // The failover itself, and as much again.
        rules: |rules| rules.delivery_ms_max = Some(600),
        required: &[("fault:kill(leader)", 3), ("acked", 1_000_000)],
        ..DEFAULT
    },
    Scenario {
        name: "silent-leaders",
        guards: "a leader that hangs or is cut off is replaced within one and a half seconds",
        testbed: NETWORK,
        load: with_shipped_timeouts,
        plan: |_| {
            let faults = [pause(Target::Leader), part(Cut::IsolateLeader)];
            Plan::of(Span::ms(2_000, 3_000), faults.map(|fault| (fault, Span::ms(2_500, 3_000))))
        },
        rules: |rules| rules.failover_ms_max = Some(1_500),
        required: &[("fault:pause(leader)", 2), ("fault:partition(isolate_leader)", 2)],
        ..DEFAULT
    },
    Scenario {
        name: "status-through-hangs",
        guards: "an admin client leaves a node that hangs, whichever it is, and its status lists one leader",
        plan: |_| {
            let faults = [1, 2, 3].map(|node| pause(Target::Nodes(vec![node])));
            Plan::of(Span::ms(1_500, 2_000), faults.map(|fault| (fault, Span::ms(7_000, 7_500))))
        },
        seconds: 30,
        rules: |rules| rules.status_ms_max = Some(5_000),
        required: &[("statuses_in_time", 20)],
        ..DEFAULT
    },
    Scenario {
        name: "quick-transfers",
        guards: "a hand-over of the leadership holds suppliers up for a tenth of a second at most",
        // Proxies need milliseconds to identify a caller, and here all clients connect at once.
        testbed: NETWORK,
        plan: |_| {
            let transfer = Fault::Membership(Membership { change: Change::Transfer });
            Plan::of(Span::ms(1_000, 2_000), [(transfer, Span::ms(0, 0))])
        },
        rules: |rules| rules.failover_ms_max = Some(100),
        required: &[("fault:membership(transfer)", 3)],
        ..DEFAULT
    },
    Scenario {
        name: "slow-follower-at-full-load",
        guards: "suppliers that publish all they can, and a follower whose disk does not keep up, \
                 are no reason for an election",
        testbed: TestbedNeeds { shim: true, ..PLAIN },
        load: heavy,
        plan: |_| {
            let slow = Fault::SlowDisk(SlowDisk { whom: Target::Follower, sync_ms: 100 });
            Plan::of(Span::ms(0, 0), [(slow, Span::ms(30_000, 30_000))])
        },
        rules: |rules| rules.leader_stays = true,
        required: &[("fault:slow_disk(follower, 100 ms)", 1), ("acked", 10_000)],
        ..DEFAULT
    },
    Scenario {
        name: "false-alarms",
        guards: "a leader that loses all its connections at once, or has a follower with a slow \
                 disk, is not deposed",
        testbed: TestbedNeeds { shim: true, ..PLAIN },
        plan: |_| {
            let reset = Round::one(Fault::Reset(Reset { whom: Target::Leader }), Span::ms(0, 0));
            let slow = Fault::SlowDisk(SlowDisk { whom: Target::Follower, sync_ms: 200 });
            let mut plan = Plan::of(Span::ms(500, 1_000), [(slow, Span::ms(2_000, 4_000))]);
            plan.rounds.extend(vec![reset; 8]);
            plan
        },
        rules: |rules| rules.leader_stays = true,
        required: &[("fault:reset(leader)", 8)],
        ..DEFAULT
    },
];

/// Consumers that take a hundred events every 50 ms, of ten times as many.
fn outpaced(_: &mut fastrand::Rng) -> Load {
    let supplier = SupplierSpec { rate: 10_000, in_flight: 4_096, ..SupplierSpec::default() };
    let slow = |name, mode| ConsumerSpec {
        mode,
        clients: 1,
        credit: 100,
        behaviour: Behaviour { work: Span::ms(50, 50), ..Behaviour::good() },
        ..ConsumerSpec::new(name)
    };
    Load {
        suppliers: vec![supplier.clone(), supplier],
        consumers: vec![slow("worker", Mode::Push), slow("audit", Mode::Pull)],
        listeners: Vec::new(),
        ..Load::default()
    }
}

/// The usual load, whose clients leave a silent node when a user's client would. With their usual
/// timeouts, they would wait for as long as the whole failover may take.
fn with_shipped_timeouts(rng: &mut fastrand::Rng) -> Load {
    let shipped = Options::new(Vec::<String>::new());
    let mut load = mixed(rng);
    load.patience.ping_ms = shipped.ping_after.as_millis() as u64;
    load.patience.silence_ms = shipped.silence_timeout.as_millis() as u64;
    load
}

#[cfg(test)]
mod tests {
    #[test]
    fn clients_leave_a_silent_leader_before_its_failover_is_late() {
        let scenario = super::super::find("silent-leaders").unwrap();
        let load = (scenario.load)(&mut fastrand::Rng::with_seed(1));
        assert!(load.patience.silence_ms < scenario.rules().failover_ms_max.unwrap());
    }
}
