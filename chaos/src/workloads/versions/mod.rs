//! Writers that race with expected versions, read keys and erase them, on a channel of their own.
//!
//! The writers keep their calls, and [`judge`] checks those after the drain. A publish and an erasure are repeated
//! until they are answered, so every outcome is known.

mod judge;
mod writer;

use anyhow::Result;
use aqueduct::types::{Name, Qos, Seq};

pub use judge::{Call, CallKind, judge};
pub(super) use writer::Writer;

use super::once::OnceAdmin;
use crate::history::{ClusterView, Recorder};

/// The name of the channel.
pub const CHANNEL: &str = "versions";
/// The key of the notes that have a [`Call`] as JSON.
pub const CALL_NOTE: &str = "key_calls";
const INVARIANT: &str = "versions-linearizable";

/// Reads and erases keys: on real nodes through the admin service, and on simulated ones directly. Each call completes
/// in bounded time.
pub trait KeysAdmin: OnceAdmin {
    /// A key's version, and the sequences of its events up to that.
    fn key_events(
        &self,
        channel: &Name,
        key: &str,
    ) -> impl Future<Output = Result<(Seq, Vec<Seq>)>> + Send;

    /// Erases the events that a key has now.
    fn erase_key(&self, channel: &Name, key: &str) -> impl Future<Output = Result<()>> + Send;
}

pub(super) fn qos() -> Result<Qos> {
    Ok(serde_json::from_str(r#"{"index_keys": true, "retention": "forever"}"#)?)
}

/// The number of the channel's events in a status.
pub fn events(view: &ClusterView) -> Option<u64> {
    view.channels.iter().find(|channel| channel.name == CHANNEL).map(|channel| channel.last_seq)
}

/// Judges a drained run, and records its coverage or its violation.
pub(super) fn record_verdict(calls: &[Call], events: u64, recorder: &dyn Recorder) {
    super::record_verdict(INVARIANT, judge(calls, events), recorder);
}
