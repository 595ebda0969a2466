//! Tracks the members' protocol versions, so that the log gets no command that one cannot read.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::core::machine::Command;
use crate::types::{Code, NodeId, Rejection};
use crate::wire::PROTOCOL_VERSION;

/// The newest version of each peer, as of the last handshake. Cheap to clone; clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Versions {
    own: u16,
    peers: Arc<Mutex<BTreeMap<NodeId, u16>>>,
}

impl Default for Versions {
    fn default() -> Versions {
        Versions::new(PROTOCOL_VERSION)
    }
}

impl Versions {
    /// For a node that speaks no version above `own`.
    pub fn new(own: u16) -> Versions {
        Versions { own, peers: Arc::default() }
    }

    /// The newest version that this node speaks.
    pub fn own(&self) -> u16 {
        self.own
    }

    /// Records the version from a handshake with `peer`, inbound or outbound.
    pub fn note(&self, peer: NodeId, newest: u16) {
        self.peers.lock().insert(peer, newest);
    }

    /// Whether there was a handshake with `peer`.
    pub fn knows(&self, peer: NodeId) -> bool {
        self.peers.lock().contains_key(&peer)
    }

    /// The newest version that this node and all `members` speak. Members never contacted are
    /// ignored; a leader has heard from a majority.
    pub fn common(&self, members: impl Iterator<Item = NodeId>) -> u16 {
        let known = self.peers.lock();
        members.filter_map(|id| known.get(&id).copied()).fold(self.own, u16::min)
    }

    /// Refuses `feature` while this node, `me`, or one of `members` speaks less than `since`.
    pub fn check(
        &self,
        (me, members): (NodeId, impl Iterator<Item = NodeId>),
        since: u16,
        feature: &str,
    ) -> Result<(), Rejection> {
        let known = self.peers.lock();
        let peers = members.filter_map(|id| Some((*known.get(&id)?, id)));
        match peers.fold((self.own, me), std::cmp::min) {
            (speaks, node) if speaks < since => {
                Err(needs_version(feature, since, &format!("node {node}"), speaks))
            }
            _ => Ok(()),
        }
    }

    /// Refuses a command that this node, `me`, or a member cannot read. Every command passes here, so
    /// `members` is called only if the command is newer than some peer.
    ///
    /// Members never contacted are ignored: one that is down must not stop an operator's change. So
    /// for a command that nobody asked for, a leader first asks `Replica::may_log`.
    pub fn check_command(
        &self,
        command: &Command,
        me: NodeId,
        members: impl FnOnce() -> Vec<NodeId>,
    ) -> Result<(), Rejection> {
        let since = command.since();
        if since == 0 || serves_existing_state(command) || self.all_peers_speak(since) {
            return Ok(());
        }
        self.check((me, members().into_iter()), since, feature(command))
    }

    fn all_peers_speak(&self, version: u16) -> bool {
        self.own >= version && self.peers.lock().values().all(|newest| *newest >= version)
    }
}

/// Whether the command is proposed only for something that an earlier command of its version made. A
/// member that was rolled back too late has stopped at that one. Refusing these would not help it, and
/// would stop users' publishes, filters and revocations.
fn serves_existing_state(command: &Command) -> bool {
    matches!(
        command,
        Command::SettleFiltered(_)
            | Command::OpenOwnedLane { .. }
            | Command::RemoveWebhook { .. }
            | Command::SilenceHosts { .. }
            | Command::ExpireHosts { .. }
            | Command::AdvanceMove { .. }
            | Command::CancelMove { .. }
            | Command::RemoveAccessKey { .. }
            | Command::FireSchedule(_)
            | Command::PauseSchedule { .. }
            | Command::RemoveSchedule { .. }
            | Command::ConfirmImportUpdate { .. }
            | Command::LoadPage { .. }
            // Before the first one, the delivery task checks the members.
            | Command::RecordLeases { .. }
            | Command::SettleUnwanted(_)
            // Before the first one, which creates `@system`, the leader asks every member.
            | Command::Announce(_)
    )
}

/// What a refusal calls the command.
fn feature(command: &Command) -> &'static str {
    match command {
        Command::CreateProxy { start, .. }
        | Command::CreateWebhookProxy { start, .. }
        | Command::Seek { start, .. }
            if start.last_count().is_some() =>
        {
            "a start at `last:N`"
        }
        Command::SetFilter { .. } => "filters",
        Command::Seek { .. } => "seeks",
        Command::Redefine(_) => "several changes in one step",
        Command::AddUser { rights, .. } if !rights.append.is_empty() => "the right `append`",
        Command::ChangeUserWithAppend { .. } => "the right `append`",
        Command::RecordStackTrace(_) => "stack traces",
        Command::NoteCancelled(_) => "notes of cancelled jobs",
        Command::NoteArchive(_) | Command::ForgetArchive { .. } => "archives",
        Command::RestrictLane { .. } => "`--only-proxy`",
        Command::AddUser { rights, .. } if !rights.read.is_empty() => "the right `read`",
        Command::ChangeUserWithRead { .. } => "the right `read`",
        Command::AddUser { rights, .. } if !rights.consume_proxies.is_empty() => {
            "rights on proxies"
        }
        Command::ChangeUserWithProxies { .. } => "rights on proxies",
        Command::AddUser { .. }
        | Command::ChangeUser { .. }
        | Command::ChangeUserWithHosts { .. }
        | Command::RotateUser { .. }
        | Command::RemoveUser { .. } => "users",
        Command::CreateWebhookProxy { .. } | Command::SetWebhook { .. } => "webhooks",
        Command::DefineBridge { .. } => "the filters or QoS properties of this bridge",
        Command::UpdateBridge { .. } => "changes of bridges",
        Command::RotateCluster { .. } => "new tokens for member clusters",
        Command::SetTime { .. } | Command::SetTimeBack { .. } => "`cluster set-time`",
        Command::SetQuota { .. } | Command::RemoveQuota { .. } => "quotas",
        Command::Transact(_) => "transactions",
        Command::TransactIf(..) => "an expected version",
        Command::EraseEvents { .. } => "`events erase`",
        Command::EndDelays { .. } => "the early end of a delay",
        Command::StartEvents { .. } => "`jobs start`",
        Command::PermitRelay { .. } => "the right to relay",
        Command::StartMove { .. } => "move tasks",
        Command::ChangeLabels { .. } => "labels",
        Command::SetSchedule { .. } | Command::ResumeSchedule { .. } => "schedules",
        Command::SetScheduleWithDeadline { .. } => "the deadline of a schedule",
        Command::RunSchedule { .. } => "`cron run`",
        Command::CancelSubject { .. } => "subjects",
        Command::CancelPending { .. } => "the cancellation of pending events",
        Command::AddAccessKey(_) => "access keys",
        _ => "this operation",
    }
}

/// The rejection of a feature of protocol version `since`, while `member` speaks less.
pub fn needs_version(feature: &str, since: u16, member: &str, speaks: u16) -> Rejection {
    let message = format!(
        "{feature} cannot be used yet: all nodes must speak protocol version {since}, and {member} speaks {speaks}"
    );
    Rejection::new(Code::VersionMismatch, message)
        .hint("upgrade every node, and remove `protocol_version_max` from its settings")
}
