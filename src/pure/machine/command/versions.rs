//! Which protocol version introduced each command.

use super::Command;

impl Command {
    /// The protocol version that a node must speak to read it; 0 if every release can. The match has no
    /// wildcard arm, so that a new command cannot count as an old one.
    pub fn since(&self) -> u16 {
        match self {
            Command::CreateProxy { start, .. }
            | Command::CreateWebhookProxy { start, .. }
            | Command::Seek { start, .. }
                if start.last_count().is_some() =>
            {
                17
            }
            Command::CreateChannel { qos, .. } => qos.since(),
            Command::CreateProxy { qos, types, .. } | Command::CreateAdmin { qos, types, .. } => {
                qos.since().max(types.since())
            }
            Command::DefineBridge { wish: spec, .. } => {
                spec.legs.iter().map(|leg| leg.types.since()).fold(spec.qos.since(), u16::max)
            }
            Command::ChangeQos { settings, .. } => {
                settings.iter().map(|(key, value)| key.since_with(*value)).fold(13, u16::max)
            }
            Command::CreateWebhookProxy { qos, types, .. } => {
                qos.since().max(types.since()).max(13)
            }
            Command::SetDeadLetterChannel { settings, .. } => {
                settings.iter().map(|(key, value)| key.since_with(*value)).fold(14, u16::max)
            }
            Command::Redefine(parts) => parts.0.iter().map(Command::since).fold(17, u16::max),
            Command::AddUser { rights, .. } if !rights.append.is_empty() => 18,
            Command::AddUser { rights, .. } if !rights.read.is_empty() => 17,
            Command::AddUser { rights, .. } if !rights.consume_proxies.is_empty() => 16,
            Command::ChangeUserWithProxies { .. } => 16,
            Command::SetFilter { .. }
            | Command::SettleFiltered(_)
            | Command::Purge { .. }
            | Command::Seek { .. }
            | Command::AddUser { .. }
            | Command::ChangeUser { .. }
            | Command::RotateUser { .. }
            | Command::RemoveUser { .. }
            | Command::OpenOwnedLane { .. }
            | Command::Announce(_)
            | Command::SetWebhook { .. }
            | Command::SetHost { .. }
            | Command::SilenceHosts { .. }
            | Command::DrainHost { .. }
            | Command::ForgetHost { .. }
            | Command::ExpireHosts { .. }
            | Command::ChangeUserWithHosts { .. }
            | Command::RemoveWebhook { .. } => 13,
            Command::RecordLeases { .. }
            | Command::ReplayLettersWithIds { .. }
            | Command::RecordLearnedServers { .. }
            | Command::SettleUnwanted(_)
            | Command::BeginProtocol14
            | Command::ChangeLabels { .. }
            | Command::AddAccessKey(_)
            | Command::RemoveAccessKey { .. } => 14,
            Command::UpdateBridge { update, .. } => {
                update.qos.iter().map(|(key, value)| key.since_with(*value)).fold(15, u16::max)
            }
            Command::ConfirmImportUpdate { .. }
            | Command::CancelSubject { .. }
            | Command::StartMove { .. }
            | Command::AdvanceMove { .. }
            | Command::CancelMove { .. }
            | Command::BeginProtocol15
            | Command::EndDelays { .. }
            | Command::Transact(_)
            | Command::RotateCluster { .. }
            | Command::SetSchedule { .. }
            | Command::PauseSchedule { .. }
            | Command::ResumeSchedule { .. }
            | Command::RemoveSchedule { .. }
            | Command::FireSchedule(_)
            | Command::PermitRelay { .. } => 15,
            Command::SetTime { .. }
            | Command::RecordRate { .. }
            | Command::BeginProtocol16
            | Command::RecordJobs { .. }
            | Command::CloseLane { .. }
            | Command::ForgetBridge { .. }
            | Command::CancelPending { .. }
            | Command::StartEvents { .. }
            | Command::SetQuota { .. }
            | Command::RemoveQuota { .. }
            | Command::SetScheduleWithDeadline { .. }
            | Command::RunSchedule { .. } => 16,
            Command::SetTimeBack { .. }
            | Command::BeginProtocol17
            | Command::SealPage { .. }
            | Command::LoadPage { .. }
            | Command::ChangeUserWithRead { .. } => 17,
            Command::BeginProtocol18
            | Command::CopyRecords(_)
            | Command::GiveUpLost { .. }
            | Command::ChangeUserWithAppend { .. }
            | Command::RecordStackTrace(_)
            | Command::NoteCancelled(_)
            | Command::NoteArchive(_)
            | Command::ForgetArchive { .. }
            | Command::TransactIf(..)
            | Command::EraseEvents { .. }
            | Command::RestrictLane { .. } => 18,
            Command::BeginTenure { .. }
            | Command::DeleteChannel { .. }
            | Command::DeleteProxy { .. }
            | Command::DeleteAdmin { .. }
            | Command::SetQos { .. }
            | Command::Suspend { .. }
            | Command::OpenLane { .. }
            | Command::ExpireLanes { .. }
            | Command::Publish(_)
            | Command::SkipSequences { .. }
            | Command::Settle(_)
            | Command::CountAttempts { .. }
            | Command::Checkpoint
            | Command::ReplayLetters { .. }
            | Command::DropLetters { .. }
            | Command::TrimHistory { .. }
            | Command::Hold { .. }
            | Command::Subscribe { .. }
            | Command::MarkActive { .. }
            | Command::ExpireProxies { .. }
            | Command::AddCluster(_)
            | Command::RemoveCluster { .. }
            | Command::BindCluster { .. }
            | Command::DeleteBridge { .. }
            | Command::PauseBridge { .. }
            | Command::BindBridge { .. }
            | Command::SeeCluster { .. }
            | Command::PermitCluster { .. }
            | Command::Delay { .. }
            | Command::OpenSeatedLane { .. }
            | Command::MoorImport { .. } => 0,
        }
    }
}
