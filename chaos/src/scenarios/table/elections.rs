//! Elections that must come at once, and those that must not come.

use super::crashes::kill;
use super::{DEFAULT, PLAIN};
use crate::faults::Fault;
use crate::faults::reset::Reset;
use crate::faults::slow_disk::SlowDisk;
use crate::faults::whom::Whom;
use crate::scenarios::{BedNeeds, Plan, Round, Scenario};
use crate::workloads::Span;

pub const ALL: &[Scenario] = &[
    Scenario {
        name: "quick-failovers",
        guards: "a leader whose process is gone is replaced by that evidence, not after a timeout",
        // It stays away longer than timeouts take.
        plan: |_| Plan::of(Span::ms(1_000, 2_000), [(kill(Whom::Leader), Span::ms(1_500, 2_000))]),
        // Through the proxies of this network it takes some 200 ms; by timeout, 600 and more.
        rules: |rules| rules.failover_ms_max = 300,
        required: &[("fault:kill(leader)", 3)],
        ..DEFAULT
    },
    Scenario {
        name: "false-alarms",
        guards: "a leader that loses all its connections at once, or has a follower with a slow \
                 disk, is not deposed",
        bed: BedNeeds { shim: true, ..PLAIN },
        plan: |_| {
            let reset = Round::one(Fault::Reset(Reset { whom: Whom::Leader }), Span::ms(0, 0));
            let slow = Fault::SlowDisk(SlowDisk { whom: Whom::Follower, sync_ms: 200 });
            let mut plan = Plan::of(Span::ms(500, 1_000), [(slow, Span::ms(2_000, 4_000))]);
            plan.rounds.extend(vec![reset; 8]);
            plan
        },
        rules: |rules| rules.leader_stays = true,
        required: &[("fault:reset(leader)", 8)],
        ..DEFAULT
    },
];
