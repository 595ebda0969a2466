//! Deletes what only old moments need.
//!
//! Bases go first, then the log, and then files. So an interruption leaves no base that lacks something. A file
//! goes only if no kept base or plan names it, and those are looked for in more ways than by a listing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

use super::encryption::WRONG_KEY;
use super::inventory::Inventory;
use super::object::{BaseId, Object};
use super::reader::Reader;
use super::store::{Fault, refuse_foreign};
use crate::server::offline::{ArchiveReplay, ArchivedBase};
use crate::server::storage::is_snapshot;
use crate::support::exit::Failure;

/// An archiver writes a new plan long before this time has passed, unless it has stopped.
const PLAN_KEPT_MS: u64 = 24 * 3_600_000;
/// A second base serves if the first is found damaged.
const BASES_MIN: usize = 2;

/// What was deleted, or would be.
#[derive(Debug, Default, Serialize)]
pub struct Pruned {
    pub bases: usize,
    pub log_objects: usize,
    pub files: usize,
    pub bytes: u64,
    /// The oldest moment that can still be restored.
    pub from_ms: Option<u64>,
}

impl Reader {
    /// The longer of the times between the last two bases, and from the last one to the newest moment.
    pub(super) fn newest_interval_ms(&self) -> u64 {
        let bases =
            self.inventory.whole_bases().rev().take(2).map(|base| self.date_ms(base.taken.time));
        let dates = Vec::from_iter(
            self.periods.last().map(|period| period.until_ms).into_iter().chain(bases),
        );
        dates.windows(2).map(|pair| pair[0].saturating_sub(pair[1])).max().unwrap_or(0)
    }

    /// Keeps every moment of the last `keep_ms`. They count back from the archive's newest moment, so an archive
    /// that is no longer written does not dwindle.
    pub async fn prune(&self, keep_ms: u64, is_dry_run: bool) -> Result<Pruned, Failure> {
        refuse_foreign(self.url(), &self.folder.store.top().await?.foreign)?;
        refuse_foreign(self.url(), &self.inventory.foreign)?;
        self.require_newest_key()?;
        // A cluster's clock that has jumped ahead must not make everything old.
        let newest_ms =
            self.periods.last().map_or(0, |period| period.until_ms).min(super::now().0 / 1000);
        let bases =
            self.inventory.whole_bases().map(|base| (base.id.index, self.date_ms(base.taken.time)));
        let from_ms = newest_ms.saturating_sub(keep_ms);
        let oldest = oldest_kept(&Vec::from_iter(bases), from_ms);
        // Before a recent base lie recent moments. Their base lacks a file, which somebody may put back.
        let first_index = oldest.filter(|(_, ms)| *ms <= from_ms).map_or(0, |(index, _)| index);

        let is_old = |object: &Object| matches!(object, Object::Base(id) if id.index < first_index);
        let records = self.inventory.records.iter().map(|(object, size)| (object.clone(), *size));
        let bases: BTreeMap<_, _> = records.filter(|(object, _)| is_old(object)).collect();
        let old_log = self.inventory.log.iter().filter(|(piece, _)| piece.last <= first_index);
        let log: BTreeMap<_, _> =
            old_log.map(|(piece, size)| (Object::Log(*piece), *size)).collect();
        let delete = async |objects: &BTreeMap<Object, u64>| {
            if is_dry_run {
                Ok(())
            } else {
                self.folder.delete(&Vec::from_iter(objects.keys().cloned())).await
            }
        };
        let mut uses = Uses::default();
        for object in bases.keys() {
            if let Some(base) = unless_unreadable(self.folder.get_base(object).await)? {
                uses.expired.extend(self.snapshot_of(&base));
            }
        }
        delete(&bases).await?;
        delete(&log).await?;

        self.find_uses(&mut uses, first_index, newest_ms).await?;
        let mut files = self.inventory.files.clone();
        files.retain(|file, _| uses.is_unneeded(file));
        let plans = &uses.old_plans;
        delete(plans).await?;
        delete(&files).await?;
        if !is_dry_run {
            self.folder.delete_partial_objects(Duration::from_millis(PLAN_KEPT_MS));
            let is_unneeded = |object: &Object| match object {
                Object::Base(id) | Object::Plan(id) => id.index < first_index,
                Object::Log(piece) => piece.last <= first_index,
                Object::File { .. } => uses.is_unneeded(object),
            };
            self.folder.delete_versions(is_unneeded).await?;
        }
        // The files that stay may have erased events.
        let damaged = self
            .inventory
            .damaged
            .iter()
            .find(|(object, _)| matches!(object, Object::Base(id) if id.index >= first_index));
        if let Some((_, why)) = damaged.filter(|_| first_index > 0) {
            return Err(super::failure(
                format!("no file is pruned, because a kept base cannot be read: {why}"),
                "delete that base from the store; the log and the base before it give the same moments",
            ));
        }
        Ok(Pruned {
            bases: bases.len(),
            log_objects: log.len(),
            files: files.len(),
            bytes: [&bases, &log, plans, &files].into_iter().flat_map(BTreeMap::values).sum(),
            from_ms: oldest.map(|(_, ms)| ms),
        })
    }

    /// Reads the bases from `first_index` on, and all plans.
    async fn find_uses(
        &self,
        uses: &mut Uses,
        first_index: u64,
        newest_ms: u64,
    ) -> Result<(), Failure> {
        // An archiver may have begun a base meanwhile that relies on an old file.
        let mut now = Inventory { records: self.inventory.records.clone(), ..Inventory::default() };
        now.list_records(&self.folder).await?;
        let mut ids = BTreeSet::new();
        for (object, size) in &now.records {
            let (Object::Base(id) | Object::Plan(id)) = *object else { continue };
            ids.insert(id);
            if *object != Object::Plan(id) {
                continue;
            }
            match self.folder.get_base(object).await {
                Ok(plan) if self.date_ms(plan.taken.time) + PLAN_KEPT_MS < newest_ms => {
                    uses.expired.extend(self.snapshot_of(&plan));
                    uses.old_plans.insert(object.clone(), *size);
                }
                Ok(plan) => uses.needed.extend(self.folder.files(&plan)),
                Err(Fault::Damaged(..)) if id.index < first_index => {
                    uses.old_plans.insert(object.clone(), *size);
                }
                // A plan that is gone has become a base, or has given way to one that may not be listed yet.
                Err(Fault::Damaged(..)) => {
                    uses.is_incomplete |= !self.folder.has(&Object::Base(id)).await?;
                }
                Err(Fault::Failed(failure)) => return Err(failure),
            }
        }
        for id in ids.iter().filter(|id| id.index >= first_index) {
            let base = Object::Base(*id);
            self.note_use(uses, &base, now.records.contains_key(&base)).await?;
        }
        // Without any base, the listings have probably failed.
        uses.is_incomplete |= self.inventory.bases.is_empty();

        // A snapshot that nothing names was left by an interruption, or shows a base that is not listed.
        for file in self.inventory.files.keys() {
            let Object::File { name, .. } = file else { continue };
            if !is_snapshot(name) || !uses.is_unneeded(file) || uses.expired.contains(file) {
                continue;
            }
            let Some(bytes) = unless_unreadable(self.folder.get(file).await)? else { continue };
            let index = ArchiveReplay::of_snapshot(name, bytes)?.last().index;
            if index < first_index {
                continue;
            }
            let maker = name.split('-').nth(1).and_then(|hex| u64::from_str_radix(hex, 16).ok());
            for node in BTreeSet::from_iter(ids.iter().map(|id| id.node).chain(maker)) {
                let id = BaseId { index, node };
                self.note_use(uses, &Object::Plan(id), false).await?;
                self.note_use(uses, &Object::Base(id), false).await?;
            }
        }
        Ok(())
    }

    /// Keeps the files of a base or a plan, which need not exist unless it is listed.
    async fn note_use(
        &self,
        uses: &mut Uses,
        record: &Object,
        is_listed: bool,
    ) -> Result<(), Failure> {
        match self.folder.get_base(record).await {
            Ok(base) => uses.needed.extend(self.folder.files(&base)),
            Err(Fault::Damaged(..)) => {
                uses.is_incomplete |= is_listed || self.folder.has(record).await?;
            }
            Err(Fault::Failed(failure)) => return Err(failure),
        }
        Ok(())
    }

    fn snapshot_of(&self, base: &ArchivedBase) -> Option<Object> {
        let file = base.head.files.iter().find(|file| is_snapshot(&file.name))?;
        Some(self.folder.file(base, file))
    }
}

/// What the bases and plans say about the files.
#[derive(Default)]
struct Uses {
    needed: BTreeSet<Object>,
    /// Whether a kept base or plan cannot be read, so that nobody knows which files it needs.
    is_incomplete: bool,
    /// The snapshots of the bases and plans that go.
    expired: BTreeSet<Object>,
    old_plans: BTreeMap<Object, u64>,
}

impl Uses {
    fn is_unneeded(&self, file: &Object) -> bool {
        !self.is_incomplete && !self.needed.contains(file)
    }
}

/// `None` for an object that is damaged, or whose key has been given up.
fn unless_unreadable<T>(read: Result<T, Fault>) -> Result<Option<T>, Failure> {
    match read {
        Ok(content) => Ok(Some(content)),
        Err(Fault::Failed(failure)) if failure.code != WRONG_KEY => Err(failure),
        Err(_) => Ok(None),
    }
}

/// The newest of these bases that was taken by `from_ms`, unless too few would be left. Each is an index and a date.
fn oldest_kept(bases: &[(u64, u64)], from_ms: u64) -> Option<(u64, u64)> {
    let newest_old = bases.iter().take_while(|(_, ms)| *ms <= from_ms).count().saturating_sub(1);
    bases.get(newest_old.min(bases.len().saturating_sub(BASES_MIN))).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_base_before_the_kept_time_stays_and_so_do_the_last_two() {
        let bases = [(1, 10), (2, 20), (3, 30), (4, 40)];
        let kept =
            [0, 10, 19, 20, 29, 30, 99].map(|from_ms| oldest_kept(&bases, from_ms).unwrap().0);
        assert_eq!(kept, [1, 1, 1, 2, 2, 3, 3]);
        assert_eq!(oldest_kept(&bases[..1], 99), Some((1, 10)));
        assert_eq!(oldest_kept(&[], 99), None);
    }
}
