//! State shared by the log's handles and its writer: the tail, the vote and the queue of
//! operations.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::backend::BackendReader;
use super::entry::Entry;
use super::journal::Journal;
use super::sync_times::SyncTimer;
use super::tail::Tail;
use crate::core::storage::error::StorageError;
use crate::core::storage::lock::DirIdentity;
use crate::support::env::{BusyPoll, Watch, WatchSender, watch};
use crate::support::log::error;
use crate::types::EntryId;

/// An idle writer checks its directory this often.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The completion callback of an operation. Callbacks run once each, in submission order, on the
/// writer's thread, and must not block.
pub type Done = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// An operation queued for the writer.
pub(super) enum Op {
    Append {
        entries: Vec<Entry>,
        epoch: u64,
        done: Done,
    },
    Vote {
        vote: Bytes,
        /// Whether one slot is enough.
        amends: bool,
        done: Done,
    },
    Truncate {
        after: Option<u64>,
        done: Done,
    },
    Purge {
        upto: EntryId,
        empties: bool,
        done: Done,
    },
    /// Entries before `end` were durable here, and some are now missing.
    Lost {
        end: u64,
        done: Done,
    },
    /// A reader found durable data damaged, or the mark could not be saved.
    Condemned {
        error: StorageError,
    },
    /// Small appends use this journal from now on.
    UseJournal(Journal),
    /// See `Backend::separate_after`.
    SeparateAfter(u64),
    /// An operation refused at submission, queued so that its callback runs in order.
    Refused {
        error: StorageError,
        done: Done,
    },
}

impl Op {
    /// Completes the operation with `error` without running it.
    pub fn refuse(self, error: StorageError) {
        match self {
            Op::Append { done, .. }
            | Op::Vote { done, .. }
            | Op::Truncate { done, .. }
            | Op::Purge { done, .. }
            | Op::Lost { done, .. }
            | Op::Refused { done, .. } => done(Err(error)),
            Op::Condemned { .. } | Op::UseJournal(_) | Op::SeparateAfter(_) => {}
        }
    }
}

/// State shared by handles and writer.
pub(super) struct Shared {
    pub inner: Mutex<Inner>,
    pub wake: Condvar,
    pub reader: Arc<dyn BackendReader>,
    pub failed: (WatchSender<bool>, Watch<bool>),
    /// Identifies the data directory. Unset on simulated disks.
    pub dir: OnceLock<DirIdentity>,
    pub busy_poll: OnceLock<Arc<BusyPoll>>,
    pub syncs: SyncTimer,
}

pub(super) struct Inner {
    pub tail: Tail,
    pub vote: Option<Bytes>,
    pub failed: Option<StorageError>,
    pub backend_bytes: u64,
    pub queue: VecDeque<Op>,
    pub closing: bool,
}

impl Shared {
    pub fn new(tail: Tail, vote: Option<Bytes>, reader: Arc<dyn BackendReader>) -> Arc<Shared> {
        let inner = Inner {
            tail,
            vote,
            failed: None,
            backend_bytes: 0,
            queue: VecDeque::new(),
            closing: false,
        };
        let (inner, failed) = (Mutex::new(inner), watch(false));
        let (wake, dir, busy_poll, syncs) = Default::default();
        Arc::new(Shared { inner, wake, reader, failed, dir, busy_poll, syncs })
    }

    /// Fails if the data directory was deleted or replaced.
    pub fn check_dir(&self) -> Result<(), StorageError> {
        self.dir.get().map_or(Ok(()), DirIdentity::check)
    }

    /// Marks the log as failed. The first error is kept.
    pub fn fail(&self, error: StorageError) {
        self.lock().failed.get_or_insert(error);
        self.failed.0.set(true);
    }

    /// Fails the log and all queued operations after the writer has panicked.
    pub fn abandon(&self) {
        // sled panics when it closes a database whose syncs fail. The earlier error is the cause.
        let earlier = self.lock().failed.clone();
        let error = earlier.unwrap_or_else(|| {
            let error = StorageError::corrupt("the log", "writing it caused a panic");
            error!(%error, "the log has failed: nothing more is acknowledged");
            error
        });
        self.fail(error.clone());
        let left = {
            let mut inner = self.lock();
            inner.closing = true;
            std::mem::take(&mut inner.queue)
        };
        left.into_iter().for_each(|op| op.refuse(error.clone()));
    }

    pub fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    fn is_idle(&self) -> bool {
        self.lock().queue.is_empty()
    }

    /// Waits for operations. Returns an empty queue after an idle interval, and `None` once the log
    /// is closing and drained.
    pub fn wait(&self) -> Option<VecDeque<Op>> {
        if let Some(poll) = self.busy_poll.get() {
            while self.is_idle() && poll.again() {}
        }
        let mut inner = self.lock();
        if inner.queue.is_empty() && !inner.closing {
            self.wake.wait_for(&mut inner, IDLE_CHECK_INTERVAL);
        }
        if inner.queue.is_empty() && inner.closing {
            return None;
        }
        Some(std::mem::take(&mut inner.queue))
    }
}
