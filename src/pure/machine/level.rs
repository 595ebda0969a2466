//! The protocol level: which rules the log has begun to follow.
//!
//! Replicas of two builds would differ if an older command simply changed its effect. So it does only
//! after a command that the older build cannot read.

use super::{Command, Machine};

/// The newest protocol version whose rules the machine follows. It never falls. `old_rules.rs` lists the
/// rules that end at each level.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProtocolLevel {
    /// The level of an empty log.
    #[default]
    V12,
    /// The level of protocol 13.
    V13,
    /// The level of protocol 14.
    V14,
    /// The level of protocol 15.
    V15,
    /// The level of protocol 16.
    V16,
    /// The level of protocol 17.
    V17,
    /// The level of protocol 18.
    V18,
    /// The level of protocol 19.
    V19,
}

impl ProtocolLevel {
    /// The protocol version that a node must speak to follow it.
    pub fn version(self) -> u16 {
        match self {
            ProtocolLevel::V12 => 12,
            ProtocolLevel::V13 => 13,
            ProtocolLevel::V14 => 14,
            ProtocolLevel::V15 => 15,
            ProtocolLevel::V16 => 16,
            ProtocolLevel::V17 => 17,
            ProtocolLevel::V18 => 18,
            ProtocolLevel::V19 => 19,
        }
    }
}

impl Command {
    /// The level that the machine has at least, once it has not rejected this command. A refused
    /// transaction counts, as it does on the nodes of release 0.3.0.
    pub fn level(&self) -> ProtocolLevel {
        match self.since() {
            ..13 => ProtocolLevel::V12,
            13 => ProtocolLevel::V13,
            18 => ProtocolLevel::V18,
            19.. => ProtocolLevel::V19,
            // The offset of the time is state of its own, and changes no rule.
            17.. if !matches!(self, Command::SetTimeBack { .. }) => ProtocolLevel::V17,
            16.. if !matches!(self, Command::SetTime { .. }) => ProtocolLevel::V16,
            15.. if self.begins_version_15() => ProtocolLevel::V15,
            _ => ProtocolLevel::V14,
        }
    }

    /// Whether it begins [`ProtocolLevel::V15`]. A new QoS property counts,
    /// because a snapshot with it must have a version that older builds refuse.
    fn begins_version_15(&self) -> bool {
        match self {
            Command::BeginProtocol15 => true,
            Command::CreateChannel { .. }
            | Command::ChangeQos { .. }
            | Command::SetDeadLetterChannel { .. } => self.since() >= 15,
            Command::CreateProxy { qos, .. }
            | Command::CreateWebhookProxy { qos, .. }
            | Command::CreateAdmin { qos, .. } => qos.since() >= 15,
            Command::DefineBridge { wish, .. } => wish.qos.since() >= 15,
            Command::UpdateBridge { update, .. } => {
                update.qos.iter().any(|(key, _)| key.since() >= 15)
            }
            _ => false,
        }
    }
}

impl Machine {
    /// An empty machine at the newest level, for state that no log is replayed into. A replay must begin with
    /// [`Machine::new`].
    pub fn at_newest_level() -> Machine {
        let mut machine = Machine::new();
        machine.raise_level(ProtocolLevel::V19);
        machine
    }

    /// The level that the log has reached.
    pub fn level(&self) -> ProtocolLevel {
        self.level
    }
}
