//! Tables and seeded properties. `tests/cesql.rs` runs the specification's test kit.

mod attributes;
mod costs;
mod errors;
mod language;
mod properties;
mod sets;

use fastrand::Rng;

use super::*;
use crate::types::{self, ChannelId, ClusterId, Event, EventBytes, Header};

fn origin() -> Origin {
    Origin::new(ClusterId(0xab), &"orders".parse().unwrap(), ChannelId(3))
}

fn text(text: &str) -> types::Value {
    types::Value::Text(text.into())
}

fn entries(entries: &[(&str, types::Value)]) -> Vec<(String, types::Value)> {
    entries.iter().map(|(name, value)| (name.to_string(), value.clone())).collect()
}

fn event(fields: &[(&str, types::Value)], body: impl AsRef<[u8]>) -> EventBytes {
    let header = Header { fields: entries(fields), ..Header::default() };
    Event { header, ..Event::of_body(body.as_ref().to_vec()) }.encode().unwrap()
}

fn filter(expression: &str) -> Filter {
    Filter::parse_unchecked(expression).unwrap_or_else(|error| panic!("{expression}: {error}"))
}

/// The value as a literal, or the kind of the error.
fn result(expression: &str, event: &EventBytes) -> String {
    let evaluation = filter(expression).evaluate(&Subject::new(event, &origin(), 7));
    evaluation.error.map_or(evaluation.value.to_string(), |error| error.kind().into())
}

/// The rows of a table, split at `→`.
fn rows(table: &str) -> impl Iterator<Item = Vec<&str>> {
    let lines = table.lines().filter(|line| !line.trim().is_empty());
    lines.map(|line| line.split('→').map(str::trim).collect())
}

/// Checks rows of an expression and its [`result`]. Without a result, it is `true`.
fn check_results(event: &EventBytes, table: &str) {
    let wrong = rows(table).filter_map(|row| {
        let found = result(row[0], event);
        (found != *row.get(1).unwrap_or(&"true")).then(|| format!("{} gives {found}", row[0]))
    });
    assert_eq!(wrong.collect::<Vec<_>>(), [""; 0]);
}

fn pick<T: Clone>(rng: &mut Rng, options: &[T]) -> T {
    options[rng.usize(..options.len())].clone()
}

/// Runs a property for the seeds below `count`, and names the seed that fails.
fn for_seeds(count: u64, property: fn(&mut Rng)) {
    for seed in 0..count {
        let outcome = std::panic::catch_unwind(|| property(&mut Rng::with_seed(seed)));
        assert!(outcome.is_ok(), "seed {seed} failed");
    }
}
