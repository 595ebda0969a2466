//! `MaxSuppliers` (OMG 1.1, 2.5.7): how many suppliers may be connected at a time.
//!
//! Connections are not replicated, so the leader counts them here. A client counts in a supplier
//! admin from when it requests a lane there until it disconnects or another client takes the lane
//! over.

use std::collections::{BTreeMap, BTreeSet};

use super::view::SupplierLimitView;
use crate::core::delivery::SessionId;
use crate::types::{ChannelId, Code, LaneId, Name, Rejection};

/// A client in a supplier admin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SupplierKey {
    pub(super) channel: ChannelId,
    pub(super) admin: Name,
    /// Identifies the client across connections, so that a dead one does not count it twice.
    pub(super) client: u64,
}

/// The suppliers that have a lane open or have requested one.
#[derive(Debug, Default)]
pub(super) struct ConnectedSuppliers {
    asked: BTreeMap<SessionId, Vec<SupplierKey>>,
    open: BTreeMap<LaneId, SupplierKey>,
}

impl ConnectedSuppliers {
    /// The number of clients with an open lane, by channel.
    pub fn by_channel(&self) -> BTreeMap<ChannelId, u64> {
        let clients: BTreeSet<_> =
            self.open.values().map(|key| (key.channel, key.client)).collect();
        let mut counts = BTreeMap::new();
        for (channel, _) in clients {
            *counts.entry(channel).or_default() += 1;
        }
        counts
    }

    /// Refuses a client that would exceed a limit. Taking over an open lane is always allowed.
    pub fn check(
        &self,
        supplier: &SupplierKey,
        limit: &SupplierLimitView,
    ) -> Result<(), Rejection> {
        if limit.lane.is_some_and(|lane| self.open.contains_key(&lane)) {
            return Ok(());
        }
        let limits = [(limit.channel_max, None), (limit.admin_max, Some(&supplier.admin))];
        for (max, admin) in limits.into_iter().filter(|(max, _)| *max > 0) {
            let clients: BTreeSet<u64> = self
                .open
                .values()
                .chain(self.asked.values().flatten())
                .filter(|other| other.channel == supplier.channel)
                .filter(|other| admin.is_none_or(|admin| other.admin == *admin))
                .map(|other| other.client)
                .collect();
            if clients.len() as u64 >= max && !clients.contains(&supplier.client) {
                let to =
                    admin.map_or("the channel".into(), |name| format!("supplier admin '{name}'"));
                let message =
                    format!("{to} has {} of {max} suppliers (max_suppliers)", clients.len());
                return Err(Rejection::new(Code::TooManyLanes, message)
                    .hint("try again when one has disconnected, or raise max_suppliers there"));
            }
        }
        Ok(())
    }

    /// Counts a client that has requested a lane.
    pub fn take(&mut self, session: SessionId, supplier: SupplierKey) {
        self.asked.entry(session).or_default().push(supplier);
    }

    /// Completes a request: `lane` is the opened lane, or `None` after a refusal.
    pub fn answered(&mut self, session: SessionId, supplier: SupplierKey, lane: Option<LaneId>) {
        if let Some(asked) = self.asked.get_mut(&session)
            && let Some(at) = asked.iter().position(|other| *other == supplier)
        {
            asked.swap_remove(at);
        }
        self.open.extend(lane.map(|lane| (lane, supplier)));
    }

    /// Removes a lane that was closed.
    pub fn close(&mut self, lane: LaneId) {
        self.open.remove(&lane);
    }

    /// Removes a session that has ended, with the lanes that it still had.
    pub fn leave(&mut self, session: SessionId, lanes: &[LaneId]) {
        self.asked.remove(&session);
        for lane in lanes {
            self.open.remove(lane);
        }
    }
}
