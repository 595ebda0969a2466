//! Chooses the survivors that a snapshot copies out of page files.
//!
//! A *survivor* is an event that outlives its page, such as a dead letter. The page's file stays until all of its
//! survivors are in segments, and its space is free only after the snapshot. So a nearly full disk takes
//! several rounds, which begin with the pages that are cheapest to leave.

use std::sync::atomic::Ordering;

use super::sources::Sources;
use crate::core::storage::events::is_wasteful;
use crate::core::storage::{Keys, SnapshotWriter, StorageError};

/// Those of these payloads in page files that are to be copied. `writer` has the pages that have not ended.
pub(super) fn to_copy(
    in_pages: &Keys,
    writer: &SnapshotWriter,
    sources: &Sources,
) -> Result<Keys, StorageError> {
    let files = writer.ended_files_with(in_pages);
    let mut pages = Vec::from_iter(files.chunk_by(|a, b| a.page() == b.page()));
    pages.sort_by_cached_key(|files| {
        let live: u64 = files.iter().map(|file| file.live_bytes).sum();
        live.saturating_mul(1024) / files.iter().map(|file| file.bytes()).sum::<u64>().max(1)
    });
    let is_short = sources.store.is_short() || sources.lacks_space;
    let mut budget = if sources.lacks_space { 0 } else { sources.store.spare_bytes()? };
    let mut copied = Vec::new();
    let mut left = Vec::new();
    for files in pages {
        // The file with the records stays for as long as any other of its page.
        let (with_records, others): (Vec<_>, Vec<_>) =
            files.iter().partition(|file| file.has_records());
        let mut does_one_stay = false;
        for file in others.into_iter().chain(with_records) {
            let frees_space = is_wasteful(file.live_bytes, file.bytes())
                && !(file.has_records() && does_one_stay);
            if is_short && !frees_space {
                does_one_stay = true;
            } else if let Some(rest) = budget.checked_sub(file.live_bytes) {
                budget = rest;
                copied.push(&file.keys);
            } else {
                does_one_stay = true;
                left.push(&file.keys);
            }
        }
    }
    sources.has_survivors_left.store(!left.is_empty(), Ordering::Relaxed);
    // The others share a payload with a page that has not ended, so their copies would free nothing.
    Ok(if is_short { Keys::union(copied) } else { in_pages.minus(&Keys::union(left)) })
}
