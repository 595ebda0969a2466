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
}

pub(super) type Archives = BTreeMap<String, ArchiveRecord>;

impl Machine {
    /// The archives, by URL.
    pub fn archives(&self) -> impl Iterator<Item = (&String, &ArchiveRecord)> {
        self.archives.iter()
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

    fn forget_archive(&mut self, url: &str) -> Result<Reply, Rejection> {
        self.archives.remove(url).map(|_| Reply::Done).ok_or_else(|| {
            Rejection::new(Code::BadRequest, format!("the cluster knows no archive at {url}"))
                .hint(concat!(advice!(status), " lists the archives"))
        })
    }

    /// The terms of the archives in the state hash.
    pub(super) fn archive_terms(&self) -> impl Iterator<Item = u64> {
        self.archives.iter().map(|archive| state_hash::of_value(HashKind::Archive, &archive))
    }
}
