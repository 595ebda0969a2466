//! The command that erases events. An erased event keeps its sequence, its time, its type and the hash of its
//! key, so that the history has no gap.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::step::Answer;
use crate::leases::DELETED_TEXT;
use crate::machine::old_rules::OldRule;
use crate::machine::rejections::unknown_channel;
use crate::machine::{Channel, Command, Machine, Publish, Reply, Settled, events};
use crate::types::unstable::read_job;
use crate::types::{
    ChannelId, Code, Name, Outcome, QosKey, Rejection, Route, Seq, SeqRanges, advice, limits,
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

/// The refusal of an event that [`Machine::of_erased_jobs`] has found.
pub(super) fn job_erased() -> Rejection {
    Rejection::new(Code::BadRequest, "the job that this event belongs to was erased")
        .hint("drop the job: nothing more is stored about it")
}

impl Machine {
    /// The positions of the results, failures and progress of erased jobs in a publish. Such a job may still run,
    /// and would bring its data back.
    pub(super) fn of_erased_jobs(&self, publish: &Publish) -> Vec<u64> {
        if !self.channel(publish.channel).is_some_and(Channel::keeps_last)
            || self.level.follows(OldRule::ErasedJobsStoreResults)
        {
            return Vec::new();
        }
        // An event from a bridge names a job of another cluster.
        let is_late = |event: &[u8]| {
            read_job(event).is_some_and(|(queue, seq)| self.is_erased_job(queue, seq))
                && Route::read(event).is_none()
        };
        (0..).zip(events(publish)).filter(|(_, event)| is_late(event)).map(|(i, _)| i).collect()
    }

    pub(super) fn is_erased_job(&self, queue: &str, seq: Seq) -> bool {
        let queue = Name::new(queue).ok().and_then(|name| self.channel_by_name(&name));
        queue.is_some_and(|queue| match queue.slot(seq) {
            Some(slot) => slot.is_erased(),
            None => self.is_noted_as_erased(queue.id(), seq),
        })
    }

    /// Notes the jobs that a worker may still write about, because their records can go at once.
    fn note_erased_jobs(&mut self, id: ChannelId, sequences: &SeqRanges) {
        let Some(channel) = self.channel(id) else { return };
        let mut jobs: BTreeMap<ChannelId, Vec<Seq>> = BTreeMap::new();
        for seq in sequences.iter().flat_map(|range| range.first..=range.last) {
            if let Some(letter) = channel.dead_letter(seq) {
                // Its failure is stored after it has become a dead letter.
                if self.channel(letter.channel).is_some_and(|queue| !queue.retains(letter.seq)) {
                    jobs.entry(letter.channel).or_default().push(letter.seq);
                }
            } else if channel.slot(seq).is_some_and(|slot| slot.waiting > 0) {
                jobs.entry(id).or_default().push(seq);
            }
        }
        jobs.into_iter().for_each(|(queue, seqs)| self.note_erased(queue, seqs));
    }

    /// Repeats an erasure in the state that a restore is about to write, and returns the number of erased events.
    /// The cluster has permitted it, so no protection applies. The pages of the events must not be sealed.
    pub fn erase_offline(&mut self, id: ChannelId, named: &SeqRanges) -> Result<u64, Rejection> {
        self.run_offline(&Command::BeginProtocol18)?;
        let mut seqs = named.iter().flat_map(|range| range.first..=range.last);
        let (sequences, is_by_key) = (SeqRanges::new(), true);
        let with_texts = self.failure_texts_at_stake(&Command::EraseEvents {
            channel: id,
            sequences,
            is_by_key,
        });
        let mut count = 0;
        loop {
            let part = SeqRanges::from_iter(seqs.by_ref().take(limits::PAGE_EVENTS as usize));
            if let Reply::Settled(erased) = self.erase_events(id, &part)? {
                count += erased.settled;
            }
            if part.is_empty() {
                self.delete_texts_of_ended_jobs(with_texts);
                self.count_bytes(id);
                return Ok(count);
            }
        }
    }

    /// The same, for a schedule that an erasure has removed.
    pub fn remove_schedule_offline(&mut self, id: ChannelId, name: &Name) -> Result<(), Rejection> {
        self.remove_schedule(id, name).map(drop)
    }

    fn erase_events(&mut self, id: ChannelId, named: &SeqRanges) -> Answer {
        let channel = self.channel(id).ok_or_else(unknown_channel)?;
        let too_many = || Rejection::new(Code::BadRequest, "the command erases too many events");
        let sequences = SeqRanges::from_iter(channel.erasable(named).ok_or_else(too_many)?);
        let is_of_letters = channel.is_dead_letters();
        if !self.level.follows(OldRule::ErasedJobsStoreResults) {
            self.note_erased_jobs(id, &sequences);
        }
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

    /// Dead letters and attempts have the protection and the `allow_erasure` of the channel that they come from.
    fn check_erasure(&self, id: ChannelId, is_by_key: bool) -> Result<(), Rejection> {
        let Some(channel) = self.channel(id) else { return Ok(()) };
        if channel.is_system() || channel.admission().best_effort {
            return super::append::check_ordinary(channel);
        }
        let of_attempts = channel.attempts_origin().and_then(|name| self.channel_by_name(&name));
        let origin = self.origin_of_letters(channel.name()).or(of_attempts).unwrap_or(channel);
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
