//! Finds the events of a key, and with `ids` the jobs with an id. Every node keeps the index, and the leader answers from it.
//!
//! ```text
//! sequences:  stored entries │ buffered entries │ records of the machine
//!                                             mark
//! ```
//!
//! The index names only candidates: `lookup` checks each against its record and its event. `follow` moves the
//! marks, which is also how an index is built. No replica consults the index while it applies a command.

mod absences;
mod follow;
mod ids;
mod lookup;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::core::machine::{Channel, Machine, PageRecords};
use crate::core::storage::key_index::{Entries, KeyIndex, Runs, is_passing};
use crate::support::env::Runtime;
use crate::support::log::warn;
use crate::types::{ChannelId, ClusterId, Name, Payload, PayloadKey, Rejection, Seq, limits};

/// What the index needs of the node whose events it indexes.
pub trait Source: Clone + Send + Sync + 'static {
    fn env(&self) -> &impl Runtime;

    fn cluster_id(&self) -> ClusterId;

    /// Reads the applied state.
    fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> T;

    /// The records of the page that has this event, if it is sealed.
    fn read_page(
        &self,
        channel: ChannelId,
        seq: Seq,
    ) -> impl Future<Output = Result<Option<PageRecords>, Rejection>> + Send;

    fn cached_payload(&self, key: PayloadKey) -> Option<Payload>;

    /// Each payload, or the reason why it cannot be read.
    fn payloads(
        &self,
        keys: Vec<PayloadKey>,
    ) -> impl Future<Output = Vec<Result<Payload, String>>> + Send;

    fn is_disk_short(&self) -> bool;

    /// The disk space that a merge may take.
    fn spare_bytes(&self) -> u64;
}

/// A node's index of keys, with the source of its events. Cheap to clone.
#[derive(Clone)]
pub struct Keys<S> {
    source: S,
    index: Arc<Index>,
}

/// The entries of the index, on disk and in memory.
pub(crate) struct Index {
    store: Arc<dyn KeyIndex>,
    state: Mutex<State>,
    /// The store may have files to merge.
    written: Notify,
    /// A lookup waits for the newest ids.
    wanted: Notify,
    /// A mark has moved.
    advanced: Notify,
    absences: absences::Absences,
}

#[derive(Default)]
struct State {
    /// For the keys of each channel and for each table of ids, the sequence before which no entry is missing.
    marks: BTreeMap<ChannelId, Seq>,
    buffer: Arc<Entries>,
    /// The events that the marks have passed since the last write.
    unwritten: u64,
    /// When to write, because the stored marks may have a channel that has lost its index.
    write_at: Option<Duration>,
    /// Rises whenever a mark is withdrawn. Whoever has read a mark may rely on it only while this stays.
    generation: u64,
    store: Store,
    /// The log index of the stored marks. An earlier state may lack some of their channels.
    applied: u64,
    /// The channels whose next page cannot be read.
    stalls: BTreeMap<ChannelId, Rejection>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Store {
    #[default]
    ToOpen,
    ToDelete,
    Open,
}

impl State {
    /// Forgets all that is not stored.
    fn reset(&mut self, store: Store) {
        *self = State { generation: self.generation + 1, store, ..State::default() };
    }

    /// How many of a channel's sequences lie beyond the mark of a table.
    fn behind(&self, table: ChannelId, channel: &Channel) -> u64 {
        let mark = self.marks.get(&table).copied().unwrap_or(0);
        channel.next_seq().saturating_sub(mark.max(channel.first_retained()))
    }
}

/// What is to be indexed: the id of each table, with its channel.
fn tables(machine: &Machine) -> impl Iterator<Item = (ChannelId, &Channel)> {
    let of_keys = machine.channels_with_key_index().map(|channel| (channel.id(), channel));
    of_keys.chain(machine.channels_with_id_index().map(|it| (ids::table_of_ids(it.id()), it)))
}

impl Index {
    pub fn new(store: Arc<dyn KeyIndex>) -> Index {
        Index {
            store,
            state: Mutex::default(),
            written: Notify::new(),
            wanted: Notify::new(),
            advanced: Notify::new(),
            absences: Default::default(),
        }
    }

    /// Gives the store up after an error in this generation: for good, unless the cause lies outside its files.
    fn failed(&self, generation: u64, error: &io::Error) {
        let mut state = self.state.lock();
        if state.generation != generation {
            return;
        }
        if is_passing(error) {
            warn!(%error, "the index of keys has failed, and goes on from what it has stored");
            state.reset(Store::ToOpen);
        } else {
            warn!(%error, "the index of keys is damaged, and is built again");
            state.reset(Store::ToDelete);
        }
    }
}

/// How far a node has indexed one channel.
pub(crate) struct KeyIndexState {
    pub channel: Name,
    /// The sequences from its first retained event on, and how many of them are not indexed.
    pub events: u64,
    pub behind: u64,
    /// Why it does not advance, if that is known.
    pub obstacle: Option<String>,
}

impl KeyIndexState {
    pub fn is_ready(&self) -> bool {
        self.behind <= limits::UNINDEXED_EVENTS_MAX
    }
}

impl<S: Source> Keys<S> {
    pub(crate) fn new(source: S, index: Arc<Index>) -> Keys<S> {
        Keys { source, index }
    }

    /// The indexed channels. Of one with both keys and ids, it reports what is further behind.
    pub(crate) fn progress(&self) -> Vec<KeyIndexState> {
        let lacks_room = !self.has_room();
        self.source.read(|machine| {
            let state = self.index.state.lock();
            let describe = |(table, channel): (ChannelId, &Channel)| KeyIndexState {
                channel: channel.name().clone(),
                events: channel.next_seq().saturating_sub(channel.first_retained()),
                behind: state.behind(table, channel),
                obstacle: (state.stalls.get(&table).map(|why| why.message.clone()))
                    .or_else(|| lacks_room.then(|| "it waits for free disk space".into())),
            };
            let mut all = Vec::from_iter(tables(machine).map(describe));
            all.sort_by(|a, b| a.channel.cmp(&b.channel).then(b.behind.cmp(&a.behind)));
            all.dedup_by(|a, b| a.channel == b.channel);
            all
        })
    }

    pub(crate) fn is_building(&self) -> bool {
        self.progress().iter().any(|index| !index.is_ready())
    }

    /// The bytes that the index takes on disk, and in memory.
    pub(crate) fn bytes(&self) -> (u64, u64) {
        let usage = self.index.store.usage();
        let buffered: usize = self.index.state.lock().buffer.0.values().map(Runs::bytes).sum();
        (usage.disk_bytes, usage.memory_bytes + buffered as u64)
    }

    /// Runs a call of the store, and deals with its error. `None` also if the node stops.
    fn in_store<T: Send + 'static>(
        &self,
        generation: u64,
        call: impl FnOnce(&dyn KeyIndex) -> io::Result<T> + Send + 'static,
    ) -> BoxFuture<'_, Option<T>> {
        let store = self.index.store.clone();
        let guarded = move || {
            let call = std::panic::AssertUnwindSafe(|| call(&*store));
            std::panic::catch_unwind(call)
                .unwrap_or_else(|_| Err(io::Error::other("its library has panicked")))
        };
        Box::pin(async move {
            let result = self.source.env().blocking(guarded).await?;
            result.inspect_err(|error| self.index.failed(generation, error)).ok()
        })
    }
}
