//! The position of a plain subscriber, for an application that keeps it across clients.

use super::Consumer;
use crate::types::{ChannelId, Seq};

impl Consumer {
    /// Makes the first attach request resume after `seen`.
    pub(in crate::client) fn resume_after(&mut self, seen: Seq) {
        self.position.passed(seen.saturating_add(1));
    }

    /// Whether there are deliveries or gaps to take.
    pub(in crate::client) fn has_untaken(&self) -> bool {
        self.has_received() || self.has_gaps
    }

    /// The sequence to resume after, if everything up to it has been taken.
    pub(in crate::client) fn taken_through(&self) -> Option<Seq> {
        self.position.seen().filter(|_| !self.has_untaken())
    }

    pub(in crate::client) fn channel_id(&self) -> Option<ChannelId> {
        self.channel_id
    }
}
