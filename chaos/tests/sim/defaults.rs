//! A simulated run with nothing but default settings.

use aqueduct_chaos::history::{self, What};
use aqueduct_chaos::sim::run;
use aqueduct_chaos::workloads::defaults::{Amount, Order, SEEN_NOTE, Seen, judge};

use crate::jobs::plan_with_a_kill;

/// What the clients saw in a run that has passed.
fn recorded() -> Vec<Seen> {
    let plan = plan_with_a_kill(|plan| {
        plan.load.defaults.is_some() && plan.cluster.placement.commits(1).is_zero()
    });
    let trace = tempfile::NamedTempFile::new().unwrap();
    let findings = run(&plan, Some(trace.reopen().unwrap())).findings;
    assert_eq!(findings.violations, []);
    for path in ["orders_kept_for_the_first_proxy", "orders_unjudged", "reused_ids_refused"] {
        assert!(findings.coverage.contains_key(path), "no {path} in {:?}", findings.coverage);
    }
    let notes = history::read(trace.path()).unwrap().map(|record| match record.unwrap().what {
        What::Note { key, text, .. } if key == SEEN_NOTE => serde_json::from_str(&text).ok(),
        _ => None,
    });
    notes.flatten().collect()
}

#[test]
fn each_forgery_of_a_run_with_default_settings_is_rejected() {
    let seen = recorded();
    judge(&seen).unwrap();
    let assert_rejected = |forged: &[Seen], expected: &str| {
        let error = judge(forged).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    };

    let first_handled = seen.iter().find(|one| matches!(one, Seen::Handled(_))).unwrap();
    let mut forged = seen.clone();
    forged.retain(|one| one != first_handled);
    assert_rejected(&forged, "neither handled nor a dead letter");

    let mut forged = seen.clone();
    forged.retain(|one| !matches!(one, Seen::Letter(_)));
    assert_rejected(&forged, "neither handled nor a dead letter");

    let order = |total| Seen::Acknowledged(Order { number: 0, coupon: None, total });
    for total in [Amount::Number(2_500), Amount::Text("much".into())] {
        assert_rejected(
            &[&seen[..], &[order(total)]].concat(),
            "neither handled nor a dead letter",
        );
    }
    let small = [order(Amount::Number(5)), Seen::Handled(0)];
    assert_rejected(&[&seen[..], &small].concat(), "the filter let");
}
