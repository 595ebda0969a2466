//! Tells a client the members' addresses when they change.

use std::time::Duration;

use crate::core::delivery::Cluster;
use crate::wire::MemberAddresses;

/// The least time between two looks at the members. A session looks only when it is woken anyway, which
/// an idle client does with its pings.
const INTERVAL: Duration = Duration::from_millis(250);

/// What a client that watches the members was told last.
#[derive(Debug, Default)]
pub(super) struct MemberWatch {
    told: Option<Vec<String>>,
    next: Duration,
}

impl MemberWatch {
    /// The message for the client, if there is news. A session that `ends` looks in any case.
    pub fn news(
        &mut self,
        cluster: &impl Cluster,
        now: Duration,
        ends: bool,
    ) -> Option<MemberAddresses> {
        if now < self.next && !ends {
            return None;
        }
        self.next = now + INTERVAL;
        let addresses = cluster.client_addresses();
        let is_new = self.told.as_ref() != Some(&addresses);
        is_new.then(|| MemberAddresses::new(self.told.insert(addresses).clone()))
    }
}
