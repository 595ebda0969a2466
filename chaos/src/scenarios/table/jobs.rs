//! Scenarios with slow, failing and cancelled jobs, which outlive leaders.

use super::crashes::kill;
use super::{DEFAULT, PLAIN};
use crate::faults::Fault;
use crate::faults::handover::Handover;
use crate::faults::issuer_outage::IssuerOutage;
use crate::faults::pause::Pause;
use crate::faults::rolling_restart::RollingRestart;
use crate::faults::target::Target;
use crate::scenarios::{Plan, Round, Scenario, TestbedNeeds};
use crate::testbed::issuer::Outage;
use crate::workloads::defaults::DefaultsSpec;
use crate::workloads::{ConsumerSpec, Load, Mode, Span, SupplierSpec};

pub const ALL: &[Scenario] = &[
    Scenario {
        name: "slow-jobs",
        guards: "jobs that outlast their leader, by push, pull, HTTP and webhook: a handover or a rolling \
             restart starts none twice, and a kill or a pause only the youngest",
        testbed: TestbedNeeds { config: "webhook_allow = [\"127.0.0.1\"]\n", ..PLAIN },
        load: slow_jobs,
        plan: |_| {
            let handover = |leads| (Fault::Handover(Handover { node: 1, leads }), Span::ms(0, 0));
            let faults = [
                handover(false),
                (kill(Target::Leader), Span::ms(300, 1_500)),
                (Fault::RollingRestart(RollingRestart {}), Span::ms(0, 0)),
                (Fault::Pause(Pause { whom: Target::Leader }), Span::ms(3_000, 4_000)),
                handover(true),
            ];
            // Far enough apart for `lease-kept` to tell which fault has ended a tenure.
            Plan::of(Span::ms(3_000, 4_000), faults)
        },
        required: &[
            ("fault:kill(leader)", 1),
            ("fault:rolling_restart", 1),
            ("webhook_calls", 10),
            ("http_settlements", 10),
            ("jobs_outliving_a_leader", 10),
        ],
        ..DEFAULT
    },
    Scenario {
        name: "bad-jobs",
        guards: "through kills, hangs and handovers, a hung job's age never falls, a failing job keeps its \
                 error, and a poison job makes no dead letter of a sound one",
        // A job is stuck after a minute.
        seconds: 80,
        load: |_| {
            let suppliers = vec![SupplierSpec { rate: 30, ..SupplierSpec::default() }];
            Load { bad_jobs: true, suppliers, ..Load::default() }
        },
        plan: |_| {
            let handover = |leads| (Fault::Handover(Handover { node: 1, leads }), Span::ms(0, 0));
            let faults = [
                (kill(Target::Leader), Span::ms(300, 1_500)),
                handover(false),
                (Fault::Pause(Pause { whom: Target::Leader }), Span::ms(3_000, 4_000)),
                handover(true),
                (kill(Target::All), Span::ms(300, 1_500)),
            ];
            Plan::of(Span::ms(3_000, 4_000), faults)
        },
        required: &[
            ("fault:kill(leader)", 1),
            ("fault:pause(leader)", 1),
            ("hung_job_reports", 20),
            ("failing_job_reports", 20),
            ("poison_jobs_given_up", 2),
        ],
        ..DEFAULT
    },
    Scenario {
        name: "cancelled-jobs",
        guards: "through kills and hangs of the leader, a job that is cancelled while it waits, is delayed \
                 or runs does not start again, and no other job is lost",
        load: |_| {
            let suppliers = vec![SupplierSpec { rate: 30, ..SupplierSpec::default() }];
            Load { cancellations: true, suppliers, ..Load::default() }
        },
        plan: |_| {
            let faults = [
                (kill(Target::Leader), Span::ms(300, 1_500)),
                (Fault::Pause(Pause { whom: Target::Leader }), Span::ms(3_000, 4_000)),
            ];
            Plan::of(Span::ms(1_500, 3_000), faults)
        },
        required: &[
            ("fault:kill(leader)", 1),
            ("fault:pause(leader)", 1),
            ("cancelled_waiting", 1),
            ("cancelled_delayed", 1),
            ("cancelled_running", 1),
            ("jobs_not_cancelled", 10),
        ],
        ..DEFAULT
    },
    Scenario {
        name: "job-histories",
        guards: "through kills and hangs of the leader, every job is found by its id, and its history has \
                 the errors that its workers gave and no others",
        load: |_| {
            let suppliers = vec![SupplierSpec { rate: 30, ..SupplierSpec::default() }];
            Load { histories: true, suppliers, ..Load::default() }
        },
        plan: |_| {
            let faults = [
                (kill(Target::Leader), Span::ms(300, 1_500)),
                (Fault::Pause(Pause { whom: Target::Leader }), Span::ms(3_000, 4_000)),
            ];
            Plan::of(Span::ms(3_000, 5_000), faults)
        },
        required: &[
            ("fault:kill(leader)", 1),
            ("fault:pause(leader)", 1),
            ("failures_reported", 1),
            ("failures_inherited", 10),
        ],
        ..DEFAULT
    },
    Scenario {
        name: "expiring-tokens",
        guards: "jobs that outlast several JWTs run once, while leaders are killed and the issuer is down or \
                 hangs",
        testbed: TestbedNeeds { oidc: true, ..PLAIN },
        load: |_| {
            let suppliers = vec![SupplierSpec { rate: 30, ..SupplierSpec::default() }];
            Load { suppliers, ..Load::default() }
        },
        plan: |_| {
            let (leader, down) = (kill(Target::Leader), Span::ms(300, 1_500));
            // The killed node starts again during the outage, so it has only the keys that it has stored.
            let during = |outage| {
                let fault = Fault::IssuerOutage(IssuerOutage { outage });
                Round::one(fault, Span::ms(8_000, 10_000)).and(
                    Span::ms(500, 2_000),
                    leader.clone(),
                    down,
                )
            };
            let rounds = vec![
                Round::one(leader.clone(), down),
                during(Outage::Down),
                during(Outage::Hanging),
            ];
            Plan { rounds, ..Plan::of(Span::ms(2_000, 3_000), []) }
        },
        required: &[
            ("fault:kill(leader)", 3),
            ("fault:issuer(down)", 1),
            ("fault:issuer(hanging)", 1),
            ("key_fetches_unanswered", 2),
            ("rust_jobs_outlasting_tokens", 8),
            ("http_jobs_outlasting_tokens", 8),
        ],
        ..DEFAULT
    },
    Scenario {
        name: "default-settings",
        guards: "with nothing but default settings, and workers that start after 12,000 orders and a \
                 failover, every acknowledged order that they select is handled or a dead letter",
        load: |_| Load {
            suppliers: vec![SupplierSpec { rate: 30, ..SupplierSpec::default() }],
            consumers: Vec::new(),
            defaults: Some(DefaultsSpec { burst: 12_000, late_ms: 15_000 }),
            ..Load::default()
        },
        plan: |_| {
            let faults = [
                (kill(Target::Leader), Span::ms(300, 1_500)),
                (Fault::Pause(Pause { whom: Target::Leader }), Span::ms(3_000, 4_000)),
            ];
            Plan::of(Span::ms(1_500, 3_000), faults)
        },
        required: &[
            ("fault:kill(leader)", 1),
            ("fault:pause(leader)", 1),
            ("orders_kept_for_the_first_proxy", 9_000),
            ("orders_unjudged", 1),
            ("reused_ids_refused", 1),
        ],
        ..DEFAULT
    },
];

fn slow_jobs(_: &mut fastrand::Rng) -> Load {
    let jobs = |name, mode| ConsumerSpec { credit: 16, ..ConsumerSpec::of_jobs(name, mode, 2_000) };
    let consumers = vec![
        jobs("pushed", Mode::Push),
        jobs("pulled", Mode::Pull),
        ConsumerSpec { commit_leases: true, ..jobs("committed", Mode::Pull) },
        // An answer that is lost with its node holds its events for one lease, and the drain waits for that.
        ConsumerSpec { ack_wait_ms: 30_000, ..jobs("http", Mode::HttpPull) },
        ConsumerSpec::of_jobs("hook", Mode::Webhook, 1_000),
        // Its quick deliveries show when the log has committed a record.
        ConsumerSpec {
            clients: 1,
            ack_wait_ms: 2_000,
            ..ConsumerSpec::of_jobs("quick", Mode::Push, 0)
        },
    ];
    let suppliers = vec![SupplierSpec { rate: 20, ..SupplierSpec::default() }];
    Load { suppliers, consumers, listeners: Vec::new(), ..Load::default() }
}
