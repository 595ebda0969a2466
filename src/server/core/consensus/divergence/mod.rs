//! Detects a leader or a candidate whose log contradicts what this node has committed.
//!
//! Raft excludes that unless a disk forgets, so openraft takes any committed index for a match.
//! A leader's requests are therefore checked before openraft sees them. Only two things count as
//! evidence, and neither can occur while disks keep their data:
//!
//! - an entry that any leader calls committed contradicts one that is committed here;
//! - any entry of the newest leader does. A deposed leader may have entries that were overwritten.
//!
//! All further requests of such a leader are refused. The node stops unless it has another working
//! leader, so the side with a majority goes on. Such a candidate gets no vote, so only nodes that agree
//! elect a leader.
//!
//! A node whose disk is from before the others joined may be a majority in its own eyes. So it also stops
//! when a node contradicts it whose id it has never given out.

mod key_entries;

use openraft::async_runtime::WatchReceiver;

use self::key_entries::KeyEntries;
pub(crate) use self::key_entries::KeyEntry;
use super::raft::config::{RaftEntry, RaftLeaderId, RaftLogId, RaftRuntime, RaftVote};
use super::raft::entry::entry_id;
use super::raft::log_store::saved_vote;
use super::replica::Replica;
use crate::core::storage::LogStore;
use crate::support::log::error;
use crate::support::planted::{Bug, planted};
use crate::types::EntryId;

/// What this node knows about its committed entries, and about leaders that contradict them.
#[derive(Default)]
pub(super) struct CommittedLog {
    keys: KeyEntries,
    /// The newest leader whose request has passed. Its vote may not be saved yet.
    newest: Option<RaftLeaderId>,
    /// The key entries that this leader has sent, which come into force with its snapshot.
    received: Vec<KeyEntry>,
    /// The latest leader that was refused, and the evidence.
    refused: Option<(RaftLeaderId, String)>,
    /// The evidence against the latest candidate that was refused, until a new leader passes.
    refused_candidate: Option<String>,
    /// The evidence for which this node has stopped.
    stopped_for: Option<String>,
}

/// What a request shows of its leader's log.
#[derive(Default)]
pub(super) struct LeaderLog<'a> {
    pub keys: &'a [KeyEntry],
    pub committed: Option<RaftLogId>,
    /// This and `entries` need not be committed.
    pub prev: Option<RaftLogId>,
    pub entries: &'a [RaftEntry],
}

impl CommittedLog {
    /// Takes the next entry that is applied.
    pub fn apply(&mut self, entry: &RaftEntry) {
        self.keys.apply(entry);
    }

    /// Takes a snapshot that replaces the state.
    pub fn install(&mut self, last: Option<RaftLogId>) {
        self.keys = KeyEntries::at_snapshot(last.as_ref().map(entry_id), &self.received);
    }

    /// The key entries, ending with the newest that is known to be committed.
    pub fn key_entries(&self) -> Vec<KeyEntry> {
        self.keys.list()
    }

    /// Describes an entry of the leader that contradicts this node's entries up to `last`.
    fn contradiction(&self, log: &LogStore, last: EntryId, shown: &LeaderLog) -> Option<String> {
        // Until then, the log may hold entries that are about to be truncated.
        let is_in_log = log.id(last.index) == Some(last);
        let ids = shown.committed.iter().chain(&shown.prev).map(|id| entry_id(id).into());
        let entries = shown.entries.iter().take_while(|entry| entry.log_id.index <= last.index);
        let mut shown = shown.keys.iter().copied().chain(ids).chain(entries.map(KeyEntry::of));
        shown.find_map(|theirs| {
            let index = theirs.id.index;
            let stored = if is_in_log && index < last.index { log.id(index) } else { None };
            let ids = stored.into_iter().chain([last]).map(KeyEntry::from);
            let ours = ids.chain(self.keys.around(index)).find(|ours| ours.contradicts(&theirs))?;
            Some(if ours.id == theirs.id {
                format!("has other content in entry {}", ours.id)
            } else {
                format!("has entry {}, and this node has committed {}", theirs.id, ours.id)
            })
        })
    }
}

impl<E: RaftRuntime> Replica<E> {
    /// Checks a request of the leader of `vote`. After an error, openraft must not see the request.
    pub(super) fn check_leader(&self, vote: &RaftVote, mut shown: LeaderLog) -> Result<(), String> {
        if planted(Bug::DivergenceIgnored) {
            return Ok(());
        }
        let leader = vote.leader_id;
        // Read before the votes, so that those include the leader that has committed it.
        let last = self.last_committed();
        let followed = saved_vote(self.log()).leader_id;
        let mut known = self.shared().committed.lock();
        let is_newest = leader >= followed && Some(leader) >= known.newest;
        if !is_newest {
            shown.prev = None;
            shown.entries = &[];
        }
        let earlier = known.refused.as_ref().filter(|(refused, _)| *refused == leader);
        let evidence = earlier.map(|(_, evidence)| evidence.clone()).or_else(|| {
            let found = known.contradiction(self.log(), last?, &shown)?;
            let evidence = format!("leader {} {found}", leader.node_id);
            error!(evidence, "refusing a leader whose log differs from committed entries");
            Some(evidence)
        });
        let Some(evidence) = evidence else {
            if is_newest && (known.newest != Some(leader) || !shown.keys.is_empty()) {
                known.newest = Some(leader);
                known.refused_candidate = None;
                known.received = shown.keys.to_vec();
            }
            return Ok(());
        };
        known.refused = Some((leader, evidence.clone()));
        drop(known);
        if leader == followed || !self.has_lease() || self.never_admitted(leader.node_id) {
            self.stop_for(&evidence);
        }
        Err(evidence)
    }

    /// Whether the committed entries of the candidate `node` contradict those of this node.
    pub(super) fn is_diverged_candidate(&self, node: u64, keys: &[KeyEntry]) -> bool {
        let last = self.last_committed().filter(|_| !planted(Bug::DivergenceIgnored));
        let shown = LeaderLog { keys, ..LeaderLog::default() };
        let mut known = self.shared().committed.lock();
        let Some(found) = last.and_then(|last| known.contradiction(self.log(), last, &shown))
        else {
            return false;
        };
        let evidence = format!("node {node} {found}");
        known.refused_candidate = Some(evidence.clone());
        drop(known);
        if self.never_admitted(node) {
            self.stop_for(&evidence);
        }
        true
    }

    /// The evidence, if this node has refused its vote to a node with other committed entries.
    pub(crate) fn refused_candidate(&self) -> Option<String> {
        self.shared().committed.lock().refused_candidate.clone()
    }

    /// Whether this node leads, and its log has never given out this id. A follower may only be behind.
    fn never_admitted(&self, node: u64) -> bool {
        node > self.last_node() && self.leadership().peek().tenure.is_some()
    }

    fn stop_for(&self, evidence: &str) {
        self.shared().committed.lock().stopped_for.get_or_insert_with(|| evidence.to_string());
        self.stop_now();
    }

    /// Whether a candidate whose log ends at `end` cannot have all that is committed here.
    pub(super) fn lacks_committed(&self, end: Option<RaftLogId>) -> bool {
        let both = self.last_committed().zip(end.as_ref().map(entry_id));
        both.is_some_and(|(last, end)| end.index <= last.index && end != last)
    }

    fn last_committed(&self) -> Option<EntryId> {
        let reported = self.raft().metrics().borrow_watched().local_committed;
        self.shared().committed.lock().keys.last().max(reported.as_ref().map(entry_id))
    }

    /// The evidence, if this replica has stopped because its committed entries differ from a leader's.
    pub(crate) fn divergence(&self) -> Option<String> {
        self.shared().committed.lock().stopped_for.clone()
    }

    /// What the next run needs for [`Replica::restore_key_entries`].
    pub(crate) fn key_entries(&self) -> Vec<KeyEntry> {
        self.shared().committed.lock().key_entries()
    }

    /// Takes the key entries of an earlier run, up to the newest that the log still has. Without
    /// them, a node that starts knows only its snapshot to be committed.
    pub(crate) fn restore_key_entries(&self, saved: &[KeyEntry]) {
        let is_missing = |key: &&KeyEntry| self.log().id(key.id.index) != Some(key.id);
        for key in saved.iter().rev().skip_while(is_missing) {
            self.shared().committed.lock().keys.insert(*key);
        }
    }
}
