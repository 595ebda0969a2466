//! Checks the ledger: every event offered to a proxy is pending or was settled exactly once.

use std::collections::BTreeMap;

use crate::machine::{Channel, Machine, Proxy, Tally};
use crate::types::{Seq, SeqRange, TypeId};

impl Machine {
    /// Checks that each proxy's offered events equal its outcomes plus its pending events, that
    /// each channel's tallies match its slots and proxies, and that every dead letter is accounted
    /// for. Walks every slot in memory, and every sealed page. The error names the first difference.
    pub fn check_ledger(&self) -> Result<(), String> {
        self.channels().try_for_each(|channel| self.check_channel(channel))?;
        self.check_quota_sums()?;
        match self.proxies.values().find(|proxy| self.channel(proxy.channel()).is_none()) {
            Some(proxy) => Err(format!("proxy {} has no channel", proxy.id())),
            None => Ok(()),
        }
    }

    fn check_channel(&self, channel: &Channel) -> Result<(), String> {
        let name = channel.name();
        let accepted = channel.next_seq().saturating_sub(channel.first_seq());
        if channel.accepted() != accepted {
            let counted = channel.accepted();
            return Err(format!("channel {name}: {counted} accepted, but {accepted} numbered"));
        }
        check_dead_letters(channel)?;
        check_types(channel)?;
        channel.check_subjects()?;
        let last = channel.next_seq().saturating_sub(1);
        let unsettled = self
            .proxies(channel.id())
            .map(|proxy| proxy.settled.unsettled(proxy.start_seq(), last));
        if !channel.slots.has_sealed_waits(unsettled) {
            return Err(format!("channel {name}: a sealed page miscounts the proxies that wait"));
        }
        let unsealed = channel.slots.pages.unsealed(SeqRange { first: 1, last });
        let mut waits = Waits::default();
        for proxy in self.proxies(channel.id()) {
            self.check_proxy(channel, proxy)?;
            unsealed.iter().for_each(|range| waits.add(proxy, *range));
            check_filter(channel, proxy)?;
            self.check_obsolete(channel, proxy)?;
        }
        check_slots(channel, waits)
    }

    fn check_proxy(&self, channel: &Channel, proxy: &Proxy) -> Result<(), String> {
        let last = channel.next_seq().saturating_sub(1);
        let pending: u64 =
            proxy.settled.unsettled(proxy.start_seq(), last).map(|range| range.len()).sum();
        let (offered, ended) = (self.offered(proxy), proxy.counts().total());
        if offered == ended.saturating_add(pending) {
            return Ok(());
        }
        Err(format!(
            "proxy {} of channel {}: offered {offered}, but {ended} ended and {pending} pending",
            proxy.name(),
            channel.name(),
        ))
    }
}

/// Checks that a proxy has marks exactly while it has a filter, and that they are within what it
/// was offered.
fn check_filter(channel: &Channel, proxy: &Proxy) -> Result<(), String> {
    let (marks, offered) = (proxy.filter.marks, proxy.start_seq()..=channel.next_seq());
    let within =
        marks.is_none_or(|at| offered.contains(&at.evaluated) && offered.contains(&at.watermark));
    if within && marks.is_some() == proxy.selection.interest.has_filter() {
        return Ok(());
    }
    let (name, channel) = (proxy.name(), channel.name());
    Err(format!("proxy {name} of channel {channel}: the marks {marks:?} do not fit its filters"))
}

fn check_dead_letters(channel: &Channel) -> Result<(), String> {
    let name = channel.name();
    let (kept, ended) = (channel.dead_letter_count(), channel.dead_letter_counts().total());
    let accepted = if channel.is_dead_letters() { channel.accepted() } else { 0 };
    if accepted != kept.saturating_add(ended) {
        return Err(format!(
            "channel {name}: {accepted} letters, but {kept} kept and {ended} ended"
        ));
    }
    let missing = channel.dead_letters_from(0).find(|(seq, _)| channel.slot(*seq).is_none());
    if let Some((seq, _)) = missing {
        return Err(format!("channel {name}: letter {seq} is kept, but not retained"));
    }
    let retained = channel.retained().events;
    if channel.is_dead_letters() && retained != kept {
        return Err(format!("channel {name}: {kept} letters kept, but {retained} retained"));
    }
    Ok(())
}

/// Checks that each type's count equals its retained events and is not zero.
fn check_types(channel: &Channel) -> Result<(), String> {
    let mut found: BTreeMap<TypeId, u64> = BTreeMap::new();
    let typed = channel.slots.iter_from(0).map(|(_, slot)| slot.kind);
    typed.filter(|kind| *kind != TypeId::default()).for_each(|kind| {
        *found.entry(kind).or_default() += 1;
    });
    let sealed = channel.sealed_from(0).flat_map(|sealed| &sealed.page.types);
    for (kind, events) in sealed.filter(|(kind, _)| *kind != TypeId::default()) {
        *found.entry(*kind).or_default() += u64::from(*events);
    }
    let kept: BTreeMap<TypeId, u64> =
        channel.offered_types().map(|(id, _, count)| (id, count)).collect();
    if kept == found {
        return Ok(());
    }
    let name = channel.name();
    Err(format!("channel {name}: events by type are kept as {kept:?}, but are {found:?}"))
}

/// How many proxies wait for an event: changes at sequences, to be summed up in ascending order.
#[derive(Default)]
struct Waits(BTreeMap<Seq, i64>);

impl Waits {
    /// Adds the unsettled events of a proxy within a range.
    fn add(&mut self, proxy: &Proxy, within: SeqRange) {
        for range in proxy.settled.unsettled(proxy.start_seq().max(within.first), within.last) {
            *self.0.entry(range.first).or_default() += 1;
            *self.0.entry(range.last.saturating_add(1)).or_default() -= 1;
        }
    }
}

fn check_slots(channel: &Channel, waits: Waits) -> Result<(), String> {
    let name = channel.name();
    let mut changes = waits.0.into_iter().peekable();
    let (mut waiting, mut covered) = (0i64, 0u64);
    let (mut pending, mut retained) = (Tally::default(), Tally::default());
    let mut next = 0;
    let mut held = 0;
    for (seq, slot) in channel.slots.iter_from(0) {
        while let Some((at, change)) = changes.next_if(|(at, _)| *at <= seq) {
            covered += u64::from(waiting > 0) * at.saturating_sub(next);
            (waiting, next) = (waiting + change, at);
        }
        if i64::from(slot.waiting) != waiting {
            let kept = slot.waiting;
            return Err(format!("channel {name}: {kept} wait for {seq}, but {waiting} should"));
        }
        retained.add(slot.size);
        if waiting > 0 || channel.slots.kept().contains(seq) {
            held += u64::from(slot.size);
        }
        if waiting > 0 {
            pending.add(slot.size);
        }
    }
    for (at, change) in changes {
        covered += u64::from(waiting > 0) * at.saturating_sub(next);
        (waiting, next) = (waiting + change, at);
    }
    if covered != pending.events {
        let found = pending.events;
        return Err(format!("channel {name}: {covered} waited for, but {found} are retained"));
    }
    if channel.records_in_memory() != retained.events {
        return Err(format!("channel {name}: its records in memory are miscounted"));
    }
    for sealed in channel.sealed_from(0) {
        pending = pending.plus(sealed.pending());
        retained = retained.plus(sealed.retained(channel.history_start()));
        held = held.saturating_add(sealed.pending().bytes);
    }
    for (what, kept, found) in
        [("pending", channel.pending(), pending), ("retained", channel.retained(), retained)]
    {
        if kept != found {
            return Err(format!("channel {name}: {what} is kept as {kept:?}, but is {found:?}"));
        }
    }
    if channel.held_bytes() != held {
        let kept = channel.held_bytes();
        return Err(format!("channel {name}: {kept} bytes count as held, but {held} are"));
    }
    if channel.slots.allowance.sequences.len() != channel.allowance().events {
        return Err(format!("channel {name}: its allowance has events that are not pending"));
    }
    let first = channel.next_retained(0).unwrap_or(channel.next_seq());
    if channel.first_retained() != first {
        let kept = channel.first_retained();
        return Err(format!("channel {name}: first retained is kept as {kept}, but is {first}"));
    }
    Ok(())
}
