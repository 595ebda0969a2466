//! The public handle to the log, and the thread that runs its writer.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use parking_lot::{Mutex, Once};

use super::backend::Backend;
use super::entry::{Entry, LogState};
use super::journal::Journal;
use super::mark::Mark;
use super::record::Assembler;
use super::shared::{Done, Inner, Op, Shared};
use super::sync_times::SyncTimes;
use super::writer::Writer;
use crate::core::storage::error::StorageError;
use crate::core::storage::identity::IdentityRegister;
use crate::core::storage::lock::DirLock;
use crate::support::env::disk::Disk;
use crate::support::env::{BusyPoll, Watch};
use crate::support::log::{error, warn};
use crate::types::{EntryId, NodeId};

/// Which thread runs the log writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriterMode {
    /// A dedicated thread.
    Thread,
    /// The caller of [`LogStore::pump`].
    Pump,
    /// The caller of each operation, before it returns.
    Inline,
}

enum Runner {
    Thread(Mutex<Option<JoinHandle<()>>>),
    Pump { writer: Mutex<Option<Box<dyn Pump>>>, inline: bool },
}

/// A [`Writer`] with its backend type erased.
trait Pump: Send {
    fn step(&mut self, ops: VecDeque<Op>);
    fn raise_mark(&mut self);
    fn close(&mut self);
}

impl<B: Backend> Pump for Writer<B> {
    fn step(&mut self, ops: VecDeque<Op>) {
        self.run(ops);
    }
    fn raise_mark(&mut self) {
        self.raise_mark();
    }
    fn close(&mut self) {
        self.close();
    }
}

/// The log of one node. Clones are handles to the same log; dropping the last one closes it.
#[derive(Clone)]
pub struct LogStore(Arc<Handle>);

struct Handle {
    shared: Arc<Shared>,
    runner: Runner,
    journal_created: Once,
    /// Released after the log is closed.
    dir_lock: Mutex<Option<Arc<DirLock>>>,
}

impl LogStore {
    pub(super) fn start<B: Backend + 'static>(
        writer: Writer<B>,
        shared: Arc<Shared>,
        mode: WriterMode,
    ) -> Result<LogStore, StorageError> {
        let runner = match mode {
            WriterMode::Pump | WriterMode::Inline => Runner::Pump {
                writer: Mutex::new(Some(Box::new(writer))),
                inline: mode == WriterMode::Inline,
            },
            WriterMode::Thread => {
                Runner::Thread(Mutex::new(Some(spawn_writer(writer, shared.clone())?)))
            }
        };
        Ok(LogStore(Arc::new(Handle {
            shared,
            runner,
            journal_created: Once::new(),
            dir_lock: Mutex::default(),
        })))
    }

    /// Keeps the directory locked until the last handle is dropped, and makes the log fail if the
    /// directory disappears.
    pub(in crate::core::storage) fn keep_lock(&self, dir_lock: Arc<DirLock>, dir: &Path) {
        if let Some(identity) = dir_lock.identity(dir) {
            // This is called only once.
            let _ = self.0.shared.dir.set(identity);
        }
        *self.0.dir_lock.lock() = Some(dir_lock);
    }

    /// Reports appends to `poll`, and lets the writer busy-poll when `poll` says so. Only the first
    /// call has an effect.
    pub fn poll_by(&self, poll: Arc<BusyPoll>) {
        let _ = self.0.shared.busy_poll.set(poll);
    }

    /// Gives the log its [journal](super::journal), unless it has one. Blocks. An error other than a
    /// full disk fails the log.
    pub(crate) fn use_journal(&self, disk: &Arc<dyn Disk>) {
        let create = || {
            self.0.shared.check_dir()?;
            IdentityRegister::open(disk.clone(), "of this node")?.allow_journal()?;
            Journal::create(disk)
        };
        self.0.journal_created.call_once(|| match create() {
            Ok(journal) => self.submit(|_| Op::UseJournal(journal)),
            Err(error) if error.is_full() => {
                warn!(%error, "the log has no journal until the next start, so small writes are slower");
            }
            Err(error) => self.submit(|_| Op::Condemned { error }),
        });
    }

    /// Appends entries. They are readable on return, and durable when `done` receives `Ok`. They
    /// must continue the log (any index may start an empty, unpurged one); otherwise `done`
    /// receives [`StorageError::Hole`], in order with the other callbacks.
    pub fn append(&self, entries: Vec<Entry>, done: Done) {
        if let Some(poll) = self.0.shared.busy_poll.get() {
            poll.appended(entries.iter().map(|entry| entry.body.len()).sum());
        }
        self.submit(|inner| {
            let mut expected = inner.tail.expected();
            for entry in &entries {
                let expects = expected.unwrap_or(entry.id.index);
                if expects != entry.id.index {
                    let error = StorageError::Hole { expected: expects, found: entry.id.index };
                    return Op::Refused { error, done };
                }
                expected = Some(expects + 1);
            }
            entries.iter().for_each(|entry| inner.tail.push(entry.clone()));
            Op::Append { entries, epoch: inner.tail.epoch(), done }
        });
    }

    /// Saves the vote as opaque bytes. It is durable in both slots when `done` is called.
    pub fn save_vote(&self, vote: Bytes, done: Done) {
        self.submit_vote(vote, false, done);
    }

    /// Saves a vote that is equivalent to the last one. It is durable in one slot when `done` is
    /// called, so damage to that slot brings back the last one.
    pub(crate) fn amend_vote(&self, vote: Bytes, done: Done) {
        self.submit_vote(vote, true, done);
    }

    fn submit_vote(&self, vote: Bytes, amends: bool, done: Done) {
        self.submit(|inner| {
            inner.vote = Some(vote.clone());
            inner.tail.forget_followers();
            Op::Vote { vote, amends, done }
        });
    }

    /// Removes all entries after `index`; all of them if `None`. Durable when `done` is called.
    pub fn truncate_after(&self, index: Option<u64>, done: Done) {
        self.submit(|inner| {
            inner.tail.truncate_after(index);
            let after = inner.tail.last_index();
            Op::Truncate { after, done }
        });
    }

    /// Removes all entries up to `upto`, which may lie beyond the last. The floor is durable when
    /// `done` is called; the space comes back later.
    pub fn purge(&self, upto: EntryId, done: Done) {
        self.submit(|inner| {
            inner.tail.purge(upto);
            Op::Purge { upto, empties: inner.tail.last_index().is_none(), done }
        });
    }

    /// Begins new files after the last entry, and returns its index. A purge up to there then leaves nothing
    /// of the earlier entries on the disk.
    pub(crate) fn begin_new_files(&self) -> u64 {
        let mut last = 0;
        self.submit(|inner| {
            last = inner.tail.expected().map_or(0, |next| next.saturating_sub(1));
            Op::SeparateAfter(last)
        });
        last
    }

    /// Records that entries before `end` were durable here although the log is shorter. The log has
    /// failed when `done` is called, and the next open finds it damaged.
    pub fn lose(&self, end: u64, done: Done) {
        self.submit(|_| Op::Lost { end, done });
    }

    /// Keeps entries from `next` on in memory for a follower, unless they are evicted already. This
    /// lasts until the vote changes, and is limited to
    /// [`LOG_TAIL_STRETCH`](crate::types::limits::LOG_TAIL_STRETCH) times the tail's size.
    pub fn keep_for(&self, follower: NodeId, next: u64) {
        self.0.shared.lock().tail.keep_for(follower, next);
    }

    /// The bounds of the log.
    pub fn state(&self) -> LogState {
        self.0.shared.lock().tail.state()
    }

    /// The vote saved last.
    pub fn vote(&self) -> Option<Bytes> {
        self.0.shared.lock().vote.clone()
    }

    /// The id of an entry in the log, or of the last one purged. Never touches the disk.
    pub fn id(&self, index: u64) -> Option<EntryId> {
        self.0.shared.lock().tail.id(index)
    }

    /// The entry at `index` if it is in memory. Never touches the disk.
    pub fn cached(&self, index: u64) -> Option<Entry> {
        self.0.shared.lock().tail.get(index).cloned()
    }

    /// Bytes of the log on disk, purged entries not yet removed included.
    pub fn bytes(&self) -> u64 {
        self.0.shared.lock().backend_bytes
    }

    /// Closes what readers have opened, which otherwise stays in memory until the log is purged. It blocks.
    pub(crate) fn release_memory(&self) {
        self.0.shared.reader.release_memory();
    }

    /// How long its syncs take.
    pub(crate) fn sync_times(&self) -> SyncTimes {
        self.0.shared.syncs.times()
    }

    /// The failure that ended the log, if it has failed.
    pub fn failure(&self) -> Option<StorageError> {
        self.0.shared.lock().failed.clone()
    }

    /// Reads consecutive entries from the start of `range`: at least one (if the range is not
    /// empty), and no more once `max_bytes` of bodies are exceeded. Ends at the end of the log.
    /// Blocks on the disk for entries no longer in memory. [`StorageError::Absent`] if the first
    /// is not in the log.
    pub fn read(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let (id, disk_end) = {
            let inner = self.0.shared.lock();
            let (first, last) = (inner.tail.first(), inner.tail.last_index());
            if range.start < first || last.is_none_or(|last| range.start > last) {
                return Err(absent(&range, first, last));
            }
            let mut entries = Limited::new(max_bytes);
            for index in range.clone() {
                match inner.tail.get(index) {
                    Some(entry) if entries.push(entry.clone()) => {}
                    _ => break,
                }
            }
            if !entries.list.is_empty() {
                return Ok(entries.list);
            }
            // Stop at the tail: its entries may not be on disk yet, where stale ones may remain.
            let end = inner.tail.memory_start().or(last.map(|last| last.saturating_add(1)));
            (inner.tail.id(range.start), end.unwrap_or(range.end))
        };
        let failure = match self.read_disk(range.start..range.end.min(disk_end), max_bytes) {
            Ok(entries) if entries.first().is_some_and(|entry| entry.id.index == range.start) => {
                return Ok(entries);
            }
            // sled skips damaged records without an error.
            Ok(_) => not_there(range.start),
            Err(error) => error,
        };
        // It is no damage if the entry was purged, truncated or replaced during the read.
        let inner = self.0.shared.lock();
        let (first, last) = (inner.tail.first(), inner.tail.last_index());
        match first <= range.start && id.is_some() && inner.tail.id(range.start) == id {
            true => Err(failure),
            false => Err(absent(&range, first, last)),
        }
    }

    fn read_disk(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, StorageError> {
        let mut assembler = Assembler::default();
        let mut found = Limited::new(max_bytes);
        let mut damage = None;
        self.0.shared.reader.read(range.start, &mut |record| {
            let entries = match assembler.push(record) {
                Ok(entries) => entries,
                Err(fault) => {
                    damage = Some(fault);
                    return ControlFlow::Break(());
                }
            };
            for entry in entries.into_iter().filter(|entry| entry.id.index >= range.start) {
                if entry.id.index >= range.end || !found.push(entry) {
                    return ControlFlow::Break(());
                }
            }
            ControlFlow::Continue(())
        })?;
        match damage {
            Some(fault) if found.list.is_empty() => {
                Err(fault.of(format!("log entry {}", range.start)))
            }
            _ => Ok(found.list),
        }
    }

    /// Verifies about `max_bytes` of entries (at least one) by reading them from disk, even if they
    /// are cached. Starts at the first entry at or after `from`. Returns the next index and the
    /// bytes read, or `None` at the end of the durable entries.
    pub fn verify(&self, from: u64, max_bytes: usize) -> Result<Option<(u64, u64)>, StorageError> {
        let held = || {
            let inner = self.0.shared.lock();
            let end = inner.tail.durable().map_or(0, |durable| durable.saturating_add(1));
            let start = from.max(inner.tail.first());
            // An unpurged log need not begin at 0.
            (inner.tail.epoch(), (start..end).find(|index| inner.tail.id(*index).is_some()), end)
        };
        let before = held();
        let (_, Some(start), end) = before else { return Ok(None) };
        let read = match self.read_disk(start..end, max_bytes) {
            Ok(entries) if entries.first().is_none_or(|entry| entry.id.index != start) => {
                Err(not_there(start))
            }
            other => other,
        };
        // Entries purged or truncated during the read are not damaged.
        if read.is_err() && (held().0, held().1) != (before.0, Some(start)) {
            return Ok(Some((start, 0)));
        }
        let entries = read?;
        let bytes = entries.iter().map(|entry| entry.body.len() as u64).sum();
        Ok(entries.last().map(|entry| (entry.id.index + 1, bytes)))
    }

    /// Fails the log permanently, because a reader found acknowledged data damaged.
    pub fn condemn(&self, error: StorageError) {
        self.0.shared.fail(error.clone());
        error!(%error, "acknowledged data cannot be read");
        self.submit(|_| Op::Condemned { error });
    }

    /// Turns true when the log has failed: nothing more is acknowledged.
    pub fn has_failed(&self) -> Watch<bool> {
        self.0.shared.failed.1.clone()
    }

    /// Runs the writer once over everything queued. Only for a log without a thread; returns
    /// whether there was anything to do.
    pub fn pump(&self) -> bool {
        let Runner::Pump { writer, .. } = &self.0.runner else { return false };
        let mut worked = false;
        // A callback that submits re-enters here; the outer loop picks up its operation.
        while let Some(mut writer) = writer.try_lock() {
            let ops = std::mem::take(&mut self.0.shared.lock().queue);
            if ops.is_empty() {
                break;
            }
            worked = true;
            if let Some(writer) = writer.as_mut() {
                writer.step(ops);
                writer.raise_mark();
            }
        }
        worked
    }

    /// Finishes what is queued, raises the mark and closes the files. Operations submitted later
    /// fail with [`StorageError::Closed`]. Blocks; must not be called from a `done` callback.
    pub fn close(&self) {
        if let Runner::Pump { writer, .. } = &self.0.runner {
            self.pump();
            if let Some(mut writer) = writer.lock().take() {
                writer.close();
            }
        }
        self.0.close();
    }

    fn submit(&self, op: impl FnOnce(&mut Inner) -> Op) {
        let mut inner = self.0.shared.lock();
        let op = op(&mut inner);
        if inner.closing {
            drop(inner);
            return op.refuse(StorageError::Closed);
        }
        inner.queue.push_back(op);
        drop(inner);
        match &self.0.runner {
            Runner::Thread(_) => {
                self.0.shared.wake.notify_one();
            }
            Runner::Pump { inline: true, .. } => {
                self.pump();
            }
            Runner::Pump { .. } => {}
        }
    }
}

fn absent(range: &Range<u64>, first: u64, last: Option<u64>) -> StorageError {
    StorageError::Absent { from: range.start, first, last: last.unwrap_or(0) }
}

fn not_there(index: u64) -> StorageError {
    StorageError::corrupt(format!("log entry {index}"), "it is not on the disk")
}

impl Handle {
    fn close(&self) {
        self.shared.lock().closing = true;
        self.shared.wake.notify_one();
        let Runner::Thread(handle) = &self.runner else { return };
        let handle = handle.lock().take();
        match handle {
            // The last handle may be dropped in a callback; the writer then exits by itself.
            Some(handle) if handle.thread().id() != thread::current().id() => {
                let _ = handle.join();
            }
            _ => {}
        }
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.close();
    }
}

/// Starts the writer's thread, and beside it the one that raises the mark. The first ends last.
fn spawn_writer<B: Backend + 'static>(
    writer: Writer<B>,
    shared: Arc<Shared>,
) -> Result<JoinHandle<()>, StorageError> {
    let mark = writer.mark();
    let raising = {
        let mark = mark.clone();
        let shared = shared.clone();
        move || raise_until_stopped(&mark, &shared)
    };
    let raising = thread::Builder::new().name("log-mark".into()).spawn(raising);
    let raising = raising.map_err(StorageError::io("starting the log writer"))?;
    let stopping = mark.clone();
    let writing = thread::Builder::new().name("log-writer".into()).spawn(move || {
        if catch_unwind(AssertUnwindSafe(|| write_until_closed(writer, &shared))).is_err() {
            shared.abandon();
        }
        stopping.stop();
        let _ = raising.join();
    });
    writing.inspect_err(|_| mark.stop()).map_err(StorageError::io("starting the log writer"))
}

fn write_until_closed<B: Backend>(mut writer: Writer<B>, shared: &Shared) {
    while let Some(ops) = shared.wait() {
        if ops.is_empty() {
            writer.check_idle();
        } else {
            writer.run(ops);
        }
    }
    writer.close();
}

fn raise_until_stopped(mark: &Mark, shared: &Shared) {
    while mark.wait() && shared.lock().failed.is_none() {
        if let Err(error) = shared.check_dir().and_then(|()| mark.raise()) {
            // The writer fails the log, and with it every later operation.
            shared.lock().queue.push_front(Op::Condemned { error });
            shared.wake.notify_one();
            return;
        }
    }
}

/// Collects entries up to a byte limit, but at least one.
struct Limited {
    list: Vec<Entry>,
    left: usize,
}

impl Limited {
    fn new(max_bytes: usize) -> Limited {
        Limited { list: Vec::new(), left: max_bytes }
    }

    fn push(&mut self, entry: Entry) -> bool {
        if !self.list.is_empty() && entry.body.len() > self.left {
            return false;
        }
        self.left = self.left.saturating_sub(entry.body.len());
        self.list.push(entry);
        true
    }
}
