//! Refusals of member clusters: counters for operators, and the errors that end a session.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::types::{Code, MemberCluster, Rejection, TokenDigest, advice};

/// The requests that this node refused to each member cluster, by token. Clones share the counts.
#[derive(Debug, Clone, Default)]
pub struct Refusals(Arc<Mutex<BTreeMap<TokenDigest, Refused>>>);

/// The refusals of one member cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Refused {
    pub count: u64,
    /// The reason for the latest refusal.
    pub last: String,
}

impl Refusals {
    /// Counts a refusal.
    pub fn count(&self, member: TokenDigest, why: &Rejection) {
        let mut known = self.lock();
        let refused = known.entry(member).or_default();
        refused.count += 1;
        refused.last = why.to_string();
    }

    /// The refusals of this member cluster so far.
    pub fn of(&self, member: &TokenDigest) -> Refused {
        self.lock().get(member).cloned().unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TokenDigest, Refused>> {
        self.0.lock()
    }
}

/// The rejection for a token that belongs to no member cluster, or to a removed one.
pub fn unknown_member_cluster() -> Rejection {
    Rejection::new(Code::UnknownCluster, "no member cluster has this token").hint(concat!(
        "it was removed or its token was replaced: an operator of that cluster makes a token \
         with ",
        advice!(clusters_rotate),
        " or ",
        advice!(clusters_add)
    ))
}

/// Ends a session whose permissions have changed. The client reconnects, and its lanes and
/// consumers are authorized again.
pub fn permissions_changed_error(member: &MemberCluster) -> Rejection {
    let message = format!("the permissions of member cluster '{}' have changed", member.name);
    Rejection::new(Code::NotAllowed, message).hint("connect again")
}
