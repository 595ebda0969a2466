//! `aqueduct::client::conversation` as released.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use aqueduct::client::conversation::{
    Consumer, Conversation, Dial, Key, Lane, LaneIdentity, Mode, PollToAnswer, Settlements,
    Settling, Step, Verdict,
};
use aqueduct::client::{
    AckRange, ConnectionEvent, Delivery, Options, PublishOptions, SubscribeOptions, Token,
};
use aqueduct::types::{
    EventBytes, LaneId, Lease, Name, ProxyId, Rejection, Seq, SeqRange, SeqRanges, Stamp,
};
use aqueduct::wire::{
    AckRun, AttachTarget, Attached, Backlog, ClientMessage, Credit, FlowMode, LaneOpened,
    LaneTarget, Pull, ServerMessage, Settle, SettleConfirmed, Welcome,
};

structs! {
    LaneIdentity { lane: LaneId, epoch: u32 }
    Dial { server: usize, within: Duration, leader_only: bool }
    Key { 0: u32 }
}

enums! {
    Mode { Push, Pull }
    Step { Dial { 0: Dial }, WaitUntil { 0: Duration }, Stay, End }
}

traits! {
    Mode { Debug, Clone, Copy, PartialEq, Eq, Send, Sync }
    Consumer { Debug, Send, Sync }
    LaneIdentity { Debug, Clone, Copy, PartialEq, Eq, Send, Sync }
    Lane { Debug, Send, Sync }
    Step { Debug, Clone, Copy, PartialEq, Eq, Send, Sync }
    Dial { Debug, Clone, Copy, PartialEq, Eq, Send, Sync }
    Key { Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Send, Sync }
    Conversation { Debug, Send, Sync }
    Settling { Debug, Default, Send, Sync }
    PollToAnswer { Debug, Clone, Copy, PartialEq, Eq, Send, Sync }
}

#[rustfmt::skip]
mod consumer_functions {
    use super::*;

    fn field_is_held(this: Consumer) -> bool { this.is_held }
    fn field_settling(this: Consumer) -> Settling { this.settling }
    fn new(channel: Name, options: SubscribeOptions, mode: Mode) -> Consumer {
        Consumer::new(channel, options, mode)
    }
    fn channel(this: &Consumer) -> &Name { Consumer::channel(this) }
    fn failed(this: &Consumer) -> Option<&Rejection> { Consumer::failed(this) }
    fn ever_attached(this: &Consumer) -> bool { Consumer::ever_attached(this) }
    fn name(this: &Consumer) -> Option<&Name> { Consumer::name(this) }
    fn best_effort(this: &Consumer) -> bool { Consumer::best_effort(this) }
    fn proxy(this: &Consumer) -> Option<ProxyId> { Consumer::proxy(this) }
    fn has_room(this: &Consumer) -> bool { Consumer::has_room(this) }
    fn attach(this: &mut Consumer, now: Duration) -> Option<(Name, AttachTarget, FlowMode)> {
        Consumer::attach(this, now)
    }
    fn attached(this: &mut Consumer, answer: &Attached) -> bool { Consumer::attached(this, answer) }
    fn refused(
        this: &mut Consumer, rejection: Rejection, now: Duration, pause: impl FnOnce(u32) -> Duration,
    ) {
        Consumer::refused(this, rejection, now, pause)
    }
    fn refusal(this: &Consumer) -> Option<&Rejection> { Consumer::refusal(this) }
    fn fail(this: &mut Consumer, rejection: Rejection) { Consumer::fail(this, rejection) }
    fn disconnected(this: &mut Consumer) { Consumer::disconnected(this) }
    fn told_of(this: &mut Consumer, backlog: Backlog, now: Duration) {
        Consumer::told_of(this, backlog, now)
    }
    fn server_time(this: &Consumer, now: Duration) -> Stamp { Consumer::server_time(this, now) }
    fn spared_bytes(this: &Consumer) -> u64 { Consumer::spared_bytes(this) }
    fn settle(this: &mut Consumer, seqs: &[Seq], verdict: Verdict, batch: &mut u64) {
        Consumer::settle(this, seqs, verdict, batch)
    }
    fn rouse(this: &mut Consumer) { Consumer::rouse(this) }
    fn renew(this: &mut Consumer, now: Duration, batch: &mut u64) {
        Consumer::renew(this, now, batch)
    }
    fn deliver(this: &mut Consumer, events: Vec<Delivery>) -> Result<(), &'static str> {
        Consumer::deliver(this, events)
    }
    fn gap(this: &mut Consumer, missed: SeqRange) -> SeqRanges { Consumer::gap(this, missed) }
    fn take_gaps(this: &mut Consumer) -> Vec<SeqRange> { Consumer::take_gaps(this) }
    fn take(this: &mut Consumer, max: usize) -> VecDeque<Delivery> { Consumer::take(this, max) }
    fn has_received(this: &Consumer) -> bool { Consumer::has_received(this) }
    fn has_word(this: &mut Consumer) -> bool { Consumer::has_word(this) }
    fn credit(this: &mut Consumer, consumer: u32, event_bytes_max: u64) -> Option<Credit> {
        Consumer::credit(this, consumer, event_bytes_max)
    }
    fn fetch(this: &mut Consumer, events_max: u32, bytes_max: u64, until: Duration) {
        Consumer::fetch(this, events_max, bytes_max, until)
    }
    fn fetched(this: &mut Consumer) -> Option<Result<(), Rejection>> { Consumer::fetched(this) }
    fn tick(this: &mut Consumer, now: Duration) -> bool { Consumer::tick(this, now) }
    fn patience_ends(this: &Consumer) -> Option<Duration> { Consumer::patience_ends(this) }
    fn is_fetching(this: &Consumer) -> bool { Consumer::is_fetching(this) }
    fn pull(this: &mut Consumer, request: u32, consumer: u32, now: Duration) -> Option<Pull> {
        Consumer::pull(this, request, consumer, now)
    }
    fn pull_done(this: &mut Consumer, now: Duration) { Consumer::pull_done(this, now) }
    fn pull_refused(
        this: &mut Consumer, rejection: Rejection, now: Duration, pause: impl FnOnce(u32) -> Duration,
    ) {
        Consumer::pull_refused(this, rejection, now, pause)
    }
    fn leave(this: &mut Consumer) -> bool { Consumer::leave(this) }
    fn is_over(this: &Consumer) -> bool { Consumer::is_over(this) }
    fn awaits(this: &Consumer) -> bool { Consumer::awaits(this) }
    fn wake_at(this: &Consumer) -> Option<Duration> { Consumer::wake_at(this) }
}

#[rustfmt::skip]
mod lane_functions {
    use super::*;

    fn new(channel: Name, options: PublishOptions) -> Lane { Lane::new(channel, options) }
    fn channel(this: &Lane) -> &Name { Lane::channel(this) }
    fn identity(this: &Lane) -> Option<LaneIdentity> { Lane::identity(this) }
    fn interest(this: &Lane) -> bool { Lane::interest(this) }
    fn best_effort(this: &Lane) -> bool { Lane::best_effort(this) }
    fn failed(this: &Lane) -> Option<&Rejection> { Lane::failed(this) }
    fn next_sequence(this: &Lane) -> u64 { Lane::next_sequence(this) }
    fn hindrance(this: &Lane) -> Option<&Rejection> { Lane::hindrance(this) }
    fn unanswered(this: &Lane) -> usize { Lane::unanswered(this) }
    fn has_room(this: &Lane) -> bool { Lane::has_room(this) }
    fn push(this: &mut Lane, event: EventBytes, given: Duration, now: Duration) -> u64 {
        Lane::push(this, event, given, now)
    }
    fn report(this: &mut Lane) -> Option<AckRange> { Lane::report(this) }
    fn has_reports(this: &Lane) -> bool { Lane::has_reports(this) }
    fn disconnected(this: &mut Lane) { Lane::disconnected(this) }
    // The type in the option has no public name.
    fn say(this: &mut Lane, now: Duration) -> Option<impl Debug + Eq> { Lane::say(this, now) }
    fn answered(
        this: &mut Lane, runs: &[AckRun], refused: Option<Rejection>, now: Duration, pause: impl FnMut(u32) -> Duration,
    ) -> Result<(), &'static str> {
        Lane::answered(this, runs, refused, now, pause)
    }
    fn fail(this: &mut Lane, rejection: Rejection) { Lane::fail(this, rejection) }
    fn tick(this: &mut Lane, now: Duration) { Lane::tick(this, now) }
    fn give_up(this: &mut Lane, count: usize, reason: &Rejection) {
        Lane::give_up(this, count, reason)
    }
    fn wake_at(this: &Lane) -> Option<Duration> { Lane::wake_at(this) }
    fn awaits(this: &Lane) -> bool { Lane::awaits(this) }
    fn ask(this: &Lane) -> Option<LaneTarget> { Lane::ask(this) }
    fn is_meant(this: &Lane, by: &Lane, target: &LaneTarget) -> bool {
        Lane::is_meant(this, by, target)
    }
    fn admin(this: &Lane) -> Option<Name> { Lane::admin(this) }
    fn opened(this: &mut Lane, answer: &LaneOpened) { Lane::opened(this, answer) }
    fn overtaken(this: &mut Lane, answer: &LaneOpened) -> bool { Lane::overtaken(this, answer) }
    fn tell_of_source(this: &mut Lane) -> Option<LaneIdentity> { Lane::tell_of_source(this) }
    fn asked(this: &mut Lane, poll: u32, most: u32) { Lane::asked(this, poll, most) }
    fn poll_to_answer(this: &Lane) -> Option<PollToAnswer> { Lane::poll_to_answer(this) }
    fn answer_poll(this: &mut Lane, poll: PollToAnswer, count: u32) {
        Lane::answer_poll(this, poll, count)
    }
}

#[rustfmt::skip]
mod conversation_functions {
    use super::*;

    fn new(options: Options, seed: u64, now: Duration) -> Conversation {
        Conversation::new(options, seed, now)
    }
    fn open_lane(
        this: &mut Conversation, channel: Name, options: PublishOptions, now: Duration,
    ) -> Key {
        Conversation::open_lane(this, channel, options, now)
    }
    fn lane(this: &mut Conversation, key: Key) -> Option<&mut Lane> {
        Conversation::lane(this, key)
    }
    fn leave_lane(this: &mut Conversation, key: Key) { Conversation::leave_lane(this, key) }
    fn is_lane_over(this: &Conversation, key: Key) -> bool { Conversation::is_lane_over(this, key) }
    fn subscribe(
        this: &mut Conversation, channel: Name, options: SubscribeOptions, mode: Mode, now: Duration,
    ) -> Key {
        Conversation::subscribe(this, channel, options, mode, now)
    }
    fn own_proxy(this: &Conversation, key: Key) -> Option<&Name> {
        Conversation::own_proxy(this, key)
    }
    fn consumer(this: &mut Conversation, key: Key) -> Option<&mut Consumer> {
        Conversation::consumer(this, key)
    }
    fn settle(this: &mut Conversation, key: Key, seqs: &[Seq], verdict: Verdict) {
        Conversation::settle(this, key, seqs, verdict)
    }
    fn leave_consumer(this: &mut Conversation, key: Key) { Conversation::leave_consumer(this, key) }
    fn release_consumer(this: &mut Conversation, key: Key) {
        Conversation::release_consumer(this, key)
    }
    fn has_left(this: &Conversation, key: Key) -> bool { Conversation::has_left(this, key) }
    fn settle_elsewhere(this: &mut Conversation, token: Token, verdict: Verdict) -> Key {
        Conversation::settle_elsewhere(this, token, verdict)
    }
    fn settled_elsewhere(this: &mut Conversation, key: Key) -> Option<&Settling> {
        Conversation::settled_elsewhere(this, key)
    }
    fn leave_settlement(this: &mut Conversation, key: Key) {
        Conversation::leave_settlement(this, key)
    }
    fn step(this: &mut Conversation, now: Duration) -> Step { Conversation::step(this, now) }
    fn connected(this: &mut Conversation, server: &str, welcome: Welcome, now: Duration) {
        Conversation::connected(this, server, welcome, now)
    }
    fn refused(this: &mut Conversation, rejection: Rejection, now: Duration) {
        Conversation::refused(this, rejection, now)
    }
    fn disconnected(this: &mut Conversation, reason: String, now: Duration) {
        Conversation::disconnected(this, reason, now)
    }
    fn end(this: &mut Conversation, rejection: Rejection) { Conversation::end(this, rejection) }
    fn ended(this: &Conversation) -> Option<&Rejection> { Conversation::ended(this) }
    fn welcome(this: &Conversation) -> Option<&Welcome> { Conversation::welcome(this) }
    fn receives(this: &mut Conversation, now: Duration) { Conversation::receives(this, now) }
    fn wrote(this: &mut Conversation, bytes: usize, now: Duration) {
        Conversation::wrote(this, bytes, now)
    }
    fn tick(this: &mut Conversation, now: Duration) { Conversation::tick(this, now) }
    fn should_leave(this: &Conversation) -> Option<&str> { Conversation::should_leave(this) }
    fn wake_at(this: &Conversation) -> Option<Duration> { Conversation::wake_at(this) }
    fn is_idle(this: &Conversation) -> bool { Conversation::is_idle(this) }
    fn news(this: &mut Conversation) -> BTreeSet<Key> { Conversation::news(this) }
    fn poll_event(this: &mut Conversation) -> Option<ConnectionEvent> {
        Conversation::poll_event(this)
    }
    fn transmit(this: &mut Conversation, now: Duration) -> Option<ClientMessage> {
        Conversation::transmit(this, now)
    }
    fn message(this: &mut Conversation, message: ServerMessage, now: Duration) {
        Conversation::message(this, message, now)
    }
}

#[rustfmt::skip]
mod settling_functions {
    use super::*;

    fn field_lease(this: Settling) -> Option<Lease> { this.lease }
    fn attach(this: &mut Settling, proxy: Option<ProxyId>) { Settling::attach(this, proxy) }
    fn proxy(this: &Settling) -> Option<ProxyId> { Settling::proxy(this) }
    fn delivered(this: &mut Settling, seq: Seq, token: u64) -> bool {
        Settling::delivered(this, seq, token)
    }
    fn settled_below(this: &mut Settling, seq: Seq) { Settling::settled_below(this, seq) }
    fn settle(this: &mut Settling, seqs: &[Seq], verdict: Verdict, batch: &mut u64) {
        Settling::settle(this, seqs, verdict, batch)
    }
    fn have_confirmed(this: &mut Settling) { Settling::have_confirmed(this) }
    fn say(this: &mut Settling, now: Duration, batch: &mut u64) -> Option<Settle> {
        Settling::say(this, now, batch)
    }
    fn disconnected(this: &mut Settling) { Settling::disconnected(this) }
    fn give_up(this: &mut Settling, why: &Rejection) { Settling::give_up(this, why) }
    fn owns(this: &Settling, batch: u64) -> bool { Settling::owns(this, batch) }
    fn confirmed(
        this: &mut Settling, answer: SettleConfirmed, now: Duration, pause: impl FnMut(u32) -> Duration,
    ) {
        Settling::confirmed(this, answer, now, pause)
    }
    fn is_settling(this: &Settling, seq: Seq) -> bool { Settling::is_settling(this, seq) }
    fn totals(this: &Settling) -> &Settlements { Settling::totals(this) }
    fn is_idle(this: &Settling) -> bool { Settling::is_idle(this) }
    fn awaits(this: &Settling) -> bool { Settling::awaits(this) }
    fn wake_at(this: &Settling) -> Option<Duration> { Settling::wake_at(this) }
}

#[rustfmt::skip]
mod poll_to_answer_functions {
    use super::*;

    fn field_most(this: PollToAnswer) -> u32 { this.most }
}
