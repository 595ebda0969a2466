//! How the bridges of this leader fare: what they say of themselves, for whoever asks.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::types::{BridgeId, Direction, Name, Timestamp};

/// How a bridge is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BridgeState {
    /// There is no connection to the peer, or not to this cluster.
    #[default]
    Connecting,
    /// All legs carry events: what is published from now on crosses.
    Running,
    /// There is a connection, and exports that another bridge carries.
    Standby,
    /// There is a connection, and a leg that cannot go on now; the last error says why.
    Blocked,
    /// One of the clusters is not that of the first contact.
    Replaced,
    /// Told by its definition.
    Paused,
    /// It runs on another node.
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

/// What a bridge did since this leader runs it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BridgeCounts {
    /// Events given to the destination.
    pub sent: u64,
    /// Events that the destination has, and of which the source was told.
    pub settled: u64,
    /// Of these, those that the destination had before.
    pub deduplicated: u64,
    /// Events not sent, because they had been there.
    pub echo_refused: u64,
    /// Events not sent, because they are addressed to clusters that are not this way.
    pub addressed_elsewhere: u64,
    /// Events not sent, because they had passed as many clusters as they may.
    pub hops_refused: u64,
    /// Events that the destination refused for good: dead letters at the source.
    pub dead_lettered: u64,
}

/// What is known of the events of a leg at its source.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LegBacklog {
    pub events: u64,
    /// Bytes of events that its types kept from travelling.
    pub spared_bytes: u64,
    /// When the oldest of them was accepted there; without a connection to the source, when that was lost
    /// at the latest.
    pub since: Option<Timestamp>,
}

/// A leg, by which way it goes and the channel that it comes from.
pub type LegKey = (Direction, Name);

/// How a leg is while there is a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LegState {
    /// Its proxy may not be there yet.
    Beginning,
    Carrying,
    /// Another bridge carries its events.
    Standby,
    /// It cannot go on, and why; it is tried again.
    Blocked(String),
}

/// Everything that is told of a bridge.
#[derive(Debug, Clone, Default)]
pub struct BridgeStatus {
    /// Whether there is a connection, and between the right clusters.
    pub link: BridgeState,
    pub legs: BTreeMap<LegKey, LegState>,
    /// The last thing that went wrong, whether or not it is over.
    pub last_error: Option<String>,
    pub counts: BridgeCounts,
    /// As far as the source has told.
    pub waiting: BTreeMap<LegKey, LegBacklog>,
}

impl BridgeStatus {
    /// How the bridge is, all in all.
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

/// The progress of all bridges that run here.
#[derive(Debug, Clone, Default)]
pub struct StatusTable(Arc<Mutex<BTreeMap<BridgeId, BridgeStatus>>>);

impl StatusTable {
    /// How this bridge fares; `None`: it does not run here.
    pub fn progress(&self, bridge: BridgeId) -> Option<BridgeStatus> {
        self.lock().get(&bridge).cloned()
    }

    /// Whether a bridge that is to carry events has no link to its peer.
    pub(super) fn is_cut(&self, bridge: BridgeId) -> bool {
        let link = self.lock().get(&bridge).map(|progress| progress.link);
        matches!(link, Some(BridgeState::Connecting | BridgeState::Replaced))
    }

    /// The place of a bridge that begins to run here, or begins anew.
    pub(super) fn open(&self, bridge: BridgeId) -> StatusWriter {
        let mut board = self.lock();
        let progress = board.entry(bridge).or_default();
        progress.link = BridgeState::Connecting;
        progress.legs.clear();
        drop(board);
        StatusWriter { board: self.clone(), bridge }
    }

    /// Forgets all bridges but these.
    pub(super) fn keep(&self, bridges: impl Fn(BridgeId) -> bool) {
        self.lock().retain(|bridge, _| bridges(*bridge));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<BridgeId, BridgeStatus>> {
        self.0.lock()
    }
}

/// Where one bridge writes down how it fares.
#[derive(Debug, Clone)]
pub struct StatusWriter {
    board: StatusTable,
    bridge: BridgeId,
}

impl StatusWriter {
    /// Changes what is written. A bridge that is gone has nothing to say any more.
    pub fn write(&self, change: impl FnOnce(&mut BridgeStatus)) {
        if let Some(progress) = self.board.lock().get_mut(&self.bridge) {
            change(progress);
        }
    }

    /// Counts something.
    pub fn count(&self, change: impl FnOnce(&mut BridgeCounts)) {
        self.write(|progress| change(&mut progress.counts));
    }

    /// Says how a leg is.
    pub fn leg(&self, key: &LegKey, state: LegState) {
        self.write(|progress| drop(progress.legs.insert(key.clone(), state)));
    }

    /// Says what is left to carry of a leg.
    pub fn waiting(&self, key: &LegKey, waiting: LegBacklog) {
        self.write(|progress| {
            progress.waiting.insert(key.clone(), waiting);
        });
    }

    /// Says how the link is, and what went wrong if something did.
    pub fn link(&self, state: BridgeState, error: Option<String>) {
        self.write(|progress| {
            progress.link = state;
            progress.last_error = error.or(progress.last_error.take());
        });
    }
}
