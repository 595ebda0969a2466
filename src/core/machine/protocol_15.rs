//! When older commands get the effects of protocol version 15.
//!
//! Replicas of two builds would differ if an older command simply changed its effect. So it does only
//! after a command that the older build cannot read.

use super::{Channel, Command, Machine};
use crate::types::Start;

impl Command {
    /// Whether [`Machine::needs_version_15`] holds once it has succeeded. A new QoS property counts,
    /// because a snapshot with it must have a version that older builds refuse.
    pub(super) fn begins_version_15(&self) -> bool {
        match self {
            Command::BeginProtocol15 => true,
            Command::CreateChannel { .. } | Command::ChangeQos { .. } => self.since() >= 15,
            _ => false,
        }
    }

    /// Whether its effect can depend on [`Machine::needs_version_15`].
    pub(crate) fn changes_with_version_15(&self) -> bool {
        match self {
            Command::CreateProxy { start, .. }
            | Command::CreateWebhookProxy { start, .. }
            | Command::Seek { start, .. } => *start != Start::New,
            _ => false,
        }
    }
}

impl Machine {
    /// Whether older commands have the effects of protocol version 15.
    pub(crate) fn needs_version_15(&self) -> bool {
        self.needs_version_15
    }

    /// Whether `BeginProtocol15` should precede a command that changes with that version.
    pub(crate) fn gains_from_version_15(&self, command: &Command) -> bool {
        let channel = match command {
            Command::CreateProxy { channel, .. } | Command::CreateWebhookProxy { channel, .. } => {
                self.channel(*channel)
            }
            Command::Seek { proxy, .. } => {
                self.proxy(*proxy).and_then(|proxy| self.channel(proxy.channel()))
            }
            _ => None,
        };
        let has_no_events = |channel: &Channel| channel.retained().events == 0;
        !self.needs_version_15 && !channel.is_some_and(has_no_events)
    }
}
