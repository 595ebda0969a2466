//! Raises the log's [`ProtocolLevel`], and keeps out the nodes that cannot follow it.
//!
//! Every tenure begins the newest level, so a leader that serves never has to ask for it. A follower obeys
//! whichever level the log has.

use super::raft::config::RaftRuntime;
use super::replica::Replica;
use crate::core::machine::{Command, Machine, ProtocolLevel};
use crate::types::{Code, NodeId, Rejection};

/// The commands of a tenure's first entry. Every peer that passes the handshake can read them.
pub(crate) fn tenure_commands(node: NodeId) -> Vec<Command> {
    vec![Command::BeginTenure { node }, Command::BeginProtocol18]
}

impl<E: RaftRuntime> Replica<E> {
    /// Refuses a joining node whose newest protocol version cannot read the log. It would get a vote, and
    /// fail at the first command that it does not know.
    pub(crate) fn check_new_node(&self, version: u16) -> Result<(), Rejection> {
        check_reader(self.read(Machine::level), version)
    }
}

fn check_reader(level: ProtocolLevel, version: u16) -> Result<(), Rejection> {
    let needed = level.version();
    if version >= needed {
        return Ok(());
    }
    let message = format!(
        "this cluster's log needs protocol version {needed}, and the joining node speaks {version}"
    );
    Err(Rejection::new(Code::VersionMismatch, message).hint("upgrade the node first"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::machine::{Batch, Reply};
    use crate::types::{Tenure, Timestamp};
    use crate::wire::{PROTOCOL_VERSION, PROTOCOL_VERSION_MIN};

    #[test]
    fn a_tenure_begins_a_level_that_every_peer_can_follow() {
        let mut machine = Machine::new();
        let commands = tenure_commands(NodeId(1));
        let batch = Batch { tenure: Tenure(0), stamp: Timestamp(1), commands };
        let replies = machine.apply_batch(3, &batch);
        assert_eq!(replies, [Reply::TenureBegun { tenure: Tenure(3) }, Reply::Done]);
        assert_eq!(machine.level().version(), PROTOCOL_VERSION_MIN);
    }

    #[test]
    fn only_a_node_that_can_read_the_log_may_join() {
        assert_eq!(check_reader(ProtocolLevel::V18, PROTOCOL_VERSION), Ok(()));
        let refusal = check_reader(ProtocolLevel::V18, 17).unwrap_err();
        assert_eq!(refusal.code, Code::VersionMismatch);
        assert!(refusal.message.ends_with("18, and the joining node speaks 17"), "{refusal}");
    }
}
