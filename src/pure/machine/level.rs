//! The protocol level: which rules the log has begun to follow.
//!
//! Replicas of two builds would differ if an older command simply changed its effect. So it does only
//! after a command that the older build cannot read.

use super::channel::subjects::uses_subjects;
use super::{Channel, Command, FilterResults, Machine, Settle};
use crate::types::{Outcome, Start, limits};

/// With fewer proxies in a channel, revising all of them costs far less than the commit.
const MANY_PROXIES: usize = 64;

/// The newest protocol version whose rules the machine follows. It never falls.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProtocolLevel {
    /// Every release can follow the log.
    #[default]
    V12,
    /// Snapshots have the state of version 13. No command changes its effect.
    V13,
    /// Chunks drop the slots that nobody waits for, and each proxy's revision rises by itself.
    V14,
    /// Replayed history takes no room from suppliers, and dead letters keep their provenance. The state
    /// hash includes this level, and none of the lower ones.
    V15,
    /// Subjects, transactions and schedules follow the rules of version 16, and the last lanes are
    /// reserved for users that have few. The state hash includes it.
    V16,
    /// Replayed history, repeated payloads of dead letters and empty dead-letter channels take no room in a
    /// quota. The state hash includes it.
    V17,
    /// Pages keep copies of delayed events, a history can have holes, a new type trims no protected history,
    /// all expired ids are swept, and a removal deletes the text of a failure. The state hash includes it.
    V18,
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
            18.. => ProtocolLevel::V18,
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

    /// Whether [`Machine::begin_before`] can have an answer. It spares other commands a read of the state.
    pub fn changes_with_level(&self) -> bool {
        self.changes_with_version_16() || self.changes_with_version_17() || self.opens_lane()
    }

    /// Whether its effect under a quota can depend on [`ProtocolLevel::V17`].
    fn changes_with_version_17(&self) -> bool {
        self.changes_with_version_15()
            || matches!(self, Command::CreateChannel { .. } | Command::DeleteChannel { .. })
    }

    fn opens_lane(&self) -> bool {
        matches!(
            self,
            Command::OpenLane { .. }
                | Command::OpenSeatedLane { .. }
                | Command::OpenOwnedLane { .. }
        )
    }

    /// Whether its effect can depend on [`ProtocolLevel::V16`].
    fn changes_with_version_16(&self) -> bool {
        match self {
            Command::Transact(_) | Command::TransactIf(..) | Command::FireSchedule(_) => true,
            // The publishes that follow depend on it, and are too many to ask.
            Command::CreateChannel { qos, .. } => uses_subjects(qos),
            Command::ChangeQos { settings, .. } => {
                uses_subjects(&settings.iter().copied().collect())
            }
            _ => false,
        }
    }

    /// Whether its effect can depend on [`ProtocolLevel::V15`].
    pub(super) fn changes_with_version_15(&self) -> bool {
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
    /// The level that the log has reached.
    pub fn level(&self) -> ProtocolLevel {
        self.level
    }

    /// Whether `BeginProtocol18` should precede a command. Pages and protected histories came with version 17,
    /// so at that level any command may depend on the new rules.
    pub fn gains_from_version_18(&self, command: &Command) -> bool {
        match self.level {
            ProtocolLevel::V18 => false,
            ProtocolLevel::V17 => command.level() < ProtocolLevel::V18,
            _ => {
                matches!(command, Command::SealPage { .. })
                    || !self.failure_texts_at_stake(command).is_empty()
            }
        }
    }

    /// Whether a channel that an older release gave subjects waits for `BeginProtocol16`.
    pub fn gains_from_version_16(&self) -> bool {
        self.level < ProtocolLevel::V16
            && self.channels().any(|channel| uses_subjects(channel.qos()))
    }

    /// Whether `BeginProtocol14` would save work: a channel has many proxies, or scattered events.
    pub fn gains_from_version_14(&self) -> bool {
        let gains = |channel: &Channel| {
            channel.proxies.len() >= MANY_PROXIES || channel.slots.is_scattered()
        };
        self.level < ProtocolLevel::V14 && self.channels().any(gains)
    }

    /// The command that should precede `command`, so that it has its newest effect.
    pub fn begin_before(&self, command: &Command) -> Option<Command> {
        if self.has_quotas() && command.changes_with_version_17() {
            return (self.level < ProtocolLevel::V17).then_some(Command::BeginProtocol17);
        }
        let nears_reserve = command.opens_lane() && self.lanes.len() >= limits::LANES_MAX / 2;
        if nears_reserve || command.changes_with_version_16() {
            return (self.level < ProtocolLevel::V16).then_some(Command::BeginProtocol16);
        }
        (command.changes_with_version_15() && self.gains_from_version_15(command))
            .then_some(Command::BeginProtocol15)
    }

    /// Whether `BeginProtocol15` should precede a command that changes with that version.
    fn gains_from_version_15(&self, command: &Command) -> bool {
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
                return self.level < ProtocolLevel::V15 && target.is_some();
            }
            _ => None,
        };
        let has_no_events = |channel: &Channel| channel.retained().events == 0;
        self.level < ProtocolLevel::V15 && !channel.is_some_and(has_no_events)
    }
}
