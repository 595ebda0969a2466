//! The state hash: a sum of one hash *term* per item of state. A sum does not depend on order, and
//! can be updated incrementally.

use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The kind of item that a term covers. The numbers are part of the state hash: never change or
/// reuse one.
#[derive(Debug, Clone, Copy)]
#[repr(u64)]
pub(super) enum HashKind {
    Machine = 1,
    ChannelDefinition = 2,
    ChannelCounters = 3,
    Slot = 4,
    DeadLetter = 5,
    ProxyDefinition = 6,
    ProxyProgress = 7,
    Settled = 8,
    Attempts = 9,
    LaneDefinition = 10,
    LaneProgress = 11,
    LaneRun = 12,
    Mark = 13,
    ChannelQos = 14,
    Admin = 15,
    ProxyQos = 16,
    LetterCounts = 17,
    Hold = 18,
    EventType = 19,
    SlotType = 20,
    Seen = 21,
    Activity = 22,
    Crossing = 23,
    MemberCluster = 24,
    Bridge = 30,
    OrderKey = 25,
    Sighting = 31,
    Spared = 32,
    History = 33,
    Origin = 34,
    Delay = 35,
    ImportBinding = 36,
    Filter = 37,
    FirstId = 38,
    User = 39,
    LaneOwner = 40,
    Webhook = 41,
    Host = 42,
    Lease = 43,
    LearnedServer = 44,
    Extras = 45,
    AccessKey = 46,
    BridgeChanges = 47,
    MemberExtras = 48,
    Predecessor = 49,
    Subject = 50,
    Cancelled = 51,
    Provenance = 53,
    MoveTask = 54,
    Protocol = 55,
    Allowance = 56,
    SubjectOrder = 57,
    Obsolete = 58,
    Schedule = 64,
    TimeOffset = 65,
    EarlierOffset = 66,
    ScheduleExtras = 70,
    Jobs = 78,
    RateUsed = 79,
    Quota = 80,
    TransactionIds = 90,
    TransactionAnswer = 91,
    Page = 100,
    SealedPage = 101,
    PageCopy = 102,
    Lost = 103,
    StackTrace = 104,
    CancelledJobs = 105,
    Archive = 106,
    RestrictedLane = 107,
    Erased = 108,
    ArchiveTroubles = 109,
    Erasures = 110,
    Unclaimed = 115,
    PassedOver = 116,
    SpentJobs = 120,
    AckedLetters = 121,
    IdContent = 125,
    FinishedSubject = 126,
    IdTakers = 127,
    ClusterHold = 135,
    TokenLifetime = 140,
    KeyLifetime = 141,
}

/// The most words in a numeric term.
const WORDS_MAX: usize = 12;

/// The term of an item that consists of numbers.
#[inline]
pub(super) fn of_words<const N: usize>(kind: HashKind, words: [u64; N]) -> u64 {
    const { assert!(N <= WORDS_MAX) };
    let mut bytes = [0u8; WORDS_MAX * 8];
    for (to, word) in bytes.chunks_exact_mut(8).zip(words) {
        to.copy_from_slice(&word.to_le_bytes());
    }
    xxh3_64_with_seed(&bytes[..N * 8], kind as u64)
}

/// The term of an item with text or nested values.
pub(super) fn of_value<T: Serialize>(kind: HashKind, value: &T) -> u64 {
    // These values always serialize; a failure would be the same on every replica.
    let bytes = postcard::to_stdvec(value).unwrap_or_default();
    xxh3_64_with_seed(&bytes, kind as u64)
}

/// A running sum of terms.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct HashSum(u64);

impl HashSum {
    pub fn add(&mut self, term: u64) {
        self.0 = self.0.wrapping_add(term);
    }

    pub fn remove(&mut self, term: u64) {
        self.0 = self.0.wrapping_sub(term);
    }

    pub fn value(self) -> u64 {
        self.0
    }
}

impl FromIterator<u64> for HashSum {
    fn from_iter<I: IntoIterator<Item = u64>>(terms: I) -> HashSum {
        let mut sum = HashSum::default();
        terms.into_iter().for_each(|term| sum.add(term));
        sum
    }
}
