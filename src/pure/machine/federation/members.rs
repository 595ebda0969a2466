//! The part of a member cluster's definition that came with protocol version 15.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::machine::Machine;
use crate::types::{MemberCluster, Name, Timestamp, TokenDigest};

/// A member's right to relay, and its token before the last rotation. The default is not stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberExtras {
    /// Whether it may pass on the events of other clusters.
    pub relay: bool,
    /// The token before the last rotation, and when it stops working.
    pub previous: Option<(TokenDigest, Timestamp)>,
}

impl Machine {
    pub fn member_extras(&self, name: &Name) -> MemberExtras {
        self.member_extras.get(name).copied().unwrap_or_default()
    }

    /// The member cluster that may use this token at the time `now`.
    pub fn member_by_token(
        &self,
        token: &TokenDigest,
        now: Timestamp,
    ) -> Option<&Arc<MemberCluster>> {
        self.member_cluster(token).or_else(|| {
            let is_previous = |extras: &MemberExtras| {
                extras.previous.is_some_and(|(previous, until)| previous == *token && now < until)
            };
            let (name, _) = self.member_extras.iter().find(|(_, extras)| is_previous(extras))?;
            self.member_clusters.get(name)
        })
    }
}
