//! The current peer addresses of the members. openraft names a member's address only when it
//! creates a connection, so every dial looks the address up here.
//!
//! A member that restarts at a new address announces it before the configuration records it, since
//! committing that change may need this very member. The announced address is used until the
//! configured one changes.
//!
//! Members pass announcements on, so a cluster that comes back at new addresses elects a leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::core::consensus::member::Member;
use crate::types::NodeId;

/// Peer addresses by node id. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Addresses(Arc<Mutex<BTreeMap<NodeId, MemberAddress>>>);

#[derive(Debug)]
struct MemberAddress {
    /// In the effective configuration.
    configured: String,
    /// The address that the member has announced since.
    announced: Option<String>,
}

impl Addresses {
    /// Records the addresses of the current configuration.
    pub fn learn<'a>(&self, members: impl Iterator<Item = &'a Member>) {
        let mut all = self.lock();
        for member in members {
            let same = |known: &MemberAddress| known.configured == member.peer_addr;
            if !all.get(&member.id).is_some_and(same) {
                let known = MemberAddress { configured: member.peer_addr.clone(), announced: None };
                all.insert(member.id, known);
            }
        }
    }

    /// Records the address that a member announced.
    pub fn hear(&self, member: &Member) {
        if let Some(known) = self.lock().get_mut(&member.id) {
            known.announced = Some(member.peer_addr.clone());
        }
    }

    /// Where to dial a member.
    pub fn of(&self, member: &Member) -> String {
        match self.lock().get(&member.id) {
            Some(known) => known.announced.as_ref().unwrap_or(&known.configured).clone(),
            None => member.peer_addr.clone(),
        }
    }

    /// Whether a member has moved away from `addr`.
    pub fn has_left(&self, id: NodeId, addr: &str) -> bool {
        let all = self.lock();
        all.get(&id)
            .is_some_and(|known| known.announced.as_ref().unwrap_or(&known.configured) != addr)
    }

    /// A member of the configuration, with the peer address that it has announced since, if any.
    pub fn current(&self, member: &Member) -> Member {
        let all = self.lock();
        let known = all.get(&member.id).filter(|known| known.configured == member.peer_addr);
        let announced = known.and_then(|known| known.announced.as_ref());
        Member { peer_addr: announced.unwrap_or(&member.peer_addr).clone(), ..member.clone() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, MemberAddress>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_members_word_counts_until_the_configuration_changes() {
        let at = |addr: &str| Member { id: NodeId(1), peer_addr: addr.into(), ..Member::default() };
        let addresses = Addresses::default();
        // What openraft said, as long as nothing is known.
        assert_eq!(addresses.of(&at("old:1")), "old:1");
        addresses.learn([at("old:1")].iter());
        addresses.hear(&at("new:1"));
        addresses.learn([at("old:1")].iter());
        assert_eq!(addresses.of(&at("old:1")), "new:1");
        assert_eq!(addresses.current(&at("old:1")), at("new:1"));
        assert_eq!(addresses.current(&at("newer:1")), at("newer:1"));
        addresses.learn([at("newer:1")].iter());
        assert_eq!(addresses.of(&at("old:1")), "newer:1");
    }
}
