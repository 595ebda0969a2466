//! Gives the pages of a new snapshot their files.
//!
//! A page without files is not lost: the snapshot then holds its payloads in segments, like those of any other
//! event, and the next one tries again.

use std::collections::BTreeSet;
use std::io;

use super::sources::Sources;
use crate::core::consensus::payload::lookup::page_keys;
use crate::core::machine::Machine;
use crate::core::storage::{Keys, SnapshotWriter};
use crate::types::PayloadKey;

/// The bytes of new page files after which a snapshot leaves the rest to the next one, unless the log grows
/// more between two. Meanwhile the log cannot be purged, and an upgraded cluster has all its history to copy.
const WRITTEN_BYTES_TARGET: u64 = 1 << 30;

/// The pages that have no files.
#[derive(Default)]
pub(super) struct Unfiled {
    /// Their payloads, and the keys of their records.
    pub keys: Keys,
    /// Whether one of them was left only because enough had been written.
    pub has_more: bool,
}

/// The ids of the pages that have not ended.
pub(super) fn live_pages(machine: &Machine) -> BTreeSet<PayloadKey> {
    machine.pages().map(|(_, page)| page.id).collect()
}

/// Tells by a page's id whether it has ended in this state.
pub(super) fn ended_pages(machine: &Machine) -> impl Fn(PayloadKey) -> bool + use<> {
    let live = live_pages(machine);
    let applied = machine.applied();
    move |page| page.index <= applied && !live.contains(&page)
}

/// Adds the files of the machine's pages to a snapshot, and writes those that are new.
pub(super) fn add_pages(
    machine: &Machine,
    writer: &mut SnapshotWriter,
    sources: &Sources,
) -> io::Result<Unfiled> {
    let read = |keys: &[PayloadKey]| (sources.read)(keys).into_iter().map(Result::ok).collect();
    let covered = sources.store.current().map(|current| current.last.index);
    let target = WRITTEN_BYTES_TARGET.max(sources.interval.saturating_mul(2));
    let mut unfiled = Vec::new();
    let mut has_more = false;
    let mut has_damaged = false;
    let mut written = 0;
    for (_, page) in machine.pages() {
        if writer.keep_page(page.id)
            || sources.spill.is_some_and(|spill| writer.adopt_page(spill, page.id))
        {
            continue;
        }
        let records = match (sources.read)(&[page.id]).remove(0) {
            Ok(records) => records,
            Err(_) if Some(page.id.index) <= covered => {
                has_damaged = true;
                continue;
            }
            Err(error) => return Err(io::Error::other(error)),
        };
        let malformed = || io::Error::other(format!("the records under {} do not parse", page.id));
        let keys = page_keys(&records).ok_or_else(malformed)?;
        has_more |= written >= target;
        let may_write = written < target && !sources.store.is_short();
        if may_write
            && writer.write_page(page.id, (&keys, page.bytes), &read).map_err(io::Error::other)?
        {
            written += page.bytes;
        } else {
            unfiled.extend([keys, Keys::from_iter([page.id])]);
        }
    }
    // Only its records tell which payloads a page needs. The current snapshot holds them all.
    unfiled.extend(has_damaged.then(|| writer.held_now()));
    sources.store.set_keeps_dead_events(has_damaged);
    Ok(Unfiled { keys: Keys::union(&unfiled), has_more })
}
