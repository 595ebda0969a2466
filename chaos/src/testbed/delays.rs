//! Lasting delays of all links between nodes and of all disks, as in a rented cluster.

use super::network::{Host, Shape};

/// What the links and disks of all nodes add. Clients reach every node without delay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Delays {
    /// The round trip between any two nodes, in milliseconds.
    pub round_trip_ms: u32,
    /// What each `fsync` and `fdatasync` takes longer, in milliseconds.
    pub sync_ms: u32,
}

impl Delays {
    /// One *step* of a protocol, a round trip and a sync, in milliseconds.
    pub fn step_ms(self) -> u64 {
        u64::from(self.round_trip_ms) + u64::from(self.sync_ms)
    }

    /// The shape of a link between two nodes. One direction gets the odd millisecond.
    pub(super) fn shape(self, from: Host, to: Host) -> Shape {
        let half = self.round_trip_ms / 2;
        let delay_ms = if from < to { half } else { self.round_trip_ms - half };
        Shape { delay_ms, ..Shape::default() }
    }
}
