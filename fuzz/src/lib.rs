//! What several targets share.

mod memory;

use aqueduct::unstable::machine::{Machine, SnapshotError};

pub use self::memory::{MEMORY_BYTES, limit_memory};

/// Splits at the first `separator`. Without one, the second part is empty.
pub fn split(input: &[u8], separator: u8) -> (&[u8], &[u8]) {
    match input.iter().position(|byte| *byte == separator) {
        Some(at) => (&input[..at], &input[at + 1..]),
        None => (input, &[]),
    }
}

/// Reads lines of `NAME:VALUE`.
pub fn headers(lines: &[u8]) -> impl Iterator<Item = (&str, &[u8])> {
    let pairs = lines.split(|byte| *byte == b'\n').map(|line| split(line, b':'));
    pairs.filter_map(|(name, value)| Some((str::from_utf8(name).ok()?, value)))
}

/// Gives an encoded state the hash of its contents, which a fuzzer cannot guess.
pub fn correct_state_hash(state: &mut [u8]) {
    if let Err(SnapshotError::Hash { found, .. }) = Machine::decode(state) {
        state[5..13].copy_from_slice(&found.to_le_bytes());
    }
}
