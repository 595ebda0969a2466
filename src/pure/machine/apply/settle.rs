//! Commands that settle events and record delivery attempts, delays and leases.

use std::sync::Arc;

use super::step::Answer;
use crate::leases::{JobRecords, LeaseTable, RunTable};
use crate::machine::channel::dedup::TakerChange;
use crate::machine::old_rules::OldRule;
use crate::machine::rejections::{unknown_channel, unknown_proxy};
use crate::machine::{
    Channel, DeadLetter, LetterNote, Machine, Proxy, Reply, Settle, SettlePart, Settled, Slot,
    is_of_bridge,
};
use crate::planted::{Bug, planted};
use crate::types::{
    ChannelId, Code, Delay, EventType, Outcome, Provenance, ProxyId, QueueName, Rejection, Seq,
    SeqRange, SeqRanges, Timestamp, limits,
};

crate::machine::commands! { |machine, place|
    Settle(settle) => {
        run: machine.settle(settle),
        since: 0,
        size: About(settle.parts.iter().map(|part| 16 * part.sequences.range_count() + part.reason.len()).sum()),
        page: page_if(dead_lettered(settle).next().is_some(), move |machine| {
            dead_lettered(settle).find_map(|range| machine.first_sealed(settle.proxy, range))
        }),
        protection: Ok(()), removes: None, stores: [Copies, FailureTexts], best_effort: Some(Target::Proxy(settle.proxy)),
    }
    CountAttempts { proxy, sequences } => {
        run: machine.count_attempts(*proxy, sequences),
        since: 0, size: About(16 * sequences.range_count()), page: None, protection: Ok(()), removes: None, stores: [],
        best_effort: Some(Target::Proxy(*proxy)),
    }
    Delay { proxy, events } => {
        run: machine.delay(*proxy, events),
        since: 0, size: About(16 * events.len()), page: None, protection: Ok(()), removes: None, stores: [],
        best_effort: Some(Target::Proxy(*proxy)),
    }
    RecordLeases { proxy, leases } => {
        run: machine.record_leases(*proxy, leases),
        since: 14, size: About(48 * leases.run_count()), page: None, protection: Ok(()), removes: None, stores: [],
        best_effort: None,
    }
    EndDelays { proxy, sequences } => {
        run: machine.end_delays(*proxy, sequences),
        since: 15, size: About(16 * sequences.range_count()), page: None, protection: Ok(()), removes: None, stores: [],
        best_effort: None,
    }
    RecordJobs { proxy, leases, jobs } => {
        run: machine.record_jobs(*proxy, leases, jobs),
        since: 16, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [FailureTexts],
        best_effort: None,
    }
    StartEvents { channel, sequences } => {
        run: machine.start_events(*channel, sequences),
        since: 16, size: Encoded, page: page_if(true, move |machine| machine.page_of_delayed(*channel, sequences)),
        protection: Ok(()), removes: None, stores: [], best_effort: Some(Target::Channel(*channel)),
    }
    RecordRate { proxy, used } => {
        run: machine.record_rate(*proxy, *used),
        since: 16, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

/// Acks with at least this many ranges are settled in bulk if possible.
const MANY_RANGES: usize = if cfg!(test) { 2 } else { 8 };

/// A dead letter on its way to its channel, with its type, and its provenance if that is to be recorded.
pub(super) type Letter = (Slot, Arc<EventType>, DeadLetter, Option<Provenance>);

impl Machine {
    pub(in crate::machine) fn settle(&mut self, settle: &Settle) -> Answer {
        check_fencing(self.proxy(settle.proxy).ok_or_else(unknown_proxy)?, settle)?;
        for part in &settle.parts {
            if matches!(part.outcome, Outcome::Acked | Outcome::DeadLettered) {
                self.supersede(settle.proxy, &part.sequences);
            } else if part.outcome == Outcome::Skipped {
                let (proxy, channel) = self.proxy_and_channel(settle.proxy)?;
                free_ids_of_cancelled(proxy, channel, &part.sequences);
            }
        }
        self.settle_parts(settle).map(Reply::Settled)
    }

    /// Settles under the proxy's current definition, whoever holds the proxy.
    pub(super) fn settle_unfenced(
        &mut self,
        proxy: ProxyId,
        parts: Vec<SettlePart>,
    ) -> Result<Settled, Rejection> {
        let revision = self.proxy(proxy).ok_or_else(unknown_proxy)?.revision();
        self.settle_parts(&Settle { proxy, revision, fencing: 0, parts })
    }

    fn settle_parts(&mut self, settle: &Settle) -> Result<Settled, Rejection> {
        let spared = self.spared(settle);
        let channel = self.proxy_and_channel(settle.proxy)?.1.id();
        let keeps_letters = !self.level.follows(OldRule::DefaultLimitsPushOutLetters);
        let (mut answer, mut letters) = (Settled::default(), Vec::new());
        for part in &settle.parts {
            let (proxy, channel) = self.proxy_and_channel(settle.proxy)?;
            let is_policy = is_policy_outcome(part.outcome);
            if is_policy && settle.revision != proxy.revision() {
                answer.stale +=
                    pending_of(proxy, channel, &part.sequences).map(|r| r.len()).sum::<u64>();
                continue;
            }
            free_subjects(proxy, channel, part);
            if is_policy && !proxy.spent.is_empty() {
                // Dispatch takes spent jobs for settled, so its ranges may cover them.
                let others = part.sequences.iter().map(|range| proxy.spent.others(range));
                let sequences = others.flat_map(|set| Vec::from_iter(set.iter())).collect();
                let part = SettlePart { outcome: part.outcome, sequences, reason: String::new() };
                settle_part(proxy, channel, &part, &mut answer, &mut letters);
            } else if keeps_letters
                && part.outcome == Outcome::DeadLettered
                && channel.is_ordinary()
            {
                self.give_up_jobs(settle.proxy, part, &mut answer)?;
            } else {
                if keeps_letters && part.outcome == Outcome::Acked && channel.is_dead_letters() {
                    let acked = SeqRanges::from_iter(pending_of(proxy, channel, &part.sequences));
                    channel.letters.acked.insert_all(&acked);
                }
                settle_part(proxy, channel, part, &mut answer, &mut letters);
            }
        }
        if answer.settled > 0 {
            self.touched.insert(channel);
        }
        self.forward_dead_letters(settle.proxy, &mut letters);
        answer.dead_letters = answer.dead_letters.or(self.append_dead_letters(channel, letters));
        if spared > 0 {
            *self.spared.entry(settle.proxy).or_default() += spared;
        }
        Ok(answer)
    }

    /// A proxy and its channel, both mutable.
    pub(super) fn proxy_and_channel(
        &mut self,
        id: ProxyId,
    ) -> Result<(&mut Proxy, &mut Channel), Rejection> {
        let proxy = self.proxies.get_mut(&id).ok_or_else(unknown_proxy)?;
        let channel = self.channels.get_mut(&proxy.channel());
        let channel = channel.ok_or_else(unknown_channel)?;
        Ok((Arc::make_mut(proxy), Arc::make_mut(channel)))
    }

    /// Appends dead letters of channel `origin` to its dead-letter channel, made if need be.
    pub(super) fn append_dead_letters(
        &mut self,
        origin: ChannelId,
        letters: Vec<Letter>,
    ) -> Option<(ChannelId, SeqRange)> {
        if letters.is_empty() {
            return None;
        }
        let name = self.channel(origin)?.name().dead_letter();
        let limit = self.channel(origin)?.pushing_letter_limit();
        let id = match self.names.get(&name) {
            Some(id) => *id,
            None => self.add_channel(name, DeadLetter::qos()),
        };
        let now = self.stamp;
        let channel = Arc::make_mut(self.channels.get_mut(&id)?);
        let first = channel.next_seq();
        for (slot, kind, letter, _) in letters {
            channel.append_dead_letter((&slot, kind.borrow()), letter, now);
        }
        channel.trim(now);
        let last = channel.next_seq() - 1;
        let excess = channel.excess_dead_letters(limit);
        if !excess.is_empty() {
            self.push_out_letters(id, &excess);
        }
        self.touched.insert(id);
        Some((id, SeqRange { first, last }))
    }

    fn count_attempts(&mut self, id: ProxyId, sequences: &SeqRanges) -> Answer {
        check_attempts(sequences.count())?;
        let (proxy, channel) = self.proxy_and_channel(id)?;
        for range in sequences.iter() {
            let Some(range) = offered(proxy, channel, range) else { continue };
            for seq in range.first..=range.last {
                if proxy.is_live(seq) {
                    proxy.count_attempt(seq);
                }
            }
        }
        Ok(Reply::Done)
    }

    fn delay(&mut self, id: ProxyId, events: &[(Seq, Delay)]) -> Answer {
        check_attempts(events.len() as u64)?;
        let (proxy, channel) = self.proxy_and_channel(id)?;
        for &(seq, delay) in events {
            let is_offered = offered(proxy, channel, SeqRange::one(seq)).is_some();
            if is_offered && proxy.is_live(seq) {
                let known = proxy.delays.entry(seq).or_default();
                *known = delay.max(*known);
            }
        }
        Ok(Reply::Done)
    }

    fn start_events(&mut self, id: ChannelId, sequences: &[Seq]) -> Answer {
        let channel = Arc::make_mut(self.channels.get_mut(&id).ok_or_else(unknown_channel)?);
        for seq in sequences {
            if !channel.is_cancelled(*seq) {
                channel.slots.start_early(*seq, self.stamp);
            }
        }
        self.touched.insert(id);
        Ok(Reply::Done)
    }

    fn record_rate(&mut self, id: ProxyId, used: Timestamp) -> Answer {
        let proxy = Arc::make_mut(self.proxies.get_mut(&id).ok_or_else(unknown_proxy)?);
        proxy.rate_used = proxy.rate_used.max(Some(used));
        Ok(Reply::Done)
    }

    fn end_delays(&mut self, id: ProxyId, sequences: &SeqRanges) -> Answer {
        let (proxy, _) = self.proxy_and_channel(id)?;
        for range in sequences.iter().filter(|range| !range.is_empty()) {
            for (_, delay) in proxy.delays.range_mut(range.first..=range.last) {
                delay.until = Timestamp(0);
            }
        }
        Ok(Reply::Done)
    }

    fn record_leases(&mut self, id: ProxyId, leases: &LeaseTable) -> Answer {
        check_attempts(leases.run_count() as u64)?;
        let (proxy, channel) = self.proxy_and_channel(id)?;
        set_pending(proxy, channel, leases, |proxy| &mut proxy.leases);
        // The cancellation of a subject waits until its events are skipped, or have a lease on record.
        if channel.has_subjects() {
            let channel = channel.id();
            self.touched.insert(channel);
        }
        Ok(Reply::Done)
    }

    fn record_jobs(&mut self, id: ProxyId, leases: &LeaseTable, jobs: &JobRecords) -> Answer {
        check_attempts(jobs.run_count() as u64)?;
        self.record_leases(id, leases)?;
        let (proxy, channel) = self.proxy_and_channel(id)?;
        set_pending(proxy, channel, &jobs.attempts, |proxy| &mut proxy.jobs.attempts);
        set_pending(proxy, channel, &jobs.failures, |proxy| &mut proxy.jobs.failures);
        if let Some(mut totals) = jobs.totals.clone() {
            if !channel.slots.level.follows(OldRule::RecordsReplaceFailureTexts) {
                totals.adopt_text(proxy.jobs.totals.as_ref());
            }
            proxy.jobs.totals = Some(totals);
        }
        Ok(Reply::Done)
    }

    /// The first of these events that is delayed and lies in a sealed page.
    fn page_of_delayed(&self, id: ChannelId, sequences: &[Seq]) -> Option<(ChannelId, Seq)> {
        let channel = self.channel(id)?;
        let is_delayed = |seq| channel.slot(seq).is_some_and(|slot| slot.mark.start > self.stamp);
        let mut seqs = sequences.iter().copied();
        Some((id, seqs.find(|seq| channel.sealed_at(*seq).is_some() && is_delayed(*seq))?))
    }
}

/// Copies the records of pending events into a table of the proxy.
fn set_pending<T: Clone + Eq>(
    proxy: &mut Proxy,
    channel: &Channel,
    records: &RunTable<T>,
    table_of: fn(&mut Proxy) -> &mut RunTable<T>,
) {
    let mut table = std::mem::take(table_of(proxy));
    for (range, record) in records.iter() {
        let Some(range) = offered(proxy, channel, range) else { continue };
        for pending in proxy.settled.unsettled(range.first, range.last) {
            if proxy.spent.is_empty() {
                table.set(pending, record.clone());
            } else {
                proxy.spent.others(pending).iter().for_each(|live| table.set(live, record.clone()));
            }
        }
    }
    *table_of(proxy) = table;
}

fn check_attempts(events: u64) -> Result<(), Rejection> {
    if events <= limits::ATTEMPTS_PER_COMMAND_MAX {
        return Ok(());
    }
    Err(Rejection::new(Code::BadRequest, format!("attempts on {events} events in one command"))
        .hint(format!("count at most {} at once", limits::ATTEMPTS_PER_COMMAND_MAX)))
}

/// Refuses a consumer's settlements under an outdated fencing token of an exclusive proxy.
fn check_fencing(proxy: &Proxy, settle: &Settle) -> Result<(), Rejection> {
    if planted(Bug::StaleTokenTaken) {
        return Ok(());
    }
    let said = settle.parts.iter().any(|part| !is_policy_outcome(part.outcome));
    let is_current = settle.fencing == proxy.fencing();
    if !said || !proxy.service().exclusive || is_current {
        return Ok(());
    }
    Err(Rejection::fenced(proxy.id(), settle.fencing, proxy.fencing()))
}

/// Outcomes decided by the definition of the proxy rather than by its consumer.
fn is_policy_outcome(outcome: Outcome) -> bool {
    matches!(outcome, Outcome::Filtered | Outcome::Expired | Outcome::Discarded)
}

/// What was offered to the proxy.
fn all_offered(proxy: &Proxy, channel: &Channel) -> SeqRange {
    SeqRange { first: proxy.start_seq(), last: channel.next_seq() - 1 }
}

/// The part of `range` that was offered to the proxy.
pub(super) fn offered(proxy: &Proxy, channel: &Channel, range: SeqRange) -> Option<SeqRange> {
    let all = all_offered(proxy, channel);
    let (first, last) = (range.first.max(all.first), range.last.min(all.last));
    (first <= last).then_some(SeqRange { first, last })
}

/// Those of `events` that are pending for the proxy.
pub(super) fn pending_of(
    proxy: &Proxy,
    channel: &Channel,
    events: &SeqRanges,
) -> impl Iterator<Item = SeqRange> {
    let ranges = events.iter().filter_map(|range| offered(proxy, channel, range));
    ranges.flat_map(|range| proxy.settled.unsettled(range.first, range.last))
}

/// Frees the ids of the jobs that the leader skips because they were cancelled. It also skips superseded and erased
/// events, which keep their ids. Where the machine cannot tell, it waits for the note of the cancellation.
fn free_ids_of_cancelled(proxy: &Proxy, channel: &mut Channel, skipped: &SeqRanges) {
    if channel.keeps_latest() {
        return;
    }
    let cancelled: SeqRanges = pending_of(proxy, channel, skipped)
        .flat_map(|range| range.first..=range.last)
        .filter(|seq| !proxy.obsolete.contains(*seq))
        .filter(|seq| channel.slot(*seq).is_some_and(|slot| !slot.is_erased()))
        .collect();
    channel.free_ids(cancelled.iter());
}

/// With `keep_first`, records which events a proxy with a filter is about to finish. Once they are settled,
/// nothing tells them from those that it has filtered out.
fn free_subjects(proxy: &Proxy, channel: &mut Channel, part: &SettlePart) {
    if proxy.content_filter().is_none()
        || part.outcome == Outcome::Filtered
        || !channel.frees_subjects_early()
        || is_of_bridge(proxy.name())
    {
        return;
    }
    for range in part.sequences.iter() {
        let Some(range) = offered(proxy, channel, range) else { continue };
        for pending in proxy.settled.unsettled(range.first, range.last) {
            channel.slots.subjects.finish(pending);
        }
    }
}

fn settle_part(
    proxy: &mut Proxy,
    channel: &mut Channel,
    part: &SettlePart,
    answer: &mut Settled,
    letters: &mut Vec<Letter>,
) {
    // `@system`, dead-letter and best-effort channels have no dead-letter channel: their dead letters
    // are discarded.
    let outcome = match part.outcome {
        Outcome::DeadLettered if !channel.is_ordinary() => Outcome::Discarded,
        outcome => outcome,
    };
    let events = &part.sequences;
    if outcome == Outcome::Acked
        && events.range_count() >= MANY_RANGES
        && proxy.settled.ack_all(events, all_offered(proxy, channel))
    {
        answer.settled += events.count();
        proxy.drop_attempts(events.iter());
        return channel.slots.release(events.iter());
    }
    let mut released = Vec::new();
    for range in events.iter() {
        let Some(range) = offered(proxy, channel, range) else { continue };
        let mut first = Some(range.first);
        while let Some(from) = first.filter(|first| *first <= range.last) {
            let found = proxy.settled.unsettled_from(from, range.last);
            let before = found.map_or(range.last, |found| found.first.wrapping_sub(1));
            if found.is_none_or(|found| found.first > from) {
                let settled = SeqRange { first: from, last: before };
                answer.already.extend(proxy.settled.winners(settled));
            }
            let Some(found) = found else { break };
            if outcome == Outcome::DeadLettered {
                collect_dead_letters(proxy, channel, found, &part.reason, letters);
            }
            proxy.settled.settle(found, outcome);
            proxy.drop_attempts([found]);
            released.push(found);
            answer.settled += found.len();
            first = found.last.checked_add(1);
        }
    }
    match outcome {
        Outcome::Expired | Outcome::Discarded => {
            channel.change_takers(released.iter().copied(), TakerChange::Loses)
        }
        Outcome::Filtered => channel.change_takers(released.iter().copied(), TakerChange::Declines),
        // Only the command that skips an event knows whether its work is lost, or done by another event.
        Outcome::Acked | Outcome::DeadLettered | Outcome::Skipped => {}
    }
    channel.slots.release(released.into_iter());
}

fn collect_dead_letters(
    proxy: &Proxy,
    channel: &Channel,
    range: SeqRange,
    reason: &str,
    letters: &mut Vec<Letter>,
) {
    for seq in range.first..=range.last {
        letters.extend(letter_of(proxy, channel, seq, note_of(proxy, seq, reason)));
    }
}

/// What the dead letter of an event says that is given up now.
pub(super) fn note_of(proxy: &Proxy, seq: Seq, reason: &str) -> LetterNote {
    let reason = cut(reason, limits::DEAD_LETTER_REASON_BYTES_MAX).to_string();
    LetterNote { attempts: proxy.attempts(seq), reason }
}

/// The dead letter of an event whose record is in memory. An erased event has none.
pub(super) fn letter_of(
    proxy: &Proxy,
    channel: &Channel,
    seq: Seq,
    LetterNote { attempts, reason }: LetterNote,
) -> Option<Letter> {
    let slot = channel.slot(seq).filter(|slot| !slot.is_erased())?;
    let letter = DeadLetter {
        channel: channel.id(),
        proxy: proxy.id(),
        proxy_name: proxy.name().clone(),
        seq,
        attempts,
        reason,
    };
    let earlier = channel.provenance(seq);
    let past = proxy.qos.dead_letter_channel().map(|_| {
        Provenance::new(
            Some(QueueName::new(channel.name().clone(), proxy.name().clone())),
            earlier.map_or(slot.accepted, |past| past.sent),
            attempts.saturating_add(earlier.map_or(0, |past| past.attempts)),
            earlier.is_some_and(|past| past.was_moved),
        )
    });
    Some((slot, channel.type_of(&slot), letter, past))
}

/// The beginning of `text`, at most `bytes` long.
pub(super) fn cut(text: &str, bytes: usize) -> &str {
    let end = (0..=bytes.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
    &text[..end.unwrap_or(0)]
}

fn dead_lettered(settle: &Settle) -> impl Iterator<Item = SeqRange> {
    let parts = settle.parts.iter().filter(|part| part.outcome == Outcome::DeadLettered);
    parts.flat_map(|part| part.sequences.iter())
}
