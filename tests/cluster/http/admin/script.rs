//! Scripts of requests and their answers.
//!
//! A line is `METHOD PATH [BODY] -> STATUS [JSON]`, and a path is below `/v1`. The answer must contain
//! the JSON: an object may have more fields, and a text that begins with `~` matches any that has the rest.

use serde_json::Value;

use crate::http::client::Http;

/// Runs a script, and returns its last answer.
pub async fn run(http: &Http, script: &str) -> Value {
    let mut last = Value::Null;
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (request, expected) = line.split_once(" -> ").expect(line);
        let (method, rest) = first_word(request);
        let ((path, body), (status, wanted)) = (first_word(rest), first_word(expected));
        let answer = http.send(method, &format!("/v1{path}"), body.to_string()).await;
        assert_eq!(answer.status.to_string(), status, "{line}\n{answer:?}");
        last = answer.json(answer.status);
        if !wanted.is_empty() {
            assert!(
                contains(&last, &serde_json::from_str(wanted).expect(line)),
                "{line}\n{last:#}"
            );
        }
    }
    last
}

fn first_word(text: &str) -> (&str, &str) {
    text.split_once(' ').unwrap_or((text, ""))
}

fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Object(whole), Value::Object(part)) => {
            part.iter().all(|(key, part)| whole.get(key).is_some_and(|whole| contains(whole, part)))
        }
        (Value::Array(whole), Value::Array(part)) => {
            whole.len() == part.len() && whole.iter().zip(part).all(|(w, p)| contains(w, p))
        }
        (Value::String(whole), Value::String(part)) if part.starts_with('~') => {
            whole.contains(&part[1..])
        }
        _ => whole == part,
    }
}
