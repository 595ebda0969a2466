//! Every invariant accepts the history of a real run, and rejects a forgery of it.
//!
//! `scripts/record-histories` records the histories in `runs`. A forgery finds the records that it
//! changes by their meaning, so that it also fits a new recording.

mod crossed;
mod events;
mod history;
mod nodes;

use std::collections::{BTreeMap, BTreeSet};

use aqueduct_chaos::invariants;

use history::History;

/// A small change to a recorded history that breaks a promise.
struct Forgery {
    invariant: &'static str,
    /// The name of a history in `runs`.
    run: &'static str,
    /// A part of the violation's text. It shows that the forgery fails for the intended reason.
    says: &'static str,
    /// Returns `None` if the history has nothing that it can change.
    forge: fn(&mut History) -> Option<()>,
}

impl Forgery {
    fn check(&self, real: &History) -> Result<(), String> {
        if let Some(violation) = real.violations(self.invariant).first() {
            return Err(format!("the real history fails: {violation}"));
        }
        let mut forged = real.clone();
        (self.forge)(&mut forged).ok_or("the history lacks the records to change")?;
        let violations = forged.violations(self.invariant);
        if violations.iter().any(|violation| violation.contains(self.says)) {
            return Ok(());
        }
        Err(format!("the forgery's first violation is {:?}", violations.first()))
    }
}

fn forgeries() -> impl Iterator<Item = &'static Forgery> {
    events::FORGERIES.iter().chain(nodes::FORGERIES)
}

#[test]
fn every_invariant_has_a_forgery() {
    let forged: BTreeSet<&str> = forgeries().map(|forgery| forgery.invariant).collect();
    let mut lacking = invariants::names();
    lacking.retain(|name| !forged.contains(name));
    assert!(lacking.is_empty(), "these invariants need a forgery: {lacking:?}");
}

#[test]
fn real_histories_pass_and_their_forgeries_fail() {
    let mut histories = BTreeMap::new();
    let mut problems = Vec::new();
    for forgery @ Forgery { invariant, run, says, .. } in forgeries() {
        let real = histories.entry(run).or_insert_with(|| History::load(run));
        if let Err(problem) = forgery.check(real) {
            problems.push(format!("{invariant} in {run}, expecting '{says}': {problem}"));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}
