//! Simulated runs with expected versions and erasures.

use aqueduct_chaos::history::{self, Outcome, What};
use aqueduct_chaos::sim::run;
use aqueduct_chaos::workloads::versions::{self, CALL_NOTE, Call, CallKind, judge};

use crate::jobs::plan_with_a_kill;

/// The calls and the count of events in the history of a run that has passed.
fn recorded_calls() -> (Vec<Call>, u64) {
    let plan =
        plan_with_a_kill(|plan| plan.load.versions && plan.cluster.placement.commits(1).is_zero());
    let trace = tempfile::NamedTempFile::new().unwrap();
    assert_eq!(run(&plan, Some(trace.reopen().unwrap())).findings.violations, []);
    let mut calls = Vec::new();
    let mut events = None;
    for record in history::read(trace.path()).unwrap() {
        match record.unwrap().what {
            What::Note { key, text, .. } if key == CALL_NOTE => {
                calls.push(serde_json::from_str(&text).unwrap())
            }
            What::Status { outcome: Outcome::Ok(view), .. } => events = versions::events(&view),
            _ => {}
        }
    }
    (calls, events.unwrap())
}

#[test]
fn each_forgery_of_a_run_with_expected_versions_is_rejected() {
    let (calls, events) = recorded_calls();
    judge(&calls, events).unwrap();
    let rejects = |calls: &[Call], events, says: &str| {
        let error = format!("{:#}", judge(calls, events).unwrap_err());
        assert!(error.contains(says), "{error}");
    };
    rejects(&calls, events + 1, "the channel has");

    // A key's first two events, before any erasure.
    let seqs = |call: &Call| match call.kind {
        CallKind::Accepted { expected, seq } if expected > 0 => Some((expected, seq)),
        _ => None,
    };
    let second = calls.iter().find(|call| seqs(call).is_some()).unwrap();
    let (old, new) = seqs(second).unwrap();
    let after_second = |kind| {
        let at_us = second.ended_us + 1;
        [&calls[..], &[Call { began_us: at_us, ended_us: at_us, kind, ..second.clone() }]].concat()
    };
    for (kind, says) in [
        (CallKind::Conflict { expected: new, version: new }, "had the expected version"),
        (CallKind::Conflict { expected: new, version: old }, "had event"),
        (CallKind::Conflict { expected: old, version: events + 1 }, "was accepted"),
        (CallKind::Read { version: 0, events: vec![] }, "had event"),
        (CallKind::Read { version: new, events: vec![new] }, "left out"),
        (CallKind::Read { version: new, events: vec![old, new, new] }, "not in order"),
    ] {
        rejects(&after_second(kind), events, says);
    }

    let at_us = u64::MAX;
    let last = calls
        .iter()
        .rfind(|call| call.key == second.key && matches!(call.kind, CallKind::Accepted { .. }))
        .unwrap();
    let CallKind::Accepted { seq, .. } = last.kind else { unreachable!() };
    let late = |at_us, kind| Call { began_us: at_us, ended_us: at_us, kind, ..last.clone() };
    let second_winner = late(at_us, CallKind::Accepted { expected: old, seq: events + 1 });
    rejects(&[&calls[..], &[second_winner]].concat(), events + 1, "previous event");
    let undone = [
        late(at_us - 1, CallKind::Erased { is_repeated: false }),
        late(at_us, CallKind::Read { version: seq, events: vec![seq] }),
    ];
    rejects(&[&calls[..], &undone].concat(), events, "erased before");
}
