//! Counts a proxy's pending events by state.

use super::channel::index::EventIndex;
use super::proxy::window::State;
use super::{Dispatcher, StateView};
use crate::seq_set::SeqSet;
use crate::types::{ProxyId, Seq, Timestamp};

/// The most events with a start time among which the one that has been due longest is looked for.
const STARTED_MAX: usize = 1024;

impl Dispatcher {
    /// The number of a proxy's pending events that wait for no start time, and since when the oldest
    /// of them has been due.
    pub fn due(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        now: Timestamp,
    ) -> Option<(u64, Option<Timestamp>)> {
        let definition = view.proxy(proxy)?;
        self.refresh_for_report(view, definition.channel, now);
        let index = self.indexes.get(&definition.channel);
        let index = index.filter(|_| definition.service.start_time_supported);
        let unstarted = index.map(EventIndex::unstarted).filter(|events| !events.is_empty());
        let due = unstarted.map(|events| view.unsettled_except(proxy, events));
        let next_due = |from: Seq| match &due {
            Some(due) => due.first_from(from),
            None => view.next_unsettled(proxy, from),
        };
        let seqs = std::iter::successors(next_due(0), |seq| next_due(seq + 1)).take(STARTED_MAX);
        let mut oldest: Option<Timestamp> = None;
        for seq in seqs {
            let Some(slot) = view.slot(definition.channel, seq) else {
                // A sealed event is at most as old as its page.
                let page = view.sealed_at(definition.channel, seq);
                oldest = oldest.into_iter().chain(page.map(|page| page.first_accepted)).min();
                break;
            };
            // Acceptance times rise with the sequence.
            if oldest.is_some_and(|oldest| oldest <= slot.accepted) {
                break;
            }
            let since = if index.is_some() { slot.accepted.max(slot.start) } else { slot.accepted };
            oldest = Some(oldest.map_or(since, |oldest| oldest.min(since)));
        }
        Some((due.as_ref().map_or_else(|| view.pending(proxy), SeqSet::len), oldest))
    }

    /// The numbers of a proxy's leased and delayed events. `recorded` has the events with a delay in the
    /// replicated state, of which a new leader may not have seen any yet.
    pub fn leased_and_delayed(
        &mut self,
        view: &impl StateView,
        proxy: ProxyId,
        recorded: impl Iterator<Item = Seq>,
        now: Timestamp,
    ) -> Option<(u64, u64)> {
        let definition = view.proxy(proxy)?;
        self.refresh_for_report(view, definition.channel, now);
        let window = self.queues.get(&proxy).map(|queue| &queue.window);
        let (mut leased, mut delayed) = (0, 0);
        // The search for ended leases runs only now and then, so their times decide.
        for entry in window.iter().flat_map(|window| window.iter()) {
            match entry.state {
                State::InFlight { due, .. } => leased += u64::from(due > now),
                State::Delayed { until } => delayed += u64::from(until > now),
                State::Ready | State::Vacant => {}
            }
        }
        delayed +=
            recorded.filter(|seq| window.is_none_or(|window| !window.holds(*seq))).count() as u64;
        if definition.service.start_time_supported {
            delayed += self.indexes.get(&definition.channel)?.count_unstarted(view, proxy);
        }
        Some((leased, delayed))
    }
}
