//! Runs the test kit of CloudEvents SQL: `cesql/cesql_tck` of github.com/cloudevents/spec.
//!
//! The kit is not part of this repository. It is read from `AQUEDUCT_CESQL_TCK`, which must then
//! exist, or else from `../shared/cesql-tck`, if that does.

use std::io::Write;
use std::path::{Path, PathBuf};

use aqueduct::types::Event;
use aqueduct::unstable::filter::{Filter, Origin, Subject};
use saphyr_parser::{Event as Yaml, Parser, ScalarStyle};
use serde_json::{Map, Value, json};

/// The cases of the kit at commit c2845a4.
const CASES: usize = 275;

/// Reads the next node as JSON; `None` at the end of a sequence or mapping. With `as_text`, a scalar
/// is a string even without quotes: the expression `tRuE` is not a boolean.
fn node<'a>(yaml: &mut impl Iterator<Item = Yaml<'a>>, as_text: bool) -> Option<Value> {
    Some(match yaml.next()? {
        Yaml::StreamStart | Yaml::DocumentStart(_) => node(yaml, as_text)?,
        Yaml::Scalar(text, ScalarStyle::Plain, ..) if !as_text => {
            serde_json::from_str(&text.to_lowercase()).unwrap_or(json!(text))
        }
        Yaml::Scalar(text, ..) => json!(text),
        Yaml::SequenceStart(..) => std::iter::from_fn(|| node(yaml, false)).collect(),
        Yaml::MappingStart(..) => {
            let mut members = Map::new();
            while let Some(Value::String(key)) = node(yaml, true) {
                let value = node(yaml, key == "expression")?;
                members.insert(key, value);
            }
            members.into()
        }
        _ => return None,
    })
}

fn cases(file: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(file).unwrap();
    let mut yaml = Parser::new_from_str(&text).map(|event| event.unwrap().0);
    node(&mut yaml, false).unwrap()["tests"].as_array().unwrap().clone()
}

/// The result and the kind of the error.
fn run(case: &Value) -> (Value, Value) {
    let any = json!({"specversion": "1.0", "id": "1", "source": "/kit", "type": "case"});
    let mut event = case.get("event").unwrap_or(&any).as_object().unwrap().clone();
    event.extend(case["eventOverrides"].as_object().cloned().unwrap_or_default());
    let event = Event::from_cloud_event(json!(event).to_string().as_bytes()).unwrap();
    let Ok(filter) = Filter::parse_unchecked(case["expression"].as_str().unwrap()) else {
        return (json!(false), json!("parse"));
    };
    let evaluation =
        filter.evaluate(&Subject::new(&event.encode().unwrap(), &Origin::default(), 1));
    (json!(evaluation.value), json!(evaluation.error.map(|error| error.kind())))
}

#[test]
fn every_case_of_the_test_kit_passes() {
    let named = std::env::var_os("AQUEDUCT_CESQL_TCK").map(PathBuf::from);
    let beside = Path::new(env!("CARGO_MANIFEST_DIR")).join("../shared/cesql-tck");
    if named.is_none() && !beside.exists() {
        // Not `eprintln`, which the test harness hides when a test passes.
        let note = "skipped: the test kit of CloudEvents SQL was not found. Clone \
                    https://github.com/cloudevents/spec, check out c2845a4, and set \
                    AQUEDUCT_CESQL_TCK to its directory cesql/cesql_tck";
        return writeln!(std::io::stderr(), "{note}").unwrap();
    }
    let kit = named.unwrap_or(beside);
    let files = std::fs::read_dir(&kit).unwrap_or_else(|e| panic!("{}: {e}", kit.display()));
    let files = files.map(|entry| entry.unwrap().path());
    let files = files.filter(|path| path.extension().is_some_and(|extension| extension == "yaml"));
    let cases: Vec<Value> = files.flat_map(|file| cases(&file)).collect();
    let failures = cases.iter().filter_map(|case| {
        let (result, error) = run(case);
        let passes = error == case["error"] && case.get("result").is_none_or(|r| *r == result);
        (!passes).then(|| format!("{case} gave {result} and the error {error}\n"))
    });
    let failures: String = failures.collect();
    assert!(failures.is_empty(), "{failures}");
    assert_eq!(cases.len(), CASES);
}
