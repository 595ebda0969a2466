//! Saves the high-water mark beside the log's writer, so that appends do not wait for its sync.
//!
//! The mark never passes the log: it rises only to what the writer has synced, and the writer lowers
//! it before it truncates.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::writer::HighWaterMark;
use crate::core::storage::error::StorageError;
use crate::core::storage::register::Register;

/// The mark is raised at most this often.
pub(super) const MARK_INTERVAL: Duration = Duration::from_millis(100);

/// The mark's register, shared by the writer and the thread that raises it.
pub(super) struct Mark {
    /// Held during a sync. Locked before `allowed`.
    saved: Mutex<Saved>,
    allowed: Mutex<Allowed>,
    stopped: Condvar,
}

struct Saved {
    register: Register,
    end: u64,
    /// A failed sync is never retried.
    failed: Option<StorageError>,
}

struct Allowed {
    /// The mark that the log's last sync allows.
    mark: HighWaterMark,
    is_stopped: bool,
}

impl Mark {
    /// `register` holds a mark that ends at `end`, and the log is synced up to `allowed`.
    pub fn new(register: Register, end: u64, allowed: HighWaterMark) -> Mark {
        Mark {
            saved: Mutex::new(Saved { register, end, failed: None }),
            allowed: Mutex::new(Allowed { mark: allowed, is_stopped: false }),
            stopped: Condvar::new(),
        }
    }

    /// One more than the index of the last entry that is synced.
    pub fn synced_end(&self) -> u64 {
        self.allowed.lock().mark.end
    }

    /// Records that the log is synced up to `mark`.
    pub fn allow(&self, mark: HighWaterMark) {
        self.allowed.lock().mark = mark;
    }

    /// Saves the mark if it has moved, in one slot.
    pub fn raise(&self) -> Result<(), StorageError> {
        let mut saved = self.saved.lock();
        let mark = self.allowed.lock().mark;
        if mark.end <= saved.end {
            return Ok(());
        }
        let mut bytes = mark.end.to_le_bytes().to_vec();
        bytes.extend(mark.chain.iter().flat_map(|chain| chain.to_le_bytes()));
        saved.write(mark.end, |register| register.write_next(&bytes))
    }

    /// Lowers the mark to `end` if it is higher, after any raise in progress.
    pub fn lower(&self, end: u64) -> Result<(), StorageError> {
        let mut saved = self.saved.lock();
        if self.synced_end() > end {
            self.allow(HighWaterMark { end, chain: None });
        }
        if saved.end > end { saved.set(end) } else { Ok(()) }
    }

    /// Sets the mark to `end`, even beyond the log.
    pub fn force(&self, end: u64) -> Result<(), StorageError> {
        self.saved.lock().set(end)
    }

    /// Waits for [`MARK_INTERVAL`]. Returns false, at once, after [`Mark::stop`].
    pub fn wait(&self) -> bool {
        let mut allowed = self.allowed.lock();
        self.stopped.wait_while_for(&mut allowed, |now| !now.is_stopped, MARK_INTERVAL);
        !allowed.is_stopped
    }

    /// Ends the waits.
    pub fn stop(&self) {
        self.allowed.lock().is_stopped = true;
        self.stopped.notify_all();
    }
}

impl Saved {
    /// Writes both slots, so that a stale one cannot bring back an earlier value.
    fn set(&mut self, end: u64) -> Result<(), StorageError> {
        self.write(end, |register| register.write_both(&end.to_le_bytes()))
    }

    fn write(
        &mut self,
        end: u64,
        write: impl FnOnce(&mut Register) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        if self.failed.is_none() {
            self.failed = write(&mut self.register).err();
            self.end = end;
        }
        self.failed.clone().map_or(Ok(()), Err)
    }
}
