//! Writers that race with expected versions, read keys and erase them, on a channel of their own.
//!
//! The writers keep their calls, and [`judge`] checks those after the drain. A publish and an erasure are repeated
//! until they are answered, so every outcome is known.
//!
//! With [`Load::history_once`](super::Load::history_once), a consumer also gives events up, an operator replays them,
//! and later consumers read the channel from its beginning. [`history_once`] judges that.

mod call;
pub mod history_once;
mod judge;
mod replays;
mod writer;

use std::time::Duration;

use anyhow::Result;
use aqueduct::types::{Name, Qos, Seq};

pub(super) use call::Calls;
pub use call::{Call, CallKind, Reader};
pub use judge::judge;
pub(super) use replays::{ReaderClient, Replayer};
pub(super) use writer::Writer;

use super::Load;
use super::once::OnceAdmin;
use crate::history::{ClusterView, Recorder};

/// The name of the channel.
pub const CHANNEL: &str = "versions";
/// The key of the notes that have a [`Call`] as JSON.
pub const CALL_NOTE: &str = "key_calls";
/// The key that is never erased, and whose events have ids.
pub const KEPT_KEY: &str = "account-2";
/// The pause after a request that failed.
const AGAIN: Duration = Duration::from_millis(200);

/// Reads and erases keys, and replays dead letters: on real nodes through the admin service, and on simulated ones
/// directly. Each call completes in bounded time.
pub trait KeysAdmin: OnceAdmin {
    /// A key's version, and the sequences of its events up to that.
    fn key_events(
        &self,
        channel: &Name,
        key: &str,
    ) -> impl Future<Output = Result<(Seq, Vec<Seq>)>> + Send;

    /// Erases the events that a key has now.
    fn erase_key(&self, channel: &Name, key: &str) -> impl Future<Output = Result<()>> + Send;

    /// The sequence of a channel's oldest dead letter, and that under which its event was given up.
    fn first_letter(
        &self,
        channel: &Name,
    ) -> impl Future<Output = Result<Option<(Seq, Seq)>>> + Send;

    /// Replays one of a channel's dead letters. Returns false if it is gone or was refused.
    fn replay_letter(
        &self,
        channel: &Name,
        letter: Seq,
        to_all: bool,
    ) -> impl Future<Output = Result<bool>> + Send;
}

/// Whether this is the workload's channel, or that of its dead letters.
pub fn has_channel(name: &str) -> bool {
    name.split('.').next() == Some(CHANNEL)
}

/// Whether all readers have their proxies, and nothing is pending there.
pub(super) fn is_drained(view: &ClusterView) -> bool {
    let channel = view.channels.iter().find(|channel| channel.name == CHANNEL);
    let proxies = channel.map(|channel| &channel.proxies[..]).unwrap_or_default();
    let mut names = Reader::ALL.into_iter().filter_map(Reader::proxy);
    names.all(|name| proxies.iter().any(|proxy| proxy.name == name && proxy.pending == 0))
}

pub(super) fn qos() -> Result<Qos> {
    Ok(serde_json::from_str(r#"{"index_keys": true, "retention": "forever"}"#)?)
}

/// The number of the channel's events in a status.
pub fn events(view: &ClusterView) -> Option<u64> {
    view.channels.iter().find(|channel| channel.name == CHANNEL).map(|channel| channel.last_seq)
}

/// Judges a drained run, and records its coverage or its violation.
pub(super) fn record_verdict(calls: &Calls, load: &Load, events: u64, recorder: &dyn Recorder) {
    let calls = calls.0.lock();
    if load.history_once {
        super::record_verdict("history-once", history_once::judge(&calls), recorder);
    }
    super::record_verdict("versions-linearizable", judge(&calls, events), recorder);
}
