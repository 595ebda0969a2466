//! Measures this node's memory against `memory_bytes_max`, and says what holds it.
//!
//! Publishes stop at half of the limit. The other half is for a second copy of the state, which a node has
//! while it starts or receives a snapshot.
//! From three quarters of that threshold on, the node frees what it can, and refuses only for what is left.

use std::sync::Arc;
use std::time::Duration;

use aqueduct_client::unstable::Room;
use bytesize::ByteSize;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::credentials::Credentials;
use crate::core::consensus::Replica;
use crate::core::delivery::Transient;
use crate::core::machine::{Channel, Machine};
use crate::support::env::{TokioRuntime, memory};
use crate::support::log::{info, warn};
use crate::support::metrics::Sample;
use crate::types::NodeId;
use crate::types::limits::{REQUESTS_BYTES_MAX, REQUESTS_BYTES_MIN};

const MEASURE_EVERY: Duration = Duration::from_millis(100);
/// The limit, and what holds the memory, are looked up once in this many measurements.
const REVIEW_EVERY: u32 = 10;
/// The buffers of a node without any event can take nearly this much, and no consumer frees them.
const THRESHOLD_MIN: u64 = 96 << 20;
/// A shortage ends when the use is this part of the threshold below it.
const MARGIN_PARTS: u64 = 16;
/// The longest wait for memory to be freed, which may need a disk that hangs.
const RELEASE_WAIT: Duration = Duration::from_millis(200);
/// Roughly what a record, an id or a subject takes. It only serves to compare channels.
const ITEM_BYTES: u64 = 100;

/// The latest measurement. Clones share it.
#[derive(Clone, Default)]
pub struct Handle(Arc<Mutex<Measured>>);

#[derive(Default)]
struct Measured {
    used: u64,
    /// The use at which publishes stop; `None` without a limit.
    threshold: Option<u64>,
    /// The node's state for operators, while it is short.
    state: Option<String>,
}

impl Handle {
    /// The node's state in `status`, while it is short of memory.
    pub fn state(&self) -> Option<String> {
        self.0.lock().state.clone()
    }

    pub fn metrics(&self, sample: &mut Sample) {
        let measured = self.0.lock();
        let help = "Memory that counts towards `memory_bytes_max`: resident, without mapped files.";
        sample.gauge("memory_used_bytes", help, measured.used as f64);
        let help = "The used memory at which publishes are refused; 0 without a limit.";
        sample.gauge("memory_threshold_bytes", help, measured.threshold.unwrap_or(0) as f64);
        let help = "Whether this node has so little memory left that publishes are refused.";
        sample.gauge("memory_short", help, measured.state.is_some().into());
    }
}

/// Runs until it is dropped. It also gives `room` its size.
pub async fn measure(
    replica: Replica<TokioRuntime>,
    best_effort: Transient,
    credentials: Credentials,
    handle: Handle,
    room: Room,
) {
    let mut threshold = None;
    let mut state = None;
    let mut releasing: Option<JoinHandle<()>> = None;
    for round in (0..REVIEW_EVERY).cycle() {
        if round == 0 {
            let set = credentials.settings().memory_bytes_max.map(|size| size.0);
            let limit = set.or_else(memory::limit);
            threshold = limit.and_then(threshold_of);
            let quarter = limit.filter(|limit| *limit > 0).unwrap_or(u64::MAX) / 4;
            room.set_max((quarter.min(REQUESTS_BYTES_MAX as u64) as usize).max(REQUESTS_BYTES_MIN));
            replica.set_memory_threshold(threshold);
        }
        let mut used = memory::used().unwrap_or(0);
        let was_short = state.is_some();
        // Freeing takes the allocator's locks, so it is done at once only in place of a new shortage.
        let is_due = |threshold: u64| {
            if round == 0 {
                used >= threshold - threshold / 4
            } else {
                used >= threshold && !was_short
            }
        };
        if threshold.is_some_and(is_due) && releasing.as_ref().is_none_or(JoinHandle::is_finished) {
            best_effort.release_memory();
            let replica = replica.clone();
            let release = tokio::task::spawn_blocking(move || {
                replica.release_memory();
                memory::trim();
            });
            let _may_go_on = timeout(RELEASE_WAIT, releasing.insert(release)).await;
            used = memory::used().unwrap_or(0);
        }
        match threshold.filter(|threshold| is_short(used, *threshold, was_short)) {
            Some(_) if was_short && round > 0 => {}
            Some(threshold) => {
                let payloads = best_effort.memory_by_channel();
                let mut holdings = replica.read(|machine| Holdings::of(machine, payloads));
                holdings.key_index_bytes = replica.keys().bytes().1;
                let why = holdings.refusal(replica.me(), used, threshold);
                if !was_short {
                    warn!("{}. Publishes are refused, because {why}", holdings.state());
                }
                replica.set_memory_shortage(Some(why));
                state = Some(holdings.state());
            }
            None if was_short => {
                info!(used, "this node has enough memory again");
                replica.set_memory_shortage(None);
                state = None;
            }
            None => {}
        }
        *handle.0.lock() = Measured { used, threshold, state: state.clone() };
        tokio::time::sleep(MEASURE_EVERY).await;
    }
}

/// The use at which publishes stop; `None` for a limit of 0.
fn threshold_of(limit: u64) -> Option<u64> {
    (limit > 0).then(|| (limit / 2).max(THRESHOLD_MIN))
}

fn is_short(used: u64, threshold: u64, was_short: bool) -> bool {
    let margin = if was_short { threshold / MARGIN_PARTS } else { 0 };
    used >= threshold - margin
}

/// The numbers of the items that take memory in all channels, and the channel with the most.
#[derive(Default)]
struct Holdings {
    pending: u64,
    history: u64,
    ids: u64,
    subjects: u64,
    best_effort_bytes: u64,
    key_index_bytes: u64,
    largest: Option<String>,
}

impl Holdings {
    /// `payloads` has the bytes of each best-effort channel.
    fn of(machine: &Machine, payloads: Vec<(String, u64)>) -> Holdings {
        let best_effort_bytes = payloads.iter().map(|(_, bytes)| bytes).sum();
        let mut all = Holdings { best_effort_bytes, ..Holdings::default() };
        for channel in machine.channels() {
            let sealed: u64 = channel.sealed_from(0).map(|sealed| sealed.pending().events).sum();
            let pending = channel.pending().events.saturating_sub(sealed);
            all.pending += pending;
            all.history += channel.records_in_memory().saturating_sub(pending);
            all.ids += channel.dedup_usage().keys;
            all.subjects += channel.subject_usage().events;
        }
        let items = |channel: &Channel| {
            channel.records_in_memory()
                + channel.dedup_usage().keys
                + channel.subject_usage().events
        };
        let channels = machine.channels().filter(|channel| !channel.is_system());
        let sizes =
            channels.map(|channel| (channel.name().to_string(), items(channel) * ITEM_BYTES));
        all.largest = sizes.chain(payloads).max_by_key(|(_, bytes)| *bytes).map(|(name, _)| name);
        all
    }

    /// Any supplier gets this text, so it names no channel.
    fn refusal(&self, node: NodeId, used: u64, threshold: u64) -> String {
        let Holdings { pending, history, ids, subjects, .. } = self;
        let [used, threshold, best_effort, key_index] =
            [used, threshold, self.best_effort_bytes, self.key_index_bytes]
                .map(|bytes| ByteSize(bytes).display().iec());
        format!(
            "node {node} is short of memory: it uses {used}, and publishes stop at {threshold}. \
             It holds {pending} pending events, {history} events as history or last values, \
             {ids} event ids, {subjects} subjects, {key_index} of the index of keys and \
             {best_effort} of best-effort events"
        )
    }

    fn state(&self) -> String {
        match &self.largest {
            Some(channel) => format!("memory short: the channel '{channel}' holds the most"),
            None => "memory short".into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn publishes_stop_at_half_of_the_limit_but_not_for_the_buffers_alone() {
        let thresholds = [0, 128, 1024].map(|mib| threshold_of(mib << 20).map(|bytes| bytes >> 20));
        assert_eq!(thresholds, [None, Some(96), Some(512)]);
    }

    #[test]
    fn a_shortage_begins_at_the_threshold_and_ends_below_it() {
        for (used, was_short, wanted) in
            [(159, false, false), (160, false, true), (150, true, true), (149, true, false)]
        {
            assert_eq!(is_short(used, 160, was_short), wanted, "{used} {was_short}");
        }
    }
}
