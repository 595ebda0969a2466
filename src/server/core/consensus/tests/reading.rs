//! Reads by a replication stream that has outlived its leader's log.

use std::sync::Arc;

use bytes::Bytes;
use openraft::RaftLogReader;
use tokio::sync::oneshot;

use crate::core::consensus::raft::entry::is_unread;
use crate::core::consensus::raft::log_store::RaftLog;
use crate::core::storage::{self, Done, Entry, Owner, WriterMode};
use crate::support::env::TokioRuntime;
use crate::support::env::disk::MemDisk;
use crate::types::{ClusterId, EntryId, NodeId};

fn id(index: u64) -> EntryId {
    EntryId { term: 1, node: NodeId(1), index }
}

async fn written(start: impl FnOnce(Done)) {
    let (tell, told) = oneshot::channel();
    start(Box::new(move |result| drop(tell.send(result))));
    told.await.unwrap().unwrap();
}

/// openraft stops the node on any error of this read, and forbids an empty result.
#[tokio::test]
async fn truncated_and_purged_entries_are_no_error_for_replication() {
    // With the entries in memory, and on disk only.
    for tail_bytes in [1 << 20, 0] {
        let owner = Some(Owner { cluster: ClusterId(1), node: NodeId(1) });
        let options = storage::Options { tail_bytes, ..storage::Options::default() };
        let opened = storage::open_on(Arc::new(MemDisk::new()), owner, options, WriterMode::Thread);
        let log = opened.unwrap().healthy().unwrap().log;
        let entries = (0..10).map(|index| Entry { id: id(index), kind: 0, body: Bytes::new() });
        written(|done| log.append(entries.collect(), done)).await;
        written(|done| log.truncate_after(Some(6), done)).await;
        written(|done| log.purge(id(2), done)).await;

        let mut reader = RaftLog::new(log, TokioRuntime::new());
        for (start, end, wanted) in
            [(7, 10, vec![]), (0, 3, vec![]), (2, 6, vec![]), (5, 10, vec![5, 6])]
        {
            let read = reader.limited_get_log_entries(start, end).await.unwrap();
            let (stored, gone): (Vec<_>, Vec<_>) =
                read.iter().partition(|entry| entry.log_id.leader_id.term == 1);
            assert!(!read.is_empty() && gone.into_iter().all(is_unread));
            let indexes: Vec<u64> = stored.iter().map(|entry| entry.log_id.index).collect();
            assert_eq!(indexes, wanted, "{start}..{end} with a tail of {tail_bytes} bytes");
        }
    }
}
