//! Admin values about the end of an upgrade.

use serde::{Deserialize, Serialize};

use super::{NodeReport, Role};
use crate::types::{Code, Rejection, advice};
use crate::wire::PROTOCOL_VERSION;

/// The result of `finish_upgrade`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct UpgradeFinished {
    /// The cluster's protocol version before. It equals `protocol` if the upgrade was finished already.
    pub previous_protocol: u16,
    /// The cluster's protocol version.
    pub protocol: u16,
}

/// The reminder that a cluster keeps to the protocol and the defaults of the release before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct UnfinishedUpgrade {
    /// The cluster's protocol version.
    pub protocol: u16,
    pub message: String,
    pub hint: String,
}

impl UnfinishedUpgrade {
    /// The reminder for a cluster at `protocol` with these members, unless that is the newest version.
    #[doc(hidden)]
    pub fn of<'a>(
        protocol: u16,
        members: impl IntoIterator<Item = &'a NodeReport>,
    ) -> Option<UnfinishedUpgrade> {
        if protocol >= PROTOCOL_VERSION {
            return None;
        }
        let message = format!(
            "the upgrade is not finished: the cluster keeps to protocol {protocol} and to the defaults of the \
             release before, and can still go back to that release"
        );
        let hint = match UnfinishedUpgrade::check_members(members) {
            Ok(()) => {
                concat!("when you are sure to stay, run ", advice!(cluster_finish_upgrade)).into()
            }
            Err(why) => format!("{}; {}", why.message, why.hint),
        };
        Some(UnfinishedUpgrade { protocol, message, hint })
    }

    /// Refuses to finish unless each of these members has answered that it speaks the newest protocol. What a
    /// silent member once said does not count, because it may have gone back since.
    #[doc(hidden)]
    pub fn check_members<'a>(
        members: impl IntoIterator<Item = &'a NodeReport>,
    ) -> Result<(), Rejection> {
        let mut members = members.into_iter();
        let Some(node) = members.find(|node| node.protocol < PROTOCOL_VERSION) else {
            return Ok(());
        };
        let NodeReport { id, addr, protocol, .. } = node;
        let (fact, remedy) = match node.role {
            Role::Down => (
                "does not answer".to_string(),
                format!(
                    "start it with this release and without `protocol_version_max`, or remove it with {}",
                    advice!(cluster_remove, id)
                ),
            ),
            _ => (
                format!("speaks {protocol}"),
                "upgrade it, remove `protocol_version_max` from its settings, and restart it"
                    .to_string(),
            ),
        };
        let message = format!(
            "all nodes must speak protocol {PROTOCOL_VERSION}, and node {id} at {addr} {fact}"
        );
        Err(Rejection::new(Code::VersionMismatch, message)
            .hint(format!("{remedy}; then run {}", advice!(cluster_finish_upgrade))))
    }
}
