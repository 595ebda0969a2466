//! A node refuses a file written in a newer format: it exits, reports the reason, and leaves the
//! file unchanged.

use super::Invariant;
use crate::history::{Record, What};

pub(super) struct NewerRefused;

impl Invariant for NewerRefused {
    fn name(&self) -> &'static str {
        "newer-refused"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::NewerMet { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        let What::NewerMet { node, file, refusal, kept } = &record.what else { return Ok(()) };
        let did = match refusal {
            None => "did not refuse it".to_string(),
            Some(words) if !words.contains("a newer build") => format!("said '{words}'"),
            Some(_) if !kept => "changed it".to_string(),
            Some(_) => return Ok(()),
        };
        Err(format!("node {node} met {file} in a newer format, and {did}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    #[test]
    fn catches_a_node_that_goes_on_misleads_or_repairs() {
        let met = |refusal: Option<&str>, kept| {
            let (file, refusal) = ("vote.a".into(), refusal.map(String::from));
            story().then(What::NewerMet { node: 2, file, refusal, kept })
        };
        holds(NewerRefused, met(Some("a newer build wrote it"), true));
        catches(NewerRefused, met(None, true), "did not refuse it");
        catches(NewerRefused, met(Some("it is damaged"), true), "said 'it is damaged'");
        catches(NewerRefused, met(Some("a newer build wrote it"), false), "changed it");
    }
}
