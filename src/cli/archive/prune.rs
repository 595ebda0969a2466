//! Deletes what only old moments need.
//!
//! Bases go first, then the log, and then files. So an interruption leaves no base that lacks something.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use super::inventory::Inventory;
use super::object::Object;
use super::reader::Reader;
use super::store::{Fault, refuse_foreign};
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
        delete(&bases).await?;
        delete(&log).await?;

        // An archiver may have begun a base meanwhile that relies on an old file.
        let mut now = Inventory::default();
        now.list_records(&self.folder).await?;
        let mut files = self.inventory.files.clone();
        let mut plans = BTreeMap::new();
        for (object, size) in now.records.into_iter().filter(|(object, _)| !is_old(object)) {
            match self.folder.get_base(&object).await {
                Ok(plan)
                    if matches!(object, Object::Plan(_))
                        && self.date_ms(plan.taken.time) + PLAN_KEPT_MS < newest_ms =>
                {
                    plans.insert(object, size);
                }
                Ok(base) => {
                    for file in self.folder.files(&base) {
                        files.remove(&file);
                    }
                }
                Err(Fault::Damaged(..)) if matches!(object, Object::Plan(id) if id.index < first_index) =>
                {
                    plans.insert(object, size);
                }
                // Nobody knows which files it needs.
                Err(Fault::Damaged(..)) => files.clear(),
                Err(Fault::Failed(failure)) => return Err(failure),
            }
        }
        delete(&plans).await?;
        delete(&files).await?;
        if !is_dry_run {
            self.folder.delete_partial_objects(Duration::from_millis(PLAN_KEPT_MS));
        }
        Ok(Pruned {
            bases: bases.len(),
            log_objects: log.len(),
            files: files.len(),
            bytes: [&bases, &log, &plans, &files].into_iter().flat_map(BTreeMap::values).sum(),
            from_ms: oldest.map(|(_, ms)| ms),
        })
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
