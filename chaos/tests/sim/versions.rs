//! Simulated runs with expected versions, erasures and replays of dead letters.

use std::sync::LazyLock;

use aqueduct_chaos::history::{self, Outcome, What};
use aqueduct_chaos::sim::run;
use aqueduct_chaos::workloads::versions::{
    self, CALL_NOTE, Call, CallKind, KEPT_KEY, Reader, history_once, judge,
};

use crate::jobs::plan_with_a_kill;

static RECORDED: LazyLock<(Vec<Call>, u64)> = LazyLock::new(recorded_calls);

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
    let (calls, events) = RECORDED.clone();
    judge(&calls, events).unwrap();
    let rejects = |calls: &[Call], events, says: &str| {
        let error = format!("{:#}", judge(calls, events).unwrap_err());
        assert!(error.contains(says), "{error}");
    };
    let is_unsure = |call: &&Call| matches!(call.kind, CallKind::Replayed { is_sure: false, .. });
    let unsure = calls.iter().filter(is_unsure).count() as u64;
    rejects(&calls, events + unsure + 1, "the channel has");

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

#[test]
fn each_forgery_of_a_run_with_replays_and_repeats_is_rejected() {
    let calls = &RECORDED.0;
    let paths = history_once::judge(calls).unwrap();
    for path in [
        "letters_replayed_to_all",
        "events_replayed_twice",
        "keys_read_after_replays",
        "versions_accepted_after_replays",
        "replays_passed_by_later_proxies",
        "expecting_publishes_repeated",
        "rivals_for_ids_refused",
    ] {
        assert!(paths.contains_key(path), "no {path} in {paths:?}");
    }
    let rejects = |calls: Vec<Call>, says: &str| {
        let error = format!("{:#}", history_once::judge(&calls).unwrap_err());
        assert!(error.contains(says), "{error}");
    };

    // The kept key's first event is always given up.
    let is_first = |call: &&Call| matches!(call.kind, CallKind::Accepted { expected: 0, .. });
    let first = calls.iter().filter(is_first).find(|call| call.key == KEPT_KEY).unwrap();
    let CallKind::Accepted { seq, .. } = first.kind else { unreachable!() };
    let delivered = |call: &Call, reader| match call.kind {
        CallKind::Delivered { to, seq } if to == reader && call.event == first.event => Some(seq),
        _ => None,
    };
    let mut got = calls.iter().filter_map(|call| delivered(call, Reader::Failing));
    let copy = got.find(|got| *got != seq).unwrap();
    let with = |event: &str, kind| {
        [&calls[..], &[Call { event: event.into(), kind, ..first.clone() }]].concat()
    };
    for (kind, says) in [
        (CallKind::Read { version: copy, events: vec![seq, copy] }, "the list shows"),
        (CallKind::Read { version: copy, events: vec![seq] }, "the list shows"),
        (CallKind::Conflict { expected: seq, version: copy }, "the conflict is with"),
        (CallKind::Delivered { to: Reader::Last, seq: copy }, "0 replays were meant"),
        (CallKind::Delivered { to: Reader::Plain, seq: copy }, "0 replays were meant"),
        (CallKind::Repeated { seq: None }, "was refused"),
        (CallKind::Repeated { seq: Some(copy) }, "the first answer was"),
        (CallKind::IdTaken { expected: 0 }, "no other event has the id"),
    ] {
        rejects(with(&first.event, kind), says);
    }
    rejects(with("rival", first.kind.clone()), "under the same id");
    rejects(with("rival", CallKind::Delivered { to: Reader::Later, seq }), "was not accepted");

    let without = |is_lost: &dyn Fn(&Call) -> bool| {
        calls.iter().filter(|call| !is_lost(call)).cloned().collect::<Vec<_>>()
    };
    rejects(without(&|call| delivered(call, Reader::Last).is_some()), "never came");
    let unseen = CallKind::Replayed { of: seq, to_all: false, is_sure: true };
    rejects(with("", unseen), "replays came");
    let is_of_replay = |call: &Call| match call.kind {
        CallKind::Delivered { seq, .. } => !calls
            .iter()
            .any(|other| matches!(other.kind, CallKind::Accepted { seq: own, .. } if own == seq)),
        CallKind::Replayed { .. } => true,
        _ => false,
    };
    rejects(without(&is_of_replay), "no dead letter was replayed");
}
