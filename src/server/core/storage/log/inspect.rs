//! Read-only access to the log of a stopped node, even a damaged one.
//!
//! sled writes to a database when it opens it, and may cut off what is damaged. So each database is
//! copied to a scratch directory, and the copy is read.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::database::{self, Database};
use super::entry::Entry;
use super::files::{self, frames};
use super::journal;
use super::record::{self, Assembler};
use crate::core::storage::error::{StorageError, is_unreadable};
use crate::core::storage::format::FormatError;
use crate::support::env::disk::{Disk, OpenFile};
use crate::support::log::warn;

/// The unit in which a disk read succeeds or fails.
const SECTOR_BYTES: usize = 4096;

/// One item found while scanning a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogPiece {
    Entry(Entry),
    /// The data between the previous and the next entry is unreadable.
    Damage(String),
}

/// A log that is open for inspection.
pub enum LogInspector {
    /// The databases of a real node.
    Databases(PathBuf),
    /// Plain files, which only tests inspect.
    #[cfg_attr(not(test), expect(dead_code))]
    Files(Arc<dyn Disk>),
}

/// A visitor that receives each record, or a description of an unreadable part.
type PieceVisitor<'a> = dyn FnMut(Result<Bytes, String>) -> ControlFlow<()> + 'a;

impl LogInspector {
    /// Visits entries and damage until the visitor breaks. Includes purged entries that are still
    /// on disk. `spare` is a directory for copies, in case `TMPDIR` cannot take them.
    pub fn pieces(
        &self,
        spare: Option<&Path>,
        visit: &mut dyn FnMut(LogPiece) -> ControlFlow<()>,
    ) -> Result<(), StorageError> {
        let mut assembler = Assembler::default();
        let (mut ended, mut newer) = (false, None);
        self.records(spare, &mut |record| {
            let read = record.map_err(FormatError::from).and_then(|bytes| assembler.push(bytes));
            let flow = match read {
                Ok(entries) => entries.into_iter().map(LogPiece::Entry).try_for_each(&mut *visit),
                Err(fault @ FormatError::Newer { .. }) => {
                    newer = Some(fault);
                    ControlFlow::Break(())
                }
                Err(FormatError::Damaged(damage)) => {
                    // Do not chain the next record to the damaged one.
                    assembler = Assembler::default();
                    visit(LogPiece::Damage(damage))
                }
            };
            ended = flow.is_break();
            flow
        })?;
        if let Some(newer) = newer {
            return Err(newer.of("a record of the log"));
        }
        let unfinished = assembler.last_header().filter(|header| !header.is_final());
        if let Some(header) = unfinished.filter(|_| !ended) {
            let _ = visit(LogPiece::Damage(format!("entry {} lacks a part", header.first)));
        }
        Ok(())
    }

    fn records(
        &self,
        spare: Option<&Path>,
        visit: &mut PieceVisitor<'_>,
    ) -> Result<(), StorageError> {
        let mut last = 0;
        let mut flow = ControlFlow::Continue(());
        let mut visit_backend = |piece: Result<Bytes, String>| {
            let header = piece.as_ref().ok().and_then(|bytes| record::check(bytes).ok());
            last = header.map_or(last, |header| header.last());
            flow = visit(piece);
            flow
        };
        match self {
            LogInspector::Files(disk) => file_records(&**disk, &mut visit_backend)?,
            LogInspector::Databases(dir) => database_records(dir, spare, &mut visit_backend)?,
        }
        if flow.is_continue() {
            let content = match self.journal() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
                read => Bytes::from(read.map_err(StorageError::io("reading the log's journal"))?),
            };
            let mut records = journal::records_after(&content, last);
            let _ = records.try_for_each(|record| visit(Ok(record.bytes)));
        }
        Ok(())
    }

    /// The content of the journal, with zeros in place of unreadable sectors.
    fn journal(&self) -> io::Result<Vec<u8>> {
        match self {
            LogInspector::Files(disk) => disk.read_all(journal::PATH),
            LogInspector::Databases(dir) => {
                let file = File::open(dir.with_file_name(journal::PATH))?;
                let mut content = Vec::new();
                salvage(&file, file.metadata()?.len(), &mut content)?;
                Ok(content)
            }
        }
    }
}

fn file_records(disk: &dyn Disk, visit: &mut PieceVisitor<'_>) -> Result<(), StorageError> {
    for path in files::paths(disk)? {
        let read = disk.read_all(&path).map_err(|error| error.to_string());
        let flow = match read {
            Ok(content) => frames(&content.into()).try_for_each(|frame| {
                visit(frame.map_err(|offset| format!("{path}: no frame at offset {offset}")))
            }),
            Err(error) => visit(Err(format!("{path}: {error}"))),
        };
        if flow.is_break() {
            return Ok(());
        }
    }
    Ok(())
}

fn database_records(
    dir: &Path,
    spare: Option<&Path>,
    visit: &mut PieceVisitor<'_>,
) -> Result<(), StorageError> {
    for path in database::ready_in(dir)? {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let (scratch, unread) = Scratch::copy_of(&path, spare)?;
        let mut flow = ControlFlow::Continue(());
        if unread > 0 {
            // The unreadable bytes may be unused. If not, the caller sees a gap in the entries.
            warn!(database = name, unread, "the disk cannot read all of the log");
        }
        match show(&scratch.0, &mut |bytes| {
            flow = visit(Ok(bytes));
            flow
        }) {
            Err(error @ (StorageError::Corrupt { .. } | StorageError::Io { .. })) => {
                flow = visit(Err(format!("{name}: {error}")));
            }
            other => other?,
        }
        if flow.is_break() {
            return Ok(());
        }
    }
    Ok(())
}

/// Visits the records of one database.
fn show(path: &Path, visit: &mut dyn FnMut(Bytes) -> ControlFlow<()>) -> Result<(), StorageError> {
    let database = Database::open(path)?;
    for number in database.tree_numbers()? {
        let more = database.visit(number, (0, 0), &mut |_, value| {
            visit(Bytes::copy_from_slice(value)).is_continue()
        })?;
        if !more {
            break;
        }
    }
    Ok(())
}

/// A copy of a database, removed when dropped.
struct Scratch(PathBuf);

impl Scratch {
    /// Copies a database, and counts the unreadable bytes, which become zeros in the copy.
    fn copy_of(path: &Path, spare: Option<&Path>) -> Result<(Scratch, u64), StorageError> {
        let copy_to = |place: &Path| {
            let scratch =
                Scratch(place.join(format!("aqueduct-inspect-{:016x}", fastrand::u64(..))));
            copy(path, &scratch.0).map(|unread| (scratch, unread))
        };
        let temporary = std::env::temp_dir();
        copy_to(&temporary).or_else(|error| {
            // A container with a read-only root file system still has its shared memory.
            let others = spare.into_iter().chain([Path::new("/dev/shm")]);
            let copied =
                others.filter(|place| place.is_dir()).find_map(|place| copy_to(place).ok());
            let (from, to) = (path.display(), temporary.display());
            let what = format!("copying {from} to {to} (TMPDIR) to inspect it");
            copied.ok_or_else(|| StorageError::io(what)(error))
        })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // A leftover copy is harmless.
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn copy(from: &Path, to: &Path) -> io::Result<u64> {
    crate::support::env::private::create_dir(to)?;
    let mut unread = 0;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        unread += match entry.file_type()?.is_dir() {
            true => copy(&entry.path(), &target)?,
            false => {
                let len = entry.metadata()?.len();
                salvage(&File::open(entry.path())?, len, &mut File::create(target)?)?
            }
        };
    }
    Ok(unread)
}

/// Copies a file with zeros in place of unreadable sectors, and returns their total size.
fn salvage(from: &dyn OpenFile, len: u64, to: &mut impl Write) -> io::Result<u64> {
    let (mut unread, mut piece) = (0, [0; SECTOR_BYTES]);
    let mut to = BufWriter::new(to);
    for at in (0..len).step_by(SECTOR_BYTES) {
        let piece = &mut piece[..(len - at).min(SECTOR_BYTES as u64) as usize];
        match from.read_into(at, piece) {
            Err(error) if is_unreadable(&error) => {
                piece.fill(0);
                unread += piece.len() as u64;
            }
            other => other?,
        }
        to.write_all(piece)?;
    }
    to.flush()?;
    Ok(unread)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A disk with one bad sector.
    struct Scratched;

    impl OpenFile for Scratched {
        fn read_into(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
            bytes.fill(7);
            let is_bad = offset == SECTOR_BYTES as u64;
            if is_bad { Err(io::Error::from_raw_os_error(5)) } else { Ok(()) }
        }
    }

    #[test]
    fn all_but_a_bad_sector_is_salvaged() {
        let (mut copy, len) = (Vec::new(), 3 * SECTOR_BYTES - 1);
        assert_eq!(salvage(&Scratched, len as u64, &mut copy).unwrap(), SECTOR_BYTES as u64);
        let expected = |at| if at / SECTOR_BYTES == 1 { 0 } else { 7 };
        assert_eq!(copy, (0..len).map(expected).collect::<Vec<u8>>());
    }
}
