//! Finds the events of a key. Every node keeps the index, and the leader answers from it.
//!
//! ```text
//! sequences:  stored entries │ buffered entries │ records of the machine
//!                                             mark
//! ```
//!
//! The index names only candidates: `lookup` checks each against its record and its event. `follow` moves the
//! marks, which is also how an index is built. No replica consults the index while it applies a command.

mod follow;
mod lookup;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::member::MemberInfo;
use super::peer::links::LinkKind;
use super::peer::rpc::{Request, Response};
use super::raft::config::RaftRuntime;
use super::replica::Replica;
use crate::core::machine::Channel;
use crate::core::storage::key_index::{Entries, KeyIndex};
use crate::support::log::warn;
use crate::types::{ChannelId, Name, NodeId, Rejection, Seq, limits};

/// What an entry takes in the buffer, with the unused room of a B-tree.
const BUFFERED_ENTRY_BYTES: u64 = 28;
/// How long a handover waits for a voter to say whether its index is ready.
const ASK_VOTER_MAX: Duration = Duration::from_millis(250);

/// A node's index of keys.
pub(super) struct Keys {
    store: Arc<dyn KeyIndex>,
    state: Mutex<State>,
    /// The store may have files to merge.
    written: Notify,
}

#[derive(Default)]
struct State {
    /// For each channel, the sequence before which no entry is missing.
    marks: BTreeMap<ChannelId, Seq>,
    buffer: Arc<Entries>,
    /// The events that the marks have passed since the last write.
    unwritten: u64,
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

    /// How many of a channel's sequences lie beyond its mark.
    fn behind(&self, channel: &Channel) -> u64 {
        let mark = self.marks.get(&channel.id()).copied().unwrap_or(0);
        channel.next_seq().saturating_sub(mark.max(channel.first_retained()))
    }
}

impl Keys {
    pub fn new(store: Arc<dyn KeyIndex>) -> Keys {
        Keys { store, state: Mutex::default(), written: Notify::new() }
    }

    /// Gives the store up after an error in this generation: for good, unless the cause lies outside its files.
    fn failed(&self, generation: u64, error: &io::Error) {
        use rustix::io::Errno;
        let passing = [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE, Errno::NOMEM];
        let mut state = self.state.lock();
        if state.generation != generation {
            return;
        }
        if Errno::from_io_error(error).is_some_and(|errno| passing.contains(&errno)) {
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

impl<E: RaftRuntime> Replica<E> {
    /// The channels that have `index_keys`.
    pub(crate) fn key_indexes(&self) -> Vec<KeyIndexState> {
        let lacks_room = !self.has_room_for_keys();
        self.read(|machine| {
            let state = self.keys().state.lock();
            let describe = |channel: &Channel| KeyIndexState {
                channel: channel.name().clone(),
                events: channel.next_seq().saturating_sub(channel.first_retained()),
                behind: state.behind(channel),
                obstacle: (state.stalls.get(&channel.id()).map(|why| why.message.clone()))
                    .or_else(|| lacks_room.then(|| "it waits for free disk space".into())),
            };
            machine.channels().filter(|channel| channel.indexes_keys()).map(describe).collect()
        })
    }

    pub(super) fn is_building_key_index(&self) -> bool {
        self.key_indexes().iter().any(|index| !index.is_ready())
    }

    /// The other voters that say soon that they are building an index. They would refuse lookups as leaders.
    pub(super) async fn voters_building_keys(&self) -> BTreeSet<NodeId> {
        let mut voters = self.members();
        let has_index = self.read(|machine| machine.channels().any(Channel::indexes_keys));
        voters.retain(|info| has_index && info.voter && info.member.id != self.me());
        let ask = |voter: MemberInfo| async move {
            let link = self.links().get(&voter.member, LinkKind::Heartbeat);
            let answer = link.call(&Request::KeyIndex, Vec::new(), ASK_VOTER_MAX).await;
            matches!(answer, Ok((Response::KeyIndex { is_building: true }, _)))
                .then_some(voter.member.id)
        };
        join_all(voters.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    /// The bytes that the index takes on disk, and in memory.
    pub(crate) fn key_index_bytes(&self) -> (u64, u64) {
        let usage = self.keys().store.usage();
        let buffered: usize = self.keys().state.lock().buffer.0.values().map(BTreeSet::len).sum();
        (usage.disk_bytes, usage.memory_bytes + buffered as u64 * BUFFERED_ENTRY_BYTES)
    }

    /// Runs a call of the store, and deals with its error. `None` also if the node stops.
    fn in_key_store<T: Send + 'static>(
        &self,
        generation: u64,
        call: impl FnOnce(&dyn KeyIndex) -> io::Result<T> + Send + 'static,
    ) -> BoxFuture<'_, Option<T>> {
        let store = self.keys().store.clone();
        let guarded = move || {
            let call = std::panic::AssertUnwindSafe(|| call(&*store));
            std::panic::catch_unwind(call)
                .unwrap_or_else(|_| Err(io::Error::other("its library has panicked")))
        };
        Box::pin(async move {
            let result = self.env().blocking(guarded).await?;
            result.inspect_err(|error| self.keys().failed(generation, error)).ok()
        })
    }
}
