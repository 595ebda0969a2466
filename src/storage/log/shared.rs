//! State shared by the log's handles and its writer: the tail, the vote and the queue of operations.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::backend::BackendReader;
use super::entry::Entry;
use super::tail::Tail;
use crate::env::{BusyPoll, Watch, WatchSender, watch};
use crate::storage::error::StorageError;
use crate::storage::lock::DirIdentity;
use crate::types::EntryId;

/// An idle writer raises the high-water mark after this long; a busy one as often.
pub(super) const MARK_INTERVAL: Duration = Duration::from_millis(100);

/// Called once, in the order of the operations, on the writer's thread: must not block.
pub type Done = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// What the writer is asked to do.
pub(super) enum Op {
    Append {
        entries: Vec<Entry>,
        epoch: u64,
        done: Done,
    },
    Vote {
        vote: Bytes,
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
    /// Entries before `end` were durable, and are gone.
    Lost {
        end: u64,
        done: Done,
    },
    /// Something durable was found damaged.
    Condemned {
        error: StorageError,
    },
    /// Fails in its turn: refused when it was submitted.
    Refused {
        error: StorageError,
        done: Done,
    },
}

impl Op {
    /// Tells who asked that it will not happen.
    pub fn refuse(self, error: StorageError) {
        match self {
            Op::Append { done, .. }
            | Op::Vote { done, .. }
            | Op::Truncate { done, .. }
            | Op::Purge { done, .. }
            | Op::Lost { done, .. }
            | Op::Refused { done, .. } => done(Err(error)),
            Op::Condemned { .. } => {}
        }
    }
}

/// State shared by handles and writer.
pub(super) struct Shared {
    pub inside: Mutex<Inner>,
    pub wake: Condvar,
    pub reader: Arc<dyn BackendReader>,
    pub failed: (WatchSender<bool>, Watch<bool>),
    /// Where the log is to be; not known of simulated disks.
    pub place: OnceLock<DirIdentity>,
    pub busy_poll: OnceLock<Arc<BusyPoll>>,
}

pub(super) struct Inner {
    pub tail: Tail,
    pub vote: Option<Bytes>,
    pub failed: Option<StorageError>,
    pub medium_bytes: u64,
    pub queue: VecDeque<Op>,
    pub closing: bool,
}

impl Shared {
    pub fn new(tail: Tail, vote: Option<Bytes>, reader: Arc<dyn BackendReader>) -> Arc<Shared> {
        let inside = Inner {
            tail,
            vote,
            failed: None,
            medium_bytes: 0,
            queue: VecDeque::new(),
            closing: false,
        };
        let (inside, failed) = (Mutex::new(inside), watch(false));
        let (wake, place, busy_poll) = Default::default();
        Arc::new(Shared { inside, wake, reader, failed, place, busy_poll })
    }

    /// Fails if the directory is not there any more.
    pub fn check_place(&self) -> Result<(), StorageError> {
        self.place.get().map_or(Ok(()), DirIdentity::check)
    }

    /// The log has failed.
    pub fn fail(&self, error: StorageError) {
        self.lock().failed.get_or_insert(error);
        self.failed.0.set(true);
    }

    /// Nobody writes any more: the writer has panicked.
    pub fn abandon(&self) {
        let error = StorageError::corrupt("the log", "writing it caused a panic");
        tracing::error!(%error, "the log has failed: nothing more is acknowledged");
        self.fail(error.clone());
        let left = {
            let mut inside = self.lock();
            inside.closing = true;
            std::mem::take(&mut inside.queue)
        };
        left.into_iter().for_each(|op| op.refuse(error.clone()));
    }

    pub fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inside.lock()
    }

    fn is_idle(&self) -> bool {
        self.lock().queue.is_empty()
    }

    /// Waits for work. `None`: closing, and nothing left to do. Empty: idle for a while.
    pub fn wait(&self) -> Option<VecDeque<Op>> {
        if let Some(poll) = self.busy_poll.get() {
            while self.is_idle() && poll.again() {}
        }
        let mut inside = self.lock();
        if inside.queue.is_empty() && !inside.closing {
            self.wake.wait_for(&mut inside, MARK_INTERVAL);
        }
        if inside.queue.is_empty() && inside.closing {
            return None;
        }
        Some(std::mem::take(&mut inside.queue))
    }
}
