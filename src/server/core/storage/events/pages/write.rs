//! Writes the files of new pages, and carries those of older ones into the next snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::super::files;
use super::super::keys::Keys;
use super::super::manifest::SegmentInfo;
use super::super::orphans::OrphanFiles;
use super::super::segment::Segment;
use super::super::writer::SnapshotWriter;
use super::{PageFile, name_of};
use crate::core::storage::error::StorageError;
use crate::types::limits::{SEGMENT_BYTES_TARGET, SNAPSHOT_FREE_BYTES_MIN};
use crate::types::{Payload, PayloadKey};

/// The keys whose payloads are read together.
const READ_KEYS: usize = 256;

/// Reads payloads; `None` for one that cannot be read.
pub(crate) type ReadPayloads<'a> = dyn Fn(&[PayloadKey]) -> Vec<Option<Payload>> + 'a;

impl SnapshotWriter {
    /// Takes over the files that the current snapshot has of a page. Returns false if it has none.
    pub(crate) fn keep_page(&mut self, page: PayloadKey) -> bool {
        let state = self.store.state();
        let files = state.current.as_ref().map_or(&[][..], |current| current.pages.of(page));
        self.pages.extend_from_slice(files);
        !files.is_empty()
    }

    /// Takes over the pages of the current snapshot that may have one of these payloads, in place of copying
    /// those.
    pub(crate) fn keep_pages_with(&mut self, keys: &Keys) {
        let Some(current) = self.store.state().current.clone() else { return };
        let kept: BTreeSet<PayloadKey> = self.pages.iter().map(|file| file.page).collect();
        let holds =
            |file: &&PageFile| !kept.contains(&file.page) && keys.has_any_in(file.first, file.last);
        let files = current.pages.all().iter().filter(holds);
        for page in files.map(|file| file.page).collect::<BTreeSet<_>>() {
            self.keep_page(page);
        }
    }

    /// Takes over all pages of the current snapshot.
    pub(crate) fn keep_all_pages(&mut self) {
        let state = self.store.state();
        self.pages.extend(state.current.iter().flat_map(|current| current.pages.all()).cloned());
    }

    /// Writes the files of a page, whose `events` have about `bytes`. Returns false, and adds nothing to the
    /// snapshot, if a payload cannot be read or the disk lacks the room.
    pub(crate) fn write_page(
        &mut self,
        page: PayloadKey,
        (events, bytes): (&Keys, u64),
        read: &ReadPayloads,
    ) -> Result<bool, StorageError> {
        // The snapshot itself needs room too.
        if self.store.free_bytes()?
            < bytes.saturating_mul(2).saturating_add(SNAPSHOT_FREE_BYTES_MIN)
        {
            return Ok(false);
        }
        let written = match self.write_files(page, events, read) {
            Err(error) if error.is_full() => None,
            other => other?,
        };
        let is_written = written.is_some();
        self.pages.extend(written.into_iter().flatten());
        Ok(is_written)
    }

    fn write_files(
        &mut self,
        page: PayloadKey,
        events: &Keys,
        read: &ReadPayloads,
    ) -> Result<Option<Vec<PageFile>>, StorageError> {
        // The records have the greatest key.
        let keys: Vec<PayloadKey> = events.iter().chain([page]).collect();
        let mut files = Vec::new();
        let mut part = BTreeMap::new();
        let mut bytes = 0;
        for keys in keys.chunks(READ_KEYS) {
            for (key, payload) in keys.iter().zip(read(keys)) {
                let Some(payload) = payload else { return Ok(None) };
                bytes += payload.event.len();
                part.insert(*key, payload);
                if bytes >= SEGMENT_BYTES_TARGET || *key == page {
                    files.push(self.write_file(page, files.len(), &std::mem::take(&mut part))?);
                    bytes = 0;
                }
            }
        }
        Ok(Some(files))
    }

    fn write_file(
        &mut self,
        page: PayloadKey,
        part: usize,
        payloads: &BTreeMap<PayloadKey, Payload>,
    ) -> Result<PageFile, StorageError> {
        let draft = OrphanFiles::of(&self.store);
        let mut info = write_draft(&draft, payloads)?;
        let name = name_of(page, part, info.file.crc);
        let written = std::mem::replace(&mut info.file.name, name);
        // Otherwise another commit would delete it before this snapshot lists it.
        self.page_pins.push(self.store.pin_files(vec![info.file.clone()]));
        put_in_place(&draft, &written, &info.file.name)?;
        let mut events = payloads.keys().copied().filter(|key| *key != page);
        let first = events.next().unwrap_or(page);
        let last = events.next_back().unwrap_or(first);
        Ok(PageFile { page, first, last, has_records: payloads.contains_key(&page), info })
    }
}

/// Writes a page file durably, under the name of a segment.
pub(super) fn write_draft(
    draft: &Arc<OrphanFiles>,
    payloads: &BTreeMap<PayloadKey, Payload>,
) -> Result<SegmentInfo, StorageError> {
    Ok(Segment::write(draft.store().disk(), draft.segment_name(), payloads)?.info)
}

/// Gives a draft its name as a page file. It is old data, which should not displace newer from the page cache.
pub(super) fn put_in_place(
    draft: &OrphanFiles,
    written: &str,
    name: &str,
) -> Result<(), StorageError> {
    let disk = draft.store().disk();
    let failed = StorageError::io(format!("writing {name}"));
    disk.rename(&files::path(written), &files::path(name)).map_err(failed)?;
    disk.evict(&files::path(name));
    draft.forget_all();
    Ok(())
}
