//! The long run: everything at work at once, and a leader killed every minute.

use std::time::Duration;

use super::crashes::kill;
use super::http::over_http;
use super::{DEFAULT, PLAIN};
use crate::faults::Fault;
use crate::faults::handover::Handover;
use crate::faults::target::Target;
use crate::history::predicate::{Number, Text};
use crate::history::{ON_FILTER_ERROR, Predicate};
use crate::scenarios::{Plan, Round, Scenario, TestbedNeeds};
use crate::workloads::{ConsumerSpec, ListenerSpec, Load, Span, SupplierSpec};

/// The node that is never killed, so that what it leaks adds up.
const SURVIVOR: u64 = 1;

/// A short log and small caches reach their full size within the warm-up, even of a short run.
const CONFIG: &str = "snapshot_log_bytes = \"2MiB\"\nlog_tail_bytes = \"1MiB\"\n\
                      webhook_allow = [\"127.0.0.1\"]\n";

pub const ALL: &[Scenario] = &[Scenario {
    name: "endurance",
    guards: "an hour with filters, TLS, HTTP, a webhook and a bridge, and a leader killed every \
             minute: nothing is lost or stuck, and memory, descriptors and disk are flat",
    seconds: 3_600,
    rounds_min: 36,
    testbed: TestbedNeeds { tls: true, bridged: true, config: CONFIG, ..PLAIN },
    load: everything,
    plan: a_kill_a_minute,
    rules: |rules| {
        rules.resources_flat = true;
        rules.heals_between_faults = true;
        // In an hour, all clients of a consumer stall several times in a row.
        rules.stuck_after = Duration::from_secs(10);
    },
    required: &[
        ("fault:kill(leader)", 1),
        ("filters_passed", 10),
        ("http_publishes", 20),
        ("http_settlements", 10),
        ("webhook_calls", 20),
        ("crossed_exported", 10),
        ("crossed_imported", 10),
        ("nodes_with_trends", 4),
        ("lasting_leaders", 1),
    ],
    ..DEFAULT
}];

/// The survivor leads for a third of each minute, and for another third if it wins the election.
fn a_kill_a_minute(_: &mut fastrand::Rng) -> Plan {
    let now = Span::ms(0, 0);
    let handover = |leads| Round::one(Fault::Handover(Handover { node: SURVIVOR, leads }), now);
    // The last handover acts only if an election has given leadership back to the survivor.
    let kill = handover(false).and(now, kill(Target::Leader), Span::ms(0, 2_000));
    let rounds = vec![handover(true), handover(false), kill];
    Plan { rounds, pause: Span::ms(18_500, 20_500), drawn: false, rounds_max: 0 }
}

/// The mixed load with filters and some large events, and the HTTP load on a channel of its own.
/// The rates are low, because the invariants need memory for each event.
fn everything(rng: &mut fastrand::Rng) -> Load {
    let mut load = Load::default();
    load.suppliers.iter_mut().for_each(|supplier| (supplier.rate, supplier.content) = (60, true));
    let bytes = Span::bytes(2_000, 16_000);
    load.suppliers.push(SupplierSpec { rate: 5, bytes, content: true, ..SupplierSpec::default() });
    let european = Predicate::StartsWith(Text::Region, "eu".into());
    let large = Predicate::Above(Number::Total, 50);
    load.consumers.push(ConsumerSpec {
        filter: Some(Predicate::And(european.into(), large.clone().into())),
        // Dead letters would be kept, and fill the disk.
        qos: [(ON_FILTER_ERROR.into(), "skip".into())].into(),
        ..ConsumerSpec::new("filtered")
    });
    load.listeners.push(ListenerSpec { filter: Some(large), ..ListenerSpec::new("filtered-tail") });
    let Load { suppliers, consumers, .. } = over_http(rng);
    load.suppliers.extend(suppliers.into_iter().map(|supplier| SupplierSpec {
        channel: "web".into(),
        rate: supplier.rate / 4,
        ..supplier
    }));
    load.consumers.extend(consumers.into_iter().map(|consumer| ConsumerSpec {
        name: format!("web-{}", consumer.name),
        channel: "web".into(),
        ..consumer
    }));
    load
}
