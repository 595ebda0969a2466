//! After SIGHUP a node serves its new certificate and trusts its new roots. After a bad file it
//! keeps the old ones, and says so.

use super::Invariant;
use crate::history::{Record, What};

pub(super) struct ReloadInForce;

impl Invariant for ReloadInForce {
    fn name(&self) -> &'static str {
        "reload-in-force"
    }

    fn judges(&self, what: &What) -> bool {
        matches!(what, What::Reloaded { .. })
    }

    fn observe(&mut self, record: &Record) -> Result<(), String> {
        match &record.what {
            What::Reloaded { node, problem: Some(problem) } => {
                Err(format!("node {node} after SIGHUP: {problem}"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::testing::*;

    #[test]
    fn catches_a_node_that_serves_the_wrong_certificate() {
        let reloaded = |problem| story().then(What::Reloaded { node: 2, problem });
        holds(ReloadInForce, reloaded(None));
        catches(ReloadInForce, reloaded(Some("old".into())), "node 2 after SIGHUP: old");
    }
}
