//! Adapts [`crate::core::storage::LogStore`] to openraft's log storage traits.
//!
//! Appends return at once and complete in order, from the log writer's callback. Votes and
//! truncations are durable on return; a purge is only queued (its floor becomes durable before
//! anything is deleted, and nothing depends on when).

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};

use futures::stream::{self, Stream, StreamExt, TryStreamExt};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use tokio::sync::oneshot;

use crate::core::storage::{Done, Entry, LogStore, StorageError};
use crate::support::log::error;
use crate::support::planted::{Bug, planted};
use crate::types::{EntryId, NodeId};

use super::config::{RaftEntry, RaftLogId, RaftRuntime, RaftVote, Types};
use super::entry::{entry_id, log_id, pack, unpack, unread};
use super::log_activity::LogActivity;

/// Bytes of entries handed out by one limited read, so that a lagging follower does not pull the
/// whole log into memory.
const READ_BYTES_MAX: usize = 4 << 20;

/// The log of this node, for openraft; also its reader.
#[derive(Clone)]
pub(crate) struct RaftLog<E> {
    log: LogStore,
    activity: Option<LogActivity>,
    env: E,
}

impl<E: RaftRuntime> RaftLog<E> {
    pub fn new(log: LogStore, env: E) -> RaftLog<E> {
        RaftLog { log, activity: None, env }
    }

    /// Reports its writes to `activity`.
    pub fn reporting_to(self, activity: LogActivity) -> RaftLog<E> {
        RaftLog { activity: Some(activity), ..self }
    }

    /// Consecutive entries from `start`, at least one unless there is none before `end`.
    async fn read(&self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
        // Each apply ends with an empty read: that is not worth another thread.
        let entries = if start >= end || self.log.cached(start).is_some() {
            self.log.read(start..end, READ_BYTES_MAX)
        } else {
            let log = self.log.clone();
            let read = self.env.blocking(move || log.read(start..end, READ_BYTES_MAX)).await;
            read.unwrap_or(Err(StorageError::Closed))
        };
        if let Err(error) = &entries
            && !matches!(error, StorageError::Absent { .. } | StorageError::Closed)
        {
            // openraft stops on this error. Record the cause, which may be corruption or a full
            // disk: sled needs free space even to open a database for reading.
            self.log.condemn(error.clone());
        }
        let unpack = |entry: Entry| unpack(entry).map_err(io::Error::other);
        entries.map_err(io::Error::other)?.into_iter().map(unpack).collect()
    }

    /// Reads as many entries as fit in an append. A single read stops where the in-memory tail
    /// begins, and that boundary advances during the append: a follower sent only that much would
    /// never reach the tail while publishing continues.
    pub async fn read_append(&self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while start + (entries.len() as u64) < end && bytes < READ_BYTES_MAX / 2 {
            let more = self.read(start + entries.len() as u64, end).await?;
            bytes += more.iter().map(|entry| pack(entry.clone()).body.len()).sum::<usize>();
            entries.extend(more);
            if planted(Bug::ReadEndsAtMemory) {
                break;
            }
        }
        Ok(entries)
    }

    /// The part of `range` that the log holds, as `start..end`.
    fn held(&self, range: impl RangeBounds<u64>) -> (u64, u64) {
        let state = self.log.state();
        let first = state.purged.map_or(0, |id| id.index + 1);
        let end = state.last.map_or(0, |id| id.index + 1);
        let from = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        // An unpurged log need not begin at 0.
        let start = from.max(first);
        let start = if self.log.id(start).is_none() && state.purged.is_none() {
            (start..end).find(|index| self.log.id(*index).is_some()).unwrap_or(end)
        } else {
            start
        };
        (start, to.min(end))
    }
}

impl<E: RaftRuntime> RaftLogReader<Types<E>> for RaftLog<E> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<RaftEntry>> {
        let (mut start, end) = self.held(range);
        let mut entries = Vec::new();
        while start < end {
            let more = self.read(start, end).await?;
            start += more.len() as u64;
            entries.extend(more);
        }
        Ok(entries)
    }

    /// Only replication calls this, mostly to probe where a peer's log matches. A range that starts
    /// on disk is therefore returned as [`unread`] placeholders, which the network reads if the
    /// peer lacks them.
    ///
    /// openraft does not wait for a deposed leader's replication before it truncates, and allows
    /// neither an error nor an empty result here. So a range that is gone reads as a placeholder that
    /// matches no entry. openraft then sees that the leader has changed, and ends the stream.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<RaftEntry>> {
        // The log still knows the id of the last entry that it purged.
        let purged = self.log.state().purged.is_some_and(|id| start <= id.index);
        let mut on_disk =
            !purged && self.log.id(start).is_some() && self.log.cached(start).is_none();
        if planted(Bug::ProbesCarryBodies) {
            on_disk = false;
        }
        let mut entries = if on_disk {
            (start..end).map_while(|index| self.log.id(index)).map(unread).collect()
        } else {
            match self.read(start, end).await {
                Err(error) if is_absent(&error) => Vec::new(),
                read => read?,
            }
        };
        if entries.is_empty() && start < end {
            entries.push(unread(EntryId { term: u64::MAX, node: NodeId(0), index: start }));
        }
        Ok(entries)
    }

    /// Reads in pieces, because a starting node may have a gigabyte to apply.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<RaftEntry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let pieces =
            stream::try_unfold((self.clone(), self.held(range)), async |(log, (start, end))| {
                let piece = log.read(start, end).await?;
                let read = piece.len() as u64;
                io::Result::Ok(
                    (read > 0).then(|| (stream::iter(piece).map(Ok), (log, (start + read, end)))),
                )
            });
        pieces.try_flatten().boxed()
    }

    async fn read_vote(&mut self) -> io::Result<Option<RaftVote>> {
        let decode = |bytes: bytes::Bytes| {
            postcard::from_bytes(&bytes)
                .map_err(|e| io::Error::other(format!("the saved vote does not parse: {e}")))
        };
        self.log.vote().map(decode).transpose()
    }
}

impl<E: RaftRuntime> RaftLogStorage<Types<E>> for RaftLog<E> {
    type LogReader = RaftLog<E>;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types<E>>> {
        let state = self.log.state();
        Ok(LogState {
            last_purged_log_id: state.purged.map(log_id),
            last_log_id: state.last.map(log_id),
        })
    }

    async fn get_log_reader(&mut self) -> RaftLog<E> {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> io::Result<()> {
        let bytes = postcard::to_stdvec(vote).map_err(io::Error::other)?;
        self.activity.iter().for_each(|activity| activity.vote_began(self.env.monotonic()));
        // A vote that has won differs only by that flag, which is no loss if its slot is damaged.
        let before = self.log.vote().map(|_| saved_vote(&self.log).leader_id);
        let has_won = vote.committed && before == Some(vote.leader_id);
        let (saved, syncs) = if has_won {
            (finished(|done| self.log.amend_vote(bytes.into(), done)).await, 1)
        } else {
            (finished(|done| self.log.save_vote(bytes.into(), done)).await, 2)
        };
        self.activity
            .iter()
            .for_each(|activity| activity.vote_finished(syncs, self.env.monotonic()));
        saved
    }

    /// Keeps the index in memory only, for the status.
    async fn save_committed(&mut self, committed: Option<RaftLogId>) -> io::Result<()> {
        if let Some((activity, id)) = self.activity.as_ref().zip(committed) {
            activity.commit(id.index);
        }
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types<E>>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().map(pack).collect();
        let end = entries.last().map(|entry| entry.id.index + 1);
        let activity = self.activity.clone();
        let env = self.env.clone();
        activity.iter().for_each(|activity| activity.began(env.monotonic()));
        let done = move |result: Result<(), StorageError>| {
            flushed.io_completed(result.map_err(io::Error::other));
            activity.iter().for_each(|activity| activity.finished(1, env.monotonic()));
        };
        self.log.append(entries, Box::new(done));
        if let Some((activity, end)) = self.activity.as_ref().zip(end) {
            activity.appended(end);
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<RaftLogId>) -> io::Result<()> {
        self.activity.iter().for_each(|activity| activity.began(self.env.monotonic()));
        let cut = finished(|done| self.log.truncate_after(last.map(|id| id.index), done)).await;
        // Two syncs lower the mark, and one cuts the log.
        self.activity.iter().for_each(|activity| activity.finished(3, self.env.monotonic()));
        cut
    }

    async fn purge(&mut self, upto: RaftLogId) -> io::Result<()> {
        let done = |result| {
            if let Err(error) = result {
                error!(%error, "purging the log failed");
            }
        };
        self.log.purge(entry_id(&upto), Box::new(done));
        Ok(())
    }
}

/// The vote that was last given to the log, synced or not. No higher one has left this node.
pub(crate) fn saved_vote(log: &LogStore) -> RaftVote {
    // A vote that does not parse has kept openraft from starting.
    let saved = log.vote().and_then(|bytes| postcard::from_bytes(&bytes).ok());
    saved.unwrap_or_else(|| RaftVote::new(0, 0))
}

fn is_absent(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<StorageError>());
    matches!(cause, Some(StorageError::Absent { .. }))
}

/// Waits for the log writer to finish an operation.
async fn finished(start: impl FnOnce(Done)) -> io::Result<()> {
    let (tell, told) = oneshot::channel();
    start(Box::new(move |result| {
        let _ = tell.send(result);
    }));
    told.await.unwrap_or(Err(StorageError::Closed)).map_err(io::Error::other)
}
