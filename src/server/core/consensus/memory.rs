//! Refuses publishes while any voter is short of memory, and frees what it can without them.
//!
//! All nodes hold the same state, so a majority with room would not help: the node that is short would be
//! killed, and again at each start. For the same reason, a leader that is short does not hand over. A voter
//! that does not answer stops nothing.

use std::time::Duration;

use aqueduct_client::unstable::shorten;
use futures::future::join_all;
use parking_lot::Mutex;

use super::member::MemberInfo;
use super::peer::links::LinkKind;
use super::peer::rpc::{Request, Response};
use super::raft::config::RaftRuntime;
use super::replica::Replica;
use crate::core::intake::SourceId;
use crate::core::machine::{Channel, Command};
use crate::types::{Code, Rejection, limits};

/// The pause between the leader's questions to the voters.
const ASK_EVERY: Duration = Duration::from_millis(250);
/// The most bytes of a voter's answer that are passed on to clients.
const ANSWER_BYTES_MAX: usize = 500;
/// The memory that a record may take, with its entries in the leader's index and in the lists of stored keys.
const BYTES_PER_RECORD: u64 = 1024;

/// Why memory is short, each as a sentence that names the node.
#[derive(Default)]
pub(super) struct Shortages {
    own: Mutex<Option<String>>,
    of_voters: Mutex<Option<String>>,
    /// The use at which this node is short.
    threshold: Mutex<Option<u64>>,
    /// The fewest records that fit into another voter's memory.
    records_of_voters: Mutex<Option<u64>>,
}

impl<E: RaftRuntime> Replica<E> {
    /// Records whether this node is short of memory, and what holds it.
    pub(crate) fn set_memory_shortage(&self, why: Option<String>) {
        *self.shortages().own.lock() = why;
    }

    /// Records the use of memory at which this node is short.
    pub(crate) fn set_memory_threshold(&self, bytes: Option<u64>) {
        *self.shortages().threshold.lock() = bytes;
    }

    pub(super) fn records_that_fit_here(&self) -> Option<u64> {
        self.shortages().threshold.lock().map(|bytes| bytes / BYTES_PER_RECORD)
    }

    /// All nodes have the same records in memory, so the smallest one decides.
    pub(super) fn records_that_fit(&self) -> u64 {
        let of_voters = *self.shortages().records_of_voters.lock();
        of_voters.into_iter().chain(self.records_that_fit_here()).min().unwrap_or(u64::MAX)
    }

    /// Frees what only further publishes would free otherwise. Blocks.
    pub(crate) fn release_memory(&self) {
        // The keys of sealed events stay in memory until both snapshots have their pages.
        if let Some(index) =
            self.read(|machine| machine.pages().map(|(_, page)| page.id.index).max())
        {
            self.shared().want_snapshots_from(index);
        }
        self.log().release_memory();
    }

    pub(super) fn memory_shortage(&self) -> Option<String> {
        self.shortages().own.lock().clone()
    }

    /// Why this node, as leader, refuses publishes for lack of memory.
    pub(crate) fn lacks_memory(&self) -> Option<String> {
        self.memory_shortage().or_else(|| self.shortages().of_voters.lock().clone())
    }

    /// The refusal of a command with events. A transaction that acknowledges passes, because a job that
    /// publishes its follow-up could otherwise never finish.
    pub(crate) fn refuse_for_memory(&self, command: &Command) -> Option<Rejection> {
        if command.transaction().is_some_and(|transact| !transact.acks.is_empty()) {
            return None;
        }
        Some(Rejection::new(Code::StorageFailed, self.lacks_memory()?).hint(
            "let consumers settle what is pending. That frees no history, ids or last values: lower \
             their limits, or give the nodes more memory (docs/operate/memory-full.md)",
        ))
    }

    /// Asks the other voters while this node leads. Runs until it is dropped.
    pub(crate) async fn watch_memory_of_voters(self) {
        let mut leadership = self.leadership();
        while leadership.wait_for(|now| now.tenure.is_some()).await.is_some() {
            let mut voters = self.members();
            voters.retain(|info| info.voter && info.member.id != self.me());
            let answers = join_all(voters.into_iter().map(|voter| self.ask_memory(voter))).await;
            *self.shortages().records_of_voters.lock() =
                answers.iter().filter_map(|(_, records)| *records).min();
            *self.shortages().of_voters.lock() = answers.into_iter().find_map(|(why, _)| why);
            if self.lacks_memory().is_some() {
                self.sweep_now();
            }
            self.env().sleep(ASK_EVERY).await;
            if leadership.peek().tenure.is_none() {
                *self.shortages().of_voters.lock() = None;
                *self.shortages().records_of_voters.lock() = None;
            }
        }
    }

    /// Forgets expired ids, last values and history faster than the leader's regular sweep does.
    fn sweep_now(&self) {
        let now = self.now();
        let channels: Vec<_> = self.read(|machine| {
            let old = machine.channels().filter(|channel| channel.has_old_history(now));
            old.take(limits::CHANNEL_SWEEP_MAX).map(Channel::id).collect()
        });
        if !channels.is_empty() {
            let trim = Command::TrimHistory { channels };
            self.enqueue(SourceId::Housekeeping.into(), trim, Box::new(|_| ()));
        }
    }

    /// Why a voter is short, and how many records fit into its memory, as far as it says so.
    async fn ask_memory(&self, voter: MemberInfo) -> (Option<String>, Option<u64>) {
        let link = self.links().get(&voter.member, LinkKind::Heartbeat);
        let (why, records) = match link.call(&Request::Memory, Vec::new(), self.patience()).await {
            Ok((Response::Memory(why, records), _)) => (why, records),
            _ => (None, None),
        };
        (why.map(|why| shorten(&why, ANSWER_BYTES_MAX).into_owned()), records)
    }
}
