//! Lets one change of an object run at a time, so that a record has the values of its own change.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::core::access::{Change, Object};
use crate::types::Name;

type Key = (Object, Option<Name>, String);

/// A lock for each object that is being changed.
#[derive(Default)]
pub struct ObjectLocks(parking_lot::Mutex<BTreeMap<Key, Arc<Mutex<()>>>>);

pub struct ObjectGuard(OwnedMutexGuard<()>);

impl ObjectLocks {
    pub async fn lock(&self, change: &Change) -> ObjectGuard {
        let key = (change.object, change.channel.clone(), change.name.clone());
        let lock = {
            let mut locks = self.0.lock();
            // At each doubling, so that a list of thousands of changes does not visit them all for each.
            if locks.len().is_power_of_two() {
                locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            }
            locks.entry(key).or_default().clone()
        };
        ObjectGuard(lock.lock_owned().await)
    }
}

impl ObjectGuard {
    /// Whether another change waits for the object.
    pub fn is_awaited(&self) -> bool {
        // The map and this guard have one reference each.
        Arc::strong_count(OwnedMutexGuard::mutex(&self.0)) > 2
    }
}
