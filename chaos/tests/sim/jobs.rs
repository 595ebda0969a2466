//! Simulated runs with cancelled jobs, and with delayed jobs in sealed pages.

use aqueduct::types::Outcome as JobOutcome;
use aqueduct::wire::admin::JobStage;
use aqueduct_chaos::history::{self, Outcome, ProxyView, What};
use aqueduct_chaos::sim::plan::{self, Left, Plan, Step, Timed, Who};
use aqueduct_chaos::sim::{Simulation, run};
use aqueduct_chaos::workloads::cancellations::{self, CALL_NOTE, Call, CallKind, judge};

/// The first fitting seed, with a light load and a kill of the leader as its only fault.
pub fn plan_with_a_kill(fits: impl Fn(&Plan) -> bool) -> Plan {
    let mut plan = (0..10_000).map(plan::draw).find(fits).unwrap();
    for supplier in plan.load.suppliers.iter_mut().filter(|supplier| supplier.events_max == 0) {
        supplier.rate = 5;
    }
    plan.cluster.sizes.pump_us = 3_000;
    let step = Step::Crash { who: Who::Leader, left: Left::Everything, silent: false, for_ms: 500 };
    plan.with_steps(vec![Timed { at_ms: 6_000, step }])
}

/// The calls and the last ledger in the history of a run that has passed.
fn recorded_cancellations() -> (Vec<Call>, ProxyView) {
    let plan = plan_with_a_kill(|plan| {
        plan.load.cancellations
            && plan.cluster.placement.commits(1).is_zero()
            && plan.cluster.sizes.event_records_max.is_none()
    });
    let trace = tempfile::NamedTempFile::new().unwrap();
    let findings = run(&plan, Some(trace.reopen().unwrap())).findings;
    assert_eq!(findings.violations, []);
    for path in ["cancelled_waiting", "cancelled_delayed", "cancelled_running"] {
        assert!(findings.coverage.contains_key(path), "no {path} in {:?}", findings.coverage);
    }
    let mut calls = Vec::new();
    let mut ledger = None;
    for record in history::read(trace.path()).unwrap() {
        match record.unwrap().what {
            What::Note { key, text, .. } if key == CALL_NOTE => {
                calls.push(serde_json::from_str(&text).unwrap());
            }
            What::Status { outcome: Outcome::Ok(view), .. } => {
                ledger = cancellations::ledger(&view).cloned();
            }
            _ => {}
        }
    }
    (calls, ledger.unwrap())
}

#[track_caller]
fn assert_rejected(calls: &[Call], ledger: &ProxyView, expected: &str) {
    let error = format!("{:#}", judge(calls, ledger).unwrap_err());
    assert!(error.contains(expected), "{error}");
}

#[test]
fn each_forgery_of_a_run_with_cancellations_is_rejected() {
    let (calls, ledger) = recorded_cancellations();
    judge(&calls, &ledger).unwrap();
    let cancelled = |was| CallKind::Cancelled { was, outcome: None };
    let first = |kind| *calls.iter().find(|call| call.kind == kind).unwrap();

    let too_late = CallKind::Cancelled { was: JobStage::Ended, outcome: Some(JobOutcome::Acked) };
    for was in [JobStage::Waiting, JobStage::Running] {
        let confirmation = first(cancelled(was));
        for (kind, expected) in [
            (CallKind::Pulled, "started after"),
            (CallKind::Renewed, "renewed after"),
            (CallKind::Acked, "both cancelled and acknowledged"),
            (too_late, "both cancelled and acknowledged"),
            (confirmation.kind, "cancelled twice"),
        ] {
            let mut forged = calls.clone();
            forged.push(Call { kind, began_us: confirmation.ended_us, ..confirmation });
            assert_rejected(&forged, &ledger, expected);
        }
    }

    let renewed = first(CallKind::Renewed).seq;
    let is_answer = |call: &Call| call.seq == renewed && call.kind == cancelled(JobStage::Running);
    let mut forged = calls.clone();
    forged[calls.iter().position(is_answer).unwrap()].kind = cancelled(JobStage::Waiting);
    assert_rejected(&forged, &ledger, "reported as waiting");

    let lost = first(CallKind::Acked).seq;
    let mut forged = calls.clone();
    forged.retain(|call| call.seq != lost || call.kind != CallKind::Finished);
    assert_rejected(&forged, &ledger, "neither cancelled nor finished");

    let ProxyView { offered, acked, skipped, .. } = ledger;
    for (offered, acked, skipped, expected) in [
        (offered - 1, acked - 1, skipped, "the ledger lacks"),
        (offered, acked + 1, skipped, "the ledger is"),
        (offered, acked, skipped + 1, "the ledger is"),
        (offered, acked + 1, skipped - 1, "the ledger is"),
    ] {
        assert_rejected(&calls, &ProxyView { offered, acked, skipped, ..ledger.clone() }, expected);
    }
}

#[test]
fn a_page_of_events_with_start_times_is_sealed_and_loaded() {
    let plan = plan_with_a_kill(|plan| {
        let burst = plan.load.suppliers.last().unwrap();
        burst.events_max == 1_100 && burst.asks.start > 0.0 && plan.properties.start_delay_ms > 0
    });
    let findings = run(&plan, None).findings;
    assert_eq!(findings.violations, []);
    for path in ["start_delays", "page_seals_proposed", "pages_loaded", "records_judged"] {
        assert!(findings.coverage.contains_key(path), "no {path} in {:?}", findings.coverage);
    }
}
