//! Reads the records of sealed pages, and loads them: every replica then takes them from the log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::Semaphore;

use super::Replica;
use crate::core::consensus::propose::proposer::Done;
use crate::core::consensus::raft::config::RaftRuntime;
use crate::core::intake::SourceId;
use crate::core::machine::{Command, Page, PageRecords, Reply};
use crate::support::log::{debug, error};
use crate::types::{ChannelId, Code, PayloadKey, Rejection, Seq, advice, limits};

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

/// Why the records of a page have not come.
#[derive(Debug)]
pub(crate) enum PageError {
    /// No member can read them.
    Unreadable(Rejection),
    /// A member that does not answer may have them.
    Unavailable(Rejection),
    Refused(Rejection),
}

impl From<PageError> for Rejection {
    fn from(error: PageError) -> Rejection {
        let (PageError::Unreadable(why) | PageError::Unavailable(why) | PageError::Refused(why)) =
            error;
        why
    }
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
    /// The records that may stay in memory: the setting `event_records_max`, or what the memory allows.
    pub(crate) fn records_max(&self) -> u64 {
        let most = self.0.paging.records_max.min(self.records_that_fit());
        if self.lacks_memory().is_some() { most / 4 } else { most }
    }

    /// The size of the cache of payloads.
    pub(crate) fn cached_bytes_max(&self) -> u64 {
        self.shared().payloads.cache.bytes_max()
    }

    pub(crate) fn page_counts(&self) -> PageCounts {
        let Paging { loaded, unreadable, seals_refused, .. } = &self.0.paging;
        PageCounts {
            loaded: loaded.load(Ordering::Relaxed),
            unreadable: unreadable.load(Ordering::Relaxed),
            seals_refused: seals_refused.load(Ordering::Relaxed),
        }
    }

    /// The page that has this event and the bytes of its records, if it is sealed.
    async fn stored_records(
        &self,
        channel: ChannelId,
        seq: Seq,
    ) -> Result<Option<(Page, Bytes)>, PageError> {
        let find = || {
            self.read(|machine| {
                let found = machine.channel(channel)?;
                Some((found.sealed_at(seq)?.page.clone(), found.name().clone()))
            })
        };
        let Some((page, name)) = find() else { return Ok(None) };
        let cause = match self.payloads(vec![page.id]).await.remove(0) {
            Ok(payload) => return Ok(Some((page, payload.event.body()))),
            Err(cause) => cause,
        };
        let is_lost = self.lost_payloads(vec![page.id]).await.is_some_and(|lost| !lost.is_empty());
        // The page may have ended meanwhile, and its file be gone.
        if find().is_none_or(|(now, _)| now.id != page.id) {
            return Ok(None);
        }
        self.0.paging.unreadable.fetch_add(1, Ordering::Relaxed);
        let message = format!(
            "events {} to {} of channel '{name}' cannot be found on disk: {cause}",
            page.range.first, page.range.last
        );
        error!("{message}");
        let why = Rejection::new(Code::StorageFailed, message)
            .hint(concat!(advice!(status), " shows the damage; see docs/operate/damage.md"));
        Err(if is_lost { PageError::Unreadable(why) } else { PageError::Unavailable(why) })
    }

    /// The id and the verified records of the page that has this event, if it is sealed.
    pub(crate) async fn read_page(
        &self,
        channel: ChannelId,
        seq: Seq,
    ) -> Result<Option<(PayloadKey, PageRecords)>, PageError> {
        let Some((page, bytes)) = self.stored_records(channel, seq).boxed().await? else {
            return Ok(None);
        };
        let id = page.id;
        let records = self.env().blocking(move || page.decode(&bytes)).boxed().await.flatten();
        let wrong = || {
            Rejection::new(
                Code::StorageFailed,
                format!("the records under {id} are not those of their page"),
            )
        };
        Ok(Some((id, records.ok_or_else(|| PageError::Unavailable(wrong()))?)))
    }

    /// Loads the page that has this event, if it is sealed.
    pub(crate) fn load_page(
        &self,
        channel: ChannelId,
        seq: Seq,
    ) -> BoxFuture<'_, Result<(), PageError>> {
        let load = async move {
            let _turn = self.0.paging.loads.acquire().await;
            let Some((page, records)) = self.stored_records(channel, seq).await? else {
                return Ok(());
            };
            let command = Command::LoadPage { channel, first: page.range.first, records };
            let reply = self.execute(SourceId::Pages.into(), command).await;
            if let Reply::Rejected(why) = reply.map_err(|error| PageError::Refused(error.into()))? {
                return Err(PageError::Refused(why));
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
        let needed = command
            .facts()
            .page
            .is_some()
            .then(|| self.read(|machine| machine.page_needed_by(&command)));
        let Some(mut needed) = needed.flatten() else {
            return self.0.proposer.submit(source, command, done);
        };
        let replica = self.clone();
        self.env().spawn(async move {
            // A page is sealed again if too many are loaded, but keeps the records of its dead letters.
            for _ in 0..limits::JOBS_PER_REQUEST_MAX {
                if let Err(why) = replica.load_page(needed.0, needed.1).await {
                    return done(Ok(Reply::Rejected(why.into())));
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
