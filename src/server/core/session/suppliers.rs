//! The registry of the lanes open on this node, for status reports. It is not replicated.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};

use super::supplier_limit::{ConnectedSuppliers, SupplierKey};
use crate::core::delivery::SessionId;
use crate::types::{ChannelId, LaneId};

/// The open lanes of all sessions, and a count of publishes. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Suppliers(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    lanes: Mutex<BTreeMap<LaneId, Connected>>,
    counted: Mutex<ConnectedSuppliers>,
    published: AtomicU64,
}

/// A lane in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Connected {
    session: SessionId,
    /// The lane belongs to a pull supplier.
    pub pulled: bool,
    /// How often it was polled on this connection.
    pub polls: u64,
}

impl Suppliers {
    /// The state of those of `lanes` that are open on this node.
    pub fn of(&self, lanes: impl IntoIterator<Item = LaneId>) -> BTreeMap<LaneId, Connected> {
        let known = self.lock();
        lanes.into_iter().filter_map(|lane| Some((lane, *known.get(&lane)?))).collect()
    }

    /// The open lanes of each session that has any.
    pub(crate) fn by_session(&self) -> BTreeMap<SessionId, Vec<LaneId>> {
        let mut sessions = BTreeMap::<_, Vec<_>>::new();
        for (lane, connected) in self.lock().iter() {
            sessions.entry(connected.session).or_default().push(*lane);
        }
        sessions
    }

    /// The number of publishes by local suppliers, not counting those of bridges.
    pub fn published(&self) -> u64 {
        self.0.published.load(Ordering::Relaxed)
    }

    /// Counts a publish by a local supplier.
    pub(super) fn publish(&self) {
        self.0.published.fetch_add(1, Ordering::Relaxed);
    }

    /// A session has opened the lane.
    pub(super) fn connected(&self, lane: LaneId, session: SessionId, supplier: SupplierKey) {
        let mut known = self.lock();
        known.insert(lane, Connected { session, pulled: false, polls: 0 });
        // Under the lock of the lanes, so that both maps agree on the lane's session.
        self.counted().answered(session, supplier, Some(lane));
    }

    /// Marks the lane as a pull supplier's, unless another session has taken it over.
    pub(super) fn pulled(&self, lane: LaneId, session: SessionId) {
        if let Some(user) = self.lock().get_mut(&lane).filter(|user| user.session == session) {
            *user = Connected { session, pulled: true, polls: 0 };
        }
    }

    /// Counts a poll of the lane.
    pub(super) fn polled(&self, lane: LaneId) {
        if let Some(connected) = self.lock().get_mut(&lane) {
            connected.polls += 1;
        }
    }

    /// Removes a lane that its session has closed, unless another session has taken it over.
    pub(super) fn closed(&self, lane: LaneId, session: SessionId) {
        let mut known = self.lock();
        if known.get(&lane).is_some_and(|user| user.session == session) {
            known.remove(&lane);
            self.counted().close(lane);
        }
    }

    /// Removes the lanes of a session that has ended, except those taken over by another.
    pub(super) fn left<'a>(&self, session: SessionId, lanes: impl Iterator<Item = &'a LaneId>) {
        let mut known = self.lock();
        let is_own = |lane: &LaneId| known.get(lane).is_some_and(|user| user.session == session);
        let own: Vec<LaneId> = lanes.copied().filter(is_own).collect();
        for lane in &own {
            known.remove(lane);
        }
        self.counted().leave(session, &own);
    }

    /// How many suppliers count towards each channel's `max_suppliers`.
    pub(crate) fn by_channel(&self) -> BTreeMap<ChannelId, u64> {
        self.counted().by_channel()
    }

    /// The suppliers that count towards `max_suppliers`.
    pub(super) fn counted(&self) -> MutexGuard<'_, ConnectedSuppliers> {
        self.0.counted.lock()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<LaneId, Connected>> {
        self.0.lanes.lock()
    }
}
