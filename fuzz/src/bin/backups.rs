//! The input is a backup. It is restored as it is, and again with correct lengths and checksums.
#![no_main]

use std::sync::Arc;
use std::{env, fs, process};

use aqueduct::unstable::fuzz::restore_in_memory;
use aqueduct::unstable::storage::{Options, WriterMode, open_on};
use crc32fast::hash;
use serde_json::Value;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    // The restored storage is in memory, with the tables of sled.
    aqueduct_fuzz::limit_memory(input, 256 << 20);
    restore(input);
    if let Some(backup) = corrected(input) {
        restore(&backup);
    }
});

fn restore(backup: &[u8]) {
    let path = env::temp_dir().join(format!("aqueduct-fuzz-{}", process::id()));
    fs::write(&path, backup).unwrap();
    let restored = restore_in_memory(&path);
    fs::remove_file(&path).unwrap();
    if let Some(disk) = restored {
        let opened = open_on(Arc::new(disk), None, Options::default(), WriterMode::Inline);
        opened.unwrap().healthy().unwrap();
    }
}

/// Finds the files by their magic bytes, so that their lengths may change.
fn corrected(backup: &[u8]) -> Option<Vec<u8>> {
    let next = |bytes: &[u8]| find(bytes.get(1..)?, &[b"AQSN", b"AQSG", b"AQBE"]).map(|at| at + 1);
    let rest = backup.get(16..)?;
    let (head, mut rest) = rest.split_at(next(rest)?);
    let mut head: Value = serde_json::from_slice(head).ok()?;
    let mut files = Vec::new();
    for info in head.get_mut("files")?.as_array_mut()? {
        let mut file = rest.split_off(..next(rest)?)?.to_vec();
        if file.starts_with(b"AQSN") {
            correct_snapshot(&mut file)?;
        } else {
            correct_segment(&mut file)?;
        }
        *info.get_mut("len")? = file.len().into();
        *info.get_mut("crc")? = hash(&file).into();
        files.extend(file);
    }
    let head = head.to_string().into_bytes();
    Some([&backup[..8], &length_and_checksum(&head), &head, &files, rest].concat())
}

fn correct_snapshot(file: &mut [u8]) -> Option<()> {
    let (fixed, rest) = file.split_at_mut_checked(32)?;
    let (head, state) = rest.split_at_mut(find(rest, &[b"AQMS"])?);
    aqueduct_fuzz::correct_state_hash(state);
    fixed[8..16].copy_from_slice(&length_and_checksum(head));
    fixed[16..24].copy_from_slice(&(state.len() as u64).to_le_bytes());
    fixed[24..28].copy_from_slice(&hash(state).to_le_bytes());
    let checksum = hash(&fixed[..28]);
    fixed[28..].copy_from_slice(&checksum.to_le_bytes());
    Some(())
}

fn correct_segment(file: &mut [u8]) -> Option<()> {
    let (rest, footer) = file.split_last_chunk_mut::<24>()?;
    let index = rest.get(u64::from_le_bytes(*footer.first_chunk()?) as usize..)?;
    footer[8..16].copy_from_slice(&length_and_checksum(index));
    let checksum = hash(&footer[..16]);
    footer[16..20].copy_from_slice(&checksum.to_le_bytes());
    Some(())
}

fn length_and_checksum(bytes: &[u8]) -> Vec<u8> {
    [bytes.len() as u32, hash(bytes)].map(u32::to_le_bytes).concat()
}

fn find(bytes: &[u8], magics: &[&[u8]]) -> Option<usize> {
    bytes.windows(4).position(|window| magics.contains(&window))
}
