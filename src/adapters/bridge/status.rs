//! The status table: running bridges write their state and counters to it, and the admin service
//! reads them.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::types::{BridgeId, Direction, Name, Timestamp};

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
    /// Events not forwarded because they had reached the hop limit.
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

/// The status of all bridges that run on this node.
#[derive(Debug, Clone, Default)]
pub struct StatusTable(Arc<Mutex<BTreeMap<BridgeId, BridgeStatus>>>);

impl StatusTable {
    /// A bridge's status, or `None` if it does not run on this node.
    pub fn progress(&self, bridge: BridgeId) -> Option<BridgeStatus> {
        self.lock().get(&bridge).cloned()
    }

    /// Whether a bridge should be forwarding but is not connected to its peer.
    pub(super) fn is_disconnected(&self, bridge: BridgeId) -> bool {
        let link = self.lock().get(&bridge).map(|status| status.link);
        matches!(link, Some(BridgeState::Connecting | BridgeState::Replaced))
    }

    /// Creates or resets the entry of a starting bridge. Its counters survive a restart.
    pub(super) fn open(&self, bridge: BridgeId) -> StatusWriter {
        let mut table = self.lock();
        let status = table.entry(bridge).or_default();
        status.link = BridgeState::Connecting;
        status.legs.clear();
        drop(table);
        StatusWriter { table: self.clone(), bridge }
    }

    /// Removes the entries of all bridges for which the predicate is false.
    pub(super) fn retain(&self, bridges: impl Fn(BridgeId) -> bool) {
        self.lock().retain(|bridge, _| bridges(*bridge));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<BridgeId, BridgeStatus>> {
        self.0.lock()
    }
}

/// Write access to one bridge's entry in the [`StatusTable`].
#[derive(Debug, Clone)]
pub struct StatusWriter {
    table: StatusTable,
    bridge: BridgeId,
}

impl StatusWriter {
    /// Updates the entry. Does nothing if the entry was removed.
    pub fn write(&self, change: impl FnOnce(&mut BridgeStatus)) {
        if let Some(status) = self.table.lock().get_mut(&self.bridge) {
            change(status);
        }
    }

    /// Updates the counters.
    pub fn count(&self, change: impl FnOnce(&mut BridgeCounts)) {
        self.write(|status| change(&mut status.counts));
    }

    /// Sets a leg's state.
    pub fn leg(&self, key: &LegKey, state: LegState) {
        self.write(|status| drop(status.legs.insert(key.clone(), state)));
    }

    /// Sets a leg's backlog.
    pub fn waiting(&self, key: &LegKey, waiting: LegBacklog) {
        self.write(|status| {
            status.waiting.insert(key.clone(), waiting);
        });
    }

    /// Sets the connection's state, and the last error if one is given.
    pub fn link(&self, state: BridgeState, error: Option<String>) {
        self.write(|status| {
            status.link = state;
            status.last_error = error.or(status.last_error.take());
        });
    }
}
