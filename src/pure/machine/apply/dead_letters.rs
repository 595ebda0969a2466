//! Commands that replay or drop dead letters.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::publish::limit_rejection;
use super::settle::offered;
use super::step::Answer;
use crate::machine::old_rules::OldRule;
use crate::machine::rejections::unknown_channel;
use crate::machine::{
    Channel, DeadLetter, DeadLetterEffect, DeadLetterRun, Machine, Proxy, ReplayTo, Reply, Slot,
    is_of_bridge,
};
use crate::types::{
    ChannelId, Code, EventType, Outcome, ProxyId, Rejection, Seq, SeqRange, SeqRanges, limits,
};

crate::machine::commands! { |machine, place|
    ReplayLetters { channel, sequences, to } => {
        run: machine.replay_dead_letters(*channel, sequences, *to, false),
        since: 0, size: About(16 * sequences.range_count()), page: None, protection: Ok(()), removes: None,
        stores: [Copies], best_effort: None,
    }
    DropLetters { channel, sequences } => {
        run: machine.drop_dead_letters(*channel, sequences),
        since: 0, size: About(16 * sequences.range_count()), page: None,
        protection: machine.check_unprotected(*channel, "its dead letters cannot be dropped"),
        removes: Some(("dead drop", Removed::Letters(*channel, sequences))), stores: [], best_effort: None,
    }
    ReplayLettersWithIds { channel, sequences, to } => {
        run: machine.replay_dead_letters(*channel, sequences, *to, true),
        since: 14, size: About(16 * sequences.range_count()), page: None, protection: Ok(()), removes: None,
        stores: [Copies], best_effort: None,
    }
}

/// A kept dead letter with its slot and type.
type Letter = (Slot, Arc<EventType>, Arc<DeadLetter>);

/// What a command has done so far.
#[derive(Default)]
struct Work {
    runs: Vec<DeadLetterRun>,
    /// Dead letters that were replayed or dropped.
    taken: SeqRanges,
    /// New events by channel, and by the only proxy that gets them, if there is one.
    replayed: BTreeMap<(ChannelId, Option<ProxyId>), SeqRanges>,
    /// Set once a channel is full. The remaining dead letters are refused too, to keep their order.
    full: Option<Rejection>,
    /// Whether replays remember their first sequence, which is their default CloudEvents `id`.
    keeps_ids: bool,
}

impl Machine {
    fn replay_dead_letters(
        &mut self,
        id: ChannelId,
        sequences: &SeqRanges,
        to: ReplayTo,
        keeps_ids: bool,
    ) -> Answer {
        self.check_dead_letter_request(id, sequences)?;
        let mut work = Work { keeps_ids, ..Work::default() };
        for seq in sequences.iter().flat_map(|range| range.first..=range.last) {
            let fate = match self.letter(id, seq).filter(|_| !work.taken.contains(seq)) {
                None => DeadLetterEffect::Unknown,
                Some(letter) => {
                    self.replay(letter, to, &mut work).unwrap_or_else(DeadLetterEffect::Refused)
                }
            };
            if matches!(fate, DeadLetterEffect::Replayed { .. }) {
                work.taken.insert(seq);
            }
            push_run(&mut work.runs, seq, fate);
        }
        for ((channel, only), sequences) in &work.replayed {
            self.settle_replayed(*channel, *only, sequences);
        }
        self.end_dead_letters(id, &work.taken, |channel, count| {
            channel.letters.counts.replayed += count
        });
        Ok(Reply::Letters(work.runs))
    }

    fn drop_dead_letters(&mut self, id: ChannelId, sequences: &SeqRanges) -> Answer {
        self.check_dead_letter_request(id, sequences)?;
        let mut work = Work::default();
        for seq in sequences.iter().flat_map(|range| range.first..=range.last) {
            let known = self.letter(id, seq).is_some() && !work.taken.contains(seq);
            if known {
                work.taken.insert(seq);
            }
            let fate = if known { DeadLetterEffect::Dropped } else { DeadLetterEffect::Unknown };
            push_run(&mut work.runs, seq, fate);
        }
        self.lose_events_of_letters(id, work.taken.iter());
        self.end_dead_letters(id, &work.taken, |channel, count| {
            channel.letters.counts.dropped += count
        });
        Ok(Reply::Letters(work.runs))
    }

    fn check_dead_letter_request(
        &self,
        id: ChannelId,
        sequences: &SeqRanges,
    ) -> Result<(), Rejection> {
        let channel = self.channel(id).ok_or_else(unknown_channel)?;
        if !channel.is_dead_letters() {
            let message = format!("channel '{}' holds no dead letters", channel.name());
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint(format!("its dead letters are in '{}'", channel.name().dead_letter())));
        }
        let count = sequences.iter().fold(0u64, |sum, range| sum.saturating_add(range.len()));
        if count > limits::DEAD_LETTERS_PER_COMMAND_MAX {
            let message = format!("{count} dead letters in one command");
            return Err(Rejection::new(Code::BadRequest, message)
                .hint(format!("name at most {} at once", limits::DEAD_LETTERS_PER_COMMAND_MAX)));
        }
        Ok(())
    }

    fn letter(&self, id: ChannelId, seq: Seq) -> Option<Letter> {
        let channel = self.channel(id)?;
        let slot = channel.slot(seq)?;
        Some((slot, channel.type_of(&slot), channel.letters.get(seq)?.clone()))
    }

    /// Appends a dead letter to its original channel as a new event.
    fn replay(
        &mut self,
        (slot, kind, letter): Letter,
        to: ReplayTo,
        work: &mut Work,
    ) -> Result<DeadLetterEffect, Rejection> {
        if let Some(full) = &work.full {
            return Err(full.clone());
        }
        let only = match to {
            ReplayTo::All => None,
            ReplayTo::Proxy if self.proxies.contains_key(&letter.proxy) => Some(letter.proxy),
            ReplayTo::Proxy => return Err(proxy_gone(&letter)),
        };
        let passed = if only.is_none() { self.bridges_without(&letter) } else { Vec::new() };
        let now = self.stamp;
        let origin = self.channels.get_mut(&letter.channel);
        let origin = Arc::make_mut(origin.ok_or_else(origin_gone)?);
        if origin.proxies.len() == passed.len() {
            return Err(no_proxy_to_replay_to(origin));
        }
        // A replay adds no bytes to a quota, but each proxy that gets it can make a dead letter of it again.
        if only.is_none() {
            self.quota_accounts.ceiling(letter.channel, &[letter.channel]).check(origin)?;
        }
        let failed = work.keeps_ids.then_some(letter.seq);
        let appended = origin.take_back_letter((&slot, kind.borrow()), failed, now);
        let first = appended.map_err(|exceeded| {
            let refusal = limit_rejection(origin, exceeded);
            work.full = Some(refusal.clone());
            refusal
        })?;
        let proxies = if only.is_some() { 1 } else { origin.proxies.len() - passed.len() };
        origin.dedup.follow_replay(letter.channel, (letter.seq, first), proxies);
        work.replayed.entry((letter.channel, only)).or_default().insert(first);
        if !passed.is_empty() {
            let replay = SeqRanges::from_iter([first]);
            self.skip(letter.channel, &replay, Outcome::Skipped, |proxy| passed.contains(&proxy));
        }
        Ok(DeadLetterEffect::Replayed { channel: letter.channel, first })
    }

    /// The proxies of bridges that a replay to all proxies leaves out, because the other cluster would store it as a
    /// second event. A bridge gets its own letters, and those of a bridge that failed before it began.
    fn bridges_without(&self, letter: &DeadLetter) -> Vec<ProxyId> {
        if self.level.follows(OldRule::ReplaysAreHistory) {
            return Vec::new();
        }
        let is_owed = |proxy: &Proxy| {
            proxy.id() == letter.proxy
                || (is_of_bridge(&letter.proxy_name) && letter.seq < proxy.start_seq())
        };
        let bridges = self.proxies(letter.channel).filter(|proxy| is_of_bridge(proxy.name()));
        bridges.filter(|proxy| !is_owed(proxy)).map(|proxy| proxy.id()).collect()
    }

    /// With `only`, settles the replayed events as `skipped` for all other proxies.
    pub(super) fn settle_replayed(
        &mut self,
        id: ChannelId,
        only: Option<ProxyId>,
        sequences: &SeqRanges,
    ) {
        if let Some(only) = only {
            self.skip(id, sequences, Outcome::Skipped, |proxy| proxy != only);
        }
        if let Some(channel) = self.channels.get_mut(&id) {
            Arc::make_mut(channel).trim(self.stamp);
        }
        self.touched.insert(id);
    }

    /// Removes and counts dead letters that were replayed or dropped.
    fn end_dead_letters(
        &mut self,
        id: ChannelId,
        taken: &SeqRanges,
        count: impl FnOnce(&mut Channel, u64),
    ) {
        if taken.is_empty() {
            return;
        }
        self.take_dead_letters(id, taken, Outcome::Skipped);
        if let Some(channel) = self.channels.get_mut(&id) {
            count(Arc::make_mut(channel), taken.count());
        }
        self.touched.insert(id);
    }

    /// Removes dead letters, settling them with `outcome` for the proxies that wait for them.
    pub(super) fn take_dead_letters(&mut self, id: ChannelId, taken: &SeqRanges, outcome: Outcome) {
        self.skip(id, taken, outcome, |_| true);
        if let Some(channel) = self.channels.get_mut(&id) {
            Arc::make_mut(channel).remove_dead_letters(taken);
        }
    }

    /// Settles pending events for those of a channel's proxies that the predicate selects.
    pub(super) fn skip(
        &mut self,
        id: ChannelId,
        sequences: &SeqRanges,
        outcome: Outcome,
        meant: impl Fn(ProxyId) -> bool,
    ) {
        let Some(channel) = self.channels.get_mut(&id).map(Arc::make_mut) else { return };
        let proxies: Vec<ProxyId> = channel.proxies.values().copied().collect();
        for id in proxies.into_iter().filter(|id| meant(*id)) {
            let Some(proxy) = self.proxies.get_mut(&id) else { continue };
            let waited: Vec<SeqRange> = sequences
                .iter()
                .filter_map(|range| offered(proxy, channel, range))
                .flat_map(|range| proxy.settled.unsettled(range.first, range.last))
                .collect();
            for range in &waited {
                let proxy = Arc::make_mut(proxy);
                proxy.settled.settle(*range, outcome);
                proxy.drop_attempts([*range]);
            }
            channel.slots.release(waited.into_iter());
        }
    }
}

/// Adds the result for one dead letter, extending the last run if possible.
fn push_run(runs: &mut Vec<DeadLetterRun>, seq: Seq, fate: DeadLetterEffect) {
    if let Some(last) = runs.last_mut()
        && last.letters.last.checked_add(1) == Some(seq)
        && continues(last, &fate)
    {
        last.letters.last = seq;
        return;
    }
    runs.push(DeadLetterRun { letters: SeqRange::one(seq), fate });
}

fn continues(run: &DeadLetterRun, next: &DeadLetterEffect) -> bool {
    match (&run.fate, next) {
        (
            DeadLetterEffect::Replayed { channel, first },
            DeadLetterEffect::Replayed { channel: next, first: seq },
        ) => channel == next && first.checked_add(run.letters.len()) == Some(*seq),
        (fate, next) => fate == next,
    }
}

fn origin_gone() -> Rejection {
    let message = "the channel that it comes from was deleted";
    Rejection::new(Code::UnknownChannel, message).hint("drop it")
}

fn proxy_gone(letter: &DeadLetter) -> Rejection {
    let message = format!("proxy '{}', which dead-lettered it, was deleted", letter.proxy_name);
    Rejection::new(Code::UnknownProxy, message)
        .hint("replay it to all proxies of the channel it comes from, or drop it")
}

fn no_proxy_to_replay_to(origin: &Channel) -> Rejection {
    let message = format!("channel '{}' has no durable proxy that would get it", origin.name());
    Rejection::new(Code::NotAllowed, message).hint("create a proxy first, or drop it")
}
