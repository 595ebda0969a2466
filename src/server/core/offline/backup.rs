//! The backup file format: one snapshot and the segments that it needs.
//!
//! ```text
//! 0   4   magic "AQBK"
//! 4   u16 version (1), u16 zero
//! 8   u32 length and u32 crc32 of the head
//! 16  ..  head: JSON of [`BackupHead`]
//!     ..  its files, one after the other
//!     4   magic "AQBE"
//! ```
//!
//! The head lists the length and checksum of every file, so reading a backup verifies all of it.
//! Neither the writer nor the reader seeks, so a backup can pass through a pipe. The reader also
//! takes one that was compressed with gzip.

use std::fs::{self, File};
use std::io::{self, Chain, Cursor, Read, Write};
use std::path::{Path, PathBuf};

use bytes::Buf;
use flate2::read::MultiGzDecoder;
use serde::{Deserialize, Serialize};

use super::OfflineError;
use crate::core::storage::{FileInfo, StorageError};
use crate::support::env::private;
use crate::types::{ClusterId, NodeId};

const MAGIC: &[u8; 4] = b"AQBK";
const END_MAGIC: &[u8; 4] = b"AQBE";
const GZIP_MAGIC: &[u8; 2] = b"\x1f\x8b";
const VERSION: u16 = 1;
const FIXED_BYTES: usize = 16;
/// Upper bound of the head's length; a greater value means corruption.
const HEAD_BYTES_MAX: usize = 64 << 20;
/// Bytes that are read at a time.
const PIECE_BYTES: usize = 1 << 20;
const CUT_SHORT: &str = "it is cut short";

/// The header of a backup: its origin and its files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHead {
    pub cluster_id: ClusterId,
    /// The node that it was taken from.
    pub node_id: NodeId,
    /// Release of the program that wrote it.
    pub release: String,
    /// Seconds since the Unix epoch.
    pub taken_at: u64,
    /// The last log entry it covers.
    pub last_index: u64,
    pub last_term: u64,
    /// The snapshot first, then the segments it needs.
    pub files: Vec<FileInfo>,
}

impl BackupHead {
    /// Bytes of all files.
    pub fn bytes(&self) -> u64 {
        self.files.iter().fold(0, |sum, file| sum.saturating_add(file.len))
    }
}

/// Writes a backup under a temporary name and renames it when complete. If dropped earlier, it
/// removes the partial file.
pub struct BackupWriter {
    /// What errors call the output.
    name: String,
    /// The temporary and the final path; `None` for a stream.
    paths: Option<(PathBuf, PathBuf)>,
    out: File,
    /// Files still to come, the next one last.
    files: Vec<FileInfo>,
    written: u64,
    crc: crc32fast::Hasher,
}

impl BackupWriter {
    /// Begins the file at `path`, which must not exist.
    pub fn create(path: &Path, head: &BackupHead) -> Result<BackupWriter, OfflineError> {
        let failed = || StorageError::io(format!("writing {}", path.display()));
        if path.exists() {
            return Err(StorageError::Occupied { dir: path.display().to_string() }.into());
        }
        let mut name = path.file_name().unwrap_or_default().to_os_string();
        name.push(".part");
        let part = path.with_file_name(name);
        // A leftover would keep its permissions. If it cannot be removed, creating the file fails.
        let _ = fs::remove_file(&part);
        let out = private::options().create_new(true).open(&part).map_err(failed())?;
        BackupWriter::begin(path.display().to_string(), Some((part, path.to_path_buf())), out, head)
    }

    /// Begins a backup on an open stream. An unfinished one lacks the end marker, so no reader takes
    /// it for complete.
    pub fn to_stream(
        name: String,
        out: File,
        head: &BackupHead,
    ) -> Result<BackupWriter, OfflineError> {
        BackupWriter::begin(name, None, out, head)
    }

    fn begin(
        name: String,
        paths: Option<(PathBuf, PathBuf)>,
        out: File,
        head: &BackupHead,
    ) -> Result<BackupWriter, OfflineError> {
        let (files, crc) = (head.files.iter().rev().cloned().collect(), crc32fast::Hasher::new());
        let mut writer = BackupWriter { name, paths, out, files, written: 0, crc };
        let head = serde_json::to_vec(head).map_err(|error| writer.failed(error.into()))?;
        let mut fixed = MAGIC.to_vec();
        fixed.extend_from_slice(&VERSION.to_le_bytes());
        fixed.extend_from_slice(&[0; 2]);
        fixed.extend_from_slice(&(head.len() as u32).to_le_bytes());
        fixed.extend_from_slice(&crc32fast::hash(&head).to_le_bytes());
        writer.put(&fixed)?;
        writer.put(&head)?;
        Ok(writer)
    }

    /// The file to be written next, and how many of its bytes are written.
    pub fn next(&self) -> Option<(&FileInfo, u64)> {
        self.files.last().map(|file| (file, self.written))
    }

    /// Adds a piece of the file that comes next.
    pub fn add(&mut self, piece: &[u8]) -> Result<(), OfflineError> {
        let Some(file) = self.files.last().cloned() else {
            return Err(OfflineError::Unsound("the backup has all its files".into()));
        };
        self.written = self.written.saturating_add(piece.len() as u64);
        if piece.is_empty() || self.written > file.len {
            let detail = format!("{} of {} bytes came", self.written, file.len);
            return Err(StorageError::corrupt(file.name, detail).into());
        }
        self.crc.update(piece);
        self.put(piece)?;
        if self.written == file.len {
            if std::mem::take(&mut self.crc).finalize() != file.crc {
                return Err(StorageError::corrupt(file.name, "wrong checksum").into());
            }
            self.written = 0;
            self.files.pop();
        }
        Ok(())
    }

    /// Writes the end marker, syncs the backup and gives it its final name.
    pub fn finish(mut self) -> Result<(), OfflineError> {
        if let Some((file, _)) = self.next() {
            return Err(OfflineError::Unsound(format!("file {} is missing", file.name)));
        }
        self.put(END_MAGIC)?;
        let done = || -> io::Result<()> {
            // A stream may be a redirection to a file. Pipes cannot be synced.
            if self.out.metadata()?.is_file() {
                self.out.sync_all()?;
            }
            let Some((part, path)) = &self.paths else { return Ok(()) };
            fs::rename(part, path)?;
            let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
            File::open(dir.unwrap_or(Path::new(".")))?.sync_all()
        };
        done().map_err(|error| self.failed(error))
    }

    fn put(&mut self, bytes: &[u8]) -> Result<(), OfflineError> {
        self.out.write_all(bytes).map_err(|error| self.failed(error))
    }

    fn failed(&self, error: io::Error) -> OfflineError {
        StorageError::io(format!("writing {}", self.name))(error).into()
    }
}

impl Drop for BackupWriter {
    fn drop(&mut self) {
        // After `finish` the temporary file no longer exists.
        if let Some((part, _)) = &self.paths {
            let _ = fs::remove_file(part);
        }
    }
}

/// A callback for one piece of a backup: the file, the offset in it, and the bytes.
pub type TakePiece<'a> = dyn FnMut(&FileInfo, u64, &[u8]) -> Result<(), StorageError> + 'a;

/// A file, after the first bytes that were read from it to tell its form.
type Peeked = Chain<Cursor<Vec<u8>>, File>;

enum Input {
    Plain(Peeked),
    Gzip(Box<MultiGzDecoder<Peeked>>),
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Input::Plain(file) => file.read(buffer),
            Input::Gzip(decoder) => decoder.read(buffer),
        }
    }
}

/// Reads a backup whose header has been verified, and also its length if it is an uncompressed file.
pub struct BackupReader {
    name: String,
    input: Input,
    pub head: BackupHead,
}

impl BackupReader {
    /// Opens a backup and reads its head.
    pub fn open(path: &Path) -> Result<BackupReader, OfflineError> {
        let name = path.display().to_string();
        let failed = || StorageError::io(format!("reading {}", path.display()));
        let input = File::open(path).map_err(failed())?;
        let found = input.metadata().map_err(failed())?;
        BackupReader::begin(name, input, found.is_file().then_some(found.len()))
    }

    /// Reads the head of a backup from an open stream.
    pub fn from_stream(name: String, input: File) -> Result<BackupReader, OfflineError> {
        BackupReader::begin(name, input, None)
    }

    fn begin(name: String, mut file: File, len: Option<u64>) -> Result<BackupReader, OfflineError> {
        let damaged = |detail: String| StorageError::corrupt(format!("backup {name}"), detail);
        let first = read_up_to(&mut file, GZIP_MAGIC.len(), &name)?;
        let is_gzip = first == GZIP_MAGIC;
        let len = len.filter(|_| !is_gzip);
        let file = Read::chain(Cursor::new(first), file);
        let mut input = if is_gzip {
            Input::Gzip(Box::new(MultiGzDecoder::new(file)))
        } else {
            Input::Plain(file)
        };
        let fixed = read_up_to(&mut input, FIXED_BYTES, &name)?;
        if fixed.len() < FIXED_BYTES {
            return Err(damaged(format!("{} bytes are too few for a backup", fixed.len())).into());
        }
        let mut fixed = &fixed[..];
        if fixed.copy_to_bytes(4) != MAGIC[..] {
            return Err(damaged("it is not a backup file".into()).into());
        }
        let (version, zero) = (fixed.get_u16_le(), fixed.get_u16_le());
        let (head_len, crc) = (fixed.get_u32_le() as usize, fixed.get_u32_le());
        if version > VERSION && zero == 0 {
            let what = format!("backup {name}");
            return Err(StorageError::newer(what, version.into(), VERSION.into()).into());
        }
        if version != VERSION || zero != 0 || head_len > HEAD_BYTES_MAX {
            return Err(damaged("its header is invalid".into()).into());
        }
        let head = read_up_to(&mut input, head_len, &name)?;
        if head.len() < head_len {
            return Err(damaged(CUT_SHORT.into()).into());
        }
        if crc32fast::hash(&head) != crc {
            return Err(damaged("wrong checksum of its head".into()).into());
        }
        let head: BackupHead =
            serde_json::from_slice(&head).map_err(|error| damaged(error.to_string()))?;
        let around = (FIXED_BYTES + head_len + END_MAGIC.len()) as u64;
        if let Some(len) = len.filter(|len| head.bytes().checked_add(around) != Some(*len)) {
            let expected = head.bytes().saturating_add(around);
            return Err(damaged(format!("it has {len} bytes instead of {expected}")).into());
        }
        Ok(BackupReader { name, input, head })
    }

    /// Passes every file to `take`, piece by piece and in order. A file's checksum is verified
    /// before its last piece is passed on.
    pub fn read(&mut self, take: &mut TakePiece<'_>) -> Result<(), OfflineError> {
        let BackupReader { name, input, head } = self;
        let damaged =
            |detail: &str| Err(StorageError::corrupt(format!("backup {name}"), detail).into());
        for file in &head.files {
            let (mut offset, mut crc) = (0, crc32fast::Hasher::new());
            while offset < file.len {
                let wanted = (file.len - offset).min(PIECE_BYTES as u64) as usize;
                let piece = read_up_to(input, wanted, name)?;
                if piece.len() < wanted {
                    return damaged(CUT_SHORT);
                }
                crc.update(&piece);
                let end = offset + piece.len() as u64;
                if end == file.len && crc.clone().finalize() != file.crc {
                    return damaged(&format!("wrong checksum of its file {}", file.name));
                }
                take(file, offset, &piece)?;
                offset = end;
            }
        }
        self.read_end()
    }

    /// Passes every file to `take`, whole and in order, even if its checksum is wrong.
    pub(super) fn read_unverified(
        &mut self,
        mut take: impl FnMut(&FileInfo, Vec<u8>) -> Result<(), OfflineError>,
    ) -> Result<(), OfflineError> {
        for file in &self.head.files {
            let len = usize::try_from(file.len).unwrap_or(usize::MAX);
            let bytes = read_up_to(&mut self.input, len, &self.name)?;
            if bytes.len() < len {
                break;
            }
            take(file, bytes)?;
        }
        self.read_end()
    }

    fn read_end(&mut self) -> Result<(), OfflineError> {
        let BackupReader { name, input, .. } = self;
        let damaged =
            |detail: &str| Err(StorageError::corrupt(format!("backup {name}"), detail).into());
        match &read_up_to(input, END_MAGIC.len() + 1, name)?[..] {
            end if end == END_MAGIC => Ok(()),
            end if END_MAGIC.starts_with(end) => damaged(CUT_SHORT),
            end if end.starts_with(END_MAGIC) => damaged("more bytes follow its end marker"),
            _ => damaged("its end marker is missing"),
        }
    }
}

/// Reads `len` bytes, or fewer if the input ends before.
fn read_up_to(input: &mut impl Read, len: usize, name: &str) -> Result<Vec<u8>, StorageError> {
    let mut bytes = Vec::with_capacity(len.min(PIECE_BYTES));
    let read = Read::take(input, len as u64).read_to_end(&mut bytes);
    read.map(|_| bytes).map_err(|error| {
        if error.raw_os_error().is_some() {
            return StorageError::io(format!("reading {name}"))(error);
        }
        let detail = format!("its gzip data is cut short or altered ({error})");
        StorageError::corrupt(format!("backup {name}"), detail)
    })
}
