//! The multi-cluster scenarios.

use super::Scenario;
use super::fault::{GlobalFault, Scope};

const ALL: &[Scenario] = &[
    Scenario {
        name: "global-leaders-killed-at-once",
        guards: "events cross once and in order while the leaders on both sides of the bridges die at \
                 the same moment, or one after the other",
        seconds: 40,
        faults: &[
            GlobalFault::Kill(Scope::Everywhere),
            GlobalFault::Kill(Scope::Members),
            GlobalFault::Kill(Scope::Global),
        ],
    },
    Scenario {
        name: "global-replicated-but-dropped",
        guards: "what counts as replicated is there: clusters go on by themselves while they are cut off, \
                 and what they missed crosses in order afterwards (apache/pulsar #26113)",
        seconds: 40,
        faults: &[GlobalFault::Cut { ms: 8_000 }, GlobalFault::CutAndKill { ms: 5_000 }],
    },
    Scenario {
        name: "global-link-cut-for-minutes",
        guards: "what two clusters publish while they are cut off for minutes, and lose their leaders \
                 meanwhile, crosses once and in order afterwards",
        seconds: 200,
        faults: &[GlobalFault::CutAndKill { ms: 180_000 }],
    },
    Scenario {
        name: "global-duplicated-after-reload",
        guards: "bridges that are paused, resumed and moved with leadership double nothing \
                 (apache/pulsar #25860)",
        seconds: 30,
        faults: &[GlobalFault::Reload, GlobalFault::Transfer],
    },
    Scenario {
        name: "global-channel-full",
        guards: "events wait where they are while the global channel has no room, also when leaders die \
                 meanwhile, and cross once and in order afterwards",
        seconds: 40,
        faults: &[GlobalFault::Fill { ms: 6_000 }],
    },
    Scenario {
        name: "global-bad-link",
        guards: "events cross once and in order over a link of 100 ms each way that loses two packets of \
                 a hundred, while leaders die",
        seconds: 40,
        faults: &[
            GlobalFault::Spoil { delay_ms: 100, loss: 0.02 },
            GlobalFault::Kill(Scope::Members),
        ],
    },
    Scenario {
        name: "global-leaders-hang",
        guards: "the next leader takes the bridges over within seconds although the old one's \
                 connections stay open, and the old one takes nothing back when it wakes",
        seconds: 40,
        faults: &[
            GlobalFault::Hang(Scope::Members),
            GlobalFault::Hang(Scope::Global),
            GlobalFault::DeadConnections,
            GlobalFault::Hang(Scope::Everywhere),
        ],
    },
    Scenario {
        name: "global-narrow-link",
        guards: "a backlog keeps crossing a link of 256 kbit/s, once and in order",
        seconds: 30,
        faults: &[GlobalFault::Narrow],
    },
    Scenario {
        name: "global-bridges-changed",
        guards: "a bridge loses and doubles nothing when its token, addresses, channels and filters \
                 change under load, and leaders die in between",
        seconds: 30,
        faults: &[GlobalFault::Change, GlobalFault::Kill(Scope::Everywhere)],
    },
];

/// All scenarios, in the order in which they are listed.
pub fn all() -> impl Iterator<Item = &'static Scenario> {
    ALL.iter()
}
