//! The log writer: it drains the queue, packs appends into records, syncs once per batch, and runs
//! the callbacks in order.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;

use super::backend::Backend;
use super::entry::Entry;
use super::journal::Journal;
use super::mark::Mark;
use super::record::{self, Assembler, Header, Packer, Record};
use super::shared::{Done, Op, Shared};
use crate::core::storage::error::StorageError;
use crate::core::storage::format::FormatError;
use crate::core::storage::register::Register;
use crate::support::log::error;
use crate::support::planted::{Bug, planted};
use crate::types::EntryId;

/// The log's registers.
pub struct Registers {
    /// The vote, opaque; empty when there is none.
    pub vote: Register,
    /// The last entry purged: postcard of `Option<EntryId>`.
    pub floor: Register,
    /// The high-water mark: u64 LE; u32 LE as well if the checksum is known.
    pub mark: Register,
}

/// How far the log is known to be durable.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HighWaterMark {
    /// One more than the index of the last entry.
    pub end: u64,
    /// Checksum of the record that ends there. Checksums are chained, so it covers all earlier
    /// records and tells the log from a stale copy of any length. Unknown after a truncation.
    pub chain: Option<u32>,
}

impl Registers {
    /// All registers with their names.
    pub fn named(&self) -> [(&'static str, &Register); 3] {
        [("vote", &self.vote), ("floor", &self.floor), ("mark", &self.mark)]
    }

    /// The purge floor.
    pub fn read_floor(&self) -> Result<Option<EntryId>, StorageError> {
        read_floor(self.floor.value())
    }

    /// The high-water mark: entries below it were durable.
    pub fn read_mark(&self) -> Result<HighWaterMark, StorageError> {
        read_mark(self.mark.value())
    }

    /// Saves the purge floor, durably.
    pub fn write_floor(&mut self, floor: Option<EntryId>) -> Result<(), StorageError> {
        write_floor(&mut self.floor, floor)
    }

    /// Sets the mark in both slots, so that a stale slot cannot bring back an earlier value.
    pub fn set_mark(&mut self, end: u64) -> Result<(), StorageError> {
        self.mark.write_both(&end.to_le_bytes())
    }
}

fn write_floor(register: &mut Register, floor: Option<EntryId>) -> Result<(), StorageError> {
    let bytes = postcard::to_stdvec(&floor)
        .map_err(|error| StorageError::corrupt("purge floor", error.to_string()))?;
    register.write_both(&bytes)
}

/// Decodes the value of the floor register.
pub fn read_floor(value: Option<&Bytes>) -> Result<Option<EntryId>, StorageError> {
    let bytes = value.map_or(&[0][..], |value| value);
    postcard::from_bytes(bytes)
        .map_err(|error| StorageError::corrupt("register floor", error.to_string()))
}

/// Decodes the value of the mark register.
pub fn read_mark(value: Option<&Bytes>) -> Result<HighWaterMark, StorageError> {
    let Some(value) = value else { return Ok(HighWaterMark::default()) };
    let damaged =
        || StorageError::corrupt("register mark", format!("it has {} bytes", value.len()));
    let (end, chain) = value.split_first_chunk().ok_or_else(damaged)?;
    let chain = match chain {
        [] => None,
        chain => Some(u32::from_le_bytes(chain.try_into().map_err(|_| damaged())?)),
    };
    Ok(HighWaterMark { end: u64::from_le_bytes(*end), chain })
}

/// Executes queued operations on a backend. After the first failure every operation fails.
pub struct Writer<B> {
    shared: Arc<Shared>,
    backend: B,
    journal: Option<Journal>,
    vote: Register,
    floor: Register,
    mark: Arc<Mark>,
    packer: Packer,
    failed: Option<StorageError>,
}

impl<B: Backend> Writer<B> {
    /// A writer that continues a recovered log: `chain` is the checksum of its last record, `end`
    /// one more than its last index.
    pub(super) fn new(
        shared: Arc<Shared>,
        backend: B,
        registers: Registers,
        chain: u32,
        end: u64,
    ) -> Result<Writer<B>, StorageError> {
        let saved = registers.read_mark()?;
        shared.lock().backend_bytes = backend.bytes();
        let packer = Packer { chain };
        let found = HighWaterMark { end, chain: Some(chain) };
        let synced = if end > saved.end { found } else { saved };
        let Registers { vote, floor, mark } = registers;
        let mark = Arc::new(Mark::new(mark, saved.end, synced));
        Ok(Writer { shared, backend, journal: None, vote, floor, mark, packer, failed: None })
    }

    /// The high-water mark, for a thread that raises it.
    pub(super) fn mark(&self) -> Arc<Mark> {
        self.mark.clone()
    }

    /// Executes operations in order. Consecutive appends share one sync.
    pub(super) fn run(&mut self, ops: VecDeque<Op>) {
        let mut batch = Batch::default();
        for op in ops {
            match op {
                Op::Append { entries, epoch, done } => batch.add(entries, epoch, done),
                other => {
                    self.commit(std::mem::take(&mut batch));
                    self.change(other);
                }
            }
        }
        self.commit(batch);
    }

    /// Fails an idle log whose directory has disappeared.
    pub(super) fn check_idle(&mut self) {
        let _sticky = self.guard(|_| Ok(()));
    }

    /// Saves the high-water mark if it has moved. A failure is sticky.
    pub(super) fn raise_mark(&mut self) {
        let _sticky = self.guard(|writer| writer.mark.raise());
    }

    /// Empties the journal, raises the mark and closes the backend.
    pub(super) fn close(&mut self) {
        let _sticky = self.guard(Writer::empty_journal);
        self.raise_mark();
        self.backend.close();
    }

    fn commit(&mut self, batch: Batch) {
        if batch.dones.is_empty() {
            return;
        }
        let result = self.guard(|writer| {
            let records = writer.packer.pack(&batch.entries);
            if records.is_empty() {
                return Ok(());
            }
            let written = writer.backend.write(&records);
            if planted(Bug::FullIsWritten) && written.as_ref().is_err_and(StorageError::is_full) {
                return Ok(());
            }
            written?;
            if planted(Bug::SyncSkipped) {
                return Ok(());
            }
            writer.sync(&records)?;
            // The directory may have disappeared during the write.
            writer.shared.check_dir()
        });
        if let (Ok(()), Some(last)) = (&result, batch.entries.last()) {
            self.mark
                .allow(HighWaterMark { end: last.id.index + 1, chain: Some(self.packer.chain) });
            let mut inner = self.shared.lock();
            inner.tail.set_durable(batch.epoch, last.id.index);
            inner.backend_bytes = self.backend.bytes();
        }
        batch.dones.into_iter().for_each(|done| done(result.clone()));
    }

    /// Makes the records durable that the backend was just given.
    fn sync(&mut self, records: &[Record]) -> Result<(), StorageError> {
        self.shared.syncs.time(|| {
            let Some(journal) = &mut self.journal else { return self.backend.sync() };
            if !journal.append(records)? {
                self.backend.sync()?;
                journal.rewind();
            }
            Ok(())
        })
    }

    /// Leaves every record durable in the backend, and none in the journal.
    fn empty_journal(&mut self) -> Result<(), StorageError> {
        let Some(journal) = &mut self.journal else { return Ok(()) };
        if journal.is_ahead() {
            self.backend.sync()?;
        }
        journal.erase()
    }

    fn change(&mut self, op: Op) {
        let (result, done) = match op {
            Op::Condemned { error } => {
                self.raise_mark();
                let _sticky = self.guard(|_| Err::<(), _>(error));
                return;
            }
            Op::UseJournal(journal) => {
                self.journal = Some(journal);
                return;
            }
            Op::SeparateAfter(index) => return self.backend.separate_after(index),
            Op::Vote { vote, amends, done } => (self.save_vote(&vote, amends), done),
            Op::Truncate { after, done } => (self.guard(|w| w.truncate(after)), done),
            Op::Purge { upto, empties, done } => (self.guard(|w| w.purge(upto, empties)), done),
            Op::Lost { end, done } => (self.guard(|w| w.lose(end)), done),
            Op::Refused { error, done } => (Err(error), done),
            Op::Append { done, .. } => (Err(StorageError::Closed), done),
        };
        self.shared.lock().backend_bytes = self.backend.bytes();
        done(result);
    }

    fn save_vote(&mut self, vote: &[u8], amends: bool) -> Result<(), StorageError> {
        if planted(Bug::VoteNotPersisted) {
            return Ok(());
        }
        let write = if amends { Register::write_next } else { Register::write_both };
        self.guard(|writer| write(&mut writer.vote, vote))
    }

    fn truncate(&mut self, after: Option<u64>) -> Result<(), StorageError> {
        self.empty_journal()?;
        self.mark.lower(after.map_or(0, |index| index + 1))?;
        let (chain, prefix) = match after {
            None => (0, None),
            Some(index) => self.cut(index)?,
        };
        self.packer.chain = prefix.as_ref().map_or(chain, |(packer, _)| packer.chain);
        if planted(Bug::TruncateNotDurable) {
            return Ok(());
        }
        self.backend.truncate_after(after, prefix.map(|(_, record)| record))
    }

    /// Prepares to end the log at entry `index`. Returns the checksum of the record that ends
    /// there, or a shortened replacement for the record that extends beyond it.
    fn cut(&self, index: u64) -> Result<(u32, Option<(Packer, Record)>), StorageError> {
        let damaged = |fault: FormatError| fault.of(format!("log entry {index}"));
        let mut found: Option<Result<(Header, Vec<Entry>), FormatError>> = None;
        let mut assembler = Assembler::default();
        self.backend.reader().read(index, &mut |bytes| {
            let read = record::check(&bytes).and_then(|header| {
                let entries = assembler.push(bytes)?;
                Ok((header, entries))
            });
            let more = read.as_ref().is_ok_and(|(header, _)| !header.is_final());
            found = Some(read);
            if more { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        let (header, mut entries) =
            found.unwrap_or_else(|| Err("it is not there".into())).map_err(damaged)?;
        if header.last() == index {
            return Ok((header.crc, None));
        }
        entries.retain(|entry| entry.id.index <= index);
        let mut packer = Packer { chain: header.previous };
        let record = packer.pack(&entries).pop();
        let record = record.ok_or_else(|| damaged("its record holds other entries".into()))?;
        Ok((0, Some((packer, record))))
    }

    fn purge(&mut self, upto: EntryId, empties: bool) -> Result<(), StorageError> {
        if read_floor(self.floor.value())?.is_some_and(|floor| floor.index >= upto.index) {
            return Ok(());
        }
        self.empty_journal()?;
        if planted(Bug::FloorAfterDelete) {
            self.drop_purged(upto, empties)?;
        }
        write_floor(&mut self.floor, Some(upto))?;
        self.drop_purged(upto, empties)
    }

    fn drop_purged(&mut self, upto: EntryId, empties: bool) -> Result<(), StorageError> {
        if empties {
            self.packer.chain = 0;
            return self.backend.truncate_after(None, None);
        }
        if planted(Bug::PurgedLogStays) {
            return Ok(());
        }
        self.backend.drop_below(upto.index + 1)
    }

    /// Raises the mark beyond the log's end and fails, so the next open quarantines the node.
    fn lose(&mut self, end: u64) -> Result<(), StorageError> {
        self.mark.force(end)?;
        let had = self.mark.synced_end();
        Err(StorageError::corrupt(
            "the log",
            format!("it ends before entry {had}, but entries before {end} were durable here"),
        ))
    }

    fn guard<T>(
        &mut self,
        work: impl FnOnce(&mut Writer<B>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        let result = self.shared.check_dir().and_then(|()| work(self));
        if let Err(error) = &result {
            self.failed = Some(error.clone());
            self.shared.fail(error.clone());
            error!(%error, "the log has failed: nothing more is acknowledged");
        }
        result
    }
}

/// Appends that share one sync.
#[derive(Default)]
struct Batch {
    entries: Vec<Entry>,
    epoch: u64,
    dones: Vec<Done>,
}

impl Batch {
    fn add(&mut self, entries: Vec<Entry>, epoch: u64, done: Done) {
        self.entries.extend(entries);
        self.epoch = epoch;
        self.dones.push(done);
    }
}
