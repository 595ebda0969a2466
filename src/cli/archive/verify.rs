//! Checks that an archive can be restored, without writing anything.

use std::collections::BTreeSet;

use futures::TryStreamExt;
use serde::Serialize;

use super::inventory::Base;
use super::object::Object;
use super::progress::Progress;
use super::reader::{Reader, Until};
use super::store::Fault;
use crate::server::offline::LostEvents;
use crate::support::exit::Failure;

#[derive(Debug, Default, Serialize)]
pub struct Verified {
    /// Whether nothing is missing or damaged, and the newest moment can be restored.
    pub ok: bool,
    pub entries_replayed: u64,
    pub hashes_compared: u64,
    pub files_read: usize,
    pub problems: Vec<String>,
    /// What was not checked, because the key file does not open it.
    pub unchecked: Vec<String>,
    /// What a restore of the newest moment gives up, if it needs `--give-up-lost` and succeeds with that.
    pub would_lose: Option<Vec<LostEvents>>,
    /// What can be done about them.
    pub hint: String,
}

impl Reader {
    /// Reads what a restore of the newest moment reads, or with `is_full` everything. Of the rest, it checks
    /// that it is there. It needs the keys of what it reads.
    pub async fn verify(&mut self, is_full: bool) -> Result<Verified, Failure> {
        if is_full {
            self.require_keys()?;
        } else if self.damaged_bases().next().is_none() {
            self.require_newest_key()?;
        }
        let mut read = BTreeSet::new();
        loop {
            let verified = self.verify_listed(is_full, &mut read).await?;
            if verified.ok || !self.read_again_if_pruned().await? {
                return Ok(verified);
            }
        }
    }

    async fn verify_listed(
        &mut self,
        is_full: bool,
        read: &mut BTreeSet<Object>,
    ) -> Result<Verified, Failure> {
        let mut verified =
            self.despite_damage(async |reader| reader.read_all(is_full, read).await).await?;
        let newest = self.inventory.newest_index();
        if newest.and_then(|index| self.inventory.route(index)).is_some() {
            verified.unchecked = self.locks();
            verified.problems = self.damage();
            verified.problems.extend(self.lost_log());
        } else {
            verified.would_lose = self.would_lose(read).await?;
            verified.files_read = read.len();
            let refusal = self.refusal(Until::Newest);
            verified.problems = vec![refusal.message];
            verified.hint = refusal.hint;
        }
        verified.ok = verified.problems.is_empty();
        Ok(verified)
    }

    /// `None` if no damaged base leads to the newest moment either.
    async fn would_lose(
        &mut self,
        read: &mut BTreeSet<Object>,
    ) -> Result<Option<Vec<LostEvents>>, Failure> {
        if self.damaged_bases().next().is_none() {
            return Ok(None);
        }
        let losses = match self.accept_loss(Until::Newest, read).await {
            Ok(()) => self.despite_damage(async |reader| reader.losses().await).await,
            Err(failure) => Err(failure),
        };
        let has_route = self.inventory.newest_index().and_then(|index| self.route(index)).is_some();
        self.set_accepts_loss(false).await?;
        has_route.then_some(losses).transpose()
    }

    /// `read` has the files that are known to be right.
    async fn read_all(
        &self,
        is_full: bool,
        read: &mut BTreeSet<Object>,
    ) -> Result<Verified, Fault> {
        let mut bases = Vec::from_iter(self.inventory.whole_bases());
        let mut replays = self.inventory.periods();
        if !is_full {
            bases.drain(..bases.len().saturating_sub(1));
            replays =
                bases.iter().map(|base| (*base, self.inventory.reach(base.id.index))).collect();
        }
        let pieces_of =
            |(base, last): &(&Base, u64)| self.inventory.pieces_after(base.id.index, *last);
        let pieces: BTreeSet<_> = replays.iter().flat_map(pieces_of).collect();
        let mut unread = BTreeSet::new();
        for base in &bases {
            let files = self.folder.files(&self.folder.get_base(&Object::Base(base.id)).await?);
            unread.extend(files.into_iter().filter(|file| !read.contains(file)));
        }
        let file_bytes: u64 = unread.iter().filter_map(|file| self.inventory.files.get(file)).sum();
        let others = Vec::from_iter(
            self.inventory.log.keys().copied().filter(|piece| is_full && !pieces.contains(piece)),
        );
        let log_bytes = self.bytes_of(&Vec::from_iter(pieces)) + self.bytes_of(&others);
        let mut progress = Progress::new(file_bytes + log_bytes);

        let mut files = self.folder.get_all(Vec::from_iter(unread));
        while let Some((file, bytes)) = files.try_next().await? {
            read.insert(file);
            progress.add(bytes.len());
        }
        self.replay(&others, &mut progress, &mut |_| Ok(())).await?;
        let mut verified = Verified { files_read: read.len(), ..Verified::default() };
        for base in bases {
            let mut state = self.state_of(base).await?;
            let Some(replay) = replays.iter().find(|(first, _)| first.id == base.id) else {
                continue;
            };
            self.replay(&pieces_of(replay), &mut progress, &mut |log| {
                verified.hashes_compared += u64::from(log.hash.is_some());
                state.apply(log, u64::MAX, &mut |_, _| verified.entries_replayed += 1)
            })
            .await?;
        }
        Ok(verified)
    }

    /// The entries between two bases that an archiver had stored, and that are no longer there. Other gaps come
    /// from outages.
    fn lost_log(&self) -> Vec<String> {
        let lost = self.inventory.bases.windows(2).filter_map(|pair| {
            let stored_after = pair[1].log_after.max(pair[0].id.index);
            let reached = self.inventory.reach(stored_after);
            let hole = self.inventory.hole_after(reached).filter(|_| reached < pair[1].id.index)?;
            let is_lost = !self.inventory.is_locked(*hole.start());
            is_lost.then(|| self.missing_log(*hole.start(), *hole.end()))
        });
        lost.collect()
    }
}
