//! Raises the log's [`ProtocolLevel`], and keeps out the nodes that cannot follow it.
//!
//! Every tenure begins the level of the oldest protocol that this build speaks. The newest level begins with
//! a new cluster, or when an operator finishes the upgrade. A follower obeys whichever level the log has.

use std::fmt::Display;

use super::raft::config::RaftRuntime;
use super::replica::Replica;
use crate::core::machine::{Command, Machine, ProtocolLevel};
use crate::types::{Code, NodeId, Rejection, advice};
use crate::wire::PROTOCOL_VERSION_MIN;

/// The command that begins the newest level. After it, the cluster cannot go back to an earlier release.
pub(crate) const BEGIN_NEWEST: Command = Command::BeginProtocol19;

/// The commands of a tenure's first entry. Every peer that passes the handshake can read them. The first tenure
/// of a new cluster has `founders`, the newest protocol version that all its founders speak.
pub(crate) fn tenure_commands(node: NodeId, founders: Option<u16>) -> Vec<Command> {
    let is_newest = founders.is_some_and(|version| version >= BEGIN_NEWEST.since());
    let begin = if is_newest { BEGIN_NEWEST } else { Command::BeginProtocol18 };
    vec![Command::BeginTenure { node }, begin]
}

impl<E: RaftRuntime> Replica<E> {
    /// The protocol version that a node must speak to read the log.
    pub(crate) fn cluster_protocol(&self) -> u16 {
        self.read(Machine::level).version()
    }

    /// Refuses a feature of protocol version `since` until the log has that level. Its command would raise the
    /// level, which ends the way back to the release before and locks out a member that still runs it.
    pub(crate) fn check_level(&self, since: u16, feature: impl Display) -> Result<(), Rejection> {
        if since <= PROTOCOL_VERSION_MIN || since <= self.cluster_protocol() {
            return Ok(());
        }
        let message =
            format!("{feature} needs protocol version {since}, which this cluster has not begun");
        Err(Rejection::new(Code::VersionMismatch, message)
            .hint(concat!("upgrade all nodes, and run ", advice!(cluster_finish_upgrade))))
    }

    /// Refuses each command that would raise the level, except the one that finishes an upgrade.
    pub(super) fn check_command(&self, command: &Command) -> Result<(), Rejection> {
        if *command == BEGIN_NEWEST {
            return Ok(());
        }
        self.check_level(command.since(), format_args!("the command {}", command.name()))
    }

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
    use crate::wire::PROTOCOL_VERSION;

    #[test]
    fn only_a_new_cluster_whose_founders_speak_the_newest_protocol_begins_with_it() {
        for (founders, level) in [
            (None, PROTOCOL_VERSION_MIN),
            (Some(PROTOCOL_VERSION_MIN), PROTOCOL_VERSION_MIN),
            (Some(PROTOCOL_VERSION), PROTOCOL_VERSION),
        ] {
            let mut machine = Machine::new();
            let commands = tenure_commands(NodeId(1), founders);
            let batch = Batch { tenure: Tenure(0), stamp: Timestamp(1), commands };
            let replies = machine.apply_batch(3, &batch);
            assert_eq!(replies, [Reply::TenureBegun { tenure: Tenure(3) }, Reply::Done]);
            assert_eq!(machine.level().version(), level, "{founders:?}");
        }
    }

    #[test]
    fn only_a_node_that_can_read_the_log_may_join() {
        assert_eq!(check_reader(ProtocolLevel::V18, PROTOCOL_VERSION), Ok(()));
        let refusal = check_reader(ProtocolLevel::V19, 18).unwrap_err();
        assert_eq!(refusal.code, Code::VersionMismatch);
        assert!(refusal.message.ends_with("19, and the joining node speaks 18"), "{refusal}");
    }
}
