//! Reports on bridges. They combine the replicated definition, the leader's status table, and the
//! ledgers of the legs' proxies.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use super::context::AdminContext;
use crate::adapters::bridge::{BridgeState, BridgeStatus, LegState, Observed};
use crate::core::delivery::MachinePair;
use crate::core::machine::{Bridge, Calendar, Machine};
use crate::types::{ClusterId, Direction, Leg, Name, Outcome, ProxyId, Timestamp};
use crate::wire::admin::{
    BridgeDetailList, BridgeDetails, BridgeLag, BridgeList, BridgeReport, ClusterNode,
    ClusterReport, LegDetails, LegLedger, LegReport,
};

/// For how long the ledger that a peer has sent counts as current. It is asked every second.
const LEDGER_CURRENT_MS: u64 = 4_000;

/// The ledgers of the export proxies, which only the leader knows exactly.
type Ledgers = BTreeMap<ProxyId, LegLedger>;

impl AdminContext {
    /// Reports all bridges, sorted by name. The lag of exports includes events that are not due yet.
    pub fn bridges(&self) -> BridgeList {
        self.reports_with(&Ledgers::new()).0
    }

    /// Reports all bridges, sorted by name.
    pub(crate) async fn bridge_reports(&self) -> (BridgeList, BridgeDetailList) {
        let proxies = self.replica().read(|machine| {
            let legs = machine
                .bridges()
                .flat_map(|bridge| bridge.spec().legs.iter().map(move |leg| (bridge, leg)));
            legs.filter_map(|(bridge, leg)| machine.export_proxy_id(bridge, leg)).collect()
        });
        self.reports_with(&self.delivery().leg_ledgers(proxies).await)
    }

    fn reports_with(&self, ledgers: &Ledgers) -> (BridgeList, BridgeDetailList) {
        let (now, wall) = (self.replica().now(), self.replica().wall());
        let calendar = self.calendar();
        let mut list = BridgeList { bridges: Vec::new() };
        let mut details = BridgeDetailList::default();
        self.read_state(|machines| {
            for bridge in machines.replicated().bridges() {
                let board = &self.bridge_handle().board;
                let status = board.progress(bridge.id()).unwrap_or_default();
                let observed = board.observed(bridge.id());
                let of_leg = |leg: &Leg| match leg.way {
                    Direction::Export => export_ledger(&machines, (bridge, leg), ledgers, now),
                    Direction::Import => import_ledger(leg, &status, &observed, wall),
                };
                let legs: Vec<_> = bridge.spec().legs.iter().map(of_leg).collect();
                details.bridges.insert(
                    bridge.name().clone(),
                    bridge_details(bridge, &legs, &observed, &calendar),
                );
                list.bridges.push(self.bridge_report(bridge, &legs, status, &calendar));
            }
        });
        (list, details)
    }

    /// The status report that this cluster sends to the peers of its bridges.
    pub async fn describe(&self) -> ClusterReport {
        let nodes = self.nodes().await.into_iter();
        let bridges = self.bridge_reports().await.0.bridges.into_iter();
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

    fn bridge_report(
        &self,
        bridge: &Bridge,
        ledgers: &[(LegLedger, bool)],
        status: BridgeStatus,
        calendar: &Calendar,
    ) -> BridgeReport {
        let leads = self.leadership().tenure.is_some();
        let spec = bridge.spec();
        let leg = |(leg, (ledger, _)): (&Leg, &(LegLedger, bool))| LegReport {
            bytes_saved: ledger.spared_bytes,
            way: leg.way,
            local: leg.local.clone(),
            remote: leg.remote.clone(),
            types: leg.types.without_filter(),
            proxy: bridge.proxy_name(leg),
            lag_events: ledger.due,
            lag_s: ledger.oldest_ms as f64 / 1000.0,
            blocked: match status.legs.get(&(leg.way, leg.source().clone())) {
                Some(LegState::Blocked(why)) => Some(why.clone()),
                _ => None,
            },
        };
        let legs: Vec<LegReport> = spec.legs.iter().zip(ledgers).map(leg).collect();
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
            last_error: status
                .last_error
                .or_else(|| last_loss(bridge, calendar).map(|(_, text)| text)),
            servers: spec.servers.clone(),
            legs,
            priorities: spec.priorities.iter().map(|(from, to)| (from.to_string(), *to)).collect(),
            qos: spec.qos.clone(),
            known_as: spec.known_as.clone(),
            standby_for: spec.standby_for.clone(),
        }
    }
}

fn bridge_details(
    bridge: &Bridge,
    ledgers: &[(LegLedger, bool)],
    observed: &Observed,
    calendar: &Calendar,
) -> BridgeDetails {
    let mut details = BridgeDetails::default();
    for (ledger, is_known) in ledgers {
        let mut leg = LegDetails::default();
        leg.lag_known = *is_known;
        leg.pending = ledger.pending;
        leg.discarded = ledger.discarded;
        leg.expired = ledger.expired;
        details.discarded += leg.discarded;
        details.expired += leg.expired;
        details.ledgers.push(leg);
    }
    details.lag_known = ledgers.iter().all(|(_, is_known)| *is_known);
    let failed = observed.last_error_at.or_else(|| last_loss(bridge, calendar).map(|(at, _)| at));
    details.last_error_ms = failed.map(|at| at.millis_since(Timestamp(0)));
    details
}

/// The ledger of an export, and whether it is exact. Elsewhere than on the leader all pending events
/// count as due.
fn export_ledger(
    machines: &MachinePair<'_>,
    (bridge, leg): (&Bridge, &Leg),
    ledgers: &Ledgers,
    now: Timestamp,
) -> (LegLedger, bool) {
    let Some(id) = machines.replicated().export_proxy_id(bridge, leg) else {
        return (LegLedger::default(), true);
    };
    let estimate = |machine: &Machine| {
        let proxy = machine.proxy(id)?;
        let oldest = machine
            .next_unsettled(id, 0)
            .and_then(|seq| machine.channel(proxy.channel())?.accepted_since(seq));
        Some(LegLedger {
            pending: machine.pending(proxy),
            due: machine.pending(proxy),
            oldest_ms: oldest.map_or(0, |accepted| now.millis_since(accepted)),
            discarded: proxy.counts().get(Outcome::Discarded),
            expired: proxy.counts().get(Outcome::Expired),
            spared_bytes: machine.spared_bytes(id),
        })
    };
    match ledgers.get(&id) {
        Some(ledger) => (*ledger, true),
        None => (estimate(machines.of_proxy(id)).unwrap_or_default(), false),
    }
}

/// The ledger of an import, and whether the peer has just sent it. Otherwise the age counts from the
/// last news, because events may have waited since; alerts rely on that.
fn import_ledger(
    leg: &Leg,
    status: &BridgeStatus,
    observed: &Observed,
    wall: Timestamp,
) -> (LegLedger, bool) {
    let key = (leg.way, leg.remote.clone());
    let is_carrying =
        status.link == BridgeState::Running && status.legs.get(&key) == Some(&LegState::Carrying);
    let (last, age_ms) = match observed.ledgers.get(&leg.remote) {
        Some((ledger, at)) => (*ledger, Some(wall.millis_since(*at))),
        None => (LegLedger::default(), None),
    };
    match age_ms {
        Some(age_ms) if age_ms <= LEDGER_CURRENT_MS && status.link != BridgeState::Connecting => {
            (last, true)
        }
        Some(age_ms) if !is_carrying => {
            (LegLedger { oldest_ms: last.oldest_ms + age_ms, ..last }, false)
        }
        // What came with the deliveries.
        _ => {
            let waiting = status.waiting.get(&key).copied().unwrap_or_default();
            let ledger = LegLedger {
                pending: waiting.events,
                due: waiting.events,
                oldest_ms: waiting.since.map_or(0, |since| wall.millis_since(since)),
                spared_bytes: waiting.spared_bytes,
                ..last
            };
            (ledger, false)
        }
    }
}

/// Describes the last time that an import found its proxy deleted.
fn last_loss(bridge: &Bridge, calendar: &Calendar) -> Option<(Timestamp, String)> {
    let bindings =
        bridge.spec().legs.iter().filter_map(|leg| Some((leg, bridge.import_binding(leg)?)));
    let (leg, binding) = bindings.filter(|(_, at)| at.lost > 0).max_by_key(|(_, at)| at.found)?;
    let date = calendar.date(binding.found);
    let found = UNIX_EPOCH + Duration::from_micros(date.0);
    let (from, at) = (&leg.remote, humantime::format_rfc3339_seconds(found));
    let text =
        format!("the import from '{from}' found its proxy gone at {at}: events may be missing");
    Some((date, text))
}
