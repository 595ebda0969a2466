//! What suppliers do on this node now: soft state of all its sessions, for whoever asks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};

use super::supplier_limit::{ConnectedSuppliers, SupplierKey};
use crate::delivery::SessionId;
use crate::types::LaneId;

/// The lanes in use, and whether anybody publishes; cheap to clone, and shared.
#[derive(Debug, Clone, Default)]
pub struct Suppliers(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    lanes: Mutex<BTreeMap<LaneId, Connected>>,
    seats: Mutex<ConnectedSuppliers>,
    published: AtomicU64,
}

/// A lane in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Connected {
    session: SessionId,
    /// It is polled: its supplier serves a source.
    pub pulled: bool,
    /// How often it was polled on this connection.
    pub polls: u64,
}

impl Suppliers {
    /// What is known of these lanes; nothing of those that nobody uses here.
    pub fn of(&self, lanes: impl IntoIterator<Item = LaneId>) -> BTreeMap<LaneId, Connected> {
        let known = self.lock();
        lanes.into_iter().filter_map(|lane| Some((lane, *known.get(&lane)?))).collect()
    }

    /// How often suppliers of this cluster have published here. What bridges bring does not count.
    pub fn published(&self) -> u64 {
        self.0.published.load(Ordering::Relaxed)
    }

    /// One of them has published.
    pub(super) fn publish(&self) {
        self.0.published.fetch_add(1, Ordering::Relaxed);
    }

    /// A session has opened the lane.
    pub(super) fn connected(&self, lane: LaneId, session: SessionId, seat: SupplierKey) {
        let mut known = self.lock();
        known.insert(lane, Connected { session, pulled: false, polls: 0 });
        // Under that lock, so that the seat is of the session that will give it up.
        self.seats().answered(session, seat, Some(lane));
    }

    /// Its client serves a source, unless another has taken the lane over.
    pub(super) fn pulled(&self, lane: LaneId, session: SessionId) {
        if let Some(user) = self.lock().get_mut(&lane).filter(|user| user.session == session) {
            *user = Connected { session, pulled: true, polls: 0 };
        }
    }

    /// It was asked for events.
    pub(super) fn polled(&self, lane: LaneId) {
        if let Some(connected) = self.lock().get_mut(&lane) {
            connected.polls += 1;
        }
    }

    /// The session has ended; lanes that another has taken over stay.
    pub(super) fn left<'a>(&self, session: SessionId, lanes: impl Iterator<Item = &'a LaneId>) {
        let mut known = self.lock();
        let is_own = |lane: &LaneId| known.get(lane).is_some_and(|user| user.session == session);
        let own: Vec<LaneId> = lanes.copied().filter(is_own).collect();
        for lane in &own {
            known.remove(lane);
        }
        self.seats().leave(session, &own);
    }

    /// Who counts for `max_suppliers`.
    pub(super) fn seats(&self) -> MutexGuard<'_, ConnectedSuppliers> {
        self.0.seats.lock()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<LaneId, Connected>> {
        self.0.lanes.lock()
    }
}
