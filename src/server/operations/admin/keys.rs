//! Admin operations on the index of keys.

use std::time::{Duration, Instant};

use super::context::AdminContext;
use super::events::LOADS_MAX;
use super::qos::find_channel;
use crate::core::listing::as_listed;
use crate::core::machine::Channel;
use crate::types::{Code, Name, Rejection, Seq, SeqRange, Start};
use crate::wire::admin::{KeyIndexBuild, KeyPage, KeyQuery};

/// A page ends with the step that brings it to one of these.
const PAGE_EVENTS_MAX: u64 = 4096;
/// An answer over HTTP keeps no more than this.
const PAGE_BYTES_TARGET: usize = 1 << 20;
const PAGE_TIME_TARGET: Duration = Duration::from_secs(1);
/// The most builds that a node reports.
const BUILDS_MAX: usize = 20;

impl AdminContext {
    /// Returns one page of a key's events.
    pub(crate) async fn key_events(
        &self,
        name: &Name,
        query: &KeyQuery,
    ) -> Result<KeyPage, Rejection> {
        check_key(&query.key)?;
        let replica = self.replica();
        let mut page = replica
            .read(|machine| find_channel(machine, name).map(|found| self.empty_page(found)))?;
        page.end = page.end.min(query.end.unwrap_or(Seq::MAX));
        let id = page.channel_id;
        let version = replica.keys().version(id, &query.key, page.end).await?;
        let max = query.max.unwrap_or(u64::MAX).min(PAGE_EVENTS_MAX) as usize;
        let start = replica.read(|machine| {
            find_channel(machine, name).map(|found| found.resolve_last(query.from))
        })?;
        let mut from = self.first_seq(name, start).await?;
        // `from` lies behind any lost events at the start.
        let first = match start {
            Start::Seq(seq) => seq,
            _ => from,
        };
        let history_start =
            || replica.read(|machine| find_channel(machine, name).map(Channel::history_start));
        page.history_start = Some(history_start()?);
        let began = Instant::now();
        let mut bytes = 0;
        while from <= version
            && page.events.len() < max
            && bytes < PAGE_BYTES_TARGET
            && began.elapsed() < PAGE_TIME_TARGET
        {
            let left = max - page.events.len();
            let found =
                replica.keys().history(id, &query.key, from..version + 1, left).await?.whole()?;
            let start = history_start()?;
            if page.events.is_empty() {
                page.history_start = Some(start);
            } else if page.history_start <= Some(from) && from < start {
                // The history was trimmed past this step. The reader sees that in the next page.
                break;
            }
            from = found.next;
            bytes += found.events.iter().map(|(.., payload)| payload.event.len()).sum::<usize>();
            replica.read(|machine| {
                let channel = find_channel(machine, name)?;
                let origin = self.origin(channel);
                page.events.extend(
                    found
                        .events
                        .into_iter()
                        .map(|event| as_listed(machine, channel, &origin, event)),
                );
                Ok::<_, Rejection>(())
            })?;
        }
        page.next = if from <= version { from } else { page.end };
        // The keys of lost events are not known, so each may have had this one.
        let passed = SeqRange { first, last: page.next.saturating_sub(1) };
        if !passed.is_empty() {
            page.lost = replica.read(|machine| {
                find_channel(machine, name).map(|channel| channel.lost().within(passed))
            })?;
        }
        Ok(KeyPage::new(page, version))
    }

    /// The first retained sequence from a position on.
    async fn first_seq(&self, name: &Name, from: Start) -> Result<Seq, Rejection> {
        for _ in 0..LOADS_MAX {
            let first = self.replica().read(|machine| {
                let channel = find_channel(machine, name)?;
                let start = machine.calendar().log_start(from);
                Ok::<_, Rejection>(
                    channel.page_of_start(start).is_none().then(|| channel.start_seq(start)),
                )
            })?;
            match first {
                Some(first) => return Ok(first),
                None => self.load_start(name, from).await?,
            }
        }
        Err(super::events::too_many_readers(name))
    }

    /// The indexes that this node is building.
    pub(super) fn key_index_builds(&self) -> Vec<KeyIndexBuild> {
        let building =
            self.replica().keys().progress().into_iter().filter(|index| !index.is_ready());
        let builds = building.take(BUILDS_MAX).map(|index| {
            let mut build = KeyIndexBuild::new(self.me(), index.channel, index.events);
            build.indexed = index.events - index.behind;
            build.obstacle = index.obstacle;
            build
        });
        builds.collect()
    }
}

/// An empty key is most likely a variable that was not set.
pub(super) fn check_key(key: &str) -> Result<(), Rejection> {
    if !key.is_empty() {
        return Ok(());
    }
    Err(Rejection::new(Code::BadRequest, "the key is empty")
        .hint("give the key as it was published"))
}
