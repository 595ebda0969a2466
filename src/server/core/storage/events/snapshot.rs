//! Snapshot files.
//!
//! ```text
//! 0   4   magic "AQSN"
//! 4   u16 version (1; 2 if it lists page files), u16 zero
//! 8   u32 length and u32 crc32 of the head
//! 16  u64 length and u32 crc32 of the machine
//! 28  u32 crc32 of bytes 0..28
//! 32  ..  head: postcard of [`Head`]; in version 2 followed by that of [`PageFiles`]
//!     ..  machine: opaque
//! ```

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};

use super::files::{self, FileInfo};
use super::keys::Keys;
use super::pages::PageFiles;
use crate::core::storage::error::StorageError;
use crate::core::storage::format::FormatError;
use crate::support::env::disk::Disk;
use crate::support::planted::{Bug, planted};
use crate::types::EntryId;

const MAGIC: &[u8; 4] = b"AQSN";
const PLAIN: u16 = 1;
const WITH_PAGES: u16 = 2;
const FIXED_BYTES: usize = 32;

/// The description of a stored snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotInfo {
    /// Unique in the cluster.
    pub name: String,
    /// The last entry it covers.
    pub last: EntryId,
    /// Opaque bytes given by its builder.
    pub meta: Bytes,
    /// Size of the serialized state machine.
    pub machine_bytes: u64,
}

/// A snapshot on disk, verified when it was opened.
#[derive(Debug)]
pub struct Snapshot {
    pub file: FileInfo,
    pub info: SnapshotInfo,
    /// The keys that it needs from segments.
    pub held: Keys,
    pub(super) pages: PageFiles,
}

#[derive(Debug, Serialize, Deserialize)]
struct Head {
    last: EntryId,
    meta: Bytes,
    held: Keys,
    #[serde(skip)]
    pages: PageFiles,
}

impl Snapshot {
    /// Writes a snapshot; its content is durable on return.
    pub(super) fn write(
        disk: &dyn Disk,
        name: String,
        (last, meta, held, pages): (EntryId, Bytes, Keys, PageFiles),
        machine: &[u8],
    ) -> Result<Snapshot, StorageError> {
        let head = Head { last, meta, held, pages };
        let (beginning, rest) = encode(&head, machine)?;
        let mut file = files::write(disk, name, &beginning)?;
        files::write_at(disk, &file.name, file.len, rest)?;
        let mut crc = crc32fast::Hasher::new_with_initial(file.crc);
        crc.update(rest);
        (file.len, file.crc) = (file.len + rest.len() as u64, crc.finalize());
        Ok(Snapshot::new(file, head, machine.len() as u64))
    }

    /// Opens and fully verifies a snapshot. Also compares it with the manifest's checksum, because
    /// an old snapshot copied over this name would be valid by itself.
    pub fn open(disk: &dyn Disk, file: FileInfo) -> Result<Snapshot, StorageError> {
        let path = files::path(&file.name);
        Snapshot::open_at(disk, &path, file)
    }

    /// The same for one that lies elsewhere.
    pub fn open_at(disk: &dyn Disk, path: &str, file: FileInfo) -> Result<Snapshot, StorageError> {
        let bytes = load(disk, path)?;
        let mut same = bytes.len() as u64 == file.len && crc32fast::hash(&bytes) == file.crc;
        let (head, machine) = parse(&file.name, bytes)?;
        if planted(Bug::SnapshotCrcIgnored) {
            same = true;
        }
        if !same {
            let what = format!("snapshot {}", file.name);
            return Err(StorageError::corrupt(what, "it is not the file that the manifest names"));
        }
        Ok(Snapshot::new(file, head, machine.len() as u64))
    }

    fn new(file: FileInfo, head: Head, machine_bytes: u64) -> Snapshot {
        let info = SnapshotInfo {
            name: file.name.clone(),
            last: head.last,
            meta: head.meta,
            machine_bytes,
        };
        Snapshot { file, info, held: head.held, pages: head.pages }
    }
}

/// Reads and verifies the state machine bytes of a snapshot file.
pub fn read_machine(disk: &dyn Disk, name: &str) -> Result<Bytes, StorageError> {
    read_machine_at(disk, &files::path(name), name)
}

/// The same for one that lies elsewhere.
pub fn read_machine_at(disk: &dyn Disk, path: &str, name: &str) -> Result<Bytes, StorageError> {
    Ok(parse(name, load(disk, path)?)?.1)
}

/// Verifies the bytes of a snapshot file, and returns its `meta` and its state machine.
pub(crate) fn parse_snapshot(name: &str, bytes: Bytes) -> Result<(Bytes, Bytes), StorageError> {
    let (head, machine) = decode(bytes).map_err(|fault| fault.of(format!("snapshot {name}")))?;
    Ok((head.meta, machine))
}

fn load(disk: &dyn Disk, path: &str) -> Result<Vec<u8>, StorageError> {
    disk.read_all(path).map_err(StorageError::io(format!("reading snapshot {path}")))
}

fn parse(name: &str, bytes: Vec<u8>) -> Result<(Head, Bytes), StorageError> {
    decode(bytes.into()).map_err(|fault| fault.of(format!("snapshot {name}")))
}

/// The beginning of the file, and the rest of the machine, which may be too large to copy.
fn encode<'a>(head: &Head, machine: &'a [u8]) -> Result<(Vec<u8>, &'a [u8]), StorageError> {
    let (version, head) = if head.pages.all().is_empty() {
        (PLAIN, postcard::to_stdvec(head))
    } else {
        (WITH_PAGES, postcard::to_stdvec(&(head, &head.pages)))
    };
    let head = head.map_err(|error| StorageError::corrupt("a snapshot head", error.to_string()))?;
    let room = (files::PIECE_BYTES as usize).saturating_sub(FIXED_BYTES + head.len());
    let (first, rest) = machine.split_at(room.min(machine.len()));
    let mut bytes = Vec::with_capacity(FIXED_BYTES + head.len() + first.len());
    bytes.put_slice(MAGIC);
    bytes.put_u16_le(version);
    bytes.put_u16_le(0);
    bytes.put_u32_le(head.len() as u32);
    bytes.put_u32_le(crc32fast::hash(&head));
    bytes.put_u64_le(machine.len() as u64);
    bytes.put_u32_le(crc32fast::hash(machine));
    bytes.put_u32_le(crc32fast::hash(&bytes));
    bytes.put_slice(&head);
    bytes.put_slice(first);
    Ok((bytes, rest))
}

fn decode(bytes: Bytes) -> Result<(Head, Bytes), FormatError> {
    let mut fixed = bytes.get(..FIXED_BYTES).ok_or("it is cut short")?;
    if !fixed.starts_with(MAGIC) {
        return Err("wrong magic".into());
    }
    let crc = crc32fast::hash(&fixed[..28]);
    fixed.advance(MAGIC.len());
    let (version, _zero) = (fixed.get_u16_le(), fixed.get_u16_le());
    let (head_len, head_crc) = (fixed.get_u32_le() as usize, fixed.get_u32_le());
    let (machine_len, machine_crc) = (fixed.get_u64_le(), fixed.get_u32_le());
    if crc != fixed.get_u32_le() {
        return Err("wrong checksum of the fixed part".into());
    }
    if version != PLAIN {
        FormatError::check_version(version, WITH_PAGES)?;
    }
    if (FIXED_BYTES as u64 + head_len as u64).checked_add(machine_len) != Some(bytes.len() as u64) {
        return Err(format!("its length of {} bytes does not match its header", bytes.len()).into());
    }
    let head = bytes.slice(FIXED_BYTES..FIXED_BYTES + head_len);
    let machine = bytes.slice(FIXED_BYTES + head_len..);
    let mut is_intact =
        crc32fast::hash(&head) == head_crc && crc32fast::hash(&machine) == machine_crc;
    if planted(Bug::SnapshotCrcIgnored) {
        is_intact = true;
    }
    if !is_intact {
        return Err("wrong checksum".into());
    }
    let (mut head, rest): (Head, _) =
        postcard::take_from_bytes(&head).map_err(|error| error.to_string())?;
    if version != PLAIN {
        head.pages = postcard::from_bytes(rest).map_err(|error| error.to_string())?;
    }
    if !head.pages.is_sound() {
        return Err("its list of page files is malformed".into());
    }
    Ok((head, machine))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{NodeId, PayloadKey};

    #[test]
    fn another_whole_snapshot_under_its_name_is_damage() {
        let disk = crate::support::env::disk::MemDisk::new();
        let at = |index| EntryId { term: 1, node: NodeId(1), index };
        let write = |name: &str, index, machine| {
            let head = (at(index), Bytes::new(), Keys::default(), PageFiles::default());
            Snapshot::write(&disk, name.into(), head, machine).unwrap()
        };
        let (old, new) = (write("old", 5, b"state"), write("new", 9, b"STATE"));
        assert_eq!(Snapshot::open(&disk, new.file.clone()).unwrap().info.last, at(9));
        let bytes = disk.read_all(&files::path(&old.file.name)).unwrap();
        disk.create(&files::path(&new.file.name), &bytes).unwrap();
        assert!(Snapshot::open(&disk, new.file).unwrap_err().is_corruption());
    }

    #[test]
    fn a_machine_of_several_pieces_is_read_whole() {
        let disk = crate::support::env::disk::MemDisk::new();
        let machine: Vec<u8> = (0..2 * files::PIECE_BYTES + 7).map(|n| (n % 251) as u8).collect();
        let head = (
            EntryId { term: 1, node: NodeId(1), index: 5 },
            Bytes::new(),
            Keys::default(),
            PageFiles::default(),
        );
        let written = Snapshot::write(&disk, "large".into(), head, &machine).unwrap();
        assert_eq!(Snapshot::open(&disk, written.file).unwrap().info, written.info);
        assert!(read_machine(&disk, "large").unwrap() == machine);
    }

    #[test]
    fn golden_bytes() {
        let held = [PayloadKey { index: 3, position: 1 }].into_iter().collect();
        let last = EntryId { term: 2, node: NodeId(1), index: 9 };
        let head = Head { last, meta: Bytes::from_static(b"m"), held, pages: PageFiles::default() };
        let (bytes, _) = encode(&head, b"state").unwrap();
        let golden = b"AQSN\x01\0\0\0\
            \x09\0\0\0\xd7\xc1\xd5\xef\x05\0\0\0\0\0\0\0\xfb\xd2\x93\xa3\xeb*\xc8\xc8\
            \x02\x01\x09\x01m\x01\x03\x01\x01state";
        assert_eq!(bytes, golden);
        for bit in 0..bytes.len() * 8 {
            let mut bad = bytes.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(bad.into()).is_err(), "bit {bit}");
        }
    }
}
