//! Writes off events whose payloads are lost for good.
//!
//! That happens by the command `GiveUpLost`, or offline, when a new incarnation of a cluster is built from
//! the remains of the old one.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::machine::rejections::unknown_channel;
use crate::machine::{Machine, ProtocolLevel, Reply, Settle, SettlePart, Settled};
use crate::types::{
    ChannelId, Name, Outcome, PayloadKey, ProxyId, Rejection, Seq, SeqRange, SeqRanges,
};

crate::machine::commands! { |machine, place|
    GiveUpLost { channel, sequences } => {
        run: machine.give_up_lost(*channel, sequences),
        since: 18, size: Encoded, page: page_if(true, move |machine| machine.page_partly_among(*channel, sequences)),
        protection: Ok(()), removes: Some(("events give-up-lost", Removed::Unreadable(*channel))), stores: [],
        best_effort: None,
    }
}

/// The events that one channel lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    pub channel: ChannelId,
    pub name: Name,
    /// The events.
    pub sequences: SeqRanges,
    /// Durable proxies that waited for some of them, and for how many.
    pub waited: Vec<(Name, u64)>,
}

impl Machine {
    /// Writes off the events whose payloads are `lost`. They are settled as `discarded` for the
    /// proxies that wait for them, so every ledger still adds up, and their channel's history
    /// goes on around them. A sealed page whose records are lost goes whole; others must have
    /// been ended by [`Machine::end_page`] if they have lost an event.
    pub fn give_up(&mut self, lost: &BTreeSet<PayloadKey>) -> Vec<Loss> {
        let channels: Vec<ChannelId> = self.channels.keys().copied().collect();
        channels.into_iter().filter_map(|channel| self.give_up_in(channel, lost)).collect()
    }

    /// Makes the events of a page ordinary ones, so that each can be kept or given up by itself. A sealed
    /// page stays unless these are its `records`.
    pub fn end_page(&mut self, id: ChannelId, first: Seq, records: Option<&[u8]>) {
        let Some(channel) = self.channels.get_mut(&id).map(Arc::make_mut) else { return };
        if let Some(records) = records {
            channel.slots.load(first, records);
        }
        channel.slots.pages.end_loaded(first);
        self.count_bytes(id);
    }

    fn give_up_in(&mut self, id: ChannelId, lost: &BTreeSet<PayloadKey>) -> Option<Loss> {
        let channel = self.channel(id)?;
        let gone = channel.slots.iter_from(0).filter(|(_, slot)| lost.contains(&slot.key()));
        let mut sequences: SeqRanges = gone.map(|(seq, _)| seq).collect();
        for sealed in channel.sealed_from(0).filter(|sealed| lost.contains(&sealed.page.id)) {
            let runs = sealed.retained_runs(0, channel.history_start());
            runs.for_each(|run| sequences.insert_range(run));
        }
        self.lose(id, sequences)
    }

    /// Writes off the retained events among `named`. Each sealed page is named whole or not at all.
    fn give_up_lost(&mut self, id: ChannelId, named: &SeqRanges) -> Result<Reply, Rejection> {
        let channel = self.channel(id).ok_or_else(unknown_channel)?;
        let mut sequences = SeqRanges::new();
        for range in named.iter() {
            let seqs = channel.slots_from(range.first).map(|(seq, _)| seq);
            seqs.take_while(|seq| *seq <= range.last).for_each(|seq| sequences.insert(seq));
            let pages = channel.sealed_from(range.first);
            let pages = pages.take_while(|sealed| sealed.page.range.last <= range.last);
            let runs = pages.flat_map(|sealed| sealed.retained_runs(0, channel.history_start()));
            runs.for_each(|run| sequences.insert_range(run));
        }
        let settled = self.lose(id, sequences).map_or(0, |loss| loss.sequences.count());
        self.touched.insert(id);
        Ok(Reply::Settled(Settled { settled, ..Settled::default() }))
    }

    fn lose(&mut self, id: ChannelId, sequences: SeqRanges) -> Option<Loss> {
        let channel = self.channel(id).filter(|_| !sequences.is_empty())?;
        let name = channel.name().clone();
        let proxies: Vec<(Name, ProxyId)> =
            channel.proxies().map(|(name, id)| (name.clone(), id)).collect();
        let mut waited = Vec::new();
        for (proxy, id) in proxies {
            let pending = self.discard(id, &sequences);
            waited.extend((pending > 0).then_some((proxy, pending)));
        }
        if self.channel(id)?.is_dead_letters() {
            self.lose_dead_letters(id, &sequences);
        } else {
            self.lose_events(id, &sequences);
        }
        self.count_bytes(id);
        if !self.channel(id)?.lost().is_empty() {
            self.raise_level(ProtocolLevel::V18);
        }
        Some(Loss { channel: id, name, sequences, waited })
    }

    /// Discards the proxy's pending events among `sequences`; returns how many.
    fn discard(&mut self, id: ProxyId, sequences: &SeqRanges) -> u64 {
        let Some(proxy) = self.proxies.get_mut(&id).map(Arc::make_mut) else { return 0 };
        // A discard would spare them.
        sequences.iter().for_each(|range| proxy.spent.remove(range));
        let before = proxy.counts().get(Outcome::Discarded);
        let part = SettlePart {
            outcome: Outcome::Discarded,
            sequences: sequences.clone(),
            reason: String::new(),
        };
        let settle =
            Settle { proxy: id, revision: proxy.revision(), fencing: 0, parts: vec![part] };
        // The proxy exists and the revision is current, so this cannot be refused.
        let _ = self.settle(&settle);
        self.proxy(id).map_or(0, |proxy| proxy.counts().get(Outcome::Discarded) - before)
    }

    fn lose_dead_letters(&mut self, id: ChannelId, sequences: &SeqRanges) {
        self.lose_events_of_letters(id, sequences.iter());
        let Some(channel) = self.channels.get_mut(&id) else { return };
        let channel = Arc::make_mut(channel);
        channel.remove_dead_letters(sequences);
        channel.letters.counts.lost += sequences.count();
    }

    fn lose_events(&mut self, id: ChannelId, sequences: &SeqRanges) {
        let Some(channel) = self.channels.get_mut(&id) else { return };
        let channel = Arc::make_mut(channel);
        for seq in sequences.iter().flat_map(|range| range.first..=range.last) {
            channel.forget_last(seq);
        }
        channel.slots.lose(sequences);
    }

    /// A sealed page of which `named` has some events, but not all.
    fn page_partly_among(&self, id: ChannelId, named: &SeqRanges) -> Option<(ChannelId, Seq)> {
        let named: SeqRanges = named.iter().collect();
        let mut pages = self.channel(id)?.sealed_from(0).map(|sealed| sealed.page.range);
        let is_partly_named =
            |page: &SeqRange| (1..page.len()).contains(&named.within(*page).count());
        Some((id, pages.find(is_partly_named)?.first))
    }
}
