//! The metadata of dead letters, stored beside their channel's slots, and counters of those that
//! are gone.
//!
//! A dead letter is kept until it is replayed or dropped. A limit that was set pushes out the oldest, and
//! counts them. A default limit pushes out only letters that were acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Channel;
use super::slot::{Slot, Tally};
use crate::machine::old_rules::OldRule;
use crate::machine::shared;
use crate::machine::state_hash::{self, HashKind, HashSum};
#[cfg(not(test))]
use crate::types::limits::{DEAD_LETTER_BYTES_MAX, DEAD_LETTERS_MAX};
use crate::types::{ChannelId, Name, PayloadKey, ProxyId, Qos, QosKey, Seq, SeqRange, SeqRanges};

/// Few, so that tests get there.
#[cfg(test)]
const DEAD_LETTERS_MAX: u64 = 10;
#[cfg(test)]
const DEAD_LETTER_BYTES_MAX: u64 = 150;

/// Where a dead letter came from, and why. Kept beside its slot in the dead-letter channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetter {
    /// The channel it was published in.
    pub channel: ChannelId,
    /// The proxy that dead-lettered it.
    pub proxy: ProxyId,
    pub proxy_name: Name,
    /// Its sequence in the origin channel.
    pub seq: Seq,
    /// Recorded delivery attempts.
    pub attempts: u32,
    /// In words, at most [`DEAD_LETTER_REASON_BYTES_MAX`](crate::types::limits::DEAD_LETTER_REASON_BYTES_MAX) bytes.
    pub reason: String,
}

impl DeadLetter {
    /// The QoS of a dead-letter channel: no history, since its events are kept until replayed or
    /// dropped.
    pub fn qos() -> Qos {
        Qos::from_iter([(QosKey::HISTORY_EVENTS, Some(0)), (QosKey::HISTORY_BYTES, Some(0))])
    }
}

/// Counts of the dead letters that have left their channel, by cause.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetterCounts {
    /// Replayed to their original channel.
    pub replayed: u64,
    /// Dropped on request.
    pub dropped: u64,
    /// Evicted as the oldest when the channel exceeded its limit.
    pub pushed_out: u64,
    /// Their bytes were lost with a majority of the nodes.
    pub lost: u64,
}

impl DeadLetterCounts {
    /// All of them.
    pub fn total(&self) -> u64 {
        let DeadLetterCounts { replayed, dropped, pushed_out, lost } = *self;
        replayed.saturating_add(dropped).saturating_add(pushed_out).saturating_add(lost)
    }
}

/// The dead letters of one channel.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DeadLetters {
    channel: ChannelId,
    #[serde(with = "shared")]
    letters: BTreeMap<Seq, Arc<DeadLetter>>,
    pub counts: DeadLetterCounts,
    /// The letters that a proxy of their channel has acknowledged. Serialized in a separate snapshot section.
    #[serde(skip)]
    pub acked: SeqRanges,
    #[serde(skip)]
    sum: HashSum,
    /// How many letters have each payload; derived.
    #[serde(skip)]
    payloads: BTreeMap<PayloadKey, u32>,
    /// The bytes of the letters beyond the first of each payload; derived.
    #[serde(skip)]
    repeated_bytes: u64,
}

impl DeadLetters {
    pub fn new(channel: ChannelId) -> DeadLetters {
        let (letters, counts) = (BTreeMap::new(), DeadLetterCounts::default());
        DeadLetters {
            channel,
            letters,
            counts,
            acked: SeqRanges::new(),
            sum: HashSum::default(),
            payloads: BTreeMap::new(),
            repeated_bytes: 0,
        }
    }

    /// The bytes that are stored once, but belong to several letters.
    pub fn repeated_bytes(&self) -> u64 {
        self.repeated_bytes
    }

    /// Counts the payload of a new letter.
    pub fn add_payload(&mut self, slot: &Slot) {
        let letters = self.payloads.entry(slot.key()).or_default();
        *letters += 1;
        if *letters > 1 {
            self.repeated_bytes += u64::from(slot.size);
        }
    }

    /// Stops counting the payload of a removed letter.
    pub fn remove_payload(&mut self, slot: &Slot) {
        match self.payloads.get_mut(&slot.key()) {
            Some(letters @ 2..) => {
                *letters -= 1;
                self.repeated_bytes = self.repeated_bytes.saturating_sub(slot.size.into());
            }
            _ => drop(self.payloads.remove(&slot.key())),
        }
    }

    /// Counts the payloads of all letters anew.
    pub fn recount_payloads(&mut self, slot_of: &dyn Fn(Seq) -> Option<Slot>) {
        let slots: Vec<Slot> = self.letters.keys().filter_map(|seq| slot_of(*seq)).collect();
        self.payloads.clear();
        self.repeated_bytes = 0;
        slots.iter().for_each(|slot| self.add_payload(slot));
    }

    pub fn len(&self) -> u64 {
        self.letters.len() as u64
    }

    pub fn get(&self, seq: Seq) -> Option<&Arc<DeadLetter>> {
        self.letters.get(&seq)
    }

    /// The letters from `from` on, ascending.
    pub fn iter_from(&self, from: Seq) -> impl Iterator<Item = (Seq, &DeadLetter)> {
        self.letters.range(from..).map(|(seq, letter)| (*seq, &**letter))
    }

    pub fn insert(&mut self, seq: Seq, letter: DeadLetter) {
        self.sum.add(self.term(seq, &letter));
        self.letters.insert(seq, Arc::new(letter));
    }

    pub fn remove(&mut self, seq: Seq) {
        if let Some(letter) = self.letters.remove(&seq) {
            self.sum.remove(self.term(seq, &letter));
            self.acked.remove_range(SeqRange::one(seq));
        }
    }

    /// How many of the oldest dead letters exceed the limits. `sizes` lists all, oldest first. The
    /// newest is always kept.
    pub fn excess(&self, mut kept: Tally, limit: Tally, sizes: impl Iterator<Item = u32>) -> usize {
        let too_many = |size: &u32| {
            let over = kept.events > limit.events || kept.bytes > limit.bytes;
            kept.remove(*size);
            over && kept.events > 0
        };
        sizes.take_while(too_many).count()
    }

    fn term(&self, seq: Seq, letter: &DeadLetter) -> u64 {
        state_hash::of_value(HashKind::DeadLetter, &(self.channel, seq, letter))
    }

    /// This part of the state hash, from the cached sum.
    pub fn hash(&self) -> u64 {
        let DeadLetterCounts { replayed, dropped, pushed_out, lost } = self.counts;
        let counts = [self.channel.0, replayed, dropped, pushed_out, lost];
        let acked = (!self.acked.is_empty())
            .then(|| state_hash::of_value(HashKind::AckedLetters, &(self.channel, &self.acked)));
        let counts = state_hash::of_words(HashKind::LetterCounts, counts);
        self.sum.value().wrapping_add(counts).wrapping_add(acked.unwrap_or(0))
    }

    /// Whether decoded letters can be those of a channel whose next event has this sequence.
    pub fn is_sound(&self, channel: ChannelId, next: Seq) -> bool {
        let within = |(seq, _): (&Seq, _)| *seq < next;
        self.channel == channel
            && !self.letters.contains_key(&0)
            && self.letters.last_key_value().is_none_or(within)
    }

    /// Keeps each letter with its proxy when proxies get other ids.
    pub fn renumber_proxies(&mut self, moved: impl Fn(ProxyId) -> ProxyId) {
        let changed =
            self.letters.values_mut().filter(|letter| moved(letter.proxy) != letter.proxy);
        for letter in changed.map(Arc::make_mut) {
            letter.proxy = moved(letter.proxy);
        }
        self.resum();
    }

    /// Recomputes the cached hash sum, as after decoding.
    pub fn resum(&mut self) {
        self.sum = self.letters.iter().map(|(seq, letter)| self.term(*seq, letter)).collect();
    }
}

impl Channel {
    /// How many of this channel's dead letters are kept.
    pub fn dead_letter_limit(&self) -> Tally {
        let value = |key: QosKey, default| self.qos.value(key).map_or(default, i64::unsigned_abs);
        Tally {
            events: value(QosKey::MAX_DEAD_LETTERS, DEAD_LETTERS_MAX),
            bytes: value(QosKey::MAX_DEAD_LETTER_BYTES, DEAD_LETTER_BYTES_MAX),
        }
    }

    /// The parts of that limit beyond which any letter is pushed out. The others are `u64::MAX`.
    pub(in crate::machine) fn pushing_letter_limit(&self) -> Tally {
        self.letter_limit_that(true)
    }

    /// Whether a letter can be pushed out although no proxy has acknowledged it.
    pub fn pushes_out_any_letter(&self) -> bool {
        let limit = self.pushing_letter_limit();
        limit.events.min(limit.bytes) < u64::MAX
    }

    /// The parts of that limit at which spent jobs wait. The others are `u64::MAX`.
    pub(in crate::machine) fn holding_letter_limit(&self) -> Tally {
        self.letter_limit_that(false)
    }

    fn letter_limit_that(&self, pushes: bool) -> Tally {
        let all_push = self.slots.level.follows(OldRule::DefaultLimitsPushOutLetters);
        let part = |key: QosKey, limit| {
            if pushes == (all_push || self.qos.value(key).is_some()) { limit } else { u64::MAX }
        };
        let limit = self.dead_letter_limit();
        Tally {
            events: part(QosKey::MAX_DEAD_LETTERS, limit.events),
            bytes: part(QosKey::MAX_DEAD_LETTER_BYTES, limit.bytes),
        }
    }
}
