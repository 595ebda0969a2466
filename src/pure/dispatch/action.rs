//! The dispatcher's inputs from its driver, and the actions that it returns.

use crate::types::{
    ChannelId, ConsumerIdentity, Delay, Outcome, PayloadKey, ProxyId, Rejection, Seq, SeqRange,
    SeqRanges, Subscription, Timestamp,
};

/// One attached consumer, numbered by the driver; a number is not reused within a tenure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConsumerKey(pub u64);

impl ConsumerKey {
    /// A key that is never given to a consumer.
    pub const NOBODY: ConsumerKey = ConsumerKey(0);
}

/// The user of a consumer, numbered by the driver; a number is not reused within a tenure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UserKey(pub u32);

impl UserKey {
    /// The user of consumers for which none was set.
    pub const UNNAMED: UserKey = UserKey(0);
    /// Stands for the unknown user of a delivery in an earlier tenure.
    pub const UNKNOWN: UserKey = UserKey(1);
    /// The first key of a named user.
    pub const FIRST: UserKey = UserKey(2);
}

/// What a consumer is attached to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Attachment {
    /// A share of a durable proxy's events.
    Durable(ProxyId),
    /// Every retained event of the channel from `next_seq` on that matches `types`. `resumes` is
    /// the sequence at which an earlier attachment began: events before `next_seq` were delivered
    /// then, except perhaps those whose start time had not come.
    Volatile { channel: ChannelId, next_seq: Seq, types: Subscription, resumes: Option<Seq> },
}

/// How a consumer controls the flow of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Events are sent while the consumer has credit. Deliveries use credit up; settling does not
    /// return it, so the consumer must grant more.
    Push { events: u32, bytes: u64 },
    /// Events are sent in answer to [`Pull`]s.
    Pull,
}

/// A request for events.
///
/// It ends when it is full, at the end of the first round that delivers to it, or at its deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pull {
    /// The consumer's number for it; unique among its waiting pulls.
    pub request: u64,
    pub events_max: u32,
    /// The last event may exceed it.
    pub bytes_max: u64,
    /// When the request ends if no event arrives.
    pub deadline: Timestamp,
}

/// How a consumer detached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Departure {
    /// It detached in order: its events in flight are returned without a failed attempt.
    Returned,
    /// Its connection broke, perhaps because of an event: each event in flight counts a failed
    /// attempt.
    Lost,
    /// Its events stay in flight until their leases end, because another connection may still
    /// settle them.
    LeavesLeases,
}

/// One event on its way to a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delivery {
    pub seq: Seq,
    pub key: PayloadKey,
    /// Bytes of the encoded event.
    pub size: u32,
    /// How often it has been delivered, this time included, as far as is known.
    pub delivery: u32,
    /// It may have been delivered before: accepted in an earlier tenure, or delivered in this one.
    pub maybe_redelivered: bool,
    /// The event is a replayed dead letter.
    pub again: bool,
    /// When this channel accepted the event. A dead letter or a replayed event was first accepted
    /// earlier.
    pub accepted: Timestamp,
    /// The fencing token of an exclusive proxy's holder; 0 if the proxy is not exclusive.
    pub fencing: u64,
}

/// Events of a proxy that are settled with one outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settlement {
    pub outcome: Outcome,
    pub sequences: SeqRanges,
    /// The reason, for dead letters.
    pub reason: String,
}

/// An instruction to the driver. Actions must be carried out in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Send these events. `proxy` is `None` for a plain subscriber.
    Deliver {
        consumer: ConsumerKey,
        proxy: Option<ProxyId>,
        channel: ChannelId,
        events: Vec<Delivery>,
        /// The most events to send in one batch.
        batch_max: usize,
    },
    /// Propose these settlements, then report `applied`, `refused` or `failed` with `proposal`, the
    /// proxy's number for them.
    Settle { proxy: ProxyId, proposal: u64, revision: u64, fencing: u64, parts: Vec<Settlement> },
    /// Propose recording one attempt for each event; report as for `Settle`.
    CountAttempts { proxy: ProxyId, proposal: u64, sequences: SeqRanges },
    /// Propose recording redelivery delays, so that the next leader keeps them; report as for
    /// `Settle`.
    Delay { proxy: ProxyId, proposal: u64, events: Vec<(Seq, Delay)> },
    /// Propose this holder, or none, for an exclusive proxy; then report `held`.
    Hold { proxy: ProxyId, holder: Option<ConsumerIdentity> },
    /// Tell a plain subscriber what it missed because it is no longer retained.
    Gap { consumer: ConsumerKey, missed: SeqRange },
    /// Tell a plain subscriber that its position has advanced to `before`, past unwanted events.
    Passed { consumer: ConsumerKey, before: Seq },
    /// A pull request ended, after its deliveries.
    PullDone { consumer: ConsumerKey, request: u64, delivered: u32 },
    /// The consumer is detached: what it was attached to is gone.
    Close { consumer: ConsumerKey, rejection: Rejection },
}
