//! Lists the payloads that retained events still need.

use crate::machine::{Channel, Machine};
use crate::types::PayloadKey;

/// Payloads that are still needed: `count` positions of one log entry, from `first` on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LiveRun {
    pub first: PayloadKey,
    pub count: u32,
}

impl LiveRun {
    /// Their keys, ascending.
    pub fn keys(self) -> impl Iterator<Item = PayloadKey> {
        let PayloadKey { index, position } = self.first;
        let positions = position..position.saturating_add(self.count);
        positions.map(move |position| PayloadKey { index, position })
    }
}

impl Machine {
    /// The payloads of all retained events outside [`Machine::pages`], unordered; a shared payload appears
    /// once per event.
    /// Every snapshot calls this, so a wholly unsettled backlog costs time per log entry, not per
    /// event.
    pub fn live_runs(&self) -> impl Iterator<Item = LiveRun> {
        self.channels().flat_map(Channel::live_runs)
    }
}

impl Channel {
    /// Its part of [`Machine::live_runs`].
    #[doc(hidden)]
    pub fn live_runs(&self) -> impl Iterator<Item = LiveRun> {
        self.slots.live_runs()
    }
}
