//! The status table: running bridges write their state and counters to it, and the admin service
//! reads them.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::core::machine::Bridge;
use crate::support::env::Runtime;
use crate::support::log::{info, warn};
use crate::types::{BridgeId, Direction, Name, Timestamp};
use crate::wire::admin::LegLedger;

/// How long an import counts as blocked after another cluster has used its proxy.
const SHARED_PROXY_MS: u64 = 5_000;

/// The state of a bridge.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BridgeState {
    /// The bridge is not connected to both clusters yet.
    #[default]
    Connecting,
    /// All legs are running, so events published from now on are forwarded.
    Running,
    /// The bridge is connected, but its primary forwards the exports.
    Standby,
    /// The bridge is connected, but a leg cannot proceed. The last error says why.
    Blocked,
    /// One of the clusters differs from that of the first contact.
    Replaced,
    /// An administrator has paused the bridge.
    Paused,
    /// This node is not the leader, so it does not run the bridge.
    Unknown,
}

impl BridgeState {
    /// The stable name used in JSON and tables.
    pub fn as_str(self) -> &'static str {
        match self {
            BridgeState::Connecting => "connecting",
            BridgeState::Running => "running",
            BridgeState::Standby => "standby",
            BridgeState::Blocked => "blocked",
            BridgeState::Replaced => "replaced",
            BridgeState::Paused => "paused",
            BridgeState::Unknown => "unknown",
        }
    }
}

/// A bridge's counters in the current tenure.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BridgeCounts {
    /// Events sent to the destination.
    pub sent: u64,
    /// Events accepted by the destination and acknowledged at the source.
    pub settled: u64,
    /// Settled events that the destination already had.
    pub deduplicated: u64,
    /// Events not forwarded because they had already passed through the destination.
    pub echo_refused: u64,
    /// Events not forwarded because they are addressed to other clusters.
    pub addressed_elsewhere: u64,
    /// Events that had reached the hop limit, or may not be passed on. They are dead letters.
    pub hops_refused: u64,
    /// Events that the destination rejected permanently. They are dead letters at the source.
    pub dead_lettered: u64,
}

/// The events of a leg that wait at its source.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LegBacklog {
    pub events: u64,
    /// Bytes of events that the leg's type patterns or filter kept from being sent.
    pub spared_bytes: u64,
    /// When the source accepted the oldest waiting event. While the source is disconnected, no
    /// later than the time of the disconnection.
    pub since: Option<Timestamp>,
}

/// Identifies a leg by its direction and source channel.
pub type LegKey = (Direction, Name);

/// The state of a leg while its bridge is connected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LegState {
    /// The leg is starting, and its proxy may not exist yet.
    Beginning,
    /// The leg is forwarding events.
    Carrying,
    /// The primary bridge forwards the leg's events.
    Standby,
    /// The leg cannot proceed for the given reason, and keeps retrying.
    Blocked(String),
}

/// The status of one running bridge.
#[derive(Debug, Clone, Default)]
pub struct BridgeStatus {
    /// The state of the connection, regardless of the legs.
    pub link: BridgeState,
    pub legs: BTreeMap<LegKey, LegState>,
    /// The most recent error, even if it has been resolved.
    pub last_error: Option<String>,
    pub counts: BridgeCounts,
    /// Each leg's backlog, as last reported by its source.
    pub waiting: BTreeMap<LegKey, LegBacklog>,
}

impl BridgeStatus {
    /// The overall state, combining the connection and the legs.
    pub fn state(&self) -> BridgeState {
        let any = |wanted: fn(&LegState) -> bool| self.legs.values().any(wanted);
        match self.link {
            BridgeState::Running if any(|leg| matches!(leg, LegState::Blocked(_))) => {
                BridgeState::Blocked
            }
            BridgeState::Running if any(|leg| *leg == LegState::Beginning) => {
                BridgeState::Connecting
            }
            BridgeState::Running if any(|leg| *leg == LegState::Standby) => BridgeState::Standby,
            link => link,
        }
    }
}

/// What a running bridge has observed besides its [`BridgeStatus`]. Times are this node's.
#[derive(Debug, Clone, Default)]
pub(crate) struct Observed {
    /// When the last error occurred.
    pub last_error_at: Option<Timestamp>,
    /// The ledgers of the imports by remote channel, each with the time at which the peer sent it.
    pub ledgers: BTreeMap<Name, (LegLedger, Timestamp)>,
}

#[derive(Debug, Default)]
struct Entry {
    status: BridgeStatus,
    observed: Observed,
    /// The state that was logged last.
    logged: Option<BridgeState>,
    /// Until when each import whose proxy another cluster has used counts as blocked.
    shared_until: BTreeMap<LegKey, Timestamp>,
}

/// The status of all bridges that run on this node.
#[derive(Debug, Clone, Default)]
pub struct StatusTable(Arc<Mutex<BTreeMap<BridgeId, Entry>>>);

impl StatusTable {
    /// A bridge's status, or `None` if it does not run on this node.
    pub fn progress(&self, bridge: BridgeId) -> Option<BridgeStatus> {
        self.lock().get(&bridge).map(|entry| entry.status.clone())
    }

    /// What a bridge has observed; nothing if it does not run on this node.
    pub(crate) fn observed(&self, bridge: BridgeId) -> Observed {
        self.lock().get(&bridge).map(|entry| entry.observed.clone()).unwrap_or_default()
    }

    /// Whether a bridge should be forwarding but is not connected to its peer.
    pub(super) fn is_disconnected(&self, bridge: BridgeId) -> bool {
        let link = self.lock().get(&bridge).map(|entry| entry.status.link);
        matches!(link, Some(BridgeState::Connecting | BridgeState::Replaced))
    }

    /// Creates or resets the entry of a starting bridge. Its counters survive a restart.
    pub(super) fn open(&self, bridge: &Bridge, env: impl Runtime) -> StatusWriter {
        let mut table = self.lock();
        let Entry { status, observed, .. } = table.entry(bridge.id()).or_default();
        status.link = BridgeState::Connecting;
        status.legs.clear();
        let imports = bridge.spec().legs.iter().filter(|leg| leg.way == Direction::Import);
        observed.ledgers.retain(|remote, _| imports.clone().any(|leg| leg.remote == *remote));
        drop(table);
        let clock = Arc::new(move || Timestamp(env.wall().as_micros() as u64));
        StatusWriter {
            table: self.clone(),
            bridge: bridge.id(),
            name: bridge.name().clone(),
            clock,
        }
    }

    /// Removes the entries of all bridges for which the predicate is false.
    pub(super) fn retain(&self, bridges: impl Fn(BridgeId) -> bool) {
        self.lock().retain(|bridge, _| bridges(*bridge));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<BridgeId, Entry>> {
        self.0.lock()
    }
}

/// Write access to one bridge's entry in the [`StatusTable`]. Does nothing once the entry is removed.
#[derive(Clone)]
pub struct StatusWriter {
    table: StatusTable,
    bridge: BridgeId,
    name: Name,
    clock: Arc<dyn Fn() -> Timestamp + Send + Sync>,
}

impl StatusWriter {
    fn write(&self, change: impl FnOnce(&mut Entry)) {
        if let Some(entry) = self.table.lock().get_mut(&self.bridge) {
            change(entry);
        }
    }

    /// Like [`StatusWriter::write`], and logs a new state. Connecting is news only after a failure.
    fn change_state(&self, error: Option<String>, change: impl FnOnce(&mut BridgeStatus)) {
        let mut is_new = None;
        self.write(|entry| {
            change(&mut entry.status);
            let state = entry.status.state();
            if error.is_some() || !matches!(state, BridgeState::Connecting | BridgeState::Blocked) {
                is_new = (entry.logged.replace(state) != Some(state)).then_some(state.as_str());
            }
        });
        let bridge = &self.name;
        match (is_new, &error) {
            (None, _) => {}
            (Some(state), None) => info!(%bridge, state, "a bridge has a new state"),
            (Some(state), Some(error)) => {
                warn!(%bridge, state, error, "a bridge has stopped")
            }
        }
        error.into_iter().for_each(|error| self.fail(error));
    }

    /// Sets the last error.
    pub fn fail(&self, error: String) {
        let now = (self.clock)();
        self.write(|entry| {
            entry.status.last_error = Some(error);
            entry.observed.last_error_at = Some(now);
        });
    }

    /// Updates the counters.
    pub fn count(&self, change: impl FnOnce(&mut BridgeCounts)) {
        self.write(|entry| change(&mut entry.status.counts));
    }

    /// Sets a leg's state. The reason of a blocked one becomes the last error.
    pub fn leg(&self, key: &LegKey, state: LegState) {
        if state == LegState::Carrying && self.is_shared(key) {
            return;
        }
        let error = if let LegState::Blocked(why) = &state { Some(why.clone()) } else { None };
        self.change_state(error, |status| drop(status.legs.insert(key.clone(), state)));
    }

    /// Shows an import as blocked for a while, because another cluster has used its proxy.
    pub fn shared_proxy(&self, key: &LegKey, message: String) {
        let until = (self.clock)().plus_millis(SHARED_PROXY_MS);
        self.write(|entry| _ = entry.shared_until.insert(key.clone(), until));
        self.leg(key, LegState::Blocked(message));
    }

    fn is_shared(&self, key: &LegKey) -> bool {
        let table = self.table.lock();
        let until = table.get(&self.bridge).and_then(|entry| entry.shared_until.get(key));
        until.is_some_and(|until| (self.clock)() < *until)
    }

    /// Sets a leg's backlog.
    pub fn waiting(&self, key: &LegKey, waiting: LegBacklog) {
        self.write(|entry| _ = entry.status.waiting.insert(key.clone(), waiting));
    }

    /// Records the ledger that the peer has just sent for an import.
    pub fn ledger(&self, remote: &Name, ledger: LegLedger) {
        let now = (self.clock)();
        self.write(|entry| _ = entry.observed.ledgers.insert(remote.clone(), (ledger, now)));
    }

    /// Sets the connection's state, and the last error if one is given.
    pub fn link(&self, state: BridgeState, error: Option<String>) {
        self.change_state(error, |status| status.link = state);
    }
}
