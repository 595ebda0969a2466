//! Makes dead letters as far as they have room. The other jobs are spent, and become letters when there is some.

use std::sync::Arc;

use super::settle::{letter_of, note_of, offered};
use crate::machine::spent_jobs::LetterRoom;
use crate::machine::{LetterNote, Machine, SettlePart, Settled};
use crate::types::{ChannelId, Outcome, ProxyId, Rejection, Seq, SeqRange, SeqRanges};

/// The most spent jobs that become letters at the end of one entry.
const LETTERS_PER_ENTRY_MAX: usize = if cfg!(test) { 8 } else { 16_384 };

impl Machine {
    /// Ends the attempts at the pending events of `part`, for a proxy of an ordinary channel.
    pub(super) fn give_up_jobs(
        &mut self,
        id: ProxyId,
        part: &SettlePart,
        answer: &mut Settled,
    ) -> Result<(), Rejection> {
        for range in part.sequences.iter() {
            let (proxy, channel) = self.proxy_and_channel(id)?;
            let Some(range) = offered(proxy, channel, range) else { continue };
            let pending = SeqRanges::from_iter(proxy.settled.unsettled(range.first, range.last));
            let mut settled = SeqRanges::from_iter([range]);
            settled.remove_all(&pending);
            answer.already.extend(settled.iter().flat_map(|range| proxy.settled.winners(range)));
            for seq in pending.iter().flat_map(|range| range.first..=range.last) {
                self.give_up_job(id, seq, &part.reason, answer)?;
            }
        }
        Ok(())
    }

    fn give_up_job(
        &mut self,
        id: ProxyId,
        seq: Seq,
        reason: &str,
        answer: &mut Settled,
    ) -> Result<(), Rejection> {
        let (proxy, _) = self.proxy_and_channel(id)?;
        if proxy.spent.contains(seq) {
            return Ok(());
        }
        let note = note_of(proxy, seq, reason);
        // The consumer is done with the job either way.
        answer.settled += 1;
        if !self.make_letter(id, seq, note.clone(), &mut answer.dead_letters) {
            let (proxy, _) = self.proxy_and_channel(id)?;
            proxy.drop_attempts([SeqRange::one(seq)]);
            proxy.spent.insert(seq, note);
            self.with_spent_jobs.insert(id);
        }
        Ok(())
    }

    /// Settles a pending event as a dead letter, and adds it to `appended`. Returns false if there is no room.
    fn make_letter(
        &mut self,
        id: ProxyId,
        seq: Seq,
        note: LetterNote,
        appended: &mut Option<(ChannelId, SeqRange)>,
    ) -> bool {
        let Some(proxy) = self.proxy(id) else { return false };
        let Some(channel) = self.channel(proxy.channel()) else { return false };
        let origin = channel.id();
        let mut letters = Vec::from_iter(letter_of(proxy, channel, seq, note));
        self.forward_dead_letters(id, &mut letters);
        if !letters.is_empty() && !self.make_room_for_letter(origin) {
            return false;
        }
        if let Some((dead, new)) = self.append_dead_letters(origin, letters) {
            let first = appended.map_or(new.first, |(_, earlier)| earlier.first);
            *appended = Some((dead, SeqRange { first, last: new.last }));
        }
        let Ok((proxy, channel)) = self.proxy_and_channel(id) else { return false };
        let range = SeqRange::one(seq);
        proxy.settled.settle(range, Outcome::DeadLettered);
        proxy.drop_attempts([range]);
        channel.slots.release(std::iter::once(range));
        self.touched.insert(origin);
        true
    }

    /// Pushes out acknowledged letters of channel `origin` until one more fits. Returns whether it does.
    fn make_room_for_letter(&mut self, origin: ChannelId) -> bool {
        loop {
            match self.letter_room(origin) {
                LetterRoom::Free => return true,
                LetterRoom::Full => return false,
                LetterRoom::InPlaceOf(dead, seq) => {
                    self.push_out_letters(dead, &SeqRanges::from_iter([seq]));
                }
            }
        }
    }

    /// Removes letters that later ones displace, and counts them.
    pub(super) fn push_out_letters(&mut self, dead: ChannelId, letters: &SeqRanges) {
        self.lose_events_of_letters(dead, letters.iter());
        self.take_dead_letters(dead, letters, Outcome::Discarded);
        if let Some(channel) = self.channels.get_mut(&dead) {
            Arc::make_mut(channel).letters.counts.pushed_out += letters.count();
        }
        self.touched.insert(dead);
    }

    /// Fills the room that an entry has made. A job in a sealed page waits until the leader has loaded that.
    pub(super) fn make_letters_of_spent_jobs(&mut self) {
        if self.with_spent_jobs.is_empty() {
            return;
        }
        let mut left = LETTERS_PER_ENTRY_MAX;
        for id in self.with_spent_jobs.clone() {
            while left > 0
                && let Some((seq, note)) = self.next_spent_job(id)
                && self.make_letter(id, seq, note, &mut None)
            {
                left -= 1;
            }
            match self.proxies.get_mut(&id).filter(|proxy| !proxy.spent.is_empty()) {
                Some(proxy) => {
                    if let Some(start) = proxy.spent.better_start(&proxy.settled) {
                        Arc::make_mut(proxy).spent.start_searches_at(start);
                    }
                }
                None => {
                    self.with_spent_jobs.remove(&id);
                }
            }
        }
        if left < LETTERS_PER_ENTRY_MAX {
            self.touched.clone().into_iter().for_each(|id| self.count_bytes(id));
        }
    }

    /// The oldest spent job of a proxy, if it may find room and its record is in memory.
    fn next_spent_job(&self, id: ProxyId) -> Option<(Seq, LetterNote)> {
        let proxy = self.proxy(id).filter(|proxy| self.may_take_letter_of(proxy))?;
        let seq = proxy.spent.first()?;
        self.channel(proxy.channel())?.slot(seq)?;
        Some((seq, proxy.spent.note(seq)?))
    }

    /// Earlier levels do not record which letters were acknowledged, and those who consume letters must not
    /// stall. So the letters count that a proxy has passed, if it acknowledges letters and filters none.
    pub(in crate::machine) fn note_earlier_acks_of_letters(&mut self) {
        for proxy in self.proxies.values() {
            let count = |outcome| proxy.counts().get(outcome);
            let consumes = count(Outcome::Acked) > 0 && count(Outcome::Filtered) == 0;
            let channel = self.channels.get_mut(&proxy.channel());
            let Some(channel) = channel.filter(|of| consumes && of.is_dead_letters()) else {
                continue;
            };
            let letters = channel.dead_letters_from(proxy.start_seq()).map(|(seq, _)| seq);
            let acked: SeqRanges = letters.filter(|seq| proxy.settled.is_settled(*seq)).collect();
            Arc::make_mut(channel).letters.acked.insert_all(&acked);
        }
    }
}
