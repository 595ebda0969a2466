//! Narrows a search for one id, as `explain --id` makes it, with the index that a job's status uses.
//!
//! The index only rules events out. The others are read and filtered as in any search, so the answer is the same.

use std::collections::BTreeSet;
use std::time::Duration;

use super::context::AdminContext;
use super::job_status::{ENTRIES_MAX, HISTORY_MAX, MATCHES_MAX, Part};
use crate::core::machine::{Channel, Machine};
use crate::support::reports::id_of_filter;
use crate::types::{Name, ProxyId, Seq, SeqRange, Start};
use crate::wire::admin::EventQuery;

/// So few events are read without an index.
const FEW_EVENTS: u64 = 4096;
/// How long one page waits for the index, which keeps what it has read for the next page.
const INDEXING_MAX: Duration = Duration::from_secs(1);
/// The most runs of indexed events that one step passes, because it holds the machine's lock.
const RUNS_MAX: usize = 16;

/// What the index of one proxy says about an id.
pub(super) struct IdSearch {
    /// `None` if the index has all retained events.
    proxy: Option<ProxyId>,
    /// The indexed events that may have the id.
    matches: BTreeSet<Seq>,
    /// The first sequence that the index has not passed.
    end: Seq,
}

impl AdminContext {
    /// Asks the index, if the query looks for one id among many events, and the index can answer for them.
    pub(super) async fn id_search(&self, name: &Name, query: &EventQuery) -> Option<IdSearch> {
        let id = id_of_filter(query.filter.as_deref().filter(|_| query.proxy.is_none())?)?;
        let span = match (query.from, query.end) {
            (Start::All, end) => end.unwrap_or(Seq::MAX),
            (Start::Seq(from), Some(end)) => end.saturating_sub(from),
            _ => return None,
        };
        let (proxy, proxy_name) = self.read_state(|machines| {
            let channel = machines.replicated().channel_by_name(name)?.id();
            let machine = machines.of(channel);
            let has_history = machine.channel(channel)?.has_job_history();
            let events = machine.channel(channel)?.retained().events;
            // The index of the proxy that is furthest behind has the most events.
            let proxy = machine.proxies(channel).max_by_key(|proxy| machine.pending(proxy))?;
            let fits = has_history
                || events.min(machine.pending(proxy) + HISTORY_MAX) <= ENTRIES_MAX as u64;
            (fits && events.min(span) > FEW_EVENTS).then(|| (proxy.id(), proxy.name().clone()))
        })?;
        let asked = Box::pin(self.with_id((name, &proxy_name), Part::Events, &id));
        let found = tokio::time::timeout(INDEXING_MAX, asked).await.ok()?.ok()?;
        // A search reports every damaged event, and the index forgets those that are settled.
        let is_complete = found.unreadable.is_none()
            && found.seqs.len() < MATCHES_MAX
            && self.replica().status().damage.suspects.is_empty();
        // For a filter, a replay or a dead letter without an id has its own sequence as one.
        let matches = found.seqs.into_iter().chain(id.parse::<Seq>().ok()).collect();
        let proxy = Some(proxy).filter(|_| !found.covers_history);
        is_complete.then_some(IdSearch { proxy, matches, end: found.end })
    }
}

impl IdSearch {
    /// The first retained event from a sequence on that may have the id.
    pub fn next_candidate(&self, machine: &Machine, channel: &Channel, from: Seq) -> Option<Seq> {
        let Some(proxy) = self.proxy else {
            let all = |first| Some(SeqRange { first, last: Seq::MAX });
            return self.first_not_ruled_out(from, |seq| channel.next_retained(seq), all);
        };
        // After a seek or a removal, the index may have been that of another proxy.
        let proxy = machine.proxy(proxy).filter(|proxy| proxy.channel() == channel.id());
        let Some(proxy) = proxy else { return channel.next_retained(from) };
        let newest = channel.next_seq().saturating_sub(HISTORY_MAX);
        let indexed_run = |seq: Seq| {
            if seq >= newest {
                return Some(SeqRange { first: seq, last: Seq::MAX });
            }
            machine.unsettled_from(proxy.id(), seq.max(proxy.start_seq()))
        };
        self.first_not_ruled_out(from, |seq| channel.next_retained(seq), indexed_run)
    }

    /// Both functions look from a sequence on: for a retained event, and for a run of those that the index takes.
    fn first_not_ruled_out(
        &self,
        from: Seq,
        retained: impl Fn(Seq) -> Option<Seq>,
        indexed_run: impl Fn(Seq) -> Option<SeqRange>,
    ) -> Option<Seq> {
        let mut seq = retained(from)?;
        for _ in 0..RUNS_MAX {
            let run = indexed_run(seq).filter(|run| run.first == seq && seq < self.end);
            let Some(run) = run.filter(|_| !self.matches.contains(&seq)) else { break };
            let after = run.last.saturating_add(1).min(self.end);
            seq = retained(self.matches.range(seq..after).next().copied().unwrap_or(after))?;
        }
        Some(seq)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_reads_only_the_matches_and_the_events_that_are_not_indexed() {
        let search = IdSearch { proxy: Some(ProxyId(1)), matches: [5, 700, 800].into(), end: 999 };
        let retained = |from: Seq| (from.max(1)..=1000).find(|seq| *seq != 700);
        let runs = [SeqRange { first: 3, last: 500 }, SeqRange { first: 502, last: Seq::MAX }];
        let indexed_run = |from: Seq| {
            let run = runs.iter().find(|run| run.last >= from)?;
            Some(SeqRange { first: run.first.max(from), last: run.last })
        };
        let next = |from| search.first_not_ruled_out(from, retained, indexed_run);
        let read = Vec::from_iter(std::iter::successors(next(0), |seq| next(seq + 1)));
        assert_eq!(read, [1, 2, 5, 501, 800, 999, 1000]);
    }
}
