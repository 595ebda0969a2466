//! The names of workers. A delivery has only a key, so that naming its holder costs no allocation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aqueduct_types::unstable::shorten;

use super::{ConsumerKey, Dispatcher};
use crate::types::{ProxyId, Seq, SeqRanges};

/// Longer names are cut.
const NAME_BYTES_MAX: usize = 256;
/// The number of names at which those without consumers and events are first forgotten.
const FORGET_AT: usize = 4096;

/// Stands for a worker's name; a number is not reused within a tenure.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WorkerKey(u64);

impl WorkerKey {
    /// The worker of an inherited lease that has no job record, until it renews its lease.
    pub const UNKNOWN: WorkerKey = WorkerKey(0);
}

/// The names of one tenure.
#[derive(Debug, Default)]
pub(super) struct Workers {
    keys: BTreeMap<Arc<str>, WorkerKey>,
    names: BTreeMap<WorkerKey, Arc<str>>,
    latest: WorkerKey,
    /// The number of names after the last cleanup.
    kept: usize,
}

impl Workers {
    /// Empty for an unknown worker.
    pub fn name(&self, key: WorkerKey) -> Arc<str> {
        self.names.get(&key).cloned().unwrap_or_default()
    }
}

impl Dispatcher {
    /// Names the worker that a consumer's later deliveries go to.
    pub fn set_worker(&mut self, consumer: ConsumerKey, name: &str) {
        let worker = self.worker_key(name);
        self.consumers.set_worker(consumer, worker);
    }

    /// Names the holder of those of `events` whose leases were inherited without a name. With `from`,
    /// events at other consumers are left alone.
    pub fn learn_worker(
        &mut self,
        proxy: ProxyId,
        from: Option<ConsumerKey>,
        events: &SeqRanges,
        name: &str,
    ) {
        let Some(queue) = self.queues.get(&proxy) else { return };
        let unnamed: Vec<Seq> = events
            .iter()
            .flat_map(|range| queue.window.range(range))
            .filter(|entry| entry.worker == WorkerKey::UNKNOWN && entry.state.is_in_flight())
            .filter(|entry| from.is_none_or(|consumer| entry.state.is_at(consumer)))
            .map(|entry| entry.seq)
            .collect();
        if unnamed.is_empty() {
            return;
        }
        let worker = self.worker_key(name);
        let Some(queue) = self.queues.get_mut(&proxy) else { return };
        for seq in unnamed {
            queue.window.get_mut(seq).into_iter().for_each(|entry| entry.worker = worker);
        }
    }

    /// The worker that got the latest delivery of an event in the window.
    pub(crate) fn worker_of(&self, proxy: ProxyId, seq: Seq) -> Option<&str> {
        self.worker_name(self.queues.get(&proxy)?.window.get(seq)?.worker)
    }

    pub(crate) fn worker_name(&self, key: WorkerKey) -> Option<&str> {
        self.workers.names.get(&key).map(|name| &**name)
    }

    pub(super) fn worker_key(&mut self, name: &str) -> WorkerKey {
        let name = &*shorten(name, NAME_BYTES_MAX);
        if let Some(key) = self.workers.keys.get(name) {
            return *key;
        }
        if self.workers.keys.len() >= FORGET_AT.max(2 * self.workers.kept) {
            self.forget_workers();
        }
        let name: Arc<str> = name.into();
        let workers = &mut self.workers;
        workers.latest.0 += 1;
        workers.keys.insert(name.clone(), workers.latest);
        workers.names.insert(workers.latest, name);
        workers.latest
    }

    fn forget_workers(&mut self) {
        let entries = self.queues.values().flat_map(|queue| queue.window.iter());
        let mut used: BTreeSet<WorkerKey> = self.consumers.workers().collect();
        used.extend(entries.map(|entry| entry.worker));
        self.workers.keys.retain(|_, key| used.contains(key));
        self.workers.names.retain(|key, _| used.contains(key));
        self.workers.kept = self.workers.keys.len();
    }
}
