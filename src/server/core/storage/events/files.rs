//! The files of the event store: their names, and writing and verifying them in pieces.

use std::io;

use serde::{Deserialize, Serialize};

use crate::core::storage::error::{StorageError, is_unreadable};
use crate::support::env::disk::Disk;
use crate::support::planted::{Bug, planted};
use crate::types::NodeId;

/// Directory of the event store.
pub const DIR: &str = "events";
/// Bytes of a file that are read, or written and synced, at a time.
pub const PIECE_BYTES: u64 = 1 << 20;

/// A file of the event store: name, length and checksum of all of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileInfo {
    /// Unique in the cluster.
    pub name: String,
    /// Bytes.
    pub len: u64,
    /// crc32 of the whole file.
    pub crc: u32,
}

/// Name of a segment.
pub fn segment_name(node: NodeId, number: u64) -> String {
    format!("seg-{:016x}-{number:010}", node.0)
}

/// Name of a snapshot.
pub fn snapshot_name(node: NodeId, number: u64) -> String {
    format!("snap-{:016x}-{number:010}", node.0)
}

/// The sequence number in a file name, unless it is so large that counting on could overflow.
pub fn number(name: &str) -> Option<u64> {
    let number = name.rsplit_once('-')?.1.parse().ok().filter(|number| *number < u64::MAX / 2);
    number.filter(|_| !name.starts_with("page-"))
}

/// Whether a name from a peer has the form of a segment, page file or snapshot name.
pub fn is_name(name: &str) -> bool {
    let rest = name.strip_prefix("seg-").or_else(|| name.strip_prefix("snap-"));
    super::pages::page_of(name).is_some()
        || rest.is_some_and(|rest| {
            rest.len() <= 64 && rest.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
        })
}

/// Whether the name is that of a snapshot.
pub fn is_snapshot(name: &str) -> bool {
    name.starts_with("snap-")
}

/// The file of this name among those of a snapshot.
pub fn find<'a>(files: &'a [FileInfo], name: &str) -> Result<&'a FileInfo, StorageError> {
    let found = files.iter().find(|file| file.name == name);
    found.ok_or_else(|| StorageError::UnknownFile(name.to_owned()))
}

/// Path of a file.
pub fn path(name: &str) -> String {
    format!("{DIR}/{name}")
}

/// Writes a file and syncs its content. Its name becomes durable with the next commit.
pub fn write(disk: &dyn Disk, name: String, bytes: &[u8]) -> Result<FileInfo, StorageError> {
    create(disk, &name, &[])?;
    write_at(disk, &name, 0, bytes)?;
    Ok(FileInfo { len: bytes.len() as u64, crc: crc32fast::hash(bytes), name })
}

/// Begins a file with these bytes, unsynced.
pub fn create(disk: &dyn Disk, name: &str, bytes: &[u8]) -> Result<(), StorageError> {
    disk.create(&path(name), bytes).map_err(StorageError::io(format!("writing {name}")))
}

/// Writes and syncs bytes piece by piece, so that the log's syncs never wait for all of them.
pub fn write_at(
    disk: &dyn Disk,
    name: &str,
    offset: u64,
    bytes: &[u8],
) -> Result<(), StorageError> {
    for (nth, piece) in (0..).zip(bytes.chunks(PIECE_BYTES as usize)) {
        write_unsynced_at(disk, name, offset + nth * PIECE_BYTES, piece)?;
        if planted(Bug::FilesNotSynced) {
            continue;
        }
        disk.sync(&path(name)).map_err(StorageError::io(format!("writing {name}")))?;
    }
    Ok(())
}

/// Writes bytes without syncing them.
pub fn write_unsynced_at(
    disk: &dyn Disk,
    name: &str,
    offset: u64,
    bytes: &[u8],
) -> Result<(), StorageError> {
    disk.write_at(&path(name), offset, bytes).map_err(StorageError::io(format!("writing {name}")))
}

/// Path of a partly received file.
pub fn part(name: &str) -> String {
    format!("{}.part", path(name))
}

/// Whether the name is that of a partly received file.
pub fn is_part(name: &str) -> bool {
    name.ends_with(".part")
}

/// Whether a read error means damage: the file is missing, truncated or unreadable.
pub fn is_damage(error: &io::Error) -> bool {
    is_missing(error) || is_unreadable(error)
}

/// Whether the file is missing or truncated.
pub fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof)
}

/// Computes the length and checksum of a file on disk.
pub fn found(disk: &dyn Disk, name: &str) -> Result<FileInfo, StorageError> {
    let failed = || StorageError::io(format!("reading {name}"));
    let len = disk.len(&path(name)).map_err(failed())?;
    let crc = checksum(disk, &path(name), len)?;
    Ok(FileInfo { name: name.to_owned(), len, crc })
}

/// Checks length and checksum of the file at `path` against what was announced.
pub fn verify(disk: &dyn Disk, path: &str, file: &FileInfo) -> Result<(), StorageError> {
    let len = disk.len(path).map_err(StorageError::io(format!("reading {path}")))?;
    if len != file.len {
        let detail = format!("it has {len} bytes instead of {}", file.len);
        return Err(StorageError::corrupt(path, detail));
    }
    if checksum(disk, path, len)? == file.crc {
        Ok(())
    } else {
        Err(StorageError::corrupt(path, "wrong checksum"))
    }
}

fn checksum(disk: &dyn Disk, path: &str, len: u64) -> Result<u32, StorageError> {
    let mut crc = crc32fast::Hasher::new();
    let mut offset = 0;
    while offset < len {
        let piece = PIECE_BYTES.min(len - offset);
        let failed = StorageError::io(format!("reading {path}"));
        crc.update(&disk.read(path, offset, piece as usize).map_err(failed)?);
        offset += piece;
    }
    Ok(crc.finalize())
}
