//! The input is a JSON text, which the scanner of filters must read as serde_json does.
#![no_main]

use aqueduct::unstable::fuzz::find_in_json;
use serde_json::value::RawValue;
use serde_json::{Value, json};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    aqueduct_fuzz::limit_memory(input, aqueduct_fuzz::MEMORY_BYTES);
    let Ok(text) = str::from_utf8(input) else { return };
    let is_json = serde_json::from_str::<&RawValue>(text).is_ok();
    assert_eq!(find_in_json(text, &[vec![], vec![json!("a")], vec![json!(0)]]).is_some(), is_json);

    // serde_json builds no value with deep nesting, a huge number or half a surrogate pair.
    let Ok(root) = serde_json::from_str(text) else { return };
    let mut all = Vec::new();
    list(&root, Vec::new(), &mut all);
    let (paths, values): (Vec<_>, Vec<_>) = all.into_iter().unzip();
    for (found, expected) in find_in_json(text, &paths).unwrap().into_iter().zip(values) {
        match expected {
            Value::Array(_) | Value::Object(_) => {
                let text = json!(found);
                assert_eq!(text.as_str().unwrap().parse::<Value>().unwrap(), *expected);
            }
            Value::Number(number) => {
                // A number with a huge exponent is a text, in quotes.
                let found: f64 = found.unwrap().to_string().trim_matches('\'').parse().unwrap();
                let expected = number.as_f64().unwrap();
                // serde_json may round the last digit wrongly.
                let tolerance = expected.abs() * 1e-14 + f64::MIN_POSITIVE;
                assert!((found.clamp(f64::MIN, f64::MAX) - expected).abs() <= tolerance, "{found}");
            }
            _ => assert_eq!(json!(found), *expected),
        }
    }
});

/// Lists every value with its path. The last element of an array has the index -1.
fn list<'a>(value: &'a Value, path: Vec<Value>, all: &mut Vec<(Vec<Value>, &'a Value)>) {
    let mut enter = |segment, inner| list(inner, [&path[..], &[segment]].concat(), all);
    for (key, inner) in value.as_object().into_iter().flatten() {
        enter(json!(key), inner);
    }
    if let Some((last, others)) = value.as_array().and_then(|items| items.split_last()) {
        others.iter().enumerate().for_each(|(at, inner)| enter(json!(at), inner));
        enter(json!(-1), last);
    }
    all.push((path, value));
}
