//! A simulated run with `job_history`, and the forgeries of `history-true`.

use aqueduct::wire::admin::JobAttempt;
use aqueduct_chaos::history::{self, What};
use aqueduct_chaos::sim::run;
use aqueduct_chaos::workloads::histories::{CALL_NOTE, Call, CallKind, judge};

use crate::jobs::plan_with_a_kill;

/// The calls of a run that has passed.
fn recorded_calls() -> Vec<Call> {
    let plan = plan_with_a_kill(|plan| {
        plan.load.histories
            && plan.cluster.placement.commits(1).is_zero()
            && plan.cluster.sizes.event_records_max.is_none()
    });
    let trace = tempfile::NamedTempFile::new().unwrap();
    let findings = run(&plan, Some(trace.reopen().unwrap())).findings;
    assert_eq!(findings.violations, []);
    for path in ["failures_reported", "failures_inherited", "successes_reported"] {
        assert!(findings.coverage.contains_key(path), "no {path} in {:?}", findings.coverage);
    }
    let call = |record: Result<history::Record, _>| match record.unwrap().what {
        What::Note { key, text, .. } if key == CALL_NOTE => serde_json::from_str(&text).ok(),
        _ => None,
    };
    history::read(trace.path()).unwrap().filter_map(call).collect()
}

#[track_caller]
fn assert_rejected(calls: &[Call], expected: &str, forge: impl Fn(&mut CallKind)) {
    let mut forged = calls.to_vec();
    forged.iter_mut().for_each(|call| forge(&mut call.kind));
    let error = format!("{:#}", judge(&forged).unwrap_err());
    assert!(error.contains(expected), "{error}");
}

#[test]
fn each_forgery_of_a_run_with_job_histories_is_rejected() {
    let calls = recorded_calls();
    judge(&calls).unwrap();
    let is_given = |attempt: &JobAttempt| attempt.error.iter().any(|it| it.starts_with("error"));
    let with_first = |change: fn(&mut Vec<JobAttempt>, usize)| {
        move |kind: &mut CallKind| {
            if let CallKind::Answered { attempts, .. } = kind
                && let Some(at) = attempts.iter().position(is_given)
            {
                change(attempts, at);
            }
        }
    };
    let invent = with_first(|all, at| all[at].error = Some("invented".into()));
    assert_rejected(&calls, "no worker gave", invent);
    assert_rejected(&calls, "repeated", with_first(|all, at| all.push(all[at].clone())));
    let rename = with_first(|all, at| all[at].worker = Some("another".into()));
    assert_rejected(&calls, "came from the worker", rename);
    assert_rejected(&calls, "is missing", with_first(|all, at| drop(all.remove(at))));
    assert_rejected(&calls, "was answered with None", |kind| {
        if let CallKind::Answered { found, .. } = kind {
            *found = None;
        }
    });
    let mut unfinished = calls.clone();
    unfinished.retain(|call| call.kind != CallKind::Finished);
    assert_rejected(&unfinished, "no worker had finished", |_| {});

    // A leader that knows only the attempts of its own tenure.
    let last = calls.iter().rev().find_map(|call| match call.kind {
        CallKind::Pulled { tenure } => Some(tenure),
        _ => None,
    });
    let is_inherited = |attempt: &JobAttempt| {
        calls.iter().any(|call| {
            matches!(&call.kind, CallKind::Confirmed { error, tenure }
                if Some(*tenure) < last && attempt.error.as_ref() == Some(error))
        })
    };
    assert_rejected(&calls, "is missing", |kind| {
        if let CallKind::Answered { attempts, tenure, .. } = kind
            && Some(*tenure) == last
        {
            attempts.retain(|attempt| !is_inherited(attempt));
        }
    });
}
