//! A segment of sled's file, begun anew over what it held before.
//!
//! sled does this with the segments of a database all the time: each message names the number of its
//! segment, and the first one with another number is the end. But it offers no way to hand a segment to
//! *another* database: what it finds unused at open it fills with zeros, which doubles what the disk
//! writes. So it is told, by a snapshot without pages, that it has just begun the segment. What comes of
//! that is a database like any other, and the snapshot is not needed again.
//!
//! This is all that is known here of sled's files. The layouts are those of 0.34.7, which is pinned
//! (`pagecache/snapshot.rs`, and `SegmentHeader` in `pagecache/logger.rs`).

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::planted::{Bug, planted};

/// Compiled in: opening with another value shows an empty database.
pub const SEGMENT_BYTES: usize = 8 << 20;
const HEADER_BYTES: usize = 20;
/// Numbers are drawn from here. Old bytes then pass for a message less often than damage passes a
/// checksum, also those that a supplier has made to look like one.
const NUMBERS: Range<i64> = 1 << 20..1 << 39;

/// The one segment of a database that is about to be opened.
pub struct Segment {
    file: File,
    snapshot: PathBuf,
    /// Where it begins in sled's log.
    lsn: i64,
}

impl Segment {
    /// Makes the database in `dir` one that sled opens as empty. Fails, before anything is changed, if
    /// somebody has it open still.
    pub fn clear(dir: &Path) -> io::Result<Segment> {
        let file = File::options().write(true).open(dir.join("db"))?;
        file.try_lock()?;
        file.unlock()?;
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_name().as_encoded_bytes().starts_with(b"snap.") {
                fs::remove_file(entry.path())?;
            }
        }
        if file.metadata()?.len() != SEGMENT_BYTES as u64 {
            file.set_len(SEGMENT_BYTES as u64)?;
        }
        // Behind a header sled would look for the end, and write zeros from there on.
        file.write_all_at(&[0; HEADER_BYTES], 0)?;
        let number = if planted(Bug::SegmentNumberKept) { 0 } else { fastrand::i64(NUMBERS) };
        let (lsn, snapshot) = (number * SEGMENT_BYTES as i64, dir.join("snap.0"));
        fs::write(&snapshot, snapshot_at(lsn + HEADER_BYTES as i64))?;
        Ok(Segment { file, snapshot, lsn })
    }

    /// Once sled has it open: lets it stand for itself. Nothing is synced.
    pub fn begin(self) -> io::Result<()> {
        self.file.write_all_at(&header_at(self.lsn), 0)?;
        fs::remove_file(self.snapshot)
    }
}

/// Where the log ends and the offset of its segment (0), each plus one; then length and checksum of that.
fn snapshot_at(end: i64) -> Vec<u8> {
    let body = [&(end + 1).to_le_bytes()[..], &[1]].concat();
    let (len, crc) = (body.len() as u64, crc32fast::hash(&body));
    [&body[..], &len.to_le_bytes(), &crc.to_le_bytes()].concat()
}

/// A checksum; where the segment begins, and how far the log is stable: all inverted, but for signs.
fn header_at(lsn: i64) -> Vec<u8> {
    let body = (lsn ^ i64::MAX).to_le_bytes().repeat(2);
    [&(!crc32fast::hash(&body)).to_le_bytes()[..], &body].concat()
}
