//! Provides the snapshot for a backup, which covers everything acknowledged before the request, and
//! lacks everything that was removed before it.

use std::time::Duration;

use crate::core::machine::{Channel, Machine};
use crate::core::storage::events::page_of;
use crate::core::storage::{Pinned, StorageError};
use crate::support::planted::{Bug, planted};
use crate::types::Name;

use super::pages::ended_pages;
use crate::core::consensus::error::ProposeError;
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::replica::Replica;

/// How often to check whether the snapshot is ready.
const CHECK_EVERY: Duration = Duration::from_millis(50);

impl<E: RaftRuntime> Replica<E> {
    /// Returns the newest snapshot once it covers `index`, building one if needed. It is pinned, so
    /// its files stay while they are copied. Fails if the disk is full or the node stops; the
    /// caller sets any timeout. Also returns whether its page files may have events that were removed
    /// before this call.
    pub(crate) async fn snapshot_for_backup(
        &self,
        index: u64,
    ) -> Result<(Pinned, bool), ProposeError> {
        let store = self.shared().payloads.store.clone();
        let pinned = async {
            while self.read(Machine::applied) < index {
                self.env().sleep(CHECK_EVERY).await;
            }
            // Without a leader the pages stay, and a backup with more than it needs is better than none.
            let have_pages_ended = self.end_incomplete_pages().await;
            let had_ended = self.read(ended_pages);
            let index = self.read(Machine::applied);
            let is_enough = |last| last >= index || planted(Bug::BackupOfBefore);
            loop {
                if store.current().is_some_and(|current| is_enough(current.last.index))
                    && let Some(pinned) = store.pin()
                {
                    // On a short disk, the file of an ended page stays for its other events.
                    let mut pages = pinned.files().iter().filter_map(|file| page_of(&file.name));
                    let has_removed =
                        !have_pages_ended || pages.any(had_ended) || store.keeps_dead_events();
                    return Ok((pinned, has_removed));
                }
                if self.shared().is_snapshot_postponed() {
                    let lack = "there is no room for a snapshot on this node's disk";
                    return Err(ProposeError::NoRoom(lack.into()));
                }
                // Triggering has no effect on a build in progress.
                if self.raft().trigger().snapshot().await.is_err() {
                    return Err(ProposeError::ShuttingDown);
                }
                self.env().sleep(CHECK_EVERY).await;
            }
        };
        tokio::select! { biased;
            () = self.stopped() => Err(ProposeError::ShuttingDown),
            pinned = pinned => pinned,
        }
    }

    /// A channel that retains an event of the damage at which a backup has failed, if one is known yet.
    pub(crate) fn damaged_channel(&self, error: &StorageError) -> Option<Name> {
        let suspects = self.shared().payloads.store.damage().peek().suspects;
        let known = suspects.iter().flat_map(|(name, file)| [page_of(name), file.first]);
        let mut keys: std::collections::BTreeSet<_> = known.flatten().collect();
        if let StorageError::CorruptEvent { key, .. } = error {
            keys.insert(*key);
        }
        let machine = self.read(Machine::clone);
        let of_page = machine
            .pages()
            .find(|(_, page)| keys.contains(&page.id))
            .and_then(|(id, _)| machine.channel(id));
        let has_event =
            |channel: &&Channel| channel.slots_from(0).any(|(_, slot)| keys.contains(&slot.key()));
        of_page.or_else(|| machine.channels().find(has_event)).map(|channel| channel.name().clone())
    }
}
