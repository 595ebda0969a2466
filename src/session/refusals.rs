//! Refusals of member clusters: counters for operators, and the errors that end a session.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::types::{Code, MemberCluster, Rejection, TokenDigest};

/// Refusals of member clusters by this node, by their tokens; cheap to clone, and shared.
#[derive(Debug, Clone, Default)]
pub struct Refusals(Arc<Mutex<BTreeMap<TokenDigest, Refused>>>);

/// What was refused to one of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Refused {
    pub count: u64,
    /// Why the last time.
    pub last: String,
}

impl Refusals {
    /// Another one.
    pub fn count(&self, member: TokenDigest, why: &Rejection) {
        let mut known = self.lock();
        let refused = known.entry(member).or_default();
        refused.count += 1;
        refused.last = why.to_string();
    }

    /// What was refused to this one.
    pub fn of(&self, member: &TokenDigest) -> Refused {
        self.lock().get(member).cloned().unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TokenDigest, Refused>> {
        self.0.lock()
    }
}

/// No member cluster has this token, or none any more.
pub fn unknown_guest() -> Rejection {
    Rejection::new(Code::UnknownCluster, "no member cluster has this token").hint(
        "it may have been removed: an operator here makes a new one with `aqueduct clusters add`",
    )
}

/// What it has open is asked for anew, and refused if it may not have it any more.
pub fn begin_again(member: &MemberCluster) -> Rejection {
    let message = format!("what member cluster '{}' may use has changed", member.name);
    Rejection::new(Code::NotAllowed, message).hint("connect again")
}
