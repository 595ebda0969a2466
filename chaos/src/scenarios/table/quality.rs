//! QoS scenarios: ordering, limits and timeouts, changed by an operator during the run.

use std::collections::BTreeMap;

use super::crashes::kill;
use super::{DEFAULT, PLAIN};
use crate::faults::Fault;
use crate::faults::clock::Clock;
use crate::faults::target::Target;
use crate::scenarios::{Plan, Round, Scenario, TestbedNeeds};
use crate::workloads::{
    Behaviour, ConsumerSpec, EventQosSpec, ListenerSpec, Load, Mode, OperatorSpec, Span,
    SupplierSpec,
};

pub const ALL: &[Scenario] = &[QUALITY, EXCLUSIVE];

const EXCLUSIVE: Scenario = Scenario {
    name: "exclusive-consumers",
    guards: "one client at a time has all events of an exclusive consumer: when it hangs, vanishes or \
             loses its leader another takes over, and what it says later does not count",
    load: exclusive,
    plan: |_| {
        let kills = [Target::Leader, Target::One].map(|whom| (kill(whom), Span::ms(0, 1_500)));
        Plan::of(Span::ms(2_000, 5_000), kills)
    },
    required: &[("fault:kill(leader)", 1), ("holders", 20), ("late_verdicts_judged", 1)],
    ..DEFAULT
};

const QUALITY: Scenario = Scenario {
    name: "quality-under-kills",
    guards: "events go in the order of their proxy, within their times, and end as they may, while \
             an operator changes orders and limits and suspends consumers, leaders die and wall \
             clocks jump",
    testbed: TestbedNeeds { shim: true, ..PLAIN },
    load: qualified,
    plan: |_| {
        let jump = |whom, jump_ms| Fault::Clock(Clock { whom, jump_ms });
        let lasts = Span::ms(0, 1_200);
        let jumps = [jump(Target::Leader, 30_000), jump(Target::All, -30_000)];
        let under = |clock| {
            Round::one(clock, Span::ms(2_000, 4_000)).and(
                Span::ms(300, 1_500),
                kill(Target::Leader),
                lasts,
            )
        };
        let mut rounds = vec![Round::one(kill(Target::Leader), lasts)];
        rounds.extend(jumps.map(under));
        Plan { rounds, pause: Span::ms(600, 1_800), drawn: false, rounds_max: 0 }
    },
    required: &[
        ("fault:kill(leader)", 2),
        ("redefined", 10),
        ("suspensions", 2),
        ("orders_judged", 1_000),
        ("starts_judged", 100),
        ("ends_judged", 100),
    ],
    ..DEFAULT
};

/// Clients that stall until another has taken over, and then try to settle.
fn exclusive(_: &mut fastrand::Rng) -> Load {
    let hangs = Behaviour { stall: 0.02, stall_time: Span::ms(500, 4_000), ..Behaviour::default() };
    let slow = Behaviour { work: Span::ms(0, 1_500), ..Behaviour::default() };
    let consumer = |name: &str, behaviour| ConsumerSpec {
        clients: 3,
        ack_wait_ms: 1_000,
        qos: [("exclusive_consumer".to_string(), "true".to_string())].into(),
        behaviour,
        ..ConsumerSpec::new(name)
    };
    Load {
        consumers: vec![
            consumer("ledger", hangs),
            ConsumerSpec { mode: Mode::Pull, ..consumer("late", slow) },
            ConsumerSpec::new("shared"),
        ],
        ..Load::default()
    }
}

/// A consumer for each order, one that is good to its events and has none, and a listener.
fn qualified(_: &mut fastrand::Rng) -> Load {
    let supplier = SupplierSpec { asks: EventQosSpec::mixed(), ..SupplierSpec::default() };
    let consumer = |name: &str, qos: &[(&str, &str)]| ConsumerSpec {
        qos: qos.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
        ..ConsumerSpec::new(name)
    };
    let limit = ("max_events_per_consumer", "500");
    let urgent = consumer("urgent", &[("order_policy", "priority"), limit]);
    let due = consumer("due", &[("order_policy", "deadline"), ("pacing_interval", "20")]);
    let fast = consumer("fast", &[("timeout", "1500"), ("discard_policy", "priority"), limit]);
    let plain = ConsumerSpec {
        behaviour: Behaviour::good(),
        clients: 1,
        qos: BTreeMap::new(),
        ..ConsumerSpec::new("plain")
    };
    Load {
        suppliers: vec![supplier.clone(), supplier],
        consumers: vec![urgent, ConsumerSpec { mode: Mode::Pull, ..due }, fast, plain],
        listeners: vec![ListenerSpec::new("tail")],
        operator: Some(OperatorSpec { every: Span::ms(100, 900), suspended: Span::ms(100, 1_500) }),
        ..Load::default()
    }
}
