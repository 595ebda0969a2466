//! The leader's side of `@system`: publishes the nodes' events, after its own election.

use bytes::BufMut;
use serde_json::json;

use super::context::AdminContext;
use crate::core::access::{Need, Principal};
use crate::core::machine::{Command, ProtocolLevel, Publish, no_system_channel};
use crate::core::system::limits::{BATCH_MAX, DATA_BYTES_MAX};
use crate::core::system::{EventParts, Kind};
use crate::support::log::warn;
use crate::transport::Net;
use crate::types::{ChannelId, Code, EventBytes, LaneId, Name, Rejection, Tenure};
use crate::wire::RECORDED_LEASES_SINCE;
use crate::wire::admin::{AdminServiceRequest, SYSTEM_SINCE, SystemEvent, SystemReport};

/// The first protocol version whose nodes read the snapshot of a restored cluster.
const PREDECESSORS_SINCE: u16 = 15;

impl<N: Net> AdminContext<N> {
    /// Whether this node's state has the channel.
    pub(crate) fn has_system_channel(&self) -> bool {
        self.replica().read(|machine| machine.system_channel().is_some())
    }

    /// Reports the channel, if it exists and `principal` may see it.
    pub(super) async fn system_report(&self, principal: &Principal) -> SystemReport {
        let (name, mut report) = (Name::system(), SystemReport::default());
        if principal.meets(Need::View(&name)) {
            report.system = self.channel(&name).await.ok();
        }
        report
    }

    /// Refuses a request that names the channel while there is none. It could put the name into the
    /// log, which an older member cannot read.
    pub(super) fn check_system(&self, request: &AdminServiceRequest) -> Result<(), Rejection> {
        if self.has_system_channel() || !request.names_system() {
            return Ok(());
        }
        self.replica().check_version(SYSTEM_SINCE, "the channel `@system`")?;
        Err(no_system_channel())
    }

    /// Refuses a joining node that cannot read the log entries of the channel, or those of a later version. It
    /// would get a vote, and fail when it applies the first of them.
    pub(super) fn check_new_node(&self, version: u16) -> Result<(), Rejection> {
        let level = self.replica().read(|machine| machine.level());
        // A node that shares this node's `protocol_version_max` cannot be told from an older build.
        let needs_15 = self.replica().protocol_version() >= PREDECESSORS_SINCE
            && self.replica().read(|machine| machine.has_predecessor());
        let (feature, since) = if version < SYSTEM_SINCE && self.has_system_channel() {
            ("the channel '@system'", SYSTEM_SINCE)
        } else if version < RECORDED_LEASES_SINCE && level >= ProtocolLevel::V14 {
            ("lease records or other new commands in its log", RECORDED_LEASES_SINCE)
        } else if version < level.version() && level >= ProtocolLevel::V15 {
            ("new commands in its log", level.version())
        } else if version < PREDECESSORS_SINCE && needs_15 {
            ("the state of a restore", PREDECESSORS_SINCE)
        } else if version < 16 && self.replica().read(|machine| machine.was_time_set()) {
            ("a time that was set with `cluster set-time`", 16)
        } else if version < 17 && self.replica().read(|machine| machine.has_earlier_offsets()) {
            ("a time that was set back with `cluster set-time`", 17)
        } else {
            return Ok(());
        };
        let message = format!(
            "this cluster has {feature}, which needs protocol version {since}, and the joining node \
             speaks {version}"
        );
        Err(Rejection::new(Code::VersionMismatch, message).hint("upgrade the node first"))
    }

    /// Publishes events on the leader, and before them its election if that is not in the channel yet.
    /// The first call creates the channel, if the cluster is formed and every member is known to read it.
    pub(crate) async fn announce(&self, events: &[SystemEvent]) -> Result<(), Rejection> {
        if events.len() > BATCH_MAX {
            let message = format!("a node announces at most {BATCH_MAX} events at once");
            return Err(Rejection::new(Code::BadRequest, message));
        }
        if !self.has_system_channel() {
            self.check_formed()?;
            self.check_all_members().await?;
        }
        let mut published = self.system_publisher().0.lock().await;
        let leadership = self.leadership();
        let not_leader = || Rejection::new(Code::NoLeader, "this node is no longer the leader");
        let tenure = leadership.tenure.ok_or_else(not_leader)?;
        let elected = (published.elected != Some(tenure))
            .then(|| self.elected(tenure, leadership.term, leadership.handed_over));
        let events: Vec<_> = elected.iter().chain(events).filter_map(|e| self.encode(e)).collect();
        if events.is_empty() {
            return Ok(());
        }
        let first_sequence = published.count + 1;
        published.count += events.len() as u64;
        self.execute(command(tenure, first_sequence, &events)).await?;
        published.elected = Some(tenure);
        Ok(())
    }

    /// Asks every member for its version. One that is down may come back with an older release, so it
    /// counts as too old.
    async fn check_all_members(&self) -> Result<(), Rejection> {
        self.replica().check_version(SYSTEM_SINCE, "the channel `@system`")?;
        let nodes = self.nodes().await;
        // A node may have joined meanwhile.
        let speaks = |id| nodes.iter().any(|node| node.id == id && node.protocol >= SYSTEM_SINCE);
        match self.replica().members().iter().all(|info| speaks(info.member.id)) {
            true => Ok(()),
            false => Err(Rejection { code: Code::VersionMismatch, ..no_system_channel() }),
        }
    }

    fn elected(&self, tenure: Tenure, term: u64, handed_over: bool) -> SystemEvent {
        let (me, mut event) = (self.replica().member(), SystemEvent::default());
        (event.id, event.kind) = (format!("tenure-{tenure}"), Kind::LeaderElected.to_string());
        (event.subject, event.reporter) = (me.id.to_string(), Some(me.id));
        event.time = self.replica().wall();
        event.data = json!({
            "node": me.id, "addr": me.client_addr, "term": term, "tenure": tenure,
            "handed_over": handed_over,
        });
        event
    }

    /// An invalid event is logged and left out, so that it does not hold up the node's later ones.
    fn encode(&self, event: &SystemEvent) -> Option<EventBytes> {
        let SystemEvent { id, subject, data, .. } = event;
        let (cluster, time, reporter) = (self.cluster(), event.time, event.reporter);
        let encoded = match Kind::named(&event.kind) {
            None => Err("its type is unknown".to_string()),
            Some(_) if data.to_string().len() > DATA_BYTES_MAX => Err("it is too large".into()),
            Some(kind) => EventParts { cluster, id, kind, subject, time, reporter, data }.encode(),
        };
        encoded.inspect_err(|why| warn!(kind = event.kind, why, "an announcement is invalid")).ok()
    }
}

fn command(tenure: Tenure, first_sequence: u64, events: &[EventBytes]) -> Command {
    let mut block = Vec::new();
    for event in events {
        block.put_u32_le(event.len() as u32);
        block.put_slice(event.as_bytes());
    }
    Command::Announce(Publish {
        channel: ChannelId::SYSTEM,
        // The place of the command that began the tenure, which no real lane has.
        lane: LaneId { index: tenure.0, position: 0 },
        epoch: 0,
        first_sequence,
        count: events.len() as u32,
        events: block.into(),
    })
}
