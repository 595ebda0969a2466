//! Queries about spent jobs, and about the room that a channel's dead letters have. `proxy/spent.rs` says what
//! a spent job is.

use super::{Channel, Machine, Proxy};
use crate::seq_set::SeqSet;
use crate::types::{ChannelId, OnFilterError, Outcome, ProxyId, Seq, SeqRange};

/// Whether a channel takes another dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LetterRoom {
    Free,
    /// Only if this letter of this dead-letter channel goes, which its proxies are done with.
    InPlaceOf(ChannelId, Seq),
    Full,
}

/// The last letter that a proxy has discarded because its filter failed. Which earlier ones it has missed in that
/// way is not recorded, so none of them counts as consumed.
fn last_missed_letter(proxy: &Proxy) -> Option<Seq> {
    let discards = proxy.on_filter_error() == OnFilterError::DeadLetter
        && proxy.counts().get(Outcome::Discarded) > 0;
    proxy.filter_errors().latest.as_ref().filter(|_| discards).map(|error| error.seq)
}

impl Machine {
    /// The dead-letter channel of a channel, if it has one.
    fn letters_of(&self, origin: &Channel) -> Option<&Channel> {
        self.channel_by_name(&origin.name().dead_letter())
    }

    /// The last letter that fits may pass the limit on bytes, so that the answer holds for any event.
    pub(super) fn letter_room(&self, origin: ChannelId) -> LetterRoom {
        let Some(origin) = self.channel(origin) else { return LetterRoom::Full };
        let Some(dead) = self.letters_of(origin) else { return LetterRoom::Free };
        let (kept, limit) = (dead.retained(), origin.holding_letter_limit());
        if kept.events < limit.events && kept.bytes < limit.bytes {
            return LetterRoom::Free;
        }
        let consumed = self.consumed_letters(dead).next();
        consumed.map_or(LetterRoom::Full, |run| LetterRoom::InPlaceOf(dead.id(), run.first))
    }

    /// The letters that a proxy has acknowledged and that none waits for or may have missed, ascending.
    fn consumed_letters(&self, dead: &Channel) -> impl Iterator<Item = SeqRange> {
        let missed = self.proxies(dead.id()).filter_map(last_missed_letter).max();
        let mut from = missed.map_or(0, |seq| seq.saturating_add(1));
        std::iter::from_fn(move || {
            loop {
                let first = dead.letters.acked.next_from(from)?;
                let last = dead.letters.acked.around(first)?.last;
                let pending = self
                    .proxies(dead.id())
                    .filter_map(|proxy| self.unsettled_from(proxy.id(), first));
                match pending.min_by_key(|run| run.first) {
                    Some(run) if run.first == first => from = run.last.checked_add(1)?,
                    next => {
                        let last = next.map_or(last, |run| last.min(run.first - 1));
                        from = last.checked_add(1)?;
                        return Some(SeqRange { first, last });
                    }
                }
            }
        })
    }

    /// Whether a dead letter of the proxy may find room, at least in its `dead_letter_channel`.
    pub(super) fn may_take_letter_of(&self, proxy: &Proxy) -> bool {
        let target = proxy.qos().dead_letter_channel().and_then(|name| self.channel_by_name(name));
        target.is_some_and(|target| !target.proxies.is_empty() && !target.is_full())
            || self.letter_room(proxy.channel()) != LetterRoom::Full
    }

    fn proxies_with_spent_jobs(&self) -> impl Iterator<Item = &Proxy> {
        self.with_spent_jobs.iter().filter_map(|id| self.proxy(*id))
    }

    /// The number of a channel's spent jobs, summed over its proxies.
    pub fn spent_jobs(&self, channel: ChannelId) -> u64 {
        let proxies = self.proxies_with_spent_jobs().filter(|proxy| proxy.channel() == channel);
        proxies.map(|proxy| proxy.spent.count()).sum()
    }

    /// How much of a default limit the dead letters of a channel take that nobody has consumed, in percent.
    /// Their bytes are estimated from their number.
    pub fn letter_room_used(&self, origin: &Channel) -> u64 {
        let Some(dead) = self.letters_of(origin) else { return 0 };
        let (kept, limit) = (dead.retained(), origin.holding_letter_limit());
        let consumed: u64 = self.consumed_letters(dead).map(|run| run.len()).sum();
        let events = kept.events.saturating_sub(consumed);
        let bytes = kept.bytes.saturating_mul(events) / kept.events.max(1);
        let percent = |used: u64, max: u64| used.saturating_mul(100) / max.max(1);
        percent(events, limit.events).max(percent(bytes, limit.bytes)).min(100)
    }

    /// Whether the next entry turns spent jobs into letters, whatever its commands are.
    pub fn has_room_for_spent_jobs(&self) -> bool {
        self.proxies_with_spent_jobs()
            .any(|proxy| self.letter_room(proxy.channel()) != LetterRoom::Full)
    }

    /// Sequences in the sealed pages that keep spent jobs from becoming letters.
    pub(crate) fn pages_of_spent_jobs(&self) -> impl Iterator<Item = (ChannelId, Seq)> {
        self.proxies_with_spent_jobs().filter_map(|proxy| {
            let (channel, seq) = (self.channel(proxy.channel())?, proxy.spent.first()?);
            (channel.is_sealed(seq) && self.may_take_letter_of(proxy))
                .then_some((channel.id(), seq))
        })
    }

    /// Whether an event is pending for the proxy, and not spent.
    pub fn is_live(&self, proxy: ProxyId, seq: Seq) -> bool {
        self.is_pending(proxy, seq) && self.proxy(proxy).is_some_and(|of| !of.spent.contains(seq))
    }

    /// Like [`Machine::next_unsettled`], without spent jobs.
    pub fn next_live(&self, proxy: ProxyId, from: Seq) -> Option<Seq> {
        let proxy = self.proxy(proxy)?;
        let next = self.channel(proxy.channel())?.next_seq();
        proxy.spent.next_live(&proxy.settled, from).filter(|seq| *seq < next)
    }

    /// Like [`Machine::last_unsettled`], without spent jobs.
    pub(crate) fn last_live(&self, proxy: ProxyId, upto: Seq) -> Option<Seq> {
        let proxy = self.proxy(proxy)?;
        let last = self.channel(proxy.channel())?.next_seq().checked_sub(1)?;
        proxy.spent.last_live(&proxy.settled, upto.min(last))
    }

    /// Like [`Machine::unsettled_from`], without spent jobs.
    pub(crate) fn live_from(&self, proxy: ProxyId, from: Seq) -> Option<SeqRange> {
        let proxy = self.proxy(proxy)?;
        let last = self.channel(proxy.channel())?.next_seq().checked_sub(1)?;
        if proxy.spent.is_empty() {
            return proxy.settled.unsettled_from(from, last);
        }
        proxy.spent.live_run(&proxy.settled, from, last)
    }

    /// All events that are pending for the proxy, and not spent.
    pub(crate) fn all_live(&self, proxy: ProxyId) -> Option<SeqSet> {
        let proxy = self.proxy(proxy)?;
        let last = self.channel(proxy.channel())?.next_seq().checked_sub(1)?;
        let mut live = proxy.settled.unsettled_upto(last);
        proxy.spent.runs().for_each(|run| live.remove(run));
        Some(live)
    }
}
