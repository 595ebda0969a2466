//! Counts the events that the dispatcher drops after a change, at the proxies that its forecast has named.

use std::collections::BTreeMap;

use crate::core::delivery::MachinePair;
use crate::core::dispatch::Dispatcher;
use crate::core::machine::Proxy;
use crate::types::{Counts, Outcome, ProxyId, Seq};

/// The proxies that may lose events, as they were before the change.
#[derive(Default)]
pub(super) struct Backlogs(BTreeMap<ProxyId, Backlog>);

struct Backlog {
    /// The index of the change.
    step: usize,
    outcomes: Vec<Outcome>,
    pending: u64,
    counts: Counts,
    /// The channel's next sequence.
    end: Seq,
}

impl Backlogs {
    pub fn new(state: MachinePair<'_>, at_risk: &[(ProxyId, Outcome, usize)]) -> Backlogs {
        let mut backlogs = BTreeMap::new();
        for &(id, outcome, step) in at_risk {
            let machine = state.of_proxy(id);
            let Some(proxy) = machine.proxy(id) else { continue };
            let Some(channel) = machine.channel(proxy.channel()) else { continue };
            let backlog = backlogs.entry(id).or_insert_with(|| Backlog {
                step,
                outcomes: Vec::new(),
                pending: machine.pending(proxy),
                counts: *proxy.counts(),
                end: channel.next_seq(),
            });
            if !backlog.outcomes.contains(&outcome) {
                backlog.outcomes.push(outcome);
            }
        }
        Backlogs(backlogs)
    }

    /// Whether a change may have such losses.
    pub fn concern(&self, step: usize) -> bool {
        self.0.values().any(|backlog| backlog.step == step)
    }

    /// Whether delivery has yet to apply the new definitions to some of the events.
    pub fn is_dropping(&self, dispatcher: &Dispatcher, state: MachinePair<'_>) -> bool {
        self.0.iter().any(|(id, backlog)| {
            let machine = state.of_proxy(*id);
            let filter = machine.proxy(*id).and_then(Proxy::content_filter);
            let unevaluated = filter.and_then(|filter| machine.next_live(*id, filter.watermark));
            unevaluated.is_some_and(|seq| seq < backlog.end)
                || dispatcher.is_dropping(*id, backlog.end)
        })
    }

    /// The events that each change has dropped since.
    pub fn count(&self, state: MachinePair<'_>) -> BTreeMap<usize, u64> {
        let mut dropped = BTreeMap::new();
        for (id, backlog) in &self.0 {
            let Some(proxy) = state.of_proxy(*id).proxy(*id) else { continue };
            let sum = |counts: &Counts| {
                backlog.outcomes.iter().map(|outcome| counts.get(*outcome)).sum::<u64>()
            };
            let since = sum(proxy.counts()).saturating_sub(sum(&backlog.counts));
            *dropped.entry(backlog.step).or_default() += since.min(backlog.pending);
        }
        dropped
    }
}
