//! Parses the event store: manifest, snapshots and segments.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Deserialize;

use super::{EntryId, register};

const MANIFEST_FIXED_BYTES: usize = 16;
const SNAPSHOT_FIXED_BYTES: usize = 32;
const SEGMENT_HEAD_BYTES: u64 = 8;
const SEGMENT_FOOTER_BYTES: u64 = 24;
const RECORD_FIXED_BYTES: usize = 48;

/// A file that the manifest names.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct FileInfo {
    pub name: String,
    pub len: u64,
    pub crc: u32,
}

/// A segment that the manifest names.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct SegmentInfo {
    pub file: FileInfo,
    pub events: u64,
}

/// The list of live files.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Manifest {
    pub next: u64,
    pub current: Option<FileInfo>,
    pub previous: Option<FileInfo>,
    pub segments: Vec<SegmentInfo>,
}

/// Path of a file of the event store.
pub fn path(dir: &Path, name: &str) -> PathBuf {
    dir.join("events").join(name)
}

/// Path of the manifest.
pub fn manifest_path(dir: &Path) -> PathBuf {
    path(dir, "MANIFEST")
}

/// Reads the manifest, which must be intact.
pub fn manifest(dir: &Path) -> Result<Manifest> {
    let bytes = std::fs::read(manifest_path(dir)).context("read the manifest")?;
    let (fixed, body) = bytes.split_at_checked(MANIFEST_FIXED_BYTES).context("cut short")?;
    let crc = crc32fast::hash(&[&fixed[..12], body].concat()).to_le_bytes();
    anyhow::ensure!(fixed.starts_with(b"AQMF") && fixed[12..] == crc, "the manifest is damaged");
    postcard::from_bytes(body).context("understand the manifest")
}

/// The last entry that a snapshot covers. Fails if the snapshot is damaged.
pub fn last_of(dir: &Path, snapshot: &FileInfo) -> Result<EntryId> {
    let bytes = std::fs::read(path(dir, &snapshot.name)).context("read a snapshot")?;
    anyhow::ensure!(crc32fast::hash(&bytes) == snapshot.crc, "the snapshot is damaged");
    let head = bytes.get(SNAPSHOT_FIXED_BYTES..).context("the snapshot is cut short")?;
    let (last, _) = postcard::take_from_bytes(head).context("understand a snapshot")?;
    Ok(last)
}

/// Whether a snapshot is intact and the log continues where it ends.
pub fn is_usable(dir: &Path, snapshot: &FileInfo) -> bool {
    let floor = register::floor(dir).ok().flatten();
    last_of(dir, snapshot).is_ok_and(|last| floor.is_none_or(|f| last.index >= f.index))
}

/// Whether a node can start from the manifest's files: it needs all segments, and the newest or the
/// previous snapshot.
pub fn is_sufficient(dir: &Path, manifest: &Manifest) -> bool {
    let exists = |segment: &SegmentInfo| path(dir, &segment.file.name).exists();
    let Manifest { current, previous, segments, .. } = manifest;
    let fresh = current.is_none() && register::floor(dir).is_ok_and(|floor| floor.is_none());
    segments.iter().all(exists)
        && (fresh || current.iter().chain(previous).any(|snapshot| is_usable(dir, snapshot)))
}

/// The location of the events in a segment, and the length of its file.
pub fn events_of(dir: &Path, segment: &FileInfo) -> Result<(std::ops::Range<u64>, u64)> {
    let bytes = std::fs::read(path(dir, &segment.name)).context("read a segment")?;
    let len = bytes.len() as u64;
    let footer = len.checked_sub(SEGMENT_FOOTER_BYTES).context("the segment is cut short")?;
    let at = bytes.get(footer as usize..footer as usize + 8).context("the segment is cut short")?;
    let end = u64::from_le_bytes(at.try_into()?);
    anyhow::ensure!((SEGMENT_HEAD_BYTES..footer).contains(&end), "the segment is damaged");
    Ok((SEGMENT_HEAD_BYTES..end, len))
}

/// The whole files of pages, unverified, in the order of their names.
pub fn pages(dir: &Path) -> Result<Vec<Found>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir.join("events")).context("list the event store")? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let index = name.strip_prefix("page-").and_then(|rest| rest.split('-').next());
        let index = index.and_then(|index| u64::from_str_radix(index, 16).ok());
        let Some(index) = index else { continue };
        let path = path(dir, &name);
        let bytes = std::fs::read(&path).context("read a page's file")?;
        found.push(Found { path, offset: 0, index, bytes });
    }
    found.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(found)
}

/// The record of an event in a segment, or the file of a page.
#[derive(Debug, Clone)]
pub struct Found {
    pub path: PathBuf,
    pub offset: u64,
    /// The index of the log entry that published the event, or first sealed the page.
    pub index: u64,
    pub bytes: Vec<u8>,
}

/// The records of all live segments, unverified. Fails on an implausible length.
pub fn records(dir: &Path) -> Result<Vec<Found>> {
    let mut found = Vec::new();
    for SegmentInfo { file, events } in manifest(dir)?.segments {
        let path = path(dir, &file.name);
        let all = std::fs::read(&path).context("read a segment")?;
        let part = |at: usize, len| all.get(at..at + len).context("the segment is damaged");
        let mut at = SEGMENT_HEAD_BYTES as usize;
        for _ in 0..events {
            let fixed = part(at, RECORD_FIXED_BYTES)?;
            let index = u64::from_le_bytes(fixed[4..12].try_into()?);
            let len = RECORD_FIXED_BYTES + u32::from_le_bytes(fixed[44..].try_into()?) as usize;
            let bytes = part(at, len)?.to_vec();
            found.push(Found { path: path.clone(), offset: at as u64, index, bytes });
            at += len;
        }
    }
    Ok(found)
}
