//! Counts for each id the proxies that have run its event, or may still run it.
//!
//! An acknowledgement leaves the count as it is, and so does a dead letter while it is kept. So acknowledgements
//! cost nothing here, and nothing needs the outcomes below a proxy's floor, which nodes know differently.

use serde::{Deserialize, Serialize};

/// What happens between one proxy and an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::machine) enum TakerChange {
    /// A new proxy begins with the event pending.
    Joins,
    /// The proxy does not select the event, or hands it to the proxy that replaces it.
    Declines,
    /// The proxy was to run the event, and never will.
    Loses,
}

/// The proxies that have run an event, or may still run it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::machine) struct Takers {
    /// It stays at its maximum once it is there.
    count: u16,
    /// Whether a proxy has lost the event.
    was_lost: bool,
}

impl Takers {
    /// The usual state in a channel with one proxy, which is neither stored nor hashed.
    pub const ONE: Takers = Takers { count: 1, was_lost: false };

    pub fn new(proxies: usize) -> Takers {
        Takers { count: u16::try_from(proxies).unwrap_or(u16::MAX), was_lost: false }
    }

    pub(super) fn after(self, change: TakerChange) -> Takers {
        let count = if change == TakerChange::Joins || self.count == u16::MAX {
            self.count.saturating_add(1)
        } else {
            self.count.saturating_sub(1)
        };
        Takers { count, was_lost: self.was_lost || change == TakerChange::Loses }
    }

    pub(super) fn is_empty(self) -> bool {
        self.count == 0
    }

    /// Whether the event is work that will stay undone. One that no proxy selects is no such work: its repeat
    /// would not run either, and readers of the history would see it twice.
    pub(super) fn is_undone(self) -> bool {
        self.is_empty() && self.was_lost
    }

    /// The factor of its term in the state hash, which is 0 for [`Takers::ONE`].
    pub(super) fn weight(self) -> u64 {
        (u64::from(self.was_lost) << 16 | u64::from(self.count)).wrapping_sub(1)
    }
}
