//! The command that erases events. An erased event keeps its sequence, its time, its type and the hash of its
//! key, so that the history has no gap.

use std::sync::Arc;

use super::step::Answer;
use crate::leases::DELETED_TEXT;
use crate::machine::rejections::unknown_channel;
use crate::machine::{Channel, Machine, Reply, Settled};
use crate::types::{
    ChannelId, Code, Name, Outcome, QosKey, Rejection, Seq, SeqRanges, advice, limits,
};

crate::machine::commands! { |machine, place|
    EraseEvents { channel, sequences, is_by_key } => {
        run: machine.erase_events(*channel, sequences),
        since: 18, size: Encoded, page: page_if(true, move |machine| machine.page_to_erase(*channel, sequences)),
        protection: machine.check_erasure(*channel, *is_by_key),
        removes: Some(("events erase", Removed::Events(*channel))), stores: [], best_effort: None,
    }
}

impl Channel {
    /// Those of `named` that have a payload. `None` if the command names too many.
    fn erasable(&self, named: &SeqRanges) -> Option<Vec<Seq>> {
        let count = named.iter().fold(0_u64, |sum, range| sum.saturating_add(range.len()));
        let seqs = named.iter().flat_map(|range| range.first..=range.last);
        (count <= limits::PAGE_EVENTS).then(|| seqs.filter(|seq| self.has_payload(*seq)).collect())
    }
}

impl Machine {
    fn erase_events(&mut self, id: ChannelId, named: &SeqRanges) -> Answer {
        let channel = self.channel(id).ok_or_else(unknown_channel)?;
        let too_many = || Rejection::new(Code::BadRequest, "the command erases too many events");
        let sequences = SeqRanges::from_iter(channel.erasable(named).ok_or_else(too_many)?);
        let is_of_letters = channel.is_dead_letters();
        self.skip(id, &sequences, Outcome::Skipped, |_| true);
        let channel = Arc::make_mut(self.channels.get_mut(&id).ok_or_else(unknown_channel)?);
        if is_of_letters {
            channel.remove_dead_letters(&sequences);
            channel.letters.counts.dropped += sequences.count();
        } else {
            for seq in sequences.iter().flat_map(|range| range.first..=range.last) {
                channel.forget_last(seq);
                // A new proxy would otherwise list it as a delayed job.
                channel.slots.start_early(seq, self.stamp);
                channel.slots.erase(seq);
            }
            channel.erased += sequences.count();
        }
        self.delete_texts_about(id);
        self.touched.insert(id);
        Ok(Reply::Settled(Settled { settled: sequences.count(), ..Settled::default() }))
    }

    /// Dead letters have the protection and the `allow_erasure` of the channel that they come from.
    fn check_erasure(&self, id: ChannelId, is_by_key: bool) -> Result<(), Rejection> {
        let Some(channel) = self.channel(id) else { return Ok(()) };
        if channel.is_system() || channel.admission().best_effort {
            return super::append::check_ordinary(channel);
        }
        let origin = self.origin_of_letters(channel.name()).unwrap_or(channel);
        if is_by_key && QosKey::ALLOW_ERASURE.resolve(&[origin.qos()]) != 0 {
            return Ok(());
        }
        let what = if is_by_key {
            "its events cannot be erased"
        } else {
            "a filter cannot erase its events"
        };
        let checked =
            [origin.id(), id].into_iter().try_for_each(|id| self.check_unprotected(id, what));
        checked.map_err(|why| {
            if !is_by_key || !origin.is_ordinary() {
                return why;
            }
            why.hint(format!(
                "to permit erasures by key, run {}",
                advice!(allow_erasure, origin.name())
            ))
        })
    }

    /// The first of the events to erase that lies in a sealed page.
    fn page_to_erase(&self, id: ChannelId, named: &SeqRanges) -> Option<(ChannelId, Seq)> {
        let channel = self.channel(id)?;
        let mut seqs = channel.erasable(named)?.into_iter();
        Some((id, seqs.find(|seq| channel.sealed_at(*seq).is_some())?))
    }

    /// The channel whose dead letters this one holds, if it exists.
    pub fn origin_of_letters(&self, letters: &Name) -> Option<&Channel> {
        let origin = letters.as_str().strip_suffix(limits::DEAD_LETTER_SUFFIX)?;
        self.channel_by_name(&Name::new(origin).ok()?)
    }

    /// Deletes all stack traces and errors of filters. They outlive their events, so any may quote an erased key.
    fn delete_texts_about(&mut self, id: ChannelId) {
        self.forget_stack_traces(id);
        let failed = self.proxies(id).filter(|proxy| proxy.filter.errors.latest.is_some());
        for proxy in Vec::from_iter(failed.map(|proxy| proxy.id())) {
            let proxy = self.proxies.get_mut(&proxy).map(Arc::make_mut);
            if let Some(error) = proxy.and_then(|proxy| proxy.filter.errors.latest.as_mut()) {
                error.message = DELETED_TEXT.into();
            }
        }
    }
}
