//! What a cluster's folder holds, and which log indexes can be restored from it.
//!
//! Any listing may be short or stale. So several are joined, and a file that a base names is looked for by name.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use futures::TryStreamExt;

use super::encryption::{HEAD_BYTES, WRONG_KEY};
use super::object::{BASES, BaseId, FILES, KeyId, LOG, Object, PLANS, Piece};
use super::store::{Fault, Folder, Listings};
use crate::server::offline::{ArchivedBase, ArchivedLog, LogTime};
use crate::support::exit::Failure;

/// A base, without its list of files.
#[derive(Debug, Clone)]
pub struct Base {
    pub id: BaseId,
    pub term: u64,
    pub taken: LogTime,
    pub log_after: u64,
    pub bytes: u64,
    pub key: Option<KeyId>,
    /// The files that the store lacks: one of them, and their number.
    pub lacks: Option<(Object, usize)>,
}

impl Base {
    pub fn of(base: &ArchivedBase) -> Base {
        Base {
            id: BaseId::of(&base.head),
            term: base.head.last_term,
            taken: base.taken.clone(),
            log_after: base.log_after,
            bytes: base.head.bytes(),
            key: base.key.map(KeyId),
            lacks: None,
        }
    }
}

#[derive(Debug, Default)]
pub struct Inventory {
    /// The size of each object of that kind.
    pub records: BTreeMap<Object, u64>,
    pub files: BTreeMap<Object, u64>,
    pub log: BTreeMap<Piece, u64>,
    /// The bases that could be read, oldest first.
    pub bases: Vec<Base>,
    /// The objects that were found missing or wrong, and are left out above.
    pub damaged: BTreeMap<Object, String>,
    /// Why each of the bases that the key file does not open is left out above.
    pub locked: BTreeMap<Object, String>,
    /// The size of each piece that is left out above, because the key file does not open that part of the log.
    pub locked_log: BTreeMap<Piece, u64>,
    /// Why, for each such part.
    pub log_locks: Vec<String>,
    pub foreign: Vec<String>,
}

impl Inventory {
    pub async fn read(folder: &Folder) -> Result<Inventory, Failure> {
        let mut inventory = Inventory::without_log(folder).await?;
        inventory.list_log(folder, 0).await.map(|()| inventory)
    }

    /// Leaves out most of the log before the newest base. Listing a week of it would take minutes.
    pub async fn read_recent(folder: &Folder) -> Result<Inventory, Failure> {
        let mut inventory = Inventory::without_log(folder).await?;
        let newest = inventory.bases.last().map_or(0, |base| base.id.index);
        inventory.list_log(folder, newest).await.map(|()| inventory)
    }

    /// Has only this base, and the log after it. One listing of each kind suffices if they lead to `until`.
    pub async fn read_from(
        folder: &Folder,
        base: BaseId,
        until: u64,
    ) -> Result<Inventory, Failure> {
        let mut inventory =
            Inventory { records: [(Object::Base(base), 0)].into(), ..Inventory::default() };
        inventory.list_once(folder, FILES, "").await?;
        inventory.read_bases(folder).await?;
        inventory.list_once(folder, LOG, &log_from(base.index)).await?;
        if inventory.route(until.max(base.index)).is_none() {
            inventory.find_files(folder).await?;
            inventory.list_log(folder, base.index).await?;
        }
        Ok(inventory)
    }

    /// Lists at least the pieces with entries after `index`. It lists again from where the first of them is missing.
    async fn list_log(&mut self, folder: &Folder, index: u64) -> Result<(), Failure> {
        let newest = |log: &BTreeMap<Piece, u64>| log.keys().map(|piece| piece.last).max();
        let first_base = self.bases.iter().map(|base| base.id.index).find(|base| *base >= index);
        self.list_once(folder, LOG, &log_from(index)).await?;
        // An archiver goes on writing, so all that is later than the first listing counts as one.
        let listed_until = newest(&self.log).unwrap_or(0);
        let found = |log: &BTreeMap<Piece, u64>| {
            let earlier = log.keys().filter(|piece| piece.last <= listed_until).count();
            earlier + usize::from(earlier < log.len())
        };
        let mut listings = Listings::default();
        let mut seen_twice = listed_until;
        while !listings.agree(found(&self.log)) {
            seen_twice = newest(&self.log).unwrap_or(0);
            let reached = self.reach(first_base.unwrap_or(index));
            self.list_once(folder, LOG, &log_from(reached)).await?;
        }
        // A directory is listed in any order, so of two pieces that are written meanwhile only the later may show.
        let newest_base = self.bases.last().map_or(0, |base| base.id.index);
        let end = self.reach(seen_twice.max(newest_base));
        self.log.retain(|piece, _| piece.last <= end);
        Ok(())
    }

    /// An archiver writes a base after its files and its log, so the bases are listed first.
    async fn without_log(folder: &Folder) -> Result<Inventory, Failure> {
        let mut inventory = Inventory::default();
        inventory.list_records(folder).await?;
        inventory.find_files(folder).await.map(|()| inventory)
    }

    /// Lists the files, and reads the bases. A base lacks a file only if the store also denies having it.
    async fn find_files(&mut self, folder: &Folder) -> Result<(), Failure> {
        self.list(folder, FILES, "").await?;
        self.read_bases(folder).await?;
        let listed = self.files.len();
        let mut absent = BTreeSet::new();
        for base in self.bases.iter().filter(|base| base.lacks.is_some()) {
            let files = match folder.get_base(&Object::Base(base.id)).await {
                Ok(base) => folder.files(&base),
                Err(Fault::Damaged(..)) => continue,
                Err(Fault::Failed(failure)) => return Err(failure),
            };
            if files.iter().any(|file| absent.contains(file)) {
                continue;
            }
            for file in files {
                if self.files.contains_key(&file) {
                    continue;
                }
                let Some(size) = folder.size(&file).await? else {
                    absent.insert(file);
                    break;
                };
                self.files.insert(file, size);
            }
        }
        if self.files.len() > listed { self.read_bases(folder).await } else { Ok(()) }
    }

    /// A plan is deleted after its base is written, so one of the two is listed in this order.
    pub async fn list_records(&mut self, folder: &Folder) -> Result<(), Failure> {
        self.list(folder, PLANS, "").await?;
        self.list(folder, BASES, "").await
    }

    /// Adds the objects of one kind, from a name on.
    pub async fn list(&mut self, folder: &Folder, kind: &str, from: &str) -> Result<(), Failure> {
        let mut listings = Listings::default();
        loop {
            self.list_once(folder, kind, from).await?;
            if listings.agree(self.records.len() + self.files.len() + self.log.len()) {
                return Ok(());
            }
        }
    }

    async fn list_once(&mut self, folder: &Folder, kind: &str, from: &str) -> Result<(), Failure> {
        let mut listed = folder.list(kind, from);
        while let Some((path, size)) = listed.try_next().await? {
            match Object::parse(&path) {
                Some(Object::Log(piece)) => drop(self.log.insert(piece, size)),
                Some(file @ Object::File { .. }) => drop(self.files.insert(file, size)),
                Some(record) => drop(self.records.insert(record, size)),
                None if self.foreign.is_empty() => {
                    self.foreign.push(format!("{}/{path}", folder.cluster))
                }
                None => {}
            }
        }
        Ok(())
    }

    async fn read_bases(&mut self, folder: &Folder) -> Result<(), Failure> {
        self.bases.clear();
        let mut locked = Vec::new();
        for object in self.records.keys().filter(|object| matches!(object, Object::Base(_))) {
            match folder.get_base(object).await {
                Ok(base) => {
                    let files = folder.files(&base).into_iter();
                    let mut lacking = files.filter(|file| !self.has_file(file));
                    let lacks = lacking.next().map(|first| (first, 1 + lacking.count()));
                    self.bases.push(Base { lacks, ..Base::of(&base) });
                }
                // One that is gone has just been pruned.
                Err(Fault::Damaged(object, why)) if folder.has(&object).await? => {
                    self.damaged.insert(object, why);
                }
                Err(Fault::Damaged(..)) => {}
                // The loss of an old key must not cost the bases of a newer one.
                Err(Fault::Failed(failure)) if failure.code == WRONG_KEY => {
                    locked.push((object.clone(), failure))
                }
                Err(Fault::Failed(failure)) => return Err(failure),
            }
        }
        self.locked =
            locked.iter().map(|(base, why)| (base.clone(), why.message.clone())).collect();
        locked.pop().filter(|_| self.bases.is_empty()).map_or(Ok(()), |(_, why)| Err(why))
    }

    /// Whether this entry is in a part of the log that the key file does not open.
    pub fn is_locked(&self, index: u64) -> bool {
        self.locked_log.keys().any(|piece| (piece.first..=piece.last).contains(&index))
    }

    /// Whether a file is there with its whole length.
    pub fn has_file(&self, file: &Object) -> bool {
        let Object::File { len, key, .. } = file else { return false };
        self.files.get(file) == Some(&len.saturating_add(key.map_or(0, |_| HEAD_BYTES as u64)))
    }

    /// Goes on without an object.
    pub async fn exclude(
        &mut self,
        folder: &Folder,
        object: Object,
        why: String,
    ) -> Result<(), Failure> {
        self.damaged.insert(object.clone(), why);
        if let Object::Log(piece) = object {
            self.log.remove(&piece);
            return Ok(());
        }
        self.files.remove(&object);
        self.records.remove(&object);
        self.read_bases(folder).await
    }

    pub fn bytes(&self) -> u64 {
        let log = self.log.values().chain(self.locked_log.values());
        self.records.values().chain(self.files.values()).chain(log).sum()
    }

    pub fn whole_bases(&self) -> impl DoubleEndedIterator<Item = &Base> {
        self.bases.iter().filter(|base| base.lacks.is_none())
    }

    /// The last index that any object has or had, whether it can be restored or not.
    pub fn newest_index(&self) -> Option<u64> {
        let of_object = |object: &Object| match object {
            Object::Base(id) => Some(id.index),
            Object::Log(piece) => Some(piece.last),
            _ => None,
        };
        let others = self.records.keys().chain(self.damaged.keys()).filter_map(of_object);
        self.log.keys().chain(self.locked_log.keys()).map(|piece| piece.last).chain(others).max()
    }

    /// Consecutive pieces that lead from the state at `index` as far as possible, or at least to `until`.
    pub fn pieces_after(&self, index: u64, until: u64) -> Vec<Piece> {
        let mut chosen = Vec::new();
        let mut reached = index;
        let first = index.saturating_sub(ArchivedLog::ENTRIES_MAX);
        for (piece, _) in self.log.range(Piece { first, last: 0 }..) {
            if reached >= until || piece.first - 1 > reached {
                break;
            }
            if piece.last > reached {
                chosen.push(*piece);
                reached = piece.last;
            }
        }
        chosen
    }

    /// The last index that the log leads to from the state at `index`.
    pub fn reach(&self, index: u64) -> u64 {
        self.pieces_after(index, u64::MAX).last().map_or(index, |piece| piece.last)
    }

    /// Each range of indexes that can be restored, as its first base and its last index.
    pub fn periods(&self) -> Vec<(&Base, u64)> {
        let mut periods: Vec<(&Base, u64)> = Vec::new();
        for base in self.whole_bases() {
            if periods.last().is_none_or(|(_, last)| *last < base.id.index) {
                periods.push((base, self.reach(base.id.index)));
            }
        }
        periods
    }

    /// The newest base from which the log leads to `index`, and the pieces between them.
    pub fn route(&self, index: u64) -> Option<(&Base, Vec<Piece>)> {
        let base = self.whole_bases().rfind(|base| base.id.index <= index)?;
        let pieces = self.pieces_after(base.id.index, index);
        (pieces.last().map_or(base.id.index, |piece| piece.last) >= index).then_some((base, pieces))
    }

    /// The entries that are missing right after `index`, if the archive goes on later.
    pub fn hole_after(&self, index: u64) -> Option<RangeInclusive<u64>> {
        let next = self.log.keys().map(|piece| piece.first - 1).find(|after| *after > index);
        let last = next.or(self.newest_index()).filter(|last| *last > index)?;
        Some(index + 1..=last)
    }

    /// The first index after which the log is stored without a gap up to its newest piece.
    pub fn last_run_after(&self) -> Option<u64> {
        let mut run: Option<(u64, u64)> = None;
        for piece in self.log.keys() {
            run = match run {
                Some((after, last)) if piece.first - 1 <= last => {
                    Some((after, last.max(piece.last)))
                }
                _ => Some((piece.first - 1, piece.last)),
            };
        }
        run.map(|(after, _)| after)
    }
}

/// The name from which a listing has all pieces with entries after `index`.
fn log_from(index: u64) -> String {
    format!("{:020}", index.saturating_sub(ArchivedLog::ENTRIES_MAX))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn inventory(bases: &[(u64, bool)], log: &[(u64, u64)]) -> Inventory {
        let base = |&(index, is_whole): &(u64, bool)| {
            let id = BaseId { index, node: 1 };
            let lacks = (!is_whole).then_some((Object::Base(id), 1));
            Base {
                id,
                term: 1,
                taken: LogTime::default(),
                log_after: 0,
                bytes: 0,
                key: None,
                lacks,
            }
        };
        let mut bases = Vec::from_iter(bases.iter().map(base));
        bases.sort_by_key(|base| base.id);
        let log =
            log.iter().map(|&(first, more)| (Piece { first, last: first + more }, 0)).collect();
        Inventory { bases, log, ..Inventory::default() }
    }

    proptest! {
        #[test]
        fn an_index_has_a_route_exactly_if_a_whole_base_and_every_entry_since_are_stored(
            bases in prop::collection::vec((0..40u64, any::<bool>()), 0..4),
            log in prop::collection::vec((1..40u64, 0..8u64), 0..14),
        ) {
            let inventory = inventory(&bases, &log);
            let is_stored = |index| log.iter().any(|&(first, more)| (first..=first + more).contains(&index));
            for index in 0..50 {
                let leads_there = |&(base, is_whole): &(u64, bool)| is_whole && base <= index && (base + 1..=index).all(is_stored);
                let expected = bases.iter().any(leads_there);
                let periods = inventory.periods();
                prop_assert_eq!(periods.iter().any(|(base, last)| (base.id.index..=*last).contains(&index)), expected);
                prop_assert_eq!(inventory.route(index).is_some(), expected);
                if let Some((base, pieces)) = inventory.route(index) {
                    let mut reached = base.id.index;
                    for piece in pieces {
                        prop_assert!(piece.first <= reached + 1 && piece.last > reached);
                        reached = piece.last;
                    }
                }
            }
        }
    }
}
