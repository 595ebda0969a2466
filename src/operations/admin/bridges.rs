//! Admin operations on bridges. Reports combine the replicated definition with the leader's status
//! table.

use std::time::{Duration, UNIX_EPOCH};

use futures::future::join_all;

use super::context::{AdminContext, after_change};
use super::rejections::unexpected_reply;
use crate::adapters::bridge::{BridgeState, BridgeStatus, LegBacklog, LegState, known_members};
use crate::client::{AdminClient, AdminError, AdminOptions};
use crate::core::delivery::MachinePair;
use crate::core::machine::{Bridge, Command, Reply};
use crate::support::env::Runtime;
use crate::transport::Net;
use crate::types::{
    BridgeId, BridgeSpec, ClusterId, Code, Direction, Leg, Name, Rejection, Timestamp,
};
use crate::wire::ROUTES_SINCE;
use crate::wire::admin::{
    BridgeChange, BridgeLag, BridgeList, BridgeRemoved, BridgeReport, ClusterNode, ClusterReport,
    LegReport,
};

/// The first protocol version whose nodes dial addresses such as `tls://` and `quic://`.
const SCHEMES_SINCE: u16 = 13;
/// The time limit for removing a bridge's proxies at the peer.
const PEER_WAIT: Duration = Duration::from_secs(3);

impl<N: Net> AdminContext<N> {
    /// Defines a bridge.
    pub async fn define_bridge(
        &self,
        name: &Name,
        mut spec: BridgeSpec,
    ) -> Result<BridgeReport, Rejection> {
        if self.replica().protocol_version() < ROUTES_SINCE {
            let message = format!("bridges need protocol version {ROUTES_SINCE}");
            return Err(Rejection::new(Code::VersionMismatch, message).hint(
                "upgrade all nodes, and remove protocol_version_max from their configuration",
            ));
        }
        spec.legs.iter().try_for_each(|leg| self.check_filter_of(&leg.types))?;
        // An older leader would take the scheme for a part of the host's name.
        if spec.servers.iter().any(|server| server.contains("://")) {
            self.replica().check_version(SCHEMES_SINCE, "bridge addresses with a scheme")?;
        }
        spec.tag = self.env().random();
        let command = Command::DefineBridge { name: name.clone(), wish: Box::new(spec) };
        match self.propose(command).await? {
            Reply::BridgeDefined { .. } => {}
            other => return Err(unexpected_reply(&other)),
        }
        self.bridge_handle().notify_changed();
        self.bridge(name).map_err(after_change)
    }

    /// Reports all bridges, sorted by name.
    pub fn bridges(&self) -> BridgeList {
        let now = self.replica().now();
        let report =
            |machines: &MachinePair<'_>, bridge: &Bridge| self.bridge_report(machines, bridge, now);
        let reports = self.read_state(|machines| {
            machines.replicated().bridges().map(|b| report(&machines, b)).collect()
        });
        BridgeList { bridges: reports }
    }

    fn bridge(&self, name: &Name) -> Result<BridgeReport, Rejection> {
        let found = self.bridges().bridges.into_iter().find(|bridge| bridge.name == *name);
        found.ok_or_else(|| unknown_bridge(name))
    }

    /// Pauses, resumes or reseeds a bridge.
    pub async fn change_bridge(
        &self,
        name: &Name,
        change: BridgeChange,
    ) -> Result<BridgeReport, Rejection> {
        let (bridge, _) = self.defined(name)?;
        let command = match change {
            BridgeChange::Pause => Command::PauseBridge { bridge, paused: true },
            BridgeChange::Resume => Command::PauseBridge { bridge, paused: false },
            BridgeChange::Reseed => Command::BindBridge { bridge, bond: None },
        };
        self.propose(command).await?;
        self.bridge_handle().notify_changed();
        self.bridge(name).map_err(after_change)
    }

    /// Removes a bridge. The work runs in its own task, so it completes even if the caller
    /// disconnects.
    pub async fn remove_bridge(&self, name: &Name) -> Result<BridgeRemoved, Rejection> {
        let (admin, name) = (self.clone(), name.clone());
        let removing = tokio::spawn(async move { admin.tear_down(&name).await });
        removing.await.unwrap_or_else(|_| {
            Err(Rejection::new(
                Code::TenureLost,
                "the node is stopping; the bridge may still exist",
            ))
        })
    }

    /// Removes the proxies of a bridge's imports, and returns those that may be left.
    async fn remove_proxies_at_peer(&self, net: impl Net, defined: &Bridge) -> Vec<String> {
        let spec = defined.spec();
        let mut options = AdminOptions::new(spec.servers.clone());
        (options.token, options.patience) = (spec.token.clone(), PEER_WAIT);
        options.cluster = defined.pinned_clusters().map(|bond| bond.peer);
        let peer = AdminClient::over(net, options).at_most(self.replica().protocol_version());
        let peer = peer.knowing(known_members(defined));
        // If this cluster is a copy of the one that defined the bridge, the proxies belong to the
        // original.
        let is_ours = defined.pinned_clusters().is_none_or(|bond| bond.home == self.cluster());
        let imports = spec.legs.iter().filter(|leg| is_ours && leg.way == Direction::Import);
        let removals = imports.map(|leg| async {
            let proxy = defined.proxy_name(leg);
            let removed = tokio::time::timeout(PEER_WAIT, peer.remove_proxy(&leg.remote, &proxy));
            match removed.await {
                Ok(Ok(_)) => None,
                Ok(Err(AdminError::Refused(rejection)))
                    if matches!(rejection.code, Code::UnknownProxy | Code::UnknownChannel) =>
                {
                    None
                }
                _ => Some(format!("{}/{proxy}", leg.remote)),
            }
        });
        join_all(removals).await.into_iter().flatten().collect()
    }

    /// Removes the proxies at the peer first and the definition last. If this leader dies in
    /// between, the definition still names those proxies.
    async fn tear_down(&self, name: &Name) -> Result<BridgeRemoved, Rejection> {
        let (bridge, defined) = self.defined(name)?;
        if self.replica().read(|facts| facts.bridges().any(|other| other.stands_by_for(name))) {
            // The state machine rejects this while a standby exists, and gives the reason.
            self.propose(Command::DeleteBridge { bridge }).await?;
        }
        self.propose(Command::PauseBridge { bridge, paused: true }).await?;
        self.bridge_handle().notify_changed();
        let left_at_peer = match self.bridge_handle().network() {
            Some(network) => self.remove_proxies_at_peer(network, &defined).await,
            None => self.remove_proxies_at_peer(self.net(), &defined).await,
        };
        self.propose(Command::DeleteBridge { bridge }).await.map_err(|rejection| {
            let message = format!(
                "bridge '{name}' was paused, and its removal was not confirmed: {}",
                rejection.message
            );
            Rejection::new(Code::TenureLost, message).hint("remove it again if it is still there")
        })?;
        self.bridge_handle().notify_changed();
        Ok(BridgeRemoved { name: name.clone(), left_at_peer })
    }

    /// The status report that this cluster sends to the peers of its bridges.
    pub async fn describe(&self) -> ClusterReport {
        let nodes = self.nodes().await.into_iter();
        let bridges = self.bridges().bridges.into_iter();
        let lag = |bridge: BridgeReport| BridgeLag {
            name: bridge.name,
            state: bridge.state,
            lag_events: bridge.lag_events,
            lag_s: bridge.lag_s as u64,
        };
        ClusterReport {
            cluster: self.cluster(),
            name: Name::made(self.cluster().to_string()),
            version: env!("CARGO_PKG_VERSION").into(),
            leader: self.leadership().leader.map(|leader| leader.id),
            nodes: nodes
                .map(|node| ClusterNode { id: node.id, state: node.state, version: node.release })
                .collect(),
            bridges: bridges.map(lag).collect(),
        }
    }

    fn defined(&self, name: &Name) -> Result<(BridgeId, Bridge), Rejection> {
        let found = self.replica().read(|facts| facts.bridge(name).cloned());
        found.map(|bridge| (bridge.id(), bridge)).ok_or_else(|| unknown_bridge(name))
    }

    fn bridge_report(
        &self,
        machines: &MachinePair<'_>,
        bridge: &Bridge,
        now: Timestamp,
    ) -> BridgeReport {
        let running = self.bridge_handle().board.progress(bridge.id());
        let leads = self.leadership().tenure.is_some();
        let status = running.unwrap_or_default();
        let spec = bridge.spec();
        let wall = self.replica().wall();
        let leg = |leg: &Leg| {
            let proxy = bridge.proxy_name(leg);
            let waiting = backlog(machines, leg, &proxy, &status);
            let key = (leg.way, leg.source().clone());
            // An import's times come from the bridge's wall clock, not from the replicated clock.
            let now = if leg.way == Direction::Import { wall } else { now };
            LegReport {
                bytes_saved: waiting.spared_bytes,
                way: leg.way,
                local: leg.local.clone(),
                remote: leg.remote.clone(),
                types: leg.types.without_filter(),
                proxy,
                lag_events: waiting.events,
                lag_s: waiting.since.map_or(0.0, |since| now.millis_since(since) as f64 / 1000.0),
                blocked: match status.legs.get(&key) {
                    Some(LegState::Blocked(why)) => Some(why.clone()),
                    _ => None,
                },
            }
        };
        let legs: Vec<LegReport> = spec.legs.iter().map(leg).collect();
        let state = match bridge.is_paused() {
            true => BridgeState::Paused,
            // The supervisor has not seen the resume yet.
            false if leads && status.link == BridgeState::Paused => BridgeState::Connecting,
            false if leads => status.state(),
            false => BridgeState::Unknown,
        };
        let counts = status.counts;
        BridgeReport {
            name: bridge.name().clone(),
            peer_cluster: bridge
                .pinned_clusters()
                .map(|bond| bond.peer)
                .filter(|peer| *peer != ClusterId(0)),
            state: state.as_str().into(),
            leader_node: self.leadership().leader.map(|leader| leader.id),
            lag_events: legs.iter().map(|leg| leg.lag_events).sum(),
            lag_s: legs.iter().map(|leg| leg.lag_s).fold(0.0, f64::max),
            sent: counts.sent,
            settled: counts.settled,
            deduplicated: counts.deduplicated,
            echo_refused: counts.echo_refused,
            addressed_elsewhere: counts.addressed_elsewhere,
            hops_refused: counts.hops_refused,
            dead_lettered: counts.dead_lettered,
            bytes_saved: legs.iter().map(|leg| leg.bytes_saved).sum(),
            proxies_lost: spec
                .legs
                .iter()
                .filter_map(|leg| Some(bridge.import_binding(leg)?.lost))
                .sum(),
            last_error: status.last_error.or_else(|| last_loss(bridge)),
            servers: spec.servers.clone(),
            legs,
            priorities: spec.priorities.iter().map(|(from, to)| (from.to_string(), *to)).collect(),
            qos: spec.qos.clone(),
            known_as: spec.known_as.clone(),
            standby_for: spec.standby_for.clone(),
        }
    }
}

/// A leg's backlog: from the replicated state for an export, and as reported by the peer for an
/// import.
fn backlog(
    machines: &MachinePair<'_>,
    leg: &Leg,
    proxy: &Name,
    status: &BridgeStatus,
) -> LegBacklog {
    if leg.way == Direction::Import {
        return status.waiting.get(&(leg.way, leg.source().clone())).copied().unwrap_or_default();
    }
    let found = || {
        let defined = machines.replicated().channel_by_name(&leg.local)?;
        let machine = machines.of(defined.id());
        let (channel, proxy) = (machine.channel(defined.id())?, defined.proxy(proxy)?);
        let (events, spared_bytes) =
            (machine.pending(machine.proxy(proxy)?), machine.spared_bytes(proxy));
        let oldest = machine.next_unsettled(proxy, 0).and_then(|seq| channel.slot(seq));
        Some(LegBacklog { events, spared_bytes, since: oldest.map(|slot| slot.accepted) })
    };
    found().unwrap_or_default()
}

/// Describes the last time that an import found its proxy deleted.
fn last_loss(bridge: &Bridge) -> Option<String> {
    let bindings =
        bridge.spec().legs.iter().filter_map(|leg| Some((leg, bridge.import_binding(leg)?)));
    let (leg, binding) = bindings.filter(|(_, at)| at.lost > 0).max_by_key(|(_, at)| at.found)?;
    let found = UNIX_EPOCH + Duration::from_micros(binding.found.0);
    let (from, at) = (&leg.remote, humantime::format_rfc3339_seconds(found));
    Some(format!("the import from '{from}' found its proxy gone at {at}: events may be missing"))
}

fn unknown_bridge(name: &Name) -> Rejection {
    Rejection::new(Code::UnknownBridge, format!("there is no bridge '{name}'"))
        .hint("list them with `aqueduct bridge ls`")
}
