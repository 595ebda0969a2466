//! Checks what `lsm-tree` uses before it has compared a checksum: its list of files, and the table of contents of
//! each file. A wrong number there makes it allocate until the process aborts.
//!
//! All else is in blocks, whose lengths and contents it checks when it reads them. So a start reads a few KiB of
//! each file, however large the index is.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use xxhash_rust::xxh3::xxh3_128;

/// The file that has the number of the list of files, and its checksum.
pub(super) const CURRENT: &str = "current";
/// The list takes 33 bytes for each file.
const LIST_BYTES_MAX: u64 = 16 << 20;
/// The end of a file that is read. Its table of contents and its trailer take about 150 bytes.
const TAIL_BYTES: u64 = 4096;
/// Six bytes of format, then the checksum, the position and the length of the table of contents.
const TRAILER_BYTES: usize = 38;

pub(super) fn damaged(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Makes the directory safe to open, or returns an error.
///
/// Deletes each table with a wrong end. After a crash or a full disk, that is one which the list does not name yet.
/// Otherwise `lsm-tree` reports it as missing.
pub(super) fn prepare(dir: &Path) -> io::Result<()> {
    check_list(dir)?;
    for entry in fs::read_dir(dir.join("tables"))? {
        let path = entry?.path();
        let mut file = File::open(&path)?;
        let start = file.metadata()?.len().saturating_sub(TAIL_BYTES);
        file.seek(SeekFrom::Start(start))?;
        if ends_whole(&read(file, TAIL_BYTES)?, start) != Some(true) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

fn check_list(dir: &Path) -> io::Result<()> {
    let current = read(File::open(dir.join(CURRENT))?, TAIL_BYTES)?;
    let parts = current.split_first_chunk().and_then(|(id, rest)| Some((id, rest.first_chunk()?)));
    let (id, checksum) = parts.ok_or_else(|| damaged("the file `current` is cut short"))?;
    let list = File::open(dir.join(format!("v{}", u64::from_le_bytes(*id))))?;
    if xxh3_128(&read(list, LIST_BYTES_MAX)?) != u128::from_le_bytes(*checksum) {
        return Err(damaged("its list of files has a wrong checksum"));
    }
    Ok(())
}

/// Whether the table of contents has its checksum. `tail` is the file from the position `start` on.
fn ends_whole(tail: &[u8], start: u64) -> Option<bool> {
    let (before, trailer) = tail.split_last_chunk::<TRAILER_BYTES>()?;
    let (checksum, rest) = trailer[6..].split_first_chunk()?;
    let at = u64::from_le_bytes(*rest.first_chunk()?).checked_sub(start)?;
    let contents = before.get(usize::try_from(at).ok()?..)?;
    Some(xxh3_128(contents) == u128::from_le_bytes(*checksum))
}

fn read(file: File, max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(max).read_to_end(&mut bytes)?;
    Ok(bytes)
}
