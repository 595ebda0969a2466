//! The client's protocol state, as a pure state machine without I/O, clock or runtime. It decides
//! what to send, retry and resume. Internal: use [`Client`](super::Client) instead.
//!
//! ```text
//! user ─► open_lane, publish, subscribe, settle, fetch ─┐
//! socket ─► connected, message, disconnected ───────────┤ Conversation ├─► step: dial whom, when
//! clock ─► tick ────────────────────────────────────────┘              ├─► transmit: what to send
//!                                                                      └─► news: which handles to wake
//! ```
//!
//! The driver asks [`Conversation::step`] what to do about the connection, sends the messages from
//! [`Conversation::transmit`] until there are none, and calls again at [`Conversation::wake_at`]. A
//! message is built only when it can be sent, so whatever accumulates while the socket is busy
//! shares the next frame without a timer.
//!
//! Invariants:
//! - Every event gets exactly one outcome, in lane order: accepted, refused or unknown. It is
//!   unknown only after a deadline, a close, or the loss of the lane to another publisher.
//! - A lane is reopened on each new connection before anything is sent on it. Unanswered events are
//!   resent in order, and the server detects duplicates.
//! - Open requests are numbered, so a delayed one from an old connection has no effect.
//! - A lane has one publisher, even within a conversation: the handle that opened it last.
//! - A durable consumer claims its unsettled deliveries before anything else on a new connection.
//! - A verdict is resent on every new connection until it is confirmed.
//! - All buffers are bounded: events by the lane's limits, deliveries by credit, and verdicts by
//!   the consumer's limit. Callers check for space first.
//! - Reconnection uses a bounded, growing delay.
//!
//! Sockets, encoding and waiting are in [`crate::client`]; filtering is in the server.

mod consumer;
mod deadline;
mod fetch;
mod lane;
mod lane_flow;
mod lanes;
mod link;
mod messages;
mod position;
mod renewal;
mod settling;
mod spare_lanes;
#[cfg(test)]
mod tests;
mod token_wait;
mod transactions;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

pub use consumer::{Consumer, Mode};
pub use lane::{Lane, LaneIdentity, PollToAnswer};
pub use link::{Dial, Step};
pub use settling::{Settlements, Settling, Verdict};

use super::{ConnectionEvent, DeliveryToken, Options, PublishOptions, SubscribeOptions};
use crate::types::{
    Cause, ClusterId, Code, ConsumerIdentity, LaneId, Name, Opener, Rejection, Seq,
};
use crate::wire::{Claim, ClientMessage, Nack, Welcome};
use lanes::Lanes;
use link::Link;
use settling::ByToken;
use spare_lanes::SpareLanes;
use token_wait::TokenWait;
use transactions::Transactions;

/// Identifies a lane, a consumer or a settlement by token. A conversation never reuses a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(pub u32);

/// The purpose of an unanswered request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RequestPurpose {
    Lane(Key),
    Skip(Key),
    CloseLane(Key),
    /// Answered only when the lane ends.
    Serve(Key),
    Attach(Key),
    Pull(Key),
    /// A pull from before its consumer's proxy was moved. It may never be answered.
    AbandonedPull,
}

/// The protocol state of one client.
#[derive(Debug)]
pub struct Conversation {
    link: Link,
    token_wait: TokenWait,
    lanes: Lanes,
    /// The client's id and the number of its latest open request.
    opener: Opener,
    /// Lanes to open on the current connection, each with the earliest time to try.
    lanes_to_ask: BTreeMap<Key, Duration>,
    lane_refusals: BTreeMap<Key, (u32, Rejection)>,
    /// Lanes and consumers that have never been opened, with their deadlines.
    openings: BTreeMap<Key, Duration>,
    /// The deadline for the first connection.
    connect_by: Option<Duration>,
    /// Lanes whose handle was dropped. They stay until their queued events are answered.
    lanes_left: BTreeSet<Key>,
    consumers: BTreeMap<Key, Consumer>,
    /// The cluster of the latest connection.
    cluster: Option<ClusterId>,
    tokens: ByToken,
    transactions: Transactions,
    asked: BTreeMap<u32, RequestPurpose>,
    /// Messages ready to send.
    ready: VecDeque<ClientMessage>,
    /// The claims that open the current connection.
    claims: Vec<Claim>,
    /// For each lane that was opened on the current connection, the key that opened it last.
    holders: BTreeMap<LaneId, Key>,
    spare_lanes: SpareLanes,
    /// Consumers whose detach the server has not confirmed.
    leaving: BTreeSet<Key>,
    /// Keys whose handles must be woken.
    news: BTreeSet<Key>,
    events: VecDeque<ConnectionEvent>,
    last_key: u32,
    last_request: u32,
    last_batch: u64,
    last_nonce: u64,
    /// The lane that published last. The others go first in the next round.
    last_lane: Key,
    /// The reason to drop the current connection, if any.
    leave: Option<String>,
    /// The cause with which the server has refused or closed the connection.
    loss_cause: Option<Cause>,
    /// The reason why the previous connection was lost.
    last_loss: String,
    /// The last refusal at a limit on connections or by a held cluster, since the previous connection.
    limit_refusal: Option<Rejection>,
}

/// Buffered connection events. Beyond it the oldest are dropped.
const EVENTS_MAX: usize = 256;

impl Conversation {
    /// Creates a disconnected conversation. `seed` must be random: it seeds the jitter and is the
    /// client's id.
    pub fn new(options: Options, seed: u64, now: Duration) -> Conversation {
        let connect_by = Some(now.saturating_add(options.connect_timeout));
        Conversation {
            connect_by,
            openings: BTreeMap::new(),
            token_wait: TokenWait::new(&options),
            link: Link::new(options, seed, now),
            lanes: Lanes::default(),
            opener: Opener { client: seed, attempt: 0 },
            lanes_to_ask: BTreeMap::new(),
            lane_refusals: BTreeMap::new(),
            lanes_left: BTreeSet::new(),
            consumers: BTreeMap::new(),
            cluster: None,
            tokens: ByToken::default(),
            transactions: Transactions::default(),
            asked: BTreeMap::new(),
            ready: VecDeque::new(),
            claims: Vec::new(),
            holders: BTreeMap::new(),
            spare_lanes: SpareLanes::default(),
            leaving: BTreeSet::new(),
            news: BTreeSet::new(),
            events: VecDeque::new(),
            last_key: 0,
            last_request: 0,
            last_batch: 0,
            last_nonce: 0,
            last_lane: Key(0),
            leave: None,
            loss_cause: None,
            last_loss: String::new(),
            limit_refusal: None,
        }
    }

    fn key(&mut self) -> Key {
        self.last_key += 1;
        Key(self.last_key)
    }

    /// Opens a lane. Publishing begins when [`Lane::identity`] is known.
    pub fn open_lane(&mut self, channel: Name, options: PublishOptions, now: Duration) -> Key {
        let key = self.key();
        self.openings.insert(key, now.saturating_add(options.deadline));
        let mut lane = Lane::new(channel, options);
        lane.spare = lane.place_of_any().and_then(|place| self.spare_lanes.take(&place));
        if let Some(rejection) = self.link.ended() {
            lane.fail(rejection.clone());
        }
        self.lanes.active.insert(key, Box::new(lane));
        self.lanes_to_ask.insert(key, Duration::ZERO);
        key
    }

    /// The lane of `key`, or `None` once it has been released and has finished.
    pub fn lane(&mut self, key: Key) -> Option<&mut Lane> {
        self.lanes.get_mut(&key)
    }

    /// Releases a lane. Its queued events are still published.
    pub fn leave_lane(&mut self, key: Key) {
        self.lanes_left.insert(key);
        self.sweep();
    }

    /// Whether the lane was released and all its events are answered.
    pub fn is_lane_over(&self, key: Key) -> bool {
        let answered = |lane: &Lane| lane.unanswered() == 0;
        self.lanes_left.contains(&key) && self.lanes.get(&key).is_some_and(answered)
    }

    /// Attaches a consumer.
    pub fn subscribe(
        &mut self,
        channel: Name,
        options: SubscribeOptions,
        mode: Mode,
        now: Duration,
    ) -> Key {
        let key = self.key();
        self.openings.insert(key, now.saturating_add(options.deadline));
        let options = options.or_own(Name::own(self.opener.client, key.0));
        let mut consumer = Consumer::new(channel, options, mode);
        if let Some(rejection) = self.link.ended() {
            consumer.fail(rejection.clone());
        }
        self.consumers.insert(key, consumer);
        key
    }

    /// The name of a consumer's private proxy, if it has one.
    pub fn own_proxy(&self, key: Key) -> Option<&Name> {
        let own = Name::own(self.opener.client, key.0);
        self.consumers.get(&key)?.name().filter(|name| **name == own)
    }

    /// The consumer of `key`, or `None` once it has been released and has finished.
    pub fn consumer(&mut self, key: Key) -> Option<&mut Consumer> {
        self.consumers.get_mut(&key)
    }

    /// Queues a verdict on a consumer's deliveries. The caller has checked for space.
    pub fn settle(&mut self, key: Key, seqs: &[Seq], verdict: Verdict) {
        if let Some(consumer) = self.consumers.get_mut(&key) {
            let confirmed = consumer.settling.totals().confirmed;
            consumer.settle(seqs, verdict, &mut self.last_batch);
            // Verdicts on deliveries from before a move are confirmed at once.
            if consumer.settling.totals().confirmed > confirmed {
                self.news.insert(key);
            }
        }
    }

    /// Reports a failed attempt of a job, which comes again after a growing delay.
    pub(super) fn back_off(&mut self, key: Key, seq: Seq) {
        if let Some(consumer) = self.consumers.get_mut(&key) {
            consumer.special_nack(seq, Nack::BACK_OFF, &mut self.last_batch);
        }
    }

    /// Puts a job off without a failed attempt.
    pub(super) fn snooze(&mut self, key: Key, seq: Seq, delay_ms: u64) {
        if let Some(consumer) = self.consumers.get_mut(&key) {
            consumer.special_nack(seq, Nack::snooze(delay_ms), &mut self.last_batch);
        }
    }

    /// Releases a delivery, and asks for no event after `last`.
    pub(super) fn release_beyond(&mut self, key: Key, seq: Seq, last: Seq) {
        if let Some(consumer) = self.consumers.get_mut(&key) {
            consumer.special_nack(seq, Nack::end_after(last), &mut self.last_batch);
        }
    }

    /// Adds the reason to the nack that a consumer has just given.
    pub(super) fn add_reason(&mut self, key: Key, seq: Seq, reason: &str) {
        if let Some(consumer) = self.consumers.get_mut(&key) {
            consumer.settling.add_reason(seq, reason);
        }
    }

    /// Detaches a consumer, once none of its deliveries is guarded. Its verdicts are still sent until
    /// they are confirmed.
    pub fn leave_consumer(&mut self, key: Key) {
        let consumer = self.consumers.get_mut(&key);
        if consumer.is_some_and(|consumer| consumer.drain(&mut self.last_batch)) {
            return;
        }
        let up = self.link.welcome().is_some();
        if self.consumers.get(&key).is_some_and(|consumer| consumer.settling.has_orphans()) {
            self.news.insert(key);
        }
        if let Some(consumer) = self.consumers.get_mut(&key)
            && consumer.leave()
            && up
        {
            // Send the verdicts before the detach, so those events are not redelivered.
            consumer.settling.cut(&mut self.last_batch);
            self.ready.push_back(crate::wire::Detach { consumer: key.0 }.into());
            self.leaving.insert(key);
        }
        self.sweep();
    }

    /// Releases a consumer's `unprocessed` deliveries and those that were never taken.
    pub(super) fn release_pulled(&mut self, key: Key, unprocessed: &[Seq]) {
        if let Some(consumer) = self.consumers.get_mut(&key) {
            consumer.release(unprocessed, &mut self.last_batch);
        }
    }

    /// The cluster of the latest connection.
    pub(super) fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    /// Records that the consumer's last handle was dropped.
    pub fn release_consumer(&mut self, key: Key) {
        if let Some(consumer) = self.consumers.get_mut(&key) {
            consumer.is_held = false;
        }
        self.leave_consumer(key);
    }

    /// Whether the consumer's detach needs no further confirmation.
    pub fn has_left(&self, key: Key) -> bool {
        !self.leaving.contains(&key) || self.link.welcome().is_none()
    }

    /// Settles deliveries of a durable proxy that this client need not be attached to.
    pub fn settle_elsewhere(&mut self, token: DeliveryToken, verdict: Verdict) -> Key {
        let key = self.key();
        let mut settling = Settling::default();
        settling.attach(Some(token.proxy));
        settling.delivered(token.seq, token.fencing);
        settling.lease = token.lease;
        let touches = verdict == Verdict::Touch;
        settling.settle(&[token.seq], verdict, &mut self.last_batch);
        if touches {
            settling.have_confirmed();
        }
        self.tokens.insert(key, settling);
        key
    }

    /// The state of a settlement by token.
    pub fn settled_elsewhere(&mut self, key: Key) -> Option<&Settling> {
        self.tokens.get(key)
    }

    /// Removes a settlement by token.
    pub fn leave_settlement(&mut self, key: Key) {
        self.tokens.remove(key);
    }

    /// What to do about the connection.
    pub fn step(&mut self, now: Duration) -> Step {
        self.link.step(now)
    }

    /// Replaces the servers while there is no connection.
    pub(super) fn set_servers(&mut self, servers: Vec<String>, now: Duration) {
        self.link.set_servers(servers, now);
    }

    /// Handles a new connection by scheduling every lane for reopening.
    pub fn connected(&mut self, server: &str, welcome: Welcome, now: Duration) {
        self.link.up(welcome, now);
        self.token_wait.connected();
        self.limit_refusal = None;
        if self.cluster.replace(welcome.cluster).is_some_and(|before| before != welcome.cluster) {
            self.cluster_replaced();
        }
        let identity = |key: &Key| ConsumerIdentity { client: self.opener.client, consumer: key.0 };
        let claims = self.consumers.iter().filter_map(|(key, c)| c.claim(identity(key)));
        self.claims = claims.collect();
        self.leave = None;
        self.holders.clear();
        self.connect_by = None;
        self.lanes_to_ask = self.lanes.all().keys().map(|&key| (key, Duration::ZERO)).collect();
        self.event(ConnectionEvent::Connected {
            server: server.to_string(),
            node: welcome.node,
            cluster: welcome.cluster,
        });
    }

    /// Fails the consumers and verdicts when a different cluster answers, such as one restored from
    /// a backup. It has the same proxies, but may have other events at the same sequences. Lanes
    /// detect the change themselves.
    fn cluster_replaced(&mut self) {
        self.spare_lanes = SpareLanes::default();
        self.lanes.all().values_mut().for_each(|lane| lane.spare = None);
        let rejection = Rejection::new(Code::WrongCluster, "the cluster is another one now").hint(
            "subscribe again to use the new one; earlier deliveries can no longer be settled",
        );
        for consumer in self.consumers.values_mut() {
            consumer.settling.give_up(&rejection);
            if consumer.ever_attached() && consumer.failed().is_none() {
                consumer.fail(rejection.clone());
            }
        }
        self.tokens.give_up(&rejection);
        self.transactions.fail_all(&rejection);
        self.news.extend(self.consumers.keys().chain(self.tokens.keys()));
    }

    /// Handles a refused handshake.
    pub fn refused(&mut self, rejection: Rejection, now: Duration) {
        self.link.count_refusal(&rejection);
        if rejection.code == Code::NoLeader && self.link.elsewhere(now) {
            return;
        }
        let awaits_token = self.token_wait.refused(&rejection, now);
        let is_final = !awaits_token && self.link.is_final(&rejection);
        self.loss_cause = rejection.cause().cloned();
        let reason = match awaits_token {
            true => format!("waiting for a token that the cluster accepts: {rejection}"),
            false => rejection.to_string(),
        };
        self.disconnected(reason, now);
        if rejection.code == Code::Overloaded || rejection.cause() == Some(&Cause::Held) {
            // A missed deadline names this refusal first, and need not repeat it as the last problem.
            self.last_loss.clear();
            self.limit_refusal = Some(rejection.clone());
        }
        if is_final {
            self.end(rejection);
        }
    }

    /// Handles a lost connection or a failed attempt to connect.
    pub fn disconnected(&mut self, reason: String, now: Duration) {
        let cause = self.loss_cause.take();
        self.asked.clear();
        self.ready.clear();
        self.claims.clear();
        self.lanes_to_ask.clear();
        self.leave = None;
        for lane in self.lanes.all().values_mut() {
            lane.disconnected();
            // An overdue event has waited only for an answer on this connection.
            lane.tick(now);
        }
        for key in &self.leaving {
            self.consumers.get_mut(key).into_iter().for_each(Consumer::detach_lost);
        }
        self.consumers.values_mut().for_each(Consumer::disconnected);
        self.tokens.disconnected();
        self.transactions.disconnected();
        self.news.extend(self.lanes.all().keys().chain(self.consumers.keys()));
        self.news.append(&mut self.leaving);
        if let Some(retry_in) = self.link.lost(now) {
            self.last_loss.clone_from(&reason);
            self.event(ConnectionEvent::Reconnecting { reason, cause, retry_in });
        }
        self.sweep();
    }

    /// Ends the conversation, and fails all its lanes and consumers.
    pub fn end(&mut self, rejection: Rejection) {
        for lane in self.lanes.all().values_mut().filter(|lane| lane.failed().is_none()) {
            lane.fail(rejection.clone());
        }
        for consumer in self.consumers.values_mut().filter(|consumer| consumer.failed().is_none()) {
            consumer.fail(rejection.clone());
        }
        self.news
            .extend(self.lanes.all().keys().chain(self.consumers.keys()).chain(self.tokens.keys()));
        self.transactions.fail_all(&rejection);
        self.event(ConnectionEvent::Closed { reason: rejection.to_string() });
        self.link.end(rejection);
    }

    /// Why the conversation is over.
    pub fn ended(&self) -> Option<&Rejection> {
        self.link.ended()
    }

    /// The welcome of the connected server, if any.
    pub fn welcome(&self) -> Option<&Welcome> {
        self.link.welcome()
    }

    /// Records that more of an incomplete message has arrived.
    pub fn receives(&mut self, now: Duration) {
        self.link.receives(now);
    }

    /// Records that a message of `bytes` bytes was queued for writing.
    pub fn wrote(&mut self, bytes: usize, now: Duration) {
        self.link.wrote(bytes, now);
    }

    /// Handles deadlines, lease renewals and liveness checks.
    pub fn tick(&mut self, now: Duration) {
        self.tick_having_read(now, now);
    }

    /// Like [`Self::tick`], when messages that arrived after `read_until` may still be unread.
    pub(super) fn tick_having_read(&mut self, now: Duration, read_until: Duration) {
        self.give_up_openings(now);
        self.transactions.tick(now);
        let draining = self.consumers.iter().filter(|(_, consumer)| consumer.is_draining());
        for key in draining.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.leave_consumer(key);
        }
        for (key, consumer) in &mut self.consumers {
            consumer.renew(now, &mut self.last_batch);
            if consumer.tick(now) {
                self.news.insert(*key);
            }
        }
        self.lanes.set_idle_aside(now);
        for (key, lane) in &mut self.lanes.active {
            lane.tick(now);
            if lane.has_reports() {
                self.news.insert(*key);
            }
        }
        let awaits_answer = self.awaits_answer();
        if self.link.ping(now) {
            self.last_nonce += 1;
            self.ready.push_back(crate::wire::Ping { nonce: self.last_nonce }.into());
        }
        if let Some(reason) = self.link.stuck(awaits_answer, now, read_until) {
            self.leave.get_or_insert_with(|| reason.to_string());
        }
        self.sweep();
    }

    /// Fails the lanes and consumers that were not opened by their deadline, and ends the
    /// conversation if the first connection is overdue.
    fn give_up_openings(&mut self, now: Duration) {
        if self.connect_by.is_some_and(|by| by <= now) {
            self.connect_by = None;
            self.end(self.no_answer(""));
        }
        let due: Vec<Key> =
            self.openings.iter().filter(|(_, by)| **by <= now).map(|(&key, _)| key).collect();
        for key in due {
            self.opened(key);
            let refused = self.lane_refusals.remove(&key).map(|(_, refusal)| refusal);
            let refused = refused.or_else(|| self.consumers.get(&key)?.refusal().cloned());
            let refusal = refused
                .unwrap_or_else(|| self.no_answer(", so the lane or consumer was not opened"));
            if let Some(lane) = self.lanes.get_mut(&key) {
                lane.fail(refusal.clone());
            }
            if let Some(consumer) = self.consumers.get_mut(&key) {
                consumer.fail(refusal);
            }
        }
    }

    /// The error for a missed deadline. A limit or a hold that kept the client out comes first, as the cause.
    fn no_answer(&self, consequence: &str) -> Rejection {
        let (mut message, hint) = match &self.limit_refusal {
            Some(refusal) => (refusal.message.clone(), refusal.hint.as_str()),
            None => (
                format!("no leader was reached in time{consequence}"),
                "check the addresses, and the cluster's status",
            ),
        };
        if !self.last_loss.is_empty() {
            message = format!("{message}; the last problem was: {}", self.last_loss);
        }
        Rejection::new(Code::NoLeader, message).hint(hint)
    }

    /// Clears the opening deadline of a key that was opened or refused.
    fn opened(&mut self, key: Key) {
        self.openings.remove(&key);
        self.news.insert(key);
    }

    /// Why the present connection should be dropped, if it should.
    pub fn should_leave(&self) -> Option<&str> {
        self.leave.as_deref()
    }

    /// When to call [`Self::tick`] and [`Self::transmit`] again if nothing else happens.
    pub fn wake_at(&self) -> Option<Duration> {
        let lanes = self.lanes.wake_at().into_iter();
        let up = self.link.welcome().is_some();
        let consumers = self.consumers.values().filter_map(Consumer::wake_at);
        let tokens = self.tokens.wake_at();
        let asks = self.lanes_to_ask.values().copied();
        let talk = consumers.chain(tokens).chain(asks).filter(|_| up);
        let givings_up = self.openings.values().copied().chain(self.connect_by);
        let fetches = self.consumers.values().filter_map(Consumer::patience_ends);
        let always = lanes.chain(givings_up).chain(fetches).chain(self.transactions.wake_at(up));
        always.chain(talk).chain(self.link.wake_at(self.awaits_answer())).min()
    }

    /// Whether the server owes any answer.
    pub(super) fn awaits_answer(&self) -> bool {
        use RequestPurpose::{AbandonedPull, Pull, Serve};
        !self.asked.values().all(|asked| matches!(asked, Pull(_) | AbandonedPull | Serve(_)))
            || self.lanes.active.values().any(|lane| lane.awaits())
            || self.consumers.values().any(Consumer::awaits)
            || self.tokens.awaits()
            || self.transactions.awaits()
    }

    /// Whether every event is answered and every verdict confirmed.
    pub fn is_idle(&self) -> bool {
        self.lanes.active.values().all(|lane| lane.unanswered() == 0)
            && self.consumers.values().all(|consumer| consumer.settling.is_idle())
            && self.tokens.is_idle()
    }

    /// Takes the keys whose handles must be woken.
    pub fn news(&mut self) -> BTreeSet<Key> {
        std::mem::take(&mut self.news)
    }

    /// The next event about the connection, for observers.
    pub fn poll_event(&mut self) -> Option<ConnectionEvent> {
        self.events.pop_front()
    }

    fn event(&mut self, event: ConnectionEvent) {
        if self.events.len() >= EVENTS_MAX {
            self.events.pop_front();
        }
        self.events.push_back(event);
    }

    /// Removes released lanes and consumers that have finished.
    fn sweep(&mut self) {
        let lanes = &mut self.lanes;
        self.lanes_left.retain(|key| {
            let busy =
                lanes.get(key).is_some_and(|lane| lane.unanswered() > 0 || lane.has_reports());
            if !busy {
                let spare =
                    lanes.get(key).and_then(|lane| lane.place_of_any().zip(lane.identity()));
                if let Some((place, identity)) = spare {
                    self.spare_lanes.put(place, identity.lane);
                }
                lanes.remove(key);
            }
            busy
        });
        self.consumers.retain(|_, consumer| !consumer.is_over());
        let (lanes, consumers) = (&self.lanes, &self.consumers);
        self.openings.retain(|key, _| lanes.get(key).is_some() || consumers.contains_key(key));
    }
}
