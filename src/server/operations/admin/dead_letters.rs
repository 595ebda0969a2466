//! Admin operations on dead letters: list, show, replay and drop.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::context::AdminContext;
use super::rejections::{unexpected_reply, unknown_channel, unknown_proxy};
use super::report::dead_letter_ledger;
use super::scan::off_runtime;
use crate::core::access::{Need, Principal};
use crate::core::machine::{
    Channel, Command, DeadLetter, DeadLetterEffect, DeadLetterRun, Machine, ReplayTo, Reply, Slot,
};
use crate::support::env::Runtime;
use crate::types::{ChannelId, Code, Name, PayloadKey, Rejection, Seq, SeqRanges, advice, limits};
use crate::wire::admin::{
    DeadLetterDetail, DeadLetterFilter, DeadLetterLedger, DeadLetterList, DeadLetterOutcome,
    DeadLetterReport, DeadLetterResult, DeadLettersDone, DeadLettersFound,
};

impl AdminContext {
    /// Lists dead letters from sequence `from` on, from this node's state machine.
    pub(crate) async fn dead_letters(
        &self,
        principal: &Principal,
        name: &Name,
        from: Seq,
        limit: u32,
    ) -> Result<DeadLetterList, Rejection> {
        let all = DeadLetterFilter::default();
        if !principal.meets(Need::to_search_all_letters(name, &all)) {
            return Ok(self.find_letters(principal, name.clone(), all, from, limit).await?.list);
        }
        let now_us = self.now_us();
        self.replica().read(|machine| list(machine, name, |_| true, from, limit, now_us))
    }

    /// Lists the dead letters that match. It reads a copy of the state, because it may visit all letters.
    /// With rights only on proxies, `principal` gets their letters, and only those count as kept.
    pub(crate) async fn find_letters(
        &self,
        principal: &Principal,
        name: Name,
        filter: DeadLetterFilter,
        from: Seq,
        limit: u32,
    ) -> Result<DeadLettersFound, Rejection> {
        // A script's unset variable must not select all letters for a drop.
        if filter.reason.as_ref().is_some_and(|reason| reason.trim().is_empty()) {
            return Err(Rejection::new(Code::BadRequest, "the reason to look for is empty")
                .hint("give a part of the reason, or leave it out"));
        }
        let now_us = self.now_us();
        let principal = principal.clone();
        self.read_copy(move |machines| {
            let machine = machines.replicated();
            // Not for later pages: the last letters of a deleted proxy may just have been dropped.
            if let Some(proxy) = filter.proxy.as_ref().filter(|_| from <= 1) {
                check_proxy(machine, &name, proxy)?;
            }
            let sees_all = principal.meets(Need::to_search_all_letters(&name, &filter));
            let sees = |letter: &DeadLetter| {
                sees_all || principal.meets(Need::to_read_letters(&name, &letter.proxy_name))
            };
            let is_listed = |letter: &DeadLetter| matches(&filter, letter) && sees(letter);
            let dead = find(machine, &name)?;
            let counted = dead.filter(|_| !filter.skips_count);
            let all = counted.into_iter().flat_map(|dead| dead.dead_letters_from(0));
            let matched = all.filter(|(_, letter)| is_listed(letter)).count() as u64;
            let mut page = list(machine, &name, is_listed, from, limit, now_us)?;
            if let Some(dead) = dead.filter(|_| !sees_all) {
                let own = dead.dead_letters_from(0).filter(|(_, letter)| sees(letter));
                let sizes: Vec<u64> =
                    own.filter_map(|(seq, _)| Some(u64::from(dead.slot(seq)?.size))).collect();
                page.spent = 0;
                page.ledger.kept = sizes.len() as u64;
                page.ledger.kept_bytes = sizes.iter().sum();
            }
            Ok(DeadLettersFound::new(matched, page))
        })
        .await
    }

    /// Returns a dead letter with its event.
    pub(crate) async fn dead_letter(
        &self,
        principal: &Principal,
        name: &Name,
        seq: Seq,
    ) -> Result<DeadLetterDetail, Rejection> {
        let now_us = self.now_us();
        let (letter, key) = self.replica().read(|machine| {
            let channel = find_existing(machine, name)?;
            let known = channel.dead_letter(seq).zip(channel.slot(seq));
            let (letter, slot) = known.ok_or_else(|| unknown_dead_letter(channel.name(), seq))?;
            Ok::<_, Rejection>((report(machine, seq, letter, &slot, now_us), slot.key()))
        })?;
        principal.decide(Need::to_read_letters(name, &letter.proxy))?;
        self.with_event(letter, key).await
    }

    async fn with_event(
        &self,
        letter: DeadLetterReport,
        key: PayloadKey,
    ) -> Result<DeadLetterDetail, Rejection> {
        let payload = match self.replica().cached_payload(key) {
            Some(payload) => payload,
            None => {
                let read = self.replica().payloads(vec![key]).await.into_iter().next();
                let missing = || "storage returned no result".to_string();
                let read =
                    read.ok_or_else(missing).and_then(|read| read.map_err(|e| e.to_string()));
                read.map_err(|why| {
                    let message =
                        format!("the event of dead letter {} cannot be read: {why}", letter.seq);
                    Rejection::new(Code::StorageFailed, message)
                        .hint("try again: damaged events are fetched from another member")
                })?
            }
        };
        off_runtime(move || DeadLetterDetail {
            letter,
            lane: payload.lane.to_string(),
            sequence: payload.sequence,
            event_base64: BASE64_STANDARD.encode(payload.event.as_bytes()),
        })
        .await
    }

    /// Republishes dead letters on their original channels.
    pub async fn replay_letters(
        &self,
        name: &Name,
        sequences: SeqRanges,
        to_all: bool,
    ) -> Result<DeadLettersDone, Rejection> {
        let (channel, dead) = self.dead_channel(name)?;
        let to = if to_all { ReplayTo::All } else { ReplayTo::Proxy };
        let command = Command::ReplayLettersWithIds { channel, sequences, to };
        self.replay_or_drop(dead, command).await
    }

    /// Deletes dead letters.
    pub async fn drop_letters(
        &self,
        name: &Name,
        sequences: SeqRanges,
    ) -> Result<DeadLettersDone, Rejection> {
        let (channel, dead) = self.dead_channel(name)?;
        self.replay_or_drop(dead, Command::DropLetters { channel, sequences }).await
    }

    fn dead_channel(&self, name: &Name) -> Result<(ChannelId, Name), Rejection> {
        self.replica().read(|machine| {
            find_existing(machine, name).map(|channel| (channel.id(), channel.name().clone()))
        })
    }

    async fn replay_or_drop(
        &self,
        dead: Name,
        command: Command,
    ) -> Result<DeadLettersDone, Rejection> {
        let runs = match self.execute(command).await? {
            Reply::Letters(runs) => runs,
            other => return Err(unexpected_reply(&other)),
        };
        let mut done = DeadLettersDone::new(dead);
        self.replica().read(|machine| {
            runs.into_iter().for_each(|run| done.add(outcome(machine, run)));
        });
        Ok(done)
    }

    fn now_us(&self) -> u64 {
        self.env().wall().as_micros() as u64
    }
}

fn list(
    machine: &Machine,
    name: &Name,
    is_listed: impl Fn(&DeadLetter) -> bool,
    from: Seq,
    limit: u32,
    now_us: u64,
) -> Result<DeadLetterList, Rejection> {
    let Some(channel) = find(machine, name)? else {
        return Ok(DeadLetterList {
            ledger: empty_ledger(dead_name(name)),
            letters: Vec::new(),
            spent: 0,
        });
    };
    let letters = channel
        .dead_letters_from(from)
        .filter(|(_, letter)| is_listed(letter))
        .take(u64::from(limit).min(limits::DEAD_LETTERS_PER_COMMAND_MAX) as usize)
        .filter_map(|(seq, letter)| {
            Some(report(machine, seq, letter, &channel.slot(seq)?, now_us))
        });
    let spent =
        machine.channel_by_name(&origin_name(name)).map_or(0, |of| machine.spent_jobs(of.id()));
    Ok(DeadLetterList { ledger: dead_letter_ledger(channel), letters: letters.collect(), spent })
}

/// Refuses a name that neither a proxy of the original channel nor a dead letter has.
fn check_proxy(machine: &Machine, name: &Name, proxy: &Name) -> Result<(), Rejection> {
    let mut letters = find(machine, name)?.into_iter().flat_map(|dead| dead.dead_letters_from(0));
    let origin = &origin_name(name);
    let exists =
        machine.channel_by_name(origin).is_some_and(|channel| channel.proxy(proxy).is_some());
    if exists || letters.any(|(_, letter)| letter.proxy_name == *proxy) {
        return Ok(());
    }
    Err(unknown_proxy(origin, proxy))
}

fn matches(filter: &DeadLetterFilter, letter: &DeadLetter) -> bool {
    filter.proxy.as_ref().is_none_or(|proxy| *proxy == letter.proxy_name)
        && filter.reason.as_deref().is_none_or(|part| {
            letter.reason.to_ascii_lowercase().contains(&part.to_ascii_lowercase())
        })
}

/// The name of the original channel, given either that name or the dead-letter channel's.
fn origin_name(name: &Name) -> Name {
    let stem = name.as_str().strip_suffix(limits::DEAD_LETTER_SUFFIX);
    stem.and_then(|stem| Name::new(stem).ok()).unwrap_or_else(|| name.clone())
}

/// The name of the dead-letter channel, given either that name or the original channel's.
fn dead_name(name: &Name) -> Name {
    match name.as_str().ends_with(limits::DEAD_LETTER_SUFFIX) {
        true => name.clone(),
        false => name.dead_letter(),
    }
}

/// Finds the dead-letter channel. `None` if the original channel exists but has never had a dead
/// letter.
fn find<'a>(machine: &'a Machine, name: &Name) -> Result<Option<&'a Channel>, Rejection> {
    if name.is_system() {
        return Err(Rejection::new(Code::NotAllowed, "channel '@system' keeps no dead letters")
            .hint(
                "an event that a consumer gives up counts as discarded, and stays in the channel's history",
            ));
    }
    match machine.channel_by_name(&dead_name(name)) {
        None if machine.channel_by_name(name).is_none() => Err(unknown_channel(name)),
        found => Ok(found),
    }
}

fn find_existing<'a>(machine: &'a Machine, name: &Name) -> Result<&'a Channel, Rejection> {
    find(machine, name)?.ok_or_else(|| {
        let message = format!("channel '{name}' never had a dead letter");
        Rejection::new(Code::UnknownChannel, message)
    })
}

fn unknown_dead_letter(dead: &Name, seq: Seq) -> Rejection {
    let message = format!("channel '{dead}' has no dead letter {seq}");
    Rejection::new(Code::BadRequest, message)
        .hint(format!("list them with {}", advice!(dead_ls, dead)))
}

fn empty_ledger(dead_channel: Name) -> DeadLetterLedger {
    DeadLetterLedger {
        dead_channel,
        kept: 0,
        kept_bytes: 0,
        replayed: 0,
        dropped: 0,
        pushed_out: 0,
        lost: 0,
    }
}

fn report(
    machine: &Machine,
    seq: Seq,
    letter: &DeadLetter,
    slot: &Slot,
    now_us: u64,
) -> DeadLetterReport {
    let given_up_us = machine.calendar().date(slot.accepted).0;
    DeadLetterReport {
        seq,
        channel: machine.channel(letter.channel).map(|channel| channel.name().clone()),
        origin_seq: letter.seq,
        proxy: letter.proxy_name.clone(),
        proxy_gone: machine.proxy(letter.proxy).is_none(),
        attempts: letter.attempts,
        reason: letter.reason.clone(),
        size: slot.size,
        given_up_us,
        age_ms: now_us.saturating_sub(given_up_us) / 1000,
    }
}

fn outcome(machine: &Machine, run: DeadLetterRun) -> DeadLetterOutcome {
    let (mut channel, mut first_seq, mut error) = (None, None, None);
    let result = match run.fate {
        DeadLetterEffect::Replayed { channel: id, first } => {
            channel = machine.channel(id).map(|channel| channel.name().clone());
            first_seq = Some(first);
            DeadLetterResult::Replayed
        }
        DeadLetterEffect::Dropped => DeadLetterResult::Dropped,
        DeadLetterEffect::Unknown => DeadLetterResult::Unknown,
        DeadLetterEffect::Refused(rejection) => {
            error = Some(rejection);
            DeadLetterResult::Refused
        }
    };
    DeadLetterOutcome { result, letters: run.letters, channel, first_seq, error }
}
