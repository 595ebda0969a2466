//! The model of settlements, attempts and dead letters.

use super::{Answer, Model, refuse};
use crate::leases::JobRecords;
use crate::machine::{
    DeadLetter, DeadLetterEffect, DeadLetterRun, ReplayTo, Reply, Settle, Settled,
};
use crate::types::{
    ChannelId, Code, Delay, Outcome, ProxyId, Qos, QosKey, Rejection, Seq, SeqRange, SeqRanges,
    limits,
};

impl Model {
    /// Every sequence of `ranges` that was offered to the proxy, in their order.
    pub(super) fn offered(&self, proxy: ProxyId, ranges: &SeqRanges) -> Vec<Seq> {
        let proxy = &self.proxies[&proxy];
        let next = self.channels[&proxy.channel].next_seq();
        let clipped = ranges
            .iter()
            .map(|range| range.first.max(proxy.start)..range.last.saturating_add(1).min(next));
        clipped.flatten().collect()
    }

    pub(super) fn settle(&mut self, settle: &Settle) -> Answer {
        let id = settle.proxy;
        let channel = self.proxies.get(&id).ok_or(refuse(Code::UnknownProxy))?.channel;
        let said = settle.parts.iter().any(|part| {
            matches!(part.outcome, Outcome::Acked | Outcome::DeadLettered | Outcome::Skipped)
        });
        if said && self.is_exclusive(id) && settle.fencing != self.proxies[&id].fencing {
            return Err(refuse(Code::Fenced));
        }
        let mut answer = Settled::default();
        let mut letters = Vec::new();
        for part in &settle.parts {
            let mut outcome = part.outcome;
            let judged =
                matches!(outcome, Outcome::Filtered | Outcome::Expired | Outcome::Discarded);
            if outcome == Outcome::DeadLettered && self.channels[&channel].is_dead_letters() {
                outcome = Outcome::Discarded;
            }
            for seq in self.offered(id, &part.sequences) {
                let proxy = self.proxies.get_mut(&id).unwrap();
                let winner = proxy.outcomes.get(&seq).copied();
                if judged && settle.revision != proxy.revision {
                    answer.stale += u64::from(winner.is_none());
                } else if winner.is_some() {
                    let known = winner.filter(|_| seq > proxy.floor());
                    answer.already.push((SeqRange::one(seq), known));
                } else {
                    answer.settled += 1;
                    let attempts = proxy.attempts.remove(&seq).unwrap_or(0);
                    proxy.outcomes.insert(seq, outcome);
                    if outcome == Outcome::DeadLettered {
                        let proxy_name = proxy.name.clone();
                        let reason = part.reason.clone();
                        let letter =
                            DeadLetter { channel, proxy: id, proxy_name, seq, attempts, reason };
                        letters.push(letter);
                    }
                }
            }
        }
        letters.retain(|letter| !self.forward(letter));
        answer.dead_letters = self.append_letters(channel, letters);
        Ok(Reply::Settled(answer))
    }

    fn append_letters(
        &mut self,
        origin: ChannelId,
        letters: Vec<DeadLetter>,
    ) -> Option<(ChannelId, SeqRange)> {
        let events = self.channels[&origin].events.clone();
        let types = self.channels[&origin].types.clone();
        let name = self.channels[&origin].name.dead_letter();
        letters.first()?;
        let found = self.channels.iter().find(|(_, channel)| channel.name == name);
        let id = match found.map(|(id, _)| *id) {
            Some(id) => id,
            None => {
                let history = [(QosKey::HISTORY_EVENTS, 0), (QosKey::HISTORY_BYTES, 0)];
                self.add_channel(name, Qos::from(history))
            }
        };
        let interested = self.interested(id);
        let channel = self.channels.get_mut(&id).unwrap();
        let first = channel.next_seq();
        for letter in letters {
            let event = events[letter.seq as usize - 1];
            let kind = types[letter.seq as usize - 1].clone();
            channel.letters.insert(channel.next_seq(), letter);
            channel.accept(event, kind, self.stamp);
            channel.no_interest += u64::from(!interested);
        }
        channel.trim(self.stamp);
        let range = SeqRange { first, last: channel.next_seq() - 1 };
        self.push_out(id);
        Some((id, range))
    }

    /// Ten letters or 150 bytes of them may be kept, and one whatever its size.
    fn push_out(&mut self, id: ChannelId) {
        loop {
            let channel = self.channels.get_mut(&id).unwrap();
            let size = |seq: &Seq| u64::from(channel.events[*seq as usize - 1].1);
            let bytes: u64 = channel.letters.keys().map(size).sum();
            if (channel.letters.len() <= 10 && bytes <= 150) || channel.letters.len() <= 1 {
                return;
            }
            let (oldest, _) = channel.letters.pop_first().unwrap();
            channel.counts.pushed_out += 1;
            self.end_for_all(id, oldest, Outcome::Discarded, None);
        }
    }

    /// Ends an event for all proxies of a channel that wait for it, but for one.
    pub(super) fn end_for_all(
        &mut self,
        id: ChannelId,
        seq: Seq,
        outcome: Outcome,
        but: Option<ProxyId>,
    ) {
        for (proxy_id, proxy) in &mut self.proxies {
            let waits = proxy.start <= seq && !proxy.outcomes.contains_key(&seq);
            if proxy.channel == id && waits && Some(*proxy_id) != but {
                proxy.outcomes.insert(seq, outcome);
                proxy.attempts.remove(&seq);
            }
        }
    }

    /// Letters are replayed, or dropped.
    pub(super) fn end_letters(
        &mut self,
        id: ChannelId,
        named: &SeqRanges,
        to: Option<ReplayTo>,
    ) -> Answer {
        if !self.channel(id)?.is_dead_letters() {
            return Err(refuse(Code::NotAllowed));
        }
        if named.iter().map(|range| u128::from(range.len())).sum::<u128>() > 1000 {
            return Err(refuse(Code::BadRequest));
        }
        let (mut runs, mut full) = (Vec::new(), None);
        for seq in named.iter().flat_map(|range| range.first..=range.last) {
            let known = self.channels[&id].letters.get(&seq).cloned();
            let fate = match (known, to) {
                (None, _) => DeadLetterEffect::Unknown,
                (Some(_), None) => DeadLetterEffect::Dropped,
                (Some(letter), Some(to)) => match self.replay(id, seq, &letter, to, full) {
                    Ok(fate) => fate,
                    Err(refused) => {
                        if matches!(refused.code, Code::ChannelFull | Code::TooManyTypes) {
                            full = Some(refused.code);
                        }
                        DeadLetterEffect::Refused(refused)
                    }
                },
            };
            let counts = &mut self.channels.get_mut(&id).unwrap().counts;
            match fate {
                DeadLetterEffect::Dropped => counts.dropped += 1,
                DeadLetterEffect::Replayed { .. } => counts.replayed += 1,
                _ => {}
            }
            if matches!(fate, DeadLetterEffect::Dropped | DeadLetterEffect::Replayed { .. }) {
                self.channels.get_mut(&id).unwrap().letters.remove(&seq);
                self.end_for_all(id, seq, Outcome::Skipped, None);
            }
            runs.push(DeadLetterRun { letters: SeqRange::one(seq), fate });
        }
        Ok(Reply::Letters(runs))
    }

    fn replay(
        &mut self,
        dead: ChannelId,
        seq: Seq,
        letter: &DeadLetter,
        to: ReplayTo,
        full: Option<Code>,
    ) -> Result<DeadLetterEffect, Rejection> {
        if let Some(code) = full {
            return Err(refuse(code));
        }
        if to == ReplayTo::Proxy && !self.proxies.contains_key(&letter.proxy) {
            return Err(refuse(Code::UnknownProxy));
        }
        self.channel(letter.channel)?;
        if !self.interested(letter.channel) {
            return Err(refuse(Code::NotAllowed));
        }
        let first = self.append_copy(dead, seq, letter.channel)?;
        self.trim(letter.channel);
        if to == ReplayTo::Proxy {
            self.end_for_all(letter.channel, first, Outcome::Skipped, Some(letter.proxy));
        }
        Ok(DeadLetterEffect::Replayed { channel: letter.channel, first })
    }

    pub(super) fn record_jobs(&mut self, id: ProxyId, jobs: &JobRecords) -> Answer {
        self.proxies.get(&id).ok_or(refuse(Code::UnknownProxy))?;
        let pending = self.backlog(id);
        self.proxies.get_mut(&id).unwrap().jobs.push((pending, jobs.clone()));
        Ok(Reply::Done)
    }

    pub(super) fn delay(&mut self, id: ProxyId, events: &[(Seq, Delay)]) -> Answer {
        self.proxies.get(&id).ok_or(refuse(Code::UnknownProxy))?;
        for &(seq, delay) in events {
            for seq in self.offered(id, &SeqRanges::from_iter([seq])) {
                let known = self.proxies.get_mut(&id).unwrap().delays.entry(seq).or_default();
                *known = delay.max(*known);
            }
        }
        Ok(Reply::Done)
    }

    pub(super) fn count_attempts(&mut self, id: ProxyId, sequences: &SeqRanges) -> Answer {
        if sequences.count() > limits::ATTEMPTS_PER_COMMAND_MAX {
            return Err(refuse(Code::BadRequest));
        }
        self.proxies.get(&id).ok_or(refuse(Code::UnknownProxy))?;
        for seq in self.offered(id, sequences) {
            let proxy = self.proxies.get_mut(&id).unwrap();
            if !proxy.outcomes.contains_key(&seq) {
                *proxy.attempts.entry(seq).or_default() += 1;
            }
        }
        Ok(Reply::Done)
    }
}
