//! The replicated facts that an explanation rests on, copied under the state machine's lock.

use std::collections::BTreeMap;

use crate::core::machine::{
    Calendar, Channel, LetterNote, Machine, MistypedPattern, Proxy, RecordedOutcome, Slot,
};
use crate::types::{
    Interest, Name, OnFilterError, Outcome, ProxyId, ProxyQos, QosKey, Seq, Timestamp,
};
use crate::wire::admin::DeadLetterPlace;

/// A channel, and the event that is asked about.
#[derive(Debug, Clone)]
pub(super) struct ChannelFacts {
    pub name: Name,
    pub best_effort: bool,
    pub keeps_last: bool,
    /// The first event that it holds for its first proxy, if it holds events.
    pub held_from: Option<Seq>,
    /// Whether events that would become dead letters are discarded instead.
    pub keeps_no_dead_letters: bool,
    /// The first sequence that the channel had; on a best-effort channel, under this leader.
    pub first_seq: Seq,
    pub next_seq: Seq,
    /// The number of durable proxies.
    pub proxies: usize,
    /// The event, if it is retained.
    pub slot: Option<Slot>,
    /// Whether it was given up, because no member could read it.
    pub is_lost: bool,
    /// Whether it was cancelled or replaced.
    pub is_cancelled: bool,
    /// Whether a newer event of its subject supersedes it, at the proxies that select that one.
    pub is_superseded: bool,
    /// Whether it is kept as the last of its subject.
    pub is_last: bool,
    pub now: Timestamp,
    /// Turns the times of the facts into dates.
    pub calendar: Calendar,
}

impl ChannelFacts {
    pub fn new(
        channel: &Channel,
        seq: Option<Seq>,
        now: Timestamp,
        calendar: Calendar,
    ) -> ChannelFacts {
        let best_effort = channel.admission().best_effort;
        ChannelFacts {
            name: channel.name().clone(),
            best_effort,
            keeps_last: QosKey::KEEP_LAST.resolve(&[channel.qos()]) != 0,
            keeps_no_dead_letters: best_effort || channel.is_dead_letters(),
            first_seq: channel.first_seq(),
            next_seq: channel.next_seq(),
            proxies: channel.proxies().count(),
            held_from: channel.holds_unclaimed().then(|| channel.held_from()),
            slot: seq.and_then(|seq| channel.slot(seq)),
            is_lost: seq.is_some_and(|seq| channel.lost().contains(seq)),
            is_cancelled: seq.is_some_and(|seq| channel.is_cancelled(seq)),
            is_superseded: seq.is_some_and(|seq| channel.is_superseded(seq)),
            is_last: seq.is_some_and(|seq| channel.is_last_of_subject(seq)),
            now,
            calendar,
        }
    }
}

/// A durable proxy, and what it has done with the event.
#[derive(Debug, Clone)]
pub(super) struct ProxyFacts {
    pub id: ProxyId,
    pub name: Name,
    pub admin: Name,
    /// Whether the proxy itself is suspended, as opposed to its admin.
    pub suspended: bool,
    /// Set by the caller: the machine of a best-effort channel does not know it.
    pub has_webhook: bool,
    pub interest: Interest,
    pub on_error: OnFilterError,
    pub keeps_unknown: bool,
    pub mistyped: Option<MistypedPattern>,
    pub service: ProxyQos,
    pub start_seq: Seq,
    /// The oldest pending event, and when it was accepted.
    pub oldest: Option<(Seq, Timestamp)>,
    /// The number of events that were filtered, and that of all offered ones.
    pub filtered: (u64, u64),
    pub filter_errors: u64,
    pub standing: Standing,
    /// The latest dead letter that the proxy made of the event, if it is still kept.
    pub dead_letter: Option<DeadLetterPlace>,
    pub dead_letter_channel: Option<Name>,
    /// What the event's dead letter will say, if it waits for room.
    pub spent: Option<LetterNote>,
}

/// Where an event stands in a proxy's ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// The event is before the proxy's start or does not exist yet, or none is asked about.
    NotOffered,
    Pending,
    Settled(RecordedOutcome),
}

impl ProxyFacts {
    /// The facts of some proxies of one channel.
    pub fn of(
        machine: &Machine,
        channel: &Channel,
        proxies: &[&Proxy],
        seq: Option<Seq>,
    ) -> Vec<ProxyFacts> {
        let mut letters = seq.map(|seq| dead_letters(machine, channel, seq)).unwrap_or_default();
        let facts = |proxy: &&Proxy| {
            let oldest = machine.next_unsettled(proxy.id(), proxy.floor());
            ProxyFacts {
                id: proxy.id(),
                name: proxy.name().clone(),
                admin: proxy.admin().clone(),
                suspended: proxy.is_suspended(),
                has_webhook: false,
                interest: machine.interest(proxy),
                on_error: proxy.on_filter_error(),
                keeps_unknown: proxy.keeps_unknown(),
                mistyped: machine.unproven_pattern(proxy),
                service: *proxy.service(),
                start_seq: proxy.start_seq(),
                oldest: oldest.and_then(|seq| Some((seq, channel.accepted_since(seq)?))),
                filtered: (proxy.counts().get(Outcome::Filtered), machine.offered(proxy)),
                filter_errors: proxy.filter_errors().count,
                standing: standing(machine, channel, proxy, seq),
                dead_letter: letters.remove(&proxy.id()),
                spent: seq.and_then(|seq| proxy.spent().note(seq)),
                dead_letter_channel: proxy.qos().dead_letter_channel().cloned(),
            }
        };
        proxies.iter().map(facts).collect()
    }

    /// Whether the explanation depends on how the event matches the subscription.
    pub fn needs_evaluation(&self) -> bool {
        match self.standing {
            Standing::NotOffered | Standing::Settled(RecordedOutcome::Unknown) => false,
            Standing::Settled(RecordedOutcome::Known(outcome)) => outcome == Outcome::Filtered,
            Standing::Pending | Standing::Settled(RecordedOutcome::AckedOrFiltered { .. }) => true,
        }
    }
}

pub(super) fn standing(
    machine: &Machine,
    channel: &Channel,
    proxy: &Proxy,
    seq: Option<Seq>,
) -> Standing {
    match seq.filter(|seq| (proxy.start_seq()..channel.next_seq()).contains(seq)) {
        None => Standing::NotOffered,
        Some(seq) if machine.is_pending(proxy.id(), seq) => Standing::Pending,
        Some(seq) => Standing::Settled(machine.recorded_outcome(proxy, seq)),
    }
}

/// Each proxy's latest kept dead letter of the event `seq`.
fn dead_letters(
    machine: &Machine,
    channel: &Channel,
    seq: Seq,
) -> BTreeMap<ProxyId, DeadLetterPlace> {
    let Some(dead) = machine.channel_by_name(&channel.name().dead_letter()) else {
        return BTreeMap::new();
    };
    dead.dead_letters_from(0)
        .filter(|(_, letter)| letter.seq == seq && letter.channel == channel.id())
        .map(|(at, letter)| {
            (letter.proxy, DeadLetterPlace::new(dead.name().clone(), at, letter.reason.clone()))
        })
        .collect()
}
