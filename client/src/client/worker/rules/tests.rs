//! Runs the cases that the workers of all languages share.

use serde_json::Value;

use super::*;

const INTERRUPTIONS: [(&str, Interruption); 4] = [
    ("cancelled", Interruption::Cancelled),
    ("lease_lost", Interruption::LeaseLost),
    ("timeout", Interruption::Timeout),
    ("stop", Interruption::Stop),
];

fn shared() -> Value {
    serde_json::from_str(include_str!("../../../../../sdk/cases/workers.json")).unwrap()
}

fn cases(list: &str) -> Vec<Value> {
    let cases = shared()[list].as_array().unwrap().clone();
    assert!(!cases.is_empty(), "{list}");
    cases
}

fn seconds(value: &Value) -> Option<Duration> {
    value.as_f64().map(Duration::from_secs_f64)
}

fn interruption(value: &Value) -> Option<Interruption> {
    let name = value.as_str()?;
    Some(INTERRUPTIONS.iter().find(|known| known.0 == name).unwrap().1)
}

fn limits(case: &Value) -> Limits {
    Limits {
        job_timeout: seconds(&case["job_timeout"]).unwrap_or(Duration::MAX),
        stop_timeout: seconds(&case["stop_timeout"]).unwrap_or(Duration::MAX),
    }
}

#[test]
fn turns_follow_the_shared_cases() {
    let age = |job: &Value| seconds(&job["age"]).unwrap();
    for case in cases("turns") {
        let running = case["running"].as_array().unwrap();
        let suspects = running.iter().filter(|job| job["is_suspect"] == true);
        let suspect = case["suspect"].as_object();
        let suspect = suspect.map(|fields| Suspect { given_back: seconds(&fields["given_back"]) });
        let decided = turn(running.iter().map(age), suspects.map(age), suspect);
        let step = decided.step.map(|step| match step {
            Step::Start => "start",
            Step::Wait => "wait",
            Step::GiveBack => "give_back",
        });
        assert_eq!(step, case["step"].as_str(), "{case}");
        assert_eq!(Some(decided.may_pull), case["may_pull"].as_bool(), "{case}");
    }
}

/// The other intervals are those of `Settler::keep_leased`, which renews beside these checks.
#[test]
fn interrupt_has_the_longest_interval_of_the_shared_cases() {
    let cases = cases("renewal_intervals");
    let with_interrupt = cases.iter().filter(|case| case["interrupt"] == true);
    let longest = with_interrupt.filter_map(|case| seconds(&case["interval"])).max();
    assert_eq!(longest, Some(CHECK_INTERVAL));
}

#[test]
fn renewals_follow_the_shared_cases() {
    for case in cases("renewals") {
        let code: Option<Code> = serde_json::from_value(case["code"].clone()).unwrap();
        let expected = match case["decision"].as_str() {
            Some("keep" | "repeat") => None,
            _ => interruption(&case["decision"]),
        };
        assert_eq!(after_renewal(code), expected, "{case}");
    }
}

#[test]
fn limits_follow_the_shared_cases() {
    for case in cases("limits") {
        let age = seconds(&case["age"]).unwrap();
        let stopping = seconds(&case["stopping"]);
        let expected = interruption(&case["interruption"]);
        assert_eq!(limits(&case).reached(age, stopping), expected, "{case}");
        assert_eq!(limits(&case).time_left(age, stopping).is_zero(), expected.is_some(), "{case}");
    }
    assert_eq!(seconds(&shared()["queue"]["interruption_grace"]), Some(INTERRUPTION_GRACE));
    assert_eq!(seconds(&shared()["queue"]["job_timeout"]), Some(JOB_TIMEOUT));
}

#[test]
fn endings_follow_the_shared_cases() {
    for case in cases("endings") {
        let outcome = match case["ending"].as_str().unwrap() {
            "success" => Ok(()),
            "error" => Err(JobError::from("it has failed")),
            "retry" => Err(JobError::retry(WAIT)),
            "snooze" => Err(JobError::snooze(WAIT)),
            "give_up" => Err(JobError::give_up("it cannot succeed")),
            other => panic!("unknown ending {other}"),
        };
        let verdict = limits(&case).verdict(outcome, interruption(&case["interruption"]));
        let verdict = verdict.map(|ending| match ending {
            Ending::Ack => "ack",
            Ending::Release => "release",
            Ending::Retry { .. } => "retry",
            Ending::Snooze(_) => "snooze",
            Ending::GiveUp { .. } => "give_up",
            Ending::BackOff { .. } => "back_off",
        });
        assert_eq!(verdict, case["verdict"].as_str(), "{case}");
    }
}

#[test]
fn settlements_follow_the_shared_cases() {
    assert_eq!(
        seconds(&shared()["queue"]["last_pull_timeout"]),
        Some(super::super::LAST_PULL_WAIT)
    );
    for case in cases("settlements") {
        let repeats =
            repeats_settlement(seconds(&case["stopping"]), seconds(&case["timeout"]).unwrap());
        assert_eq!(repeats, case["repeats"], "{case}");
    }
}

#[test]
fn unknown_types_follow_the_shared_cases() {
    for case in cases("unknown_types") {
        let delivery = case["delivery"].as_u64().unwrap() as u32;
        assert_eq!(snooze_of_unknown_type(delivery), seconds(&case["snooze"]), "{case}");
    }
}

#[test]
fn conflicts_follow_the_shared_cases() {
    for case in cases("conflicts") {
        let delivery = case["delivery"].as_u64().unwrap() as u32;
        let pause = pause_after_conflict(delivery, case["chance"].as_f64().unwrap());
        assert_eq!(Some(pause), seconds(&case["pause"]), "{case}");
    }
}

#[test]
fn subjects_follow_the_shared_cases() {
    use crate::types::Event;
    use crate::wire::results::{PROGRESS, RESULT, id_of_job, progress_subject, result_subject};

    for case in cases("subjects") {
        let id = case["id"].as_str().unwrap();
        let subjects =
            [("result", RESULT, result_subject(id)), ("progress", PROGRESS, progress_subject(id))];
        for (field, event_type, subject) in subjects {
            assert_eq!(case[field].as_str(), Some(subject.as_str()), "{case}");
            let event = Event::default().with_type(event_type).with_subject(subject);
            assert_eq!(id_of_job(&event), Some(id), "{case}");
        }
    }
}

#[test]
fn results_follow_the_shared_cases() {
    use crate::types::{Event, Name, Value};
    use crate::wire::results::{JOB, is_outcome};

    for case in cases("results") {
        let mut event = Event::default().with_type(case["type"].as_str().unwrap());
        let of = case["of"].as_str().map(|of| (JOB.into(), Value::Text(of.into())));
        event.header.fields.extend(of);
        let channel = Name::new(case["job"]["channel"].as_str().unwrap()).unwrap();
        assert_eq!(
            is_outcome(&event, &channel, case["job"]["seq"].as_u64()),
            case["counts"],
            "{case}"
        );
    }
}
