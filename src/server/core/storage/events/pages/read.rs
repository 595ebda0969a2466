//! Finds payloads in page files.
//!
//! The key ranges of different channels' pages overlap. But a page's records are read before its events, so
//! the pages that were read last are tried first, and a search of all files is rare.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use super::super::files;
use super::super::segment::Segment;
use super::super::store::{EventStore, State};
use super::PageFile;
use crate::core::storage::error::StorageError;
use crate::types::{Payload, PayloadKey};

/// The memory for indexes. One takes from 1 to 300 KiB, and a fair proxy reads in one file for each key.
const INDEX_BYTES_MAX: usize = 16 << 20;

type Found = Result<Option<Payload>, StorageError>;

/// The indexes of the page files that were read last.
#[derive(Default)]
pub(in crate::core::storage::events) struct PageIndexes(Mutex<Indexes>);

#[derive(Default)]
struct Indexes {
    /// By the number of their last use.
    by_use: BTreeMap<u64, (PageFile, Arc<Segment>)>,
    uses: BTreeMap<String, u64>,
    bytes: usize,
}

impl Indexes {
    fn remove(&mut self, name: &str) {
        if let Some((_, segment)) =
            self.uses.remove(name).and_then(|used| self.by_use.remove(&used))
        {
            self.bytes -= segment.memory_bytes();
        }
    }
}

impl PageIndexes {
    /// The pages of some of the files, the latest first.
    fn pages(&self, counts: &dyn Fn(&PageFile) -> bool) -> Vec<PayloadKey> {
        let indexes = self.0.lock();
        indexes
            .by_use
            .values()
            .rev()
            .filter(|(file, _)| counts(file))
            .map(|(file, _)| file.page)
            .collect()
    }

    fn get(&self, file: &PageFile) -> Option<Arc<Segment>> {
        let indexes = self.0.lock();
        Some(indexes.by_use.get(indexes.uses.get(file.name())?)?.1.clone())
    }

    fn keep(&self, file: &PageFile, segment: Arc<Segment>) {
        let mut indexes = self.0.lock();
        indexes.remove(file.name());
        let used = indexes.by_use.last_key_value().map_or(0, |(last, _)| last + 1);
        indexes.bytes += segment.memory_bytes();
        indexes.uses.insert(file.name().into(), used);
        indexes.by_use.insert(used, (file.clone(), segment));
        while indexes.bytes > INDEX_BYTES_MAX
            && let Some(oldest) =
                indexes.by_use.values().next().map(|(file, _)| file.name().to_owned())
        {
            indexes.remove(&oldest);
        }
    }

    pub(super) fn forget(&self, file: &PageFile) {
        self.0.lock().remove(file.name());
    }
}

/// The positions of those among ascending keys that a file may have.
fn within(file: &PageFile, wanted: &[(PayloadKey, usize)]) -> impl Iterator<Item = usize> {
    let records = (file.has_records && file.page > file.last).then_some((file.page, file.page));
    [(file.first, file.last)].into_iter().chain(records).flat_map(|(first, last)| {
        let later = &wanted[wanted.partition_point(|(key, _)| *key < first)..];
        later.iter().take_while(move |(key, _)| *key <= last).map(|(_, at)| *at)
    })
}

impl EventStore {
    /// Looks in the page files for the payloads that `found` lacks.
    pub(in crate::core::storage::events) fn read_pages(
        &self,
        state: &State,
        keys: &[PayloadKey],
        found: &mut [Found],
    ) {
        let Some(newest) = state
            .current
            .iter()
            .chain(&state.previous)
            .filter_map(|snapshot| Some(snapshot.pages.all().last()?.page))
            .max()
        else {
            return;
        };
        let lacks = |at: &usize| !matches!(found[*at], Ok(Some(_))) && keys[*at] <= newest;
        let mut wanted: Vec<_> = (0..keys.len()).filter(lacks).map(|at| (keys[at], at)).collect();
        wanted.sort_unstable();
        let Some(&(high, _)) = wanted.last() else { return };
        let may_hold_any = |file: &PageFile| within(file, &wanted).next().is_some();
        // The key of a page's records names its files.
        let likely = std::iter::once(high).chain(self.page_indexes().pages(&may_hold_any));
        let candidates = likely.flat_map(|page| state.files_of(page)).chain(state.page_files());
        let mut tried = BTreeSet::new();
        let mut left = wanted.len();
        for file in candidates.filter(|file| may_hold_any(file) && tried.insert(file.name())) {
            let inside: Vec<usize> =
                within(file, &wanted).filter(|at| !matches!(found[*at], Ok(Some(_)))).collect();
            let inside_keys: Vec<PayloadKey> = inside.iter().map(|at| keys[*at]).collect();
            for (at, read) in inside.into_iter().zip(self.read_page_file(file, &inside_keys)) {
                left -= usize::from(matches!(read, Ok(Some(_))));
                if !matches!(read, Ok(None)) {
                    found[at] = read;
                }
            }
            if left == 0 {
                return;
            }
        }
    }

    fn read_page_file(&self, file: &PageFile, keys: &[PayloadKey]) -> Vec<Found> {
        if keys.is_empty() {
            return Vec::new();
        }
        let open = || Segment::open(self.disk(), file.info.clone()).map(Arc::new);
        let segment = match self.page_indexes().get(file).map_or_else(open, Ok) {
            Ok(segment) => segment,
            Err(error) => {
                let is_damage = match &error {
                    StorageError::Io { error, .. } => files::is_damage(error),
                    other => other.is_corruption(),
                };
                if !is_damage {
                    return vec![Err(error); keys.len()];
                }
                self.suspect(file.name());
                let damaged = |key: &PayloadKey| StorageError::CorruptEvent {
                    key: *key,
                    detail: error.to_string(),
                };
                return keys.iter().map(|key| Err(damaged(key))).collect();
            }
        };
        let found = self.read_in(std::slice::from_ref(&segment), keys);
        if found.iter().any(|read| !matches!(read, Ok(None))) {
            self.page_indexes().keep(file, segment);
        }
        found
    }
}
