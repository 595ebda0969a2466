//! How a durable proxy waits for sealed pages.
//!
//! In FIFO order it stops at its next event if that is sealed. In priority or deadline order it also has a
//! *horizon*: its first pending event in a sealed page that may have events of another rank. Events from there
//! on count as not yet arrived, so a replay is sorted only within what is in memory.

use super::queue::Queue;
use crate::dispatch::channel::index::EventIndex;
use crate::dispatch::{PageRead, PageView, StateView};
use crate::types::{ChannelId, Order, ProxyId, Seq, SeqRanges};

/// A proxy's soft state about pages.
#[derive(Debug, Default)]
pub(crate) struct ProxyPages {
    horizon: Option<Seq>,
    /// The revision of the channel's pages and the order for which the horizon was found.
    found_for: Option<(u64, Order)>,
    /// Whether its cursors may have passed an unreadable page.
    may_have_skipped: bool,
    /// The event that it took last in this turn.
    pub position: Option<Seq>,
    /// The sealed events that it needs, as far as this turn has found.
    awaited: Vec<Seq>,
    /// Whether its last search for a delivery ended at a sealed page.
    pub is_stalled: bool,
    /// With `order_by_key`, sealed events that are being settled. Any key may be theirs, so all keys wait.
    pub unknown_keys: SeqRanges,
}

impl ProxyPages {
    /// The horizon; `Seq::MAX` if there is none.
    pub fn end(&self) -> Seq {
        self.horizon.unwrap_or(Seq::MAX)
    }

    /// Asks for the page of a sealed event.
    pub fn ask_for(&mut self, seq: Seq) {
        if self.awaited.last() != Some(&seq) {
            self.awaited.push(seq);
        }
    }

    /// Asks for the page of the next delivery.
    pub fn stall_at(&mut self, seq: Seq) {
        self.is_stalled = true;
        self.ask_for(seq);
    }

    /// Asks for the page at the horizon, when nothing before it can be delivered.
    pub fn stall_at_horizon(&mut self) {
        if let Some(horizon) = self.horizon.filter(|_| !self.is_stalled) {
            self.stall_at(horizon);
        }
    }
}

/// The first event that is pending for a proxy in one of the channel's sealed pages that `counts`.
pub(crate) fn first_sealed(
    view: &impl StateView,
    (channel, proxy): (ChannelId, ProxyId),
    counts: impl Fn(&PageView) -> bool,
) -> Option<Seq> {
    let mut seq = view.next_unsettled(proxy, 0)?;
    loop {
        let page = view.sealed_from(channel, seq)?;
        if page.range.first <= seq && counts(&page) {
            return Some(seq);
        }
        let next = if page.range.first > seq { page.range.first } else { page.range.last + 1 };
        seq = view.next_unsettled(proxy, next)?;
    }
}

impl Queue {
    /// Begins a turn: finds the horizon, and has the events considered again that have come within reach.
    pub fn follow_pages(&mut self, view: &impl StateView, index: &EventIndex) {
        self.pages.is_stalled = false;
        let order = self.definition.service.order;
        let known = Some((index.pages.revision, order));
        let is_current = self.pages.found_for == known
            && self.pages.horizon.is_none_or(|seq| view.is_pending(self.id, seq));
        if !index.pages.exist || is_current {
            return;
        }
        let unreadable = &index.pages.unreadable;
        let by_key = self.definition.service.by_key;
        let has_ranks = |page: &PageView| {
            let has_ranks =
                if order == Order::Priority { page.has_priorities } else { page.has_stops };
            has_ranks && (by_key || !unreadable.contains(page.range.first))
        };
        let owner = (self.definition.channel, self.id);
        let horizon =
            (order != Order::Fifo).then(|| first_sealed(view, owner, has_ranks)).flatten();
        if horizon != self.pages.horizon || self.pages.may_have_skipped {
            self.restart_cursors();
        }
        self.pages.horizon = horizon;
        self.pages.found_for = known;
        self.pages.may_have_skipped = !unreadable.is_empty();
    }

    /// Whether a new delivery of this event has to wait for a page.
    pub(super) fn awaits_page(
        &mut self,
        view: &impl StateView,
        index: &EventIndex,
        seq: Seq,
    ) -> bool {
        if !index.pages.exist {
            return false;
        }
        if view.is_sealed(self.definition.channel, seq) {
            self.pages.stall_at(seq);
            return true;
        }
        self.pages.position = Some(seq);
        let is_settling = |range| self.settling.overlap(range).next().is_some();
        if self.pages.unknown_keys.iter().any(is_settling) {
            return true;
        }
        self.pages.unknown_keys = SeqRanges::new();
        false
    }

    /// Ends a turn, and reports where the proxy has read and what it waits for.
    pub fn report_reads(&mut self, reads: &mut Vec<PageRead>) {
        let channel = self.definition.channel;
        let position = self.pages.position.take().map(|seq| (seq, false));
        let awaited = self.pages.awaited.drain(..).map(|seq| (seq, true));
        reads.extend(awaited.chain(position).map(|(seq, waits)| PageRead { channel, seq, waits }));
    }
}
