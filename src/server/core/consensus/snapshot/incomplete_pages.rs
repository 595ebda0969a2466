//! Ends the sealed pages that have lost events, which stay in a page's files for as long as it lasts.
//!
//! Its other events are written again then. So a node asks for that only when it needs it: for an erasure, for
//! a backup, and while its disk is short.

use std::collections::BTreeMap;
use std::time::Duration;

use super::build::oldest_retained;
use crate::core::consensus::disk::space::DiskSpace;
use crate::core::consensus::peer::rpc::{Request, Response};
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::consensus::replica::Replica;
use crate::core::machine::{Channel, Machine};
use crate::core::storage::events::is_wasteful;
use crate::support::env::Watch;
use crate::types::{ChannelId, PayloadKey, Seq, limits};

/// The longest wait for the end of one page, and for the leader to seal what earlier ones have left.
const WAIT_MAX: Duration = Duration::from_secs(10);
const CHECK_EVERY: Duration = Duration::from_millis(10);
/// The pause between two searches on a short disk.
const SHORT_DISK_EVERY: Duration = Duration::from_secs(1);
/// The pages that a short disk ends at a time.
const SHORT_DISK_PAGES: usize = 16;
/// The records that ended pages may add to those in memory.
const RECORDS_ADDED_MAX: u64 = 4 * limits::PAGE_EVENTS;
/// How long a short disk leaves a page alone that the leader could not load.
const FAILED_PAUSE: Duration = Duration::from_secs(10);

/// The number of a page's retained events, its channel, its first sequence and its id.
type DuePage = (u64, ChannelId, Seq, PayloadKey);

impl<E: RaftRuntime> Replica<E> {
    /// Ends every page that has lost an event by now. Returns whether that has succeeded.
    pub(super) async fn end_incomplete_pages(&self) -> bool {
        let pages = self.read(|machine| due_pages(machine, |retained, all| retained < all));
        self.end_pages(&pages).await == Some(Vec::new())
    }

    /// Runs until it is dropped.
    pub(in crate::core::consensus) async fn end_pages_while_short(
        self,
        mut space: Watch<DiskSpace>,
    ) {
        let mut failed = BTreeMap::new();
        while space.wait_for(|space| space.short).await.is_some() {
            let now = self.env().monotonic();
            failed.retain(|_, retry_at| *retry_at > now);
            let mut pages = self.read(|machine| due_pages(machine, is_wasteful));
            pages.retain(|(.., id)| !failed.contains_key(id));
            pages.truncate(SHORT_DISK_PAGES);
            let left = self.end_pages(&pages).await;
            failed.extend(left.iter().flatten().map(|id| (*id, now + FAILED_PAUSE)));
            if left.is_some_and(|left| left.len() < pages.len()) {
                // Each page takes room in the log, and frees some only after two snapshots.
                let index = self.read(Machine::applied);
                self.shared().want_snapshots_from(index);
                while oldest_retained(&self.shared().payloads.store) < Some(index)
                    && space.peek().short
                {
                    self.env().sleep(SHORT_DISK_EVERY).await;
                }
            }
            self.env().sleep(SHORT_DISK_EVERY).await;
        }
    }

    /// Returns the ids of the pages that the leader cannot load. `None` if no leader answers in time.
    async fn end_pages(&self, pages: &[DuePage]) -> Option<Vec<PayloadKey>> {
        let in_memory =
            |machine: &Machine| machine.channels().map(Channel::records_in_memory).sum::<u64>();
        let mut usual = self.read(in_memory);
        let mut failed = Vec::new();
        for &(_, channel, first, id) in pages {
            // The leader may stay above its budget by a half.
            let most =
                usual.max(self.records_max().saturating_mul(2)).saturating_add(RECORDS_ADDED_MAX);
            if !self.comes_true(&|machine| in_memory(machine) <= most).await {
                usual = self.read(in_memory);
            }
            let has_ended = |machine: &Machine| {
                machine
                    .channel(channel)
                    .and_then(|of| of.sealed_at(first))
                    .is_none_or(|now| now.page.id != id)
            };
            if self.read(has_ended) {
                continue;
            }
            match self.have_loaded(channel, first).await {
                Some(false) => failed.push(id),
                Some(true) if self.comes_true(&has_ended).await => {}
                _ => return None,
            }
        }
        Some(failed)
    }

    /// Whether the leader loads a page. `None` if no leader answers.
    async fn have_loaded(&self, channel: ChannelId, first: Seq) -> Option<bool> {
        let leader = self.leadership().peek().leader?;
        if leader.id == self.me() {
            return tokio::select! { biased;
                loaded = self.load_page(channel, first) => Some(loaded.is_ok()),
                () = self.env().sleep(WAIT_MAX) => None,
            };
        }
        let link = self.link_to(leader);
        let answer = link.call(&Request::LoadPage { channel, first }, Vec::new(), WAIT_MAX).await;
        Some(answer.ok()?.0 == Response::Stored)
    }

    async fn comes_true(&self, holds: &(dyn Fn(&Machine) -> bool + Sync)) -> bool {
        let deadline = self.env().monotonic() + WAIT_MAX;
        while !self.read(holds) && self.env().monotonic() < deadline {
            self.env().sleep(CHECK_EVERY).await;
        }
        self.read(holds)
    }
}

/// The cheapest first. `is_due` gets the number of a page's retained events, and that of all.
fn due_pages(machine: &Machine, is_due: fn(u64, u64) -> bool) -> Vec<DuePage> {
    let mut pages = Vec::new();
    for channel in machine.channels() {
        for sealed in channel.sealed_from(0) {
            let retained = sealed.retained(channel.history_start()).events;
            if is_due(retained, sealed.page.events) {
                pages.push((retained, channel.id(), sealed.page.range.first, sealed.page.id));
            }
        }
    }
    pages.sort_unstable();
    pages
}
