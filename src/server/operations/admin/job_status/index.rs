//! The leader's indexes of the ids of jobs. The first question for an id reads the events, and later ones read
//! only those that are new. A replicated index would keep every backlog in memory.
//!
//! A channel with `job_history` has its ids in the nodes' index on disk. It needs these only while that is far
//! behind, or cannot advance.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::core::machine::{Channel, DeadLetter, Machine, Proxy};
use crate::operations::admin::context::AdminContext;
use crate::operations::admin::scan::{Candidates, Criteria, off_runtime};
use crate::types::{Cause, ChannelId, Name, ProxyId, Rejection, Seq, SeqRange, limits};
use crate::wire::admin::RetainedEvent;

/// The entries of all indexes, at 16 bytes each. Each question reads the events that are beyond it.
pub(in crate::operations::admin) const ENTRIES_MAX: usize = 1_000_000;
/// A settled job is found by its id while it is among so many of the channel's newest events.
pub(in crate::operations::admin) const HISTORY_MAX: u64 = 250_000;
/// An index goes when nobody has asked it for this long.
const UNUSED_MAX: Duration = Duration::from_secs(600);
/// An index drops the events that are gone whenever it has grown by half, and by at least so many.
const GROWTH_MIN: usize = 1024;

/// How often an index drops them while there is no room, and reads damaged events again.
const RETRY_EVERY: Duration = Duration::from_secs(10);
/// The most events with one id that a question gets, of the pending ones and of the others.
pub(in crate::operations::admin) const MATCHES_MAX: usize = limits::JOBS_PER_REQUEST_MAX as usize;
/// The most entries that are checked at a time under the machine's lock.
const CHECKED_AT_ONCE: usize = 4096;
/// How long one question fills an index. It is then refused within its deadline, and its repeat goes on from there.
const FILLING_MAX: Duration = Duration::from_secs(5);

/// The events of a proxy that an index has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::operations::admin) enum Part {
    /// Those that are pending, and the newest of the history.
    Events,
    DeadLetters,
}

#[derive(Default)]
pub(in crate::operations::admin) struct IdIndexes(Mutex<BTreeMap<(ProxyId, Part), Kept>>);

struct Kept {
    used: Instant,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    len: AtomicUsize,
    /// Held during a question, so that concurrent ones read each event once.
    index: tokio::sync::Mutex<Index>,
}

#[derive(Default)]
struct Index {
    /// With a random key, nobody can choose two ids with one hash.
    hasher: RandomState,
    /// The sequence of each event and the hash of its id, ascending. A search passes over all of them,
    /// which takes a millisecond at the limit.
    entries: Vec<(Seq, u64)>,
    /// The first sequence that it has not read.
    next: Seq,
    /// The length at which it drops the events that are gone. `None` until it has read all events once.
    prune_at: Option<usize>,
    /// The events before `next` that could not be read.
    unreadable: Vec<SeqRange>,
    /// When it has first met one of those, or has first lacked room.
    incomplete_since: Option<Instant>,
}

impl Index {
    fn grown_len(&self) -> usize {
        self.entries.len() + (self.entries.len() / 2).max(GROWTH_MIN)
    }
}

/// The events with one id.
#[derive(Default)]
pub(in crate::operations::admin) struct Matches {
    /// The pending ones and the newest, ascending. Those of dead letters are sequences of the dead-letter channel.
    pub seqs: Vec<Seq>,
    /// The first sequence that the search has not passed.
    pub end: Seq,
    /// A pending event or a dead letter that cannot be read, and may have the id.
    pub unreadable: Option<Seq>,
    /// Whether the search has covered all retained events, and not only the pending and the newest.
    pub covers_history: bool,
    /// Why the index of `job_history` has not answered.
    pub obstacle: Option<Rejection>,
}

impl IdIndexes {
    fn get(&self, key: (ProxyId, Part)) -> Arc<Shared> {
        let mut all = self.0.lock();
        let used = Instant::now();
        let kept = all.entry(key).or_insert_with(|| Kept { used, shared: Arc::default() });
        kept.used = used;
        kept.shared.clone()
    }

    /// Makes room for `count` entries. The indexes that nobody is using go for that, the least recent first.
    fn make_room(&self, count: usize) -> bool {
        let mut all = self.0.lock();
        let len = |kept: &Kept| kept.shared.len.load(Ordering::Relaxed);
        let is_idle = |kept: &Kept| Arc::strong_count(&kept.shared) == 1;
        if all.values().filter(|kept| !is_idle(kept)).map(len).sum::<usize>() + count > ENTRIES_MAX
        {
            return false;
        }
        while all.values().map(len).sum::<usize>() + count > ENTRIES_MAX {
            let idle = all.iter().filter(|(_, kept)| is_idle(kept));
            let Some((&oldest, _)) = idle.min_by_key(|(_, kept)| kept.used) else { return false };
            all.remove(&oldest);
        }
        true
    }

    /// Drops the indexes that are no longer used.
    pub fn drop_unused(&self, is_leader: bool) {
        self.0.lock().retain(|_, kept| is_leader && kept.used.elapsed() < UNUSED_MAX);
    }
}

/// The events of one [`Part`], as the state machine has them now.
struct Covered<'a> {
    machine: &'a Machine,
    /// The channel of the events, or of the dead letters.
    channel: &'a Channel,
    proxy: &'a Proxy,
    part: Part,
}

impl<'a> Covered<'a> {
    fn new(
        machine: &'a Machine,
        channel: &'a Channel,
        proxy: &'a Proxy,
        part: Part,
    ) -> Option<Covered<'a>> {
        let channel = match part {
            Part::Events => channel,
            Part::DeadLetters => dead_letters_of(machine, channel)?,
        };
        Some(Covered { machine, channel, proxy, part })
    }

    fn history_start(&self) -> Seq {
        self.channel.next_seq().saturating_sub(HISTORY_MAX)
    }

    /// An upper bound on their number, from a sequence on.
    fn count_from(&self, from: Seq) -> u64 {
        let retained = self.channel.retained().events;
        let all = match self.part {
            Part::Events => retained.min(self.machine.pending(self.proxy) + HISTORY_MAX),
            Part::DeadLetters => retained,
        };
        all.min(self.channel.next_seq().saturating_sub(from))
    }

    fn first_from(&self, from: Seq) -> Option<Seq> {
        if self.part == Part::DeadLetters {
            let mut letters = self.channel.dead_letters_from(from);
            return letters.find(|(_, letter)| is_letter_of(letter, self.proxy)).map(|at| at.0);
        }
        let newest = self.channel.next_retained(from.max(self.history_start()));
        if from >= self.history_start() {
            return newest;
        }
        let pending =
            self.machine.next_unsettled(self.proxy.id(), from.max(self.proxy.start_seq()));
        pending.into_iter().chain(newest).min()
    }

    /// The first event in a range whose job may still run.
    fn first_open(&self, range: &SeqRange) -> Option<Seq> {
        let first = match self.part {
            Part::Events => self
                .machine
                .next_unsettled(self.proxy.id(), range.first.max(self.proxy.start_seq())),
            Part::DeadLetters => self.channel.next_retained(range.first),
        };
        first.filter(|seq| *seq <= range.last)
    }

    fn has(&self, seq: Seq) -> bool {
        let is_wanted = self.part == Part::DeadLetters
            || seq >= self.history_start()
            || self.machine.is_pending(self.proxy.id(), seq);
        is_wanted && self.channel.retains(seq)
    }
}

/// Dead letters outlast their channel, whose successor has the same sequences.
pub(super) fn is_letter_of(letter: &DeadLetter, proxy: &Proxy) -> bool {
    letter.channel == proxy.channel() && letter.proxy_name == *proxy.name()
}

pub(super) fn dead_letters_of<'a>(machine: &'a Machine, channel: &Channel) -> Option<&'a Channel> {
    channel.is_ordinary().then(|| machine.channel_by_name(&channel.name().dead_letter()))?
}

/// Whether a question should read `unread` events itself, since `obstacle` keeps the index on disk from answering.
/// That is slower for each event than building the index, and delays the build.
fn is_worth_reading(unread: u64, obstacle: &Rejection) -> bool {
    let Some(Cause::IndexBuilding { behind }) = obstacle.cause() else { return true };
    unread <= (*behind / 2).clamp(limits::UNINDEXED_EVENTS_MAX, ENTRIES_MAX as u64)
}

/// Clients repeat a request that is refused with this cause.
fn still_filling(channel: &Name, behind: u64) -> Rejection {
    let mut rejection = Cause::IndexBuilding { behind }.rejection();
    rejection.message = format!(
        "the leader is reading the ids of the jobs in '{channel}', and has up to {behind} events left"
    );
    rejection.hint("try again, or give the job's sequence too")
}

impl AdminContext {
    /// Finds the events with this id. If the request is dropped or refused, the index keeps what it has read.
    ///
    /// # Errors
    /// `overloaded` while an index lacks too many events for one request.
    pub(in crate::operations::admin) async fn with_id(
        &self,
        (channel, proxy): (&Name, &Name),
        part: Part,
        id: &str,
    ) -> Result<Matches, Rejection> {
        let began = Instant::now();
        let (proxy_id, end, stored) =
            self.read_proxy(channel, proxy, |machine, channel, proxy| {
                let searched = Covered::new(machine, channel, proxy, part).map(|it| it.channel);
                let stored = searched.filter(|_| channel.has_job_history()).map(Channel::id);
                Ok((proxy.id(), searched.map_or(0, Channel::next_seq), stored))
            })?;
        let stored = match stored {
            Some(table) => {
                Some(self.in_stored_index((channel, proxy), part, (table, end), id).await)
            }
            None => None,
        };
        let obstacle = match stored.transpose() {
            Ok(Some(found)) => return Ok(found),
            other => other.err(),
        };
        let shared = self.id_indexes().get((proxy_id, part));
        let mut index = shared.index.lock().await;
        // The index on disk does not advance while the disk is short.
        if let Some(why) = obstacle.as_ref().filter(|_| self.replica().keys().has_room()) {
            let next = index.next;
            let unread = self.read_proxy(channel, proxy, |machine, channel, proxy| {
                Ok(Covered::new(machine, channel, proxy, part).map_or(0, |it| it.count_from(next)))
            })?;
            if !is_worth_reading(unread, why) {
                return Err(why.clone());
            }
        }
        let wanted = index.hasher.hash_one(id);
        let matching = |entries: &[(Seq, u64)]| {
            Vec::from_iter(entries.iter().filter(|entry| entry.1 == wanted).map(|entry| entry.0))
        };
        let retries =
            index.incomplete_since.take_if(|since| since.elapsed() >= RETRY_EVERY).is_some();
        if retries && let Some(first) = index.unreadable.first().map(|range| range.first) {
            index.entries.retain(|entry| entry.0 < first);
            index.unreadable.clear();
            index.next = first;
        }
        if retries || index.prune_at.is_some_and(|len| index.entries.len() >= len) {
            let has = |covered: &Covered, entry: &(Seq, u64)| covered.has(entry.0);
            index.entries = self.those((channel, proxy), part, &index.entries, has).await?;
            index.prune_at = Some(index.grown_len());
            shared.len.store(index.entries.len(), Ordering::Relaxed);
        }
        let mut unreadable = index.unreadable.clone();
        let mut found = Matches {
            seqs: matching(&index.entries),
            end: index.next,
            obstacle,
            ..Matches::default()
        };
        while found.end < end {
            let page = self.read_proxy(channel, proxy, |machine, channel, proxy| {
                Ok(Covered::new(machine, channel, proxy, part).map(|covered| {
                    let after = |from| covered.first_from(from);
                    let origin = self.origin(covered.channel);
                    Candidates::among(machine, covered.channel, origin, &after, found.end..end)
                }))
            })?;
            let Some(page) = page else { break };
            let read = self.scan(page, Criteria::default()).await?;
            let hasher = index.hasher.clone();
            let entry =
                move |event: &RetainedEvent| (event.seq, hasher.hash_one(event.job_id().as_str()));
            let entries = if read.events.is_empty() {
                Vec::new()
            } else {
                off_runtime(move || Vec::from_iter(read.events.iter().map(entry))).await?
            };
            found.seqs.extend(matching(&entries));
            let damaged = read
                .unreadable
                .iter()
                .map(|event| SeqRange { first: event.seq, last: event.last.unwrap_or(event.seq) });
            unreadable.extend(damaged.clone());
            if index.next == found.end && self.id_indexes().make_room(entries.len()) {
                index.entries.extend(entries);
                index.unreadable.extend(damaged);
                index.next = read.next;
                shared.len.store(index.entries.len(), Ordering::Relaxed);
            }
            found.end = read.next;
            // What has found no room would be read again by the repeat.
            if index.next == found.end && found.end < end && began.elapsed() > FILLING_MAX {
                return Err(still_filling(channel, end - found.end));
            }
        }
        index.prune_at = index.prune_at.or(Some(index.grown_len()));
        // Settled events that are damaged are not read again.
        let is_open = |covered: &Covered, range: &SeqRange| covered.first_open(range).is_some();
        index.unreadable = self.those((channel, proxy), part, &index.unreadable, is_open).await?;
        if index.next < found.end || !index.unreadable.is_empty() {
            index.incomplete_since.get_or_insert_with(Instant::now);
        }
        let unreadable = self.those((channel, proxy), part, &unreadable, is_open).await?;
        found.unreadable = unreadable.first().map(|range| range.first);
        let newest = found.seqs.split_off(found.seqs.len().saturating_sub(MATCHES_MAX));
        let is_pending = |covered: &Covered, seq: &Seq| {
            part == Part::Events && covered.machine.is_pending(covered.proxy.id(), *seq)
        };
        found.seqs = self.those((channel, proxy), part, &found.seqs, is_pending).await?;
        found.seqs.truncate(MATCHES_MAX);
        found.seqs.extend(newest);
        Ok(found)
    }

    /// The same from the index of `job_history`, for the events of the channel `searched` before `end`.
    async fn in_stored_index(
        &self,
        (channel, proxy): (&Name, &Name),
        part: Part,
        (searched, end): (ChannelId, Seq),
        id: &str,
    ) -> Result<Matches, Rejection> {
        let proxy_id = self.read_proxy(channel, proxy, |_, _, proxy| Ok(proxy.id()))?;
        let is_pending =
            |machine: &Machine, seq| part == Part::Events && machine.is_pending(proxy_id, seq);
        let keys = self.replica().keys();
        let found = keys.with_id((searched, end), id, MATCHES_MAX, is_pending).await?;
        let seqs = Vec::from_iter(found.iter().map(|(seq, _)| *seq));
        let is_own = |covered: &Covered, at: &Seq| {
            covered.channel.dead_letter(*at).is_none_or(|it| is_letter_of(it, covered.proxy))
        };
        let seqs = self.those((channel, proxy), part, &seqs, is_own).await?;
        Ok(Matches { seqs, end, covers_history: true, ..Matches::default() })
    }

    /// The items that are wanted. It checks some at a time, because that takes the machine's lock.
    async fn those<T: Copy>(
        &self,
        (channel, proxy): (&Name, &Name),
        part: Part,
        items: &[T],
        is_wanted: impl Fn(&Covered, &T) -> bool,
    ) -> Result<Vec<T>, Rejection> {
        let mut wanted = Vec::new();
        for some in items.chunks(CHECKED_AT_ONCE) {
            self.read_proxy(channel, proxy, |machine, channel, proxy| {
                if let Some(covered) = Covered::new(machine, channel, proxy, part) {
                    wanted.extend(some.iter().copied().filter(|item| is_wanted(&covered, item)));
                }
                Ok(())
            })?;
            tokio::task::yield_now().await;
        }
        Ok(wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Code;

    #[test]
    fn a_question_does_not_read_a_backlog_that_the_index_on_disk_is_reading() {
        for (unread, behind, expected) in [
            (1_000_000, 1_000_000, false),
            // After a restart, the index lacks only what it had not written.
            (1_000_000, 200_000, false),
            (1_000_000, 0, false),
            (5_000_000, 100_000_000, false),
            (300_000, 100_000_000, true),
            (5_000, 5_000, true),
        ] {
            let building = Cause::IndexBuilding { behind }.rejection();
            assert_eq!(is_worth_reading(unread, &building), expected, "{unread} and {behind}");
        }
        assert!(is_worth_reading(5_000_000, &Rejection::new(Code::StorageFailed, "damage")));
    }
}
