//! Loads sealed pages: reads their records, and has every replica take them from the log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::Semaphore;

use super::Replica;
use crate::core::consensus::propose::proposer::Done;
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::intake::SourceId;
use crate::core::machine::{Command, ProtocolLevel, Reply};
use crate::support::log::{debug, error};
use crate::types::{ChannelId, Code, Rejection, Seq, limits};

/// The pages that are loaded at one time, for whomever. So sealing keeps up with any number of requests.
const LOADS_MAX: usize = 3;

/// A replica's setting, limit and counters for pages.
pub(super) struct Paging {
    records_max: u64,
    loads: Semaphore,
    loaded: AtomicU64,
    unreadable: AtomicU64,
    seals_refused: AtomicU64,
}

/// What a node has done with pages as leader, since it started.
pub(crate) struct PageCounts {
    pub loaded: u64,
    pub unreadable: u64,
    pub seals_refused: u64,
}

impl Paging {
    pub fn new(records_max: u64) -> Paging {
        Paging {
            records_max,
            loads: Semaphore::new(LOADS_MAX),
            loaded: AtomicU64::new(0),
            unreadable: AtomicU64::new(0),
            seals_refused: AtomicU64::new(0),
        }
    }
}

impl<E: RaftRuntime> Replica<E> {
    /// The setting `event_records_max`, once every member can read pages.
    pub(crate) fn records_max(&self) -> Option<u64> {
        self.may_log(ProtocolLevel::V17).then_some(self.0.paging.records_max)
    }

    pub(crate) fn page_counts(&self) -> PageCounts {
        let Paging { loaded, unreadable, seals_refused, .. } = &self.0.paging;
        PageCounts {
            loaded: loaded.load(Ordering::Relaxed),
            unreadable: unreadable.load(Ordering::Relaxed),
            seals_refused: seals_refused.load(Ordering::Relaxed),
        }
    }

    /// Loads the page that has this event, if it is sealed. The code `storage_failed` says that its records
    /// cannot be read.
    pub(crate) fn load_page(
        &self,
        channel: ChannelId,
        seq: Seq,
    ) -> BoxFuture<'_, Result<(), Rejection>> {
        let find = move || {
            self.read(|machine| {
                let found = machine.channel(channel)?;
                let page = &found.sealed_at(seq)?.page;
                Some((page.id, page.range, found.name().clone()))
            })
        };
        let load = async move {
            let _turn = self.0.paging.loads.acquire().await;
            let Some((id, range, name)) = find() else { return Ok(()) };
            let records = match self.payloads(vec![id]).await.remove(0) {
                Ok(payload) => payload.event.body(),
                // The page has ended meanwhile, and its file may be gone.
                Err(_) if find().is_none_or(|(now, ..)| now != id) => return Ok(()),
                Err(cause) => {
                    self.0.paging.unreadable.fetch_add(1, Ordering::Relaxed);
                    let (first, last) = (range.first, range.last);
                    let message = format!(
                        "events {first} to {last} of channel '{name}' cannot be found on disk: {cause}"
                    );
                    error!("{message}");
                    return Err(Rejection::new(Code::StorageFailed, message)
                        .hint("`aqueduct status` shows the damage; see docs/operate/damage.md"));
                }
            };
            let command = Command::LoadPage { channel, first: range.first, records };
            if let Reply::Rejected(why) = self.execute(SourceId::Pages.into(), command).await? {
                return Err(why);
            }
            self.0.paging.loaded.fetch_add(1, Ordering::Relaxed);
            Ok(())
        };
        load.boxed()
    }

    /// Passes a command to the proposer, after the page that it needs has been loaded. Later commands of its
    /// source may overtake it then.
    pub(super) fn submit_with_pages(&self, source: u64, command: Command, done: Done) {
        if let Command::SealPage { .. } = command {
            return self.0.proposer.submit(source, command, self.counting_refusals(done));
        }
        let needed =
            command.may_need_page().then(|| self.read(|machine| machine.page_needed_by(&command)));
        let Some(mut needed) = needed.flatten() else {
            return self.0.proposer.submit(source, command, done);
        };
        let replica = self.clone();
        self.env().spawn(async move {
            // A page is sealed again if too many are loaded. The machine then refuses the command for now.
            for _ in 0..limits::LOADED_PAGES_MAX {
                if let Err(why) = replica.load_page(needed.0, needed.1).await {
                    return done(Ok(Reply::Rejected(why)));
                }
                match replica.read(|machine| machine.page_needed_by(&command)) {
                    Some(next) => needed = next,
                    None => break,
                }
            }
            replica.0.proposer.submit(source, command, done);
        });
    }

    fn counting_refusals(&self, done: Done) -> Done {
        let replica = Arc::downgrade(&self.0);
        Box::new(move |outcome| {
            if let (Ok(Reply::Rejected(why)), Some(replica)) = (&outcome, replica.upgrade()) {
                replica.paging.seals_refused.fetch_add(1, Ordering::Relaxed);
                debug!(%why, "a page was not sealed");
            }
            done(outcome);
        })
    }
}
