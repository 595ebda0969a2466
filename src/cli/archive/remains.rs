//! Reads the bases that lack segments or page files, for a restore that gives up their events.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::TryStreamExt;

use super::inventory::{Base, Inventory};
use super::object::{Object, Piece};
use super::progress::Progress;
use super::reader::{Reader, Until};
use super::store::Fault;
use crate::server::offline::{ArchivedBase, LostEvents, OfflineError, Salvage};
use crate::server::storage::{FileInfo, is_snapshot};
use crate::support::exit::Failure;

/// Takes a file of a base, and what the store has of it.
type TakeRemains<'a> = dyn FnMut(&FileInfo, Bytes) -> Result<(), OfflineError> + 'a;

impl Reader {
    /// The bases that lack files, but have their snapshot, which is their first file.
    pub(super) fn damaged_bases(&self) -> impl Iterator<Item = &Base> {
        self.inventory.bases.iter().filter(
            |base| matches!(&base.lacks, Some((Object::File { name, .. }, _)) if !is_snapshot(name)),
        )
    }

    /// The bases and the log, as if those bases were whole.
    pub(super) fn inventory_with_loss(&self) -> Inventory {
        let usable = self.inventory.whole_bases().chain(self.damaged_bases());
        let mut bases = Vec::from_iter(usable.map(|base| Base { lacks: None, ..base.clone() }));
        bases.sort_by_key(|base| base.id);
        Inventory { bases, log: self.inventory.log.clone(), ..Inventory::default() }
    }

    /// Whether there is a damaged base, and no whole one that leads to the moment.
    pub(super) async fn needs_damaged_base(&self, until: Until) -> bool {
        self.damaged_bases().next().is_some()
            && !self.index_of(until).await.is_ok_and(|index| self.inventory.route(index).is_some())
    }

    /// The base from which to restore `index`, and the pieces between them. If it cannot be a whole base, it is
    /// the newest of those that lack the fewest files.
    pub(super) fn route(&self, index: u64) -> Option<(&Base, Vec<Piece>)> {
        self.inventory.route(index).or_else(|| {
            let leads_there = |base: &&Base| {
                (base.id.index..=self.inventory.reach(base.id.index)).contains(&index)
            };
            let bases = self.damaged_bases().filter(|_| self.accepts_loss).filter(leads_there);
            let base = bases.max_by_key(|base| {
                std::cmp::Reverse(base.lacks.as_ref().map(|(_, count)| *count))
            })?;
            Some((base, self.inventory.pieces_after(base.id.index, index)))
        })
    }

    /// Lets the damaged bases count, and finds all damage in the one from which the moment is restored. `read`
    /// has the files that are known to be right.
    pub(super) async fn accept_loss(
        &mut self,
        until: Until,
        read: &mut BTreeSet<Object>,
    ) -> Result<(), Failure> {
        self.set_accepts_loss(true).await?;
        self.despite_damage(async |reader| reader.read_unread(until, read).await).await
    }

    async fn read_unread(&self, until: Until, read: &mut BTreeSet<Object>) -> Result<(), Fault> {
        let index = self.index_of(until).await?;
        let (base, _) = self.route(index).ok_or_else(|| self.refusal(until))?;
        let mut unread = self.folder.files(&self.folder.get_base(&Object::Base(base.id)).await?);
        unread.retain(|file| self.inventory.has_file(file) && !read.contains(file));
        let mut progress =
            Progress::new(unread.iter().filter_map(|file| self.inventory.files.get(file)).sum());
        let mut files = self.folder.get_all(unread);
        while let Some((file, bytes)) = files.try_next().await? {
            read.insert(file);
            progress.add(bytes.len());
        }
        Ok(())
    }

    /// Passes the files of a base to `take` in their order, also those that are known to be damaged or missing.
    pub(super) async fn read_remains(
        &self,
        record: &ArchivedBase,
        progress: &mut Progress,
        take: &mut TakeRemains<'_>,
    ) -> Result<(), Fault> {
        let objects = self.folder.files(record).into_iter();
        let mut whole =
            self.folder.get_all(objects.filter(|file| self.inventory.has_file(file)).collect());
        for file in &record.head.files {
            let object = self.folder.file(record, file);
            let bytes = if self.inventory.has_file(&object) {
                whole.try_next().await?.map(|(_, bytes)| bytes).unwrap_or_default()
            } else {
                self.remains_of(&object).await?
            };
            progress.add(bytes.len());
            take(file, bytes)?;
        }
        Ok(())
    }

    /// What the store has of a file, which is asked for once more. No part of a damaged encrypted file can be
    /// trusted.
    async fn remains_of(&self, file: &Object) -> Result<Bytes, Fault> {
        let bytes = match file {
            Object::File { key: None, .. } => self.folder.fetch(file).await,
            _ => self.folder.get(file).await,
        };
        match bytes {
            Err(Fault::Damaged(..)) => Ok(Bytes::new()),
            other => other,
        }
    }

    /// What a restore of the newest moment gives up. It writes nothing.
    pub(super) async fn losses(&self) -> Result<Vec<LostEvents>, Fault> {
        let index = self.index_of(Until::Newest).await?;
        let (base, pieces) = self.route(index).ok_or_else(|| self.refusal(Until::Newest))?;
        let mut record = self.folder.get_base(&Object::Base(base.id)).await?;
        record.head.files.retain(|file| !is_snapshot(&file.name));
        let mut state = self.state_of(base).await?;
        let mut salvage = Salvage::new(state.machine());
        let mut progress = Progress::new(base.bytes + self.bytes_of(&pieces));
        self.read_remains(&record, &mut progress, &mut |file, bytes| {
            salvage.add_file(file, &bytes).map(drop)
        })
        .await?;
        self.replay(&pieces, &mut progress, &mut |log| {
            state.apply(log, index, &mut |_, _| {})?;
            salvage.add_log(log, state.machine());
            Ok(())
        })
        .await?;
        Ok(salvage.losses(state.machine())?)
    }
}
