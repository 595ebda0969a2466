//! Parses a node's data directory independently of the server's code, so that faults know where to
//! damage it and which reaction to expect. See "Files of a node" in docs/internals/storage.md.

pub mod events;
pub mod log;
pub mod register;

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::{Context, Result};

/// Flips one bit of a file.
pub fn flip(path: &Path, offset: u64, bit: u8) -> Result<()> {
    let file = open(path)?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).context("read the byte to damage")?;
    file.write_all_at(&[byte[0] ^ (1 << (bit % 8))], offset).context("damage a byte")
}

/// Truncates a file.
pub fn truncate(path: &Path, len: u64) -> Result<()> {
    open(path)?.set_len(len).with_context(|| format!("truncate {}", path.display()))
}

fn open(path: &Path) -> Result<File> {
    let file = OpenOptions::new().read(true).write(true).open(path);
    file.with_context(|| format!("open {}", path.display()))
}

/// The id of a log entry, as postcard encodes it in snapshots and the floor register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
pub struct EntryId {
    pub term: u64,
    pub node: u64,
    pub index: u64,
}
