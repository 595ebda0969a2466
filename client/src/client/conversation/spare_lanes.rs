//! The lanes of dropped publishers. The cluster keeps a lane for a day, so new publishers reuse them.

use std::collections::VecDeque;

use crate::types::{LaneId, Name, limits};

/// So many lanes of a channel are left unused. A program that opens few publishers thus always gets
/// new lanes, whose sequences begin at 1.
const UNUSED: usize = 8;

/// A channel, and the supplier admin that was asked for.
type Place = (Name, Option<Name>);

/// Spare lanes, the longest idle first.
#[derive(Debug, Default)]
pub(super) struct SpareLanes(VecDeque<(Place, LaneId)>);

impl SpareLanes {
    pub fn put(&mut self, place: Place, lane: LaneId) {
        if self.0.len() == limits::LANES_PER_SESSION_MAX {
            self.0.pop_front();
        }
        self.0.push_back((place, lane));
    }

    pub fn take(&mut self, place: &Place) -> Option<LaneId> {
        let (at, _) =
            self.0.iter().enumerate().filter(|(_, spare)| spare.0 == *place).nth(UNUSED)?;
        self.0.remove(at).map(|(_, lane)| lane)
    }
}
