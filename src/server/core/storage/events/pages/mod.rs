//! Page files: segments that hold the events and the records of one page, and whose indexes stay on disk.
//!
//! A snapshot lists the files of its pages, and leaves their keys out of those that it holds. So neither
//! memory nor a start grows with their events.
//!
//! Every node writes the same bytes for a page, and a file's name has its checksum. So a file under its name
//! is whole, a transfer goes on from any sender, and a repair rewrites a file in place.

mod read;
mod repair;
mod write;

use serde::{Deserialize, Serialize};

use super::manifest::SegmentInfo;
use super::store::{EventStore, State};
use crate::types::PayloadKey;

pub(super) use read::PageIndexes;
pub(super) use write::{ReadPayloads, WrittenPage};

/// One file of a page.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PageFile {
    /// The key of the page's records.
    pub page: PayloadKey,
    /// The file has all events of the page from the first of these keys to the last.
    pub first: PayloadKey,
    pub last: PayloadKey,
    /// Whether it is the last file of its page, which has the records too.
    pub has_records: bool,
    pub(super) info: SegmentInfo,
}

impl PageFile {
    pub fn name(&self) -> &str {
        &self.info.file.name
    }

    /// Whether the file has this payload, if that belongs to its page.
    pub fn may_hold(&self, key: PayloadKey) -> bool {
        (self.first..=self.last).contains(&key) || (self.has_records && key == self.page)
    }
}

/// The page files of a snapshot, in the order of their pages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PageFiles(Vec<PageFile>);

impl PageFiles {
    pub fn new(mut files: Vec<PageFile>) -> PageFiles {
        files.sort_by_key(|file| (file.page, file.first));
        PageFiles(files)
    }

    pub fn all(&self) -> &[PageFile] {
        &self.0
    }

    /// The files of one page.
    pub fn of(&self, page: PayloadKey) -> &[PageFile] {
        let later = &self.0[self.0.partition_point(|file| file.page < page)..];
        &later[..later.partition_point(|file| file.page == page)]
    }

    /// Whether a decoded list is in order, and each name is that of a file of its page.
    pub fn is_sound(&self) -> bool {
        self.0.is_sorted_by_key(|file| file.page)
            && self.0.iter().all(|file| page_of(file.name()) == Some(file.page))
    }
}

impl State {
    /// The page files of both snapshots, each once.
    pub(super) fn page_files(&self) -> impl Iterator<Item = &PageFile> {
        let current = self.current.as_ref().map_or(&[][..], |snapshot| snapshot.pages.all());
        let previous = self.previous.as_ref().map_or(&[][..], |snapshot| snapshot.pages.all());
        let mut rest = current;
        let only_previous = previous.iter().filter(move |file| {
            while rest.first().is_some_and(|other| other.page < file.page) {
                rest = &rest[1..];
            }
            let mut same_page = rest.iter().take_while(|other| other.page == file.page);
            !same_page.any(|other| other.info == file.info)
        });
        current.iter().chain(only_previous)
    }

    /// The files of one page. Those that both snapshots list come twice.
    fn files_of(&self, page: PayloadKey) -> impl Iterator<Item = &PageFile> {
        self.current.iter().chain(&self.previous).flat_map(move |snapshot| snapshot.pages.of(page))
    }

    /// The live page file of this name.
    pub(super) fn page_file(&self, name: &str) -> Option<&PageFile> {
        self.files_of(page_of(name)?).find(|file| file.name() == name)
    }

    /// Whether a file is of a page that is newer than the current snapshot. It stays although no snapshot
    /// lists it, so that an interrupted transfer or build need not fetch or write it again.
    pub(super) fn awaits(&self, name: &str) -> bool {
        let covered = self.current.as_ref().map(|current| current.info.last.index);
        page_of(name).is_some_and(|page| Some(page.index) > covered)
    }
}

impl EventStore {
    /// The size of the live files of some pages.
    pub(crate) fn page_bytes(&self, counts: &dyn Fn(PayloadKey) -> bool) -> u64 {
        self.state()
            .page_files()
            .filter(|file| counts(file.page))
            .map(|file| file.info.file.len)
            .sum()
    }
}

fn name_of(page: PayloadKey, part: usize, crc: u32) -> String {
    format!("page-{:016x}-{:08x}-{part:04x}-{crc:08x}", page.index, page.position)
}

/// The page of a file, if the name is that of a whole page file.
pub(crate) fn page_of(name: &str) -> Option<PayloadKey> {
    let mut fields = name.strip_prefix("page-")?.split('-');
    let mut next = || u64::from_str_radix(fields.next()?, 16).ok();
    let page = PayloadKey { index: next()?, position: next()?.try_into().ok()? };
    let part = next()?.try_into().ok()?;
    let crc = next()?.try_into().ok()?;
    (name == name_of(page, part, crc)).then_some(page)
}
