//! Reads a follower's next entries from the disk while the previous ones travel.
//!
//! Reading takes about as long as sending and syncing. One after the other, they are slower than the
//! log grows at full load.

use std::io;
use std::ops::Range;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::core::consensus::raft::config::{RaftEntry, RaftRuntime};
use crate::core::consensus::raft::log_store::RaftLog;
use crate::core::storage::LogStore;

/// The entries of at most one append, for one follower, with the index of the first.
#[derive(Default)]
pub(crate) struct ReadAhead(Mutex<Option<(u64, oneshot::Receiver<Vec<RaftEntry>>)>>);

impl ReadAhead {
    /// Reads as many entries from the start of `range` as fit in an append, and begins to read those
    /// after them. The log may have changed since they were read, so the caller compares their ids.
    pub async fn read<E: RaftRuntime>(
        &self,
        log: &LogStore,
        range: Range<u64>,
        env: &E,
    ) -> io::Result<Vec<RaftEntry>> {
        let reader = RaftLog::new(log.clone(), env.clone());
        let entries = match self.take(range.start).await {
            Some(entries) => entries,
            None => reader.read_append(range.start, range.end).await?,
        };
        let next = range.start + entries.len() as u64;
        let log_end = log.state().last.map_or(0, |last| last.index + 1);
        let end = log_end.min(next + (range.end - range.start));
        if next < end && log.cached(next).is_none() {
            let (tell, told) = oneshot::channel();
            *self.0.lock() = Some((next, told));
            env.spawn(async move {
                // After an error the entries are read again, and that read reports it.
                if let Ok(entries) = reader.read_append(next, end).await {
                    let _ = tell.send(entries);
                }
            });
        }
        Ok(entries)
    }

    async fn take(&self, start: u64) -> Option<Vec<RaftEntry>> {
        let (_, told) = self.0.lock().take().filter(|(first, _)| *first == start)?;
        told.await.ok()
    }
}
