//! When older commands get the effects of protocol version 15.
//!
//! Replicas of two builds would differ if an older command simply changed its effect. So it does only
//! after a command that the older build cannot read.

use super::{Channel, Command, FilterResults, Machine, Settle};
use crate::types::{Outcome, Start};

impl Command {
    /// Whether [`Machine::needs_version_15`] holds once it has succeeded. A new QoS property counts,
    /// because a snapshot with it must have a version that older builds refuse.
    pub(super) fn begins_version_15(&self) -> bool {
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

    /// Whether its effect can depend on [`Machine::needs_version_15`].
    pub(crate) fn changes_with_version_15(&self) -> bool {
        match self {
            Command::CreateProxy { start, .. }
            | Command::CreateWebhookProxy { start, .. }
            | Command::Seek { start, .. } => *start != Start::New,
            Command::Settle(settle) => {
                settle.parts.iter().any(|part| part.outcome == Outcome::DeadLettered)
            }
            Command::SettleFiltered(results) => !results.dead_letters.is_empty(),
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
            // A dead letter that goes to a `dead_letter_channel` gets a provenance.
            Command::Settle(Settle { proxy, .. })
            | Command::SettleFiltered(FilterResults { proxy, .. }) => {
                let target = self.proxy(*proxy).and_then(|proxy| proxy.qos().dead_letter_channel());
                return !self.needs_version_15 && target.is_some();
            }
            _ => None,
        };
        let has_no_events = |channel: &Channel| channel.retained().events == 0;
        !self.needs_version_15 && !channel.is_some_and(has_no_events)
    }
}
