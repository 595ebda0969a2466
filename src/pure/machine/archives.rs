//! How far each archive reaches, as its archivers have reported. It is replicated, so that a new leader also
//! knows of an archiver that has stopped.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::state_hash::{self, HashKind};
use super::{Machine, Reply};
use crate::types::{Code, Rejection, Timestamp, advice, limits};

crate::machine::commands! { |machine, place|
    NoteArchive(note) => {
        run: machine.note_archive(note),
        since: 18, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    ForgetArchive { url } => {
        run: machine.forget_archive(url),
        since: 18, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
    NoteArchiveTroubles { url, troubles } => {
        run: machine.note_archive_troubles(url, troubles),
        since: 19, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

/// An archiver's report. Its times are those of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveNote {
    pub url: String,
    /// The archiver needs only the entries after this index.
    pub index: u64,
    /// When the log ended with that entry.
    pub time: Timestamp,
    /// The newest moment that can be restored, if there is one.
    pub restorable: Option<Timestamp>,
}

/// The furthest that the notes of one archive have reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveRecord {
    pub index: u64,
    pub time: Timestamp,
    pub restorable: Option<Timestamp>,
    first_noted: Timestamp,
}

impl ArchiveRecord {
    /// The age of the newest moment that can be restored, or else of the first note.
    pub fn lag_ms(&self, now: Timestamp) -> u64 {
        now.millis_since(self.restorable.unwrap_or(self.first_noted))
    }

    /// What still holds of the record under these troubles.
    pub fn despite(mut self, troubles: &ArchiveTroubles) -> ArchiveRecord {
        self.restorable = self.restorable.filter(|_| !troubles.lacks_objects);
        self
    }
}

/// What is wrong with an archive, as an archiver has last reported.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveTroubles {
    /// Whether the store lacks objects that the newest moment needs.
    pub lacks_objects: bool,
    /// Why old moments are not deleted.
    pub pruning_failure: Option<String>,
}

pub(super) type Archives = BTreeMap<String, ArchiveRecord>;

impl Machine {
    /// The archives, by URL.
    pub fn archives(&self) -> impl Iterator<Item = (&String, &ArchiveRecord)> {
        self.archives.iter()
    }

    /// What is wrong with the archive at `url`.
    pub fn archive_troubles(&self, url: &str) -> ArchiveTroubles {
        self.archive_troubles.get(url).cloned().unwrap_or_default()
    }

    fn note_archive(&mut self, note: &ArchiveNote) -> Result<Reply, Rejection> {
        let ArchiveNote { url, index, time, restorable } = note.clone();
        if !self.archives.contains_key(&url) && self.archives.len() >= limits::ARCHIVES_MAX {
            let message = format!("the cluster already watches {} archives", self.archives.len());
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint(concat!("end the watch over an old one with ", advice!(archive_forget))));
        }
        let now = self.stamp;
        let new = ArchiveRecord {
            index: index.min(self.applied),
            time: time.min(now),
            restorable: restorable.map(|time| time.min(now)),
            first_noted: now,
        };
        let record = self.archives.entry(url).or_insert(new);
        record.index = record.index.max(new.index);
        record.time = record.time.max(new.time);
        record.restorable = record.restorable.max(new.restorable);
        Ok(Reply::Done)
    }

    fn note_archive_troubles(
        &mut self,
        url: &str,
        troubles: &ArchiveTroubles,
    ) -> Result<Reply, Rejection> {
        // The archive may have been forgotten since its note.
        if self.archives.contains_key(url) && *troubles != ArchiveTroubles::default() {
            self.archive_troubles.insert(url.into(), troubles.clone());
        } else {
            self.archive_troubles.remove(url);
        }
        Ok(Reply::Done)
    }

    /// A restored cluster gets a new folder in each archive, which has nothing yet. The lags go on growing.
    pub(super) fn begin_archives_again(&mut self) {
        self.archive_troubles.clear();
        for record in self.archives.values_mut() {
            record.first_noted = record.restorable.take().unwrap_or(record.first_noted);
        }
    }

    fn forget_archive(&mut self, url: &str) -> Result<Reply, Rejection> {
        self.archive_troubles.remove(url);
        self.archives.remove(url).map(|_| Reply::Done).ok_or_else(|| {
            Rejection::new(Code::BadRequest, format!("the cluster knows no archive at {url}"))
                .hint(concat!(advice!(status), " lists the archives"))
        })
    }

    /// The terms of the archives in the state hash.
    pub(super) fn archive_terms(&self) -> impl Iterator<Item = u64> {
        let records = self.archives.iter().map(|it| state_hash::of_value(HashKind::Archive, &it));
        let troubles = self.archive_troubles.iter();
        records.chain(troubles.map(|it| state_hash::of_value(HashKind::ArchiveTroubles, &it)))
    }
}
