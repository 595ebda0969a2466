//! Writes the files of new pages, and carries those of older ones into the next snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::super::files;
use super::super::keys::Keys;
use super::super::orphans::OrphanFiles;
use super::super::segment::Segment;
use super::super::spill::SpillSegments;
use super::super::store::{EventStore, FileGuard};
use super::super::writer::SnapshotWriter;
use super::{PageFile, name_of};
use crate::core::storage::error::StorageError;
use crate::types::limits::{SEGMENT_BYTES_TARGET, SNAPSHOT_FREE_BYTES_MIN};
use crate::types::{Payload, PayloadKey};

/// A file of a page that has ended, and the events in it that are still needed.
pub(crate) struct EndedFile {
    file: PageFile,
    pub keys: Keys,
    pub live_bytes: u64,
}

impl EndedFile {
    pub fn page(&self) -> PayloadKey {
        self.file.page
    }

    pub fn has_records(&self) -> bool {
        self.file.has_records
    }

    pub fn bytes(&self) -> u64 {
        self.file.info.file.len
    }
}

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

    /// The files that have one of these payloads, of the current snapshot's pages that were not taken over.
    pub(crate) fn ended_files_with(&self, wanted: &Keys) -> Vec<EndedFile> {
        let Some(current) = self.store.state().current.clone() else { return Vec::new() };
        let kept: BTreeSet<PayloadKey> = self.pages.iter().map(|file| file.page).collect();
        let may_hold = |file: &&PageFile| {
            !kept.contains(&file.page) && wanted.has_any_in(file.first, file.last)
        };
        // The ranges of different channels overlap, so only a file's index tells what it has.
        let with_keys = |file: &PageFile| {
            let (live_bytes, keys) = match Segment::open(self.store.disk(), file.info.clone()) {
                Ok(index) => {
                    let keys = index.keys.both(wanted);
                    (index.live_bytes(self.store.disk(), &keys), keys)
                }
                Err(_) => {
                    (file.info.file.len, wanted.iter().filter(|key| file.may_hold(*key)).collect())
                }
            };
            (!keys.is_empty()).then(|| EndedFile { file: file.clone(), keys, live_bytes })
        };
        current.pages.all().iter().filter(may_hold).filter_map(with_keys).collect()
    }

    /// Takes over those files, in place of copying the payloads. A repair also needs the file with the records.
    pub(crate) fn keep_files_with(&mut self, keys: &Keys) {
        let Some(current) = self.store.state().current.clone() else { return };
        let ended = self.ended_files_with(keys);
        for same_page in ended.chunk_by(|a, b| a.file.page == b.file.page) {
            let is_needed = |file: &&PageFile| {
                file.has_records || same_page.iter().any(|ended| ended.file == **file)
            };
            self.pages
                .extend(current.pages.of(same_page[0].file.page).iter().filter(is_needed).cloned());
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
        events: (&Keys, u64),
        read: &ReadPayloads,
    ) -> Result<bool, StorageError> {
        let written = self.store.write_page(page, events, read)?;
        Ok(written.inspect(|written| self.add_page(written)).is_some())
    }

    /// Takes over the files that were written for a page when it left the cache. Returns false if there are none.
    pub(crate) fn adopt_page(&mut self, spill: &SpillSegments, page: PayloadKey) -> bool {
        spill.page(page).inspect(|written| self.add_page(written)).is_some()
    }

    /// Its events are old by now, and should not displace newer ones from the page cache.
    fn add_page(&mut self, written: &WrittenPage) {
        written
            .parts
            .iter()
            .for_each(|part| self.store.disk().evict(&files::path(part.file.name())));
        self.pages.extend(written.parts.iter().map(|part| part.file.clone()));
        self.page_pins.extend(written.parts.iter().map(|part| part.pin.clone()));
    }
}

/// The synced files of a page that no snapshot lists yet.
#[derive(Clone)]
pub(in crate::core::storage::events) struct WrittenPage {
    pub id: PayloadKey,
    parts: Vec<WrittenFile>,
}

#[derive(Clone)]
struct WrittenFile {
    file: PageFile,
    segment: Arc<Segment>,
    /// Without it, another commit could delete the file before a snapshot lists it.
    pin: Arc<FileGuard>,
}

impl WrittenPage {
    pub fn segments(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.parts.iter().map(|part| &part.segment)
    }
}

impl EventStore {
    /// Writes the files of a page. Returns `None` if a payload cannot be read or the disk lacks the room.
    pub(in crate::core::storage::events) fn write_page(
        &self,
        page: PayloadKey,
        (events, bytes): (&Keys, u64),
        read: &ReadPayloads,
    ) -> Result<Option<WrittenPage>, StorageError> {
        // The snapshot itself needs room too.
        if self.free_bytes()? < bytes.saturating_mul(2).saturating_add(SNAPSHOT_FREE_BYTES_MIN) {
            return Ok(None);
        }
        match self.write_page_files(page, events, read) {
            Err(error) if error.is_full() => Ok(None),
            other => other,
        }
    }

    fn write_page_files(
        &self,
        page: PayloadKey,
        events: &Keys,
        read: &ReadPayloads,
    ) -> Result<Option<WrittenPage>, StorageError> {
        let mut parts = Vec::new();
        let mut part = BTreeMap::new();
        let mut bytes = 0;
        // The records have the greatest key.
        for keys in events.batches().chain([vec![page]]) {
            for (key, payload) in keys.iter().zip(read(&keys)) {
                let Some(payload) = payload else { return Ok(None) };
                bytes += payload.event.len();
                part.insert(*key, payload);
                if bytes >= SEGMENT_BYTES_TARGET || *key == page {
                    let payloads = std::mem::take(&mut part);
                    parts.push(self.write_page_file(page, parts.len(), &payloads)?);
                    bytes = 0;
                }
            }
        }
        Ok(Some(WrittenPage { id: page, parts }))
    }

    fn write_page_file(
        &self,
        page: PayloadKey,
        part: usize,
        payloads: &BTreeMap<PayloadKey, Payload>,
    ) -> Result<WrittenFile, StorageError> {
        let draft = OrphanFiles::of(self);
        let mut segment = write_draft(&draft, payloads)?;
        let name = name_of(page, part, segment.info.file.crc);
        let written = std::mem::replace(&mut segment.info.file.name, name);
        let info = segment.info.clone();
        let pin = Arc::new(self.pin_files(vec![info.file.clone()]));
        put_in_place(&draft, &written, &info.file.name)?;
        let mut events = payloads.keys().copied().filter(|key| *key != page);
        let first = events.next().unwrap_or(page);
        let last = events.next_back().unwrap_or(first);
        let file = PageFile { page, first, last, has_records: payloads.contains_key(&page), info };
        Ok(WrittenFile { file, segment: Arc::new(segment), pin })
    }
}

/// Writes a page file durably, under the name of a segment.
pub(super) fn write_draft(
    draft: &Arc<OrphanFiles>,
    payloads: &BTreeMap<PayloadKey, Payload>,
) -> Result<Segment, StorageError> {
    Segment::write(draft.store().disk(), draft.segment_name(), payloads)
}

/// Gives a draft its name as a page file.
pub(super) fn put_in_place(
    draft: &OrphanFiles,
    written: &str,
    name: &str,
) -> Result<(), StorageError> {
    let disk = draft.store().disk();
    let failed = StorageError::io(format!("writing {name}"));
    disk.rename(&files::path(written), &files::path(name)).map_err(failed)?;
    draft.forget_all();
    Ok(())
}
