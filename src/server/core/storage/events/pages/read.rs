//! Finds payloads in page files.
//!
//! The key ranges of different channels' pages overlap. But a page's records are read before its events, so
//! the pages that were read last are tried first, and a search of all files is rare.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::super::files;
use super::super::segment::Segment;
use super::super::store::{EventStore, State};
use super::PageFile;
use crate::core::storage::error::StorageError;
use crate::types::{Payload, PayloadKey, limits};

/// The most indexes in memory. One takes up to 300 KiB.
const INDEXES_MAX: usize = 2 * limits::LOADED_PAGES_MAX;

type Found = Result<Option<Payload>, StorageError>;

/// The indexes of the page files that were read last, each with its page, the latest first.
#[derive(Default)]
pub(in crate::core::storage::events) struct PageIndexes(
    Mutex<VecDeque<(PayloadKey, Arc<Segment>)>>,
);

impl PageIndexes {
    fn pages(&self) -> Vec<PayloadKey> {
        self.0.lock().iter().map(|(page, _)| *page).collect()
    }

    fn get(&self, file: &PageFile) -> Option<Arc<Segment>> {
        let indexes = self.0.lock();
        indexes
            .iter()
            .find(|(_, segment)| segment.info == file.info)
            .map(|(_, segment)| segment.clone())
    }

    fn keep(&self, page: PayloadKey, segment: Arc<Segment>) {
        let mut indexes = self.0.lock();
        indexes.retain(|(_, other)| other.info != segment.info);
        indexes.push_front((page, segment));
        indexes.truncate(INDEXES_MAX);
    }

    pub(super) fn forget(&self, file: &PageFile) {
        self.0.lock().retain(|(_, segment)| segment.info != file.info);
    }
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
        let mut rest: Vec<usize> = (0..keys.len()).filter(lacks).collect();
        let wanted = rest.iter().map(|at| keys[*at]);
        let Some((low, high)) = wanted.clone().min().zip(wanted.max()) else { return };
        // The key of a page's records names its files.
        let likely = std::iter::once(high).chain(self.page_indexes().pages());
        let candidates = likely.flat_map(|page| state.files_of(page)).chain(state.page_files());
        let mut tried: Vec<&PageFile> = Vec::new();
        for file in candidates {
            let overlaps = (file.first <= high && low <= file.last)
                || (file.has_records && (low..=high).contains(&file.page));
            if !overlaps || tried.contains(&file) {
                continue;
            }
            tried.push(file);
            let inside: Vec<usize> =
                rest.iter().copied().filter(|at| file.may_hold(keys[*at])).collect();
            let inside_keys: Vec<PayloadKey> = inside.iter().map(|at| keys[*at]).collect();
            for (at, read) in inside.into_iter().zip(self.read_page_file(file, &inside_keys)) {
                if !matches!(read, Ok(None)) {
                    found[at] = read;
                }
            }
            rest.retain(|at| !matches!(found[*at], Ok(Some(_))));
            if rest.is_empty() {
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
            self.page_indexes().keep(file.page, segment);
        }
        found
    }
}
