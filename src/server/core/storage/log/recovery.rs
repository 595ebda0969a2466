//! Log recovery: scans all records, detects damage, and cuts off what a crash left unfinished.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::backend::Backend;
use super::journal;
use super::record::{self, Assembler, Record};
use super::shared::Shared;
use super::store::{LogStore, WriterMode};
use super::tail::Tail;
use super::writer::{HighWaterMark, Registers, Writer};
use crate::core::storage::error::StorageError;
use crate::core::storage::format::FormatError;
use crate::support::env::disk::Disk;
use crate::support::log::warn;
use crate::support::planted::{Bug, planted};
use crate::types::EntryId;

/// The outcome of recovery.
pub enum Recovered {
    /// The log is intact. An unacknowledged end may have been cut off.
    Healthy(LogStore),
    /// Acknowledged entries are missing or damaged. Nothing was changed.
    Damaged(String),
}

/// Reads the whole log, checks it against the floor and the high-water mark, and starts its writer.
/// The newest `tail_bytes` of entries stay in memory.
///
/// `snapshot` is the last entry that the current snapshot covers. A log without exactly this entry
/// is too short or comes from another leader, and is discarded: a crash came between installing the
/// snapshot and purging the log.
pub fn recover<B: Backend + 'static>(
    mut backend: B,
    disk: &dyn Disk,
    mut registers: Registers,
    snapshot: Option<EntryId>,
    tail_bytes: usize,
    mode: WriterMode,
) -> Result<Recovered, StorageError> {
    let floor = registers.read_floor()?;
    let mark = registers.read_mark()?;
    let mut scan = Scan::new(Tail::new(floor, tail_bytes), mark.end);
    let scanned = backend.scan(&mut |bytes| scan.take(bytes));
    match scanned {
        Err(StorageError::Corrupt { what, detail }) => {
            scan.bad.get_or_insert(format!("{what}: {detail}"));
            scan.excess = true;
        }
        other => other?,
    }
    if let Some(newer) = scan.newer {
        return Err(newer.of("a record of the log"));
    }
    scan.finish();
    let last_in_backend = scan.tail.last_index();
    let journal = journal::read(disk)?;
    let journaled = journal.as_ref().map(|content| scan.take_journal(content)).unwrap_or_default();
    let end = scan.tail.expected().unwrap_or(0);
    let mut damage = scan.damage(mark);
    if planted(Bug::MarkIgnored) {
        damage = None;
    }
    if let Some(reason) = damage {
        return Ok(Recovered::Damaged(reason));
    }
    if let Some(why) = scan.bad {
        warn!(end, %why, "truncating the unfinished end that a crash left in the log");
    }
    if scan.excess {
        backend.truncate_after(last_in_backend, None)?;
    }
    if !journaled.is_empty() {
        backend.write(&journaled)?;
        backend.sync()?;
    }
    if journal.is_some() {
        journal::remove(disk)?;
    }
    if let Some(last) = snapshot.filter(|last| scan.tail.id(last.index) != Some(*last)) {
        warn!(end, snapshot = %last, "discarding the log: it lacks the snapshot's last entry");
        discard(&mut backend, &mut registers, last)?;
        scan = Scan::new(Tail::new(Some(last), tail_bytes), 0);
    } else if let Some(floor) = floor {
        backend.drop_below(floor.index + 1)?;
    }
    // Entries that were read may exist only in the page cache so far.
    backend.sync()?;
    let end = scan.tail.expected().unwrap_or(0);
    let vote = registers.vote.value().filter(|vote| !vote.is_empty()).cloned();
    let shared = Shared::new(scan.tail, vote, backend.reader());
    let writer = Writer::new(shared.clone(), backend, registers, scan.chain, end)?;
    Ok(Recovered::Healthy(LogStore::start(writer, shared, mode)?))
}

/// Removes all entries in favour of a snapshot. The floor is written last: otherwise a crash could
/// leave another leader's entries above it, where they would look valid.
fn discard<B: Backend>(
    backend: &mut B,
    registers: &mut Registers,
    snapshot: EntryId,
) -> Result<(), StorageError> {
    let empty = registers.read_floor()?.map_or(0, |floor| floor.index + 1);
    if registers.read_mark()?.end > empty {
        registers.set_mark(empty)?;
    }
    backend.truncate_after(None, None)?;
    registers.write_floor(Some(snapshot))
}

/// The state of a scan over all records.
struct Scan {
    tail: Tail,
    assembler: Assembler,
    chain: u32,
    bad: Option<String>,
    /// A record of a format that this build does not know.
    newer: Option<FormatError>,
    /// There are records that do not belong to the log.
    excess: bool,
    /// Parts of a split entry are still to come.
    unfinished: bool,
    /// The high-water mark, and the checksum of the record that ends there.
    mark: u64,
    marked: Option<u32>,
}

impl Scan {
    fn new(tail: Tail, mark: u64) -> Scan {
        Scan {
            tail,
            assembler: Assembler::default(),
            chain: 0,
            bad: None,
            newer: None,
            excess: false,
            unfinished: false,
            mark,
            marked: None,
        }
    }

    fn take(&mut self, bytes: Bytes) -> ControlFlow<()> {
        match self.add(bytes) {
            Ok(()) => ControlFlow::Continue(()),
            Err(newer @ FormatError::Newer { .. }) => {
                self.newer = Some(newer);
                ControlFlow::Break(())
            }
            Err(FormatError::Damaged(detail)) => {
                self.bad = Some(detail);
                self.excess = true;
                ControlFlow::Break(())
            }
        }
    }

    /// Adds the records of a journal that continue the backend's, and returns them.
    fn take_journal(&mut self, content: &Bytes) -> Vec<Record> {
        let Some(last) = self.tail.last_index() else { return Vec::new() };
        // The assembler may have stopped inside an entry.
        self.assembler = Assembler::default();
        let continues = |record: &Record| {
            record::check(&record.bytes).is_ok_and(|header| header.previous == self.chain)
                && self.add(record.bytes.clone()).is_ok()
        };
        journal::records_after(content, last).take_while(continues).collect()
    }

    fn add(&mut self, bytes: Bytes) -> Result<(), FormatError> {
        let started = self.assembler.last_header().is_some();
        match record::check(&bytes) {
            // Skip purged records, even damaged ones.
            Err(FormatError::Damaged(_)) if !started && self.tail.first() > 0 => return Ok(()),
            Ok(header) if !started && header.last() < self.tail.first() => return Ok(()),
            _ => {}
        }
        let entries = self.assembler.push(bytes)?;
        let header = self.assembler.last_header();
        self.unfinished = header.is_some_and(|header| !header.is_final());
        let first = self.tail.first();
        for entry in entries.into_iter().filter(|entry| entry.id.index >= first) {
            let expected = self.tail.expected().unwrap_or(0);
            if expected != entry.id.index {
                let index = entry.id.index;
                return Err(format!("found entry {index} where {expected} was expected").into());
            }
            let index = entry.id.index;
            self.tail.push(entry);
            self.tail.set_durable(0, index);
        }
        if let Some(header) = header.filter(|_| !self.unfinished) {
            self.chain = header.crc;
            if header.last().checked_add(1) == Some(self.mark) {
                self.marked = Some(header.crc);
            }
        }
        Ok(())
    }

    /// Describes any loss of durable entries. It is damage even if a snapshot covers the missing
    /// entry, because the entries after it are lost too.
    fn damage(&self, mark: HighWaterMark) -> Option<String> {
        let end = self.tail.expected().unwrap_or(0);
        if end < mark.end {
            let why =
                self.bad.as_deref().unwrap_or("records are missing, or too damaged to be found");
            return Some(format!(
                "it ends before entry {end}, but entries before {} were durable: {why}",
                mark.end
            ));
        }
        let held = self.tail.first() < mark.end && mark.end <= end;
        let other = mark.chain.filter(|chain| held && self.marked != Some(*chain));
        other.map(|_| {
            format!(
                "its entries before {} differ from those that were durable: an old copy?",
                mark.end
            )
        })
    }

    fn finish(&mut self) {
        if self.unfinished {
            self.excess = true;
            self.bad.get_or_insert("the last entry lacks a part".into());
        }
        // If only purged records remain, start over with an empty backend.
        self.excess |= self.tail.last_index().is_none();
        if self.tail.last_index().is_none() {
            self.chain = 0;
        }
    }
}
