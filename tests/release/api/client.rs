//! `aqueduct::client` as released, with the admin client.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::ops::Deref;
use std::str::FromStr;
use std::time::Duration;

use aqueduct::client::admin::{DialError, dial_admin};
use aqueduct::client::handshake::{HandshakeError, dial};
use aqueduct::client::{
    Ack, AckRange, AdminClient, AdminError, AdminOptions, Backoff, Client, ConnectionEvent,
    Delivery, Fate, LaneChoice, Options, PublishError, PublishOptions, Publisher, PullSupplier,
    Puller, Receipt, Settlements, Settler, Source, SubscribeOptions, Subscriber, Token, TokenError,
    Verdict,
};
use aqueduct::env::Runtime;
use aqueduct::transport::{FrameError, Net, Reader, Writer};
use aqueduct::types::{
    BridgeWish, ChannelSet, ClusterId, Event, EventBytes, LaneId, Lease, MemberCluster, Name,
    NodeId, Outcome, ProxyId, Qos, QosChange, Rejection, Seq, SeqRange, SeqRanges, Side, Stamp,
    Start, Subscription, TypePattern,
};
use aqueduct::wire::admin::{
    AdminChanged, AdminList, AdminServiceClient, Answer, Audit, BackupBegun, BackupPiece,
    BackupPlan, BridgeChange, BridgeList, BridgeRemoved, BridgeReport, ChannelList, ChannelReport,
    ClusterInfo, ClusterList, ClusterReport, ClusterStatus, Joined, LetterList, LetterShown,
    LettersDone, Member, Members, NodeAudit, NodeReport, OfferedTypes, ProxyCreated, ProxyWish,
    QosReport, QosSet, QosValidation, QosWish, Subscribed, Suspension, Target, Transferred,
};
use aqueduct::wire::{Hello, Welcome, WireError};
use tokio::sync::mpsc;

structs! {
    Options {
        servers: Vec<String>, seek_leader: bool, token: String, cluster: Option<ClusterId>,
        name: String, backoff: Backoff, handshake_timeout: Duration, connect_timeout: Duration,
        ping_after: Duration, silence_timeout: Duration, answer_timeout: Duration,
    }
    Backoff { initial: Duration, max: Duration }
    PublishOptions {
        lane: LaneChoice, admin: Option<Name>, polled: bool, bridged: bool,
        first_sequence: Option<u64>, deadline: Duration, ends_at_deadline: bool,
        in_flight_events: usize, in_flight_bytes: usize,
    }
    SubscribeOptions {
        name: Option<Name>, from: Start, admin: Option<Name>, qos: Qos, types: Subscription,
        takes_as_is: bool, credit_events: u32, credit_bytes: u64, unconfirmed_max: usize,
        deadline: Duration,
    }
    AckRange { first_sequence: u64, count: u32, fate: Fate }
    Ack { lane: LaneId, sequence: u64, seq: Seq, duplicate: bool }
    Token { proxy: ProxyId, seq: Seq, lease: Option<Lease>, fencing: u64 }
    AdminOptions {
        servers: Vec<String>, token: String, name: String, cluster: Option<ClusterId>,
        patience: Duration,
    }
    Settlements {
        given: u64, confirmed: u64, settled: u64, already: u64,
        last_already: Option<(SeqRange, Option<Outcome>)>, refused: u64,
        last_refusal: Option<Rejection>,
    }
}

enums! {
    HandshakeError {
        Refused { 0: Rejection }, Unreachable { 0: std::io::Error },
        Frame { addr: String, error: FrameError }, Nonsense { addr: String, error: WireError },
        Timeout { addr: String, ms: u128 },
    }
    LaneChoice { Fresh, Named { 0: Name }, Existing { 0: LaneId } }
    Fate {
        Accepted { first_seq: Seq, duplicate: bool }, Refused { 0: Rejection },
        Unknown { 0: Rejection },
    }
    PublishError { Refused { 0: Rejection }, Unknown { 0: Rejection } }
    ConnectionEvent {
        Connected { server: String, node: NodeId, cluster: ClusterId },
        Reconnecting { reason: String, retry_in: Duration },
        Gap { channel: Name, missed: SeqRange }, Closed { reason: String },
    }
    DialError {
        Unreachable { addr: String, reason: String },
        Refused { addr: String, rejection: Rejection },
    }
    AdminError {
        Refused { 0: Rejection }, Unreachable { patience: Duration, last: String },
        Unknown { reason: String },
    }
    Verdict { Ack, Nack { delay_ms: u64 }, Terminate { reason: String }, Touch }
}

traits! {
    Client { Clone, Send, Sync }
    HandshakeError { Debug, Error, Send, Sync }
    Options { Debug, Clone, Send, Sync }
    Backoff { Debug, Clone, Copy, PartialEq, Eq, Send, Sync, Default }
    LaneChoice { Debug, Clone, Default, PartialEq, Eq, Send, Sync }
    PublishOptions { Debug, Clone, Send, Sync, Default, From<LaneChoice> }
    SubscribeOptions { Debug, Clone, Send, Sync, Default }
    AckRange { Debug, Clone, PartialEq, Eq, Send, Sync }
    Fate { Debug, Clone, PartialEq, Eq, Send, Sync }
    Ack { Debug, Clone, Copy, PartialEq, Eq, Send, Sync }
    PublishError { Debug, Clone, PartialEq, Eq, Error, Send, Sync }
    ConnectionEvent { Debug, Clone, PartialEq, Eq, Send, Sync }
    Publisher { Send, Sync }
    Receipt { Send, Future<Output = Result<Ack, PublishError>> }
    PullSupplier { Send, Sync }
    Puller { Send, Sync, Deref<Target = Settler> }
    Subscriber { Send, Sync, Deref<Target = Settler> }
    Settler { Clone, Send, Sync }
    Token {
        Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Send, Sync, Display,
        FromStr<Err = TokenError>,
    }
    TokenError { Debug, Clone, PartialEq, Eq, Error, Send, Sync }
    DialError { Debug, Error, Send, Sync }
    AdminOptions { Debug, Clone, Send, Sync }
    AdminError { Debug, Error, Send, Sync }
    AdminClient { Debug, Send, Sync }
    Verdict { Debug, Clone, PartialEq, Eq, Send, Sync }
    Settlements { Debug, Clone, Default, PartialEq, Eq, Send, Sync }
}

#[rustfmt::skip]
mod client_functions {
    use super::*;

    fn connect(options: Options) -> impl Future<Output = Result<Client, Rejection>> + Send {
        Client::connect(options)
    }
    async fn connect_with<N: Net, E: Runtime>(
        net: N, env: E, options: Options,
    ) -> Result<Client, Rejection> {
        Client::connect_with(net, env, options).await
    }
    async fn publisher(
        this: &Client, channel: Name, options: impl Into<PublishOptions>,
    ) -> Result<Publisher, Rejection> {
        Client::publisher(this, channel, options).await
    }
    async fn pull_supplier(
        this: &Client, channel: Name, options: impl Into<PublishOptions>,
    ) -> Result<PullSupplier, Rejection> {
        Client::pull_supplier(this, channel, options).await
    }
    fn subscribe(
        this: &Client, channel: Name, options: SubscribeOptions,
    ) -> impl Future<Output = Result<Subscriber, Rejection>> + Send {
        Client::subscribe(this, channel, options)
    }
    fn puller(
        this: &Client, channel: Name, options: SubscribeOptions,
    ) -> impl Future<Output = Result<Puller, Rejection>> + Send {
        Client::puller(this, channel, options)
    }
    fn settle_token(
        this: &Client, token: Token, verdict: Verdict,
    ) -> impl Future<Output = Result<Settlements, Rejection>> + Send {
        Client::settle_token(this, token, verdict)
    }
    fn server(this: &Client) -> Option<Welcome> { Client::server(this) }
    fn observe(this: &Client) -> mpsc::Receiver<ConnectionEvent> { Client::observe(this) }
    fn idle(this: &Client) -> impl Future<Output = ()> + Send { Client::idle(this) }
    fn close(this: &Client) { Client::close(this) }
}

#[rustfmt::skip]
mod free_items {
    use super::*;

    async fn dial<N: Net, E: Runtime>(
        net: &N, env: &E, addr: &str, options: &Options, leader_only: bool,
    ) -> Result<(Welcome, Reader<N::Stream>, Writer<N::Stream>), HandshakeError> {
        super::dial(net, env, addr, options, leader_only).await
    }
    async fn dial_admin<N: Net>(
        net: &N, addr: &str, hello: &Hello, patience: Duration,
    ) -> Result<(AdminServiceClient, Welcome), DialError> {
        super::dial_admin(net, addr, hello, patience).await
    }
}

#[rustfmt::skip]
mod options_functions {
    use super::*;

    fn new<S: Into<String>>(servers: impl IntoIterator<Item = S>) -> Options {
        Options::new(servers)
    }
    fn token(this: Options, token: impl Into<String>) -> Options { Options::token(this, token) }
    fn name(this: Options, name: impl Into<String>) -> Options { Options::name(this, name) }
}

#[rustfmt::skip]
mod backoff_functions {
    use super::*;

    fn pause(this: &Backoff, attempt: u32, random: u64) -> Duration {
        Backoff::pause(this, attempt, random)
    }
}

#[rustfmt::skip]
mod subscribe_options_functions {
    use super::*;

    fn durable(name: Name) -> SubscribeOptions { SubscribeOptions::durable(name) }
    fn from(this: SubscribeOptions, from: Start) -> SubscribeOptions {
        SubscribeOptions::from(this, from)
    }
    fn types(
        this: SubscribeOptions, patterns: impl IntoIterator<Item = TypePattern>,
    ) -> SubscribeOptions {
        SubscribeOptions::types(this, patterns)
    }
}

#[rustfmt::skip]
mod ack_range_functions {
    use super::*;

    fn end(this: &AckRange) -> u64 { AckRange::end(this) }
    fn join(this: &mut AckRange, next: &AckRange) -> bool { AckRange::join(this, next) }
}

#[rustfmt::skip]
mod publish_error_functions {
    use super::*;

    fn rejection(this: &PublishError) -> &Rejection { PublishError::rejection(this) }
}

#[rustfmt::skip]
mod receipt_functions {
    use super::*;

    fn sequence(this: &Receipt) -> u64 { Receipt::sequence(this) }
}

#[rustfmt::skip]
mod publisher_functions {
    use super::*;

    fn lane(this: &Publisher) -> LaneId { Publisher::lane(this) }
    fn channel(this: &Publisher) -> &Name { Publisher::channel(this) }
    fn channel_interest(this: &Publisher) -> bool { Publisher::channel_interest(this) }
    fn is_best_effort(this: &Publisher) -> bool { Publisher::is_best_effort(this) }
    fn next_sequence(this: &Publisher) -> u64 { Publisher::next_sequence(this) }
    fn publish(
        this: &Publisher, event: &Event,
    ) -> impl Future<Output = Result<Ack, PublishError>> + Send {
        Publisher::publish(this, event)
    }
    fn publish_encoded(
        this: &Publisher, event: EventBytes,
    ) -> impl Future<Output = Result<Ack, PublishError>> + Send {
        Publisher::publish_encoded(this, event)
    }
    fn send(
        this: &Publisher, event: EventBytes,
    ) -> impl Future<Output = Result<Receipt, PublishError>> + Send {
        Publisher::send(this, event)
    }
    async fn publish_many(
        this: &Publisher, events: impl IntoIterator<Item = EventBytes>,
    ) -> Result<u64, PublishError> {
        Publisher::publish_many(this, events).await
    }
    fn acks(this: &Publisher) -> impl Future<Output = Option<Vec<AckRange>>> + Send {
        Publisher::acks(this)
    }
    fn publish_all(
        this: &Publisher, events: &[Event],
    ) -> impl Future<Output = Result<Vec<Ack>, PublishError>> + Send {
        Publisher::publish_all(this, events)
    }
    fn hindrance(this: &Publisher) -> Option<Rejection> { Publisher::hindrance(this) }
    fn failure(this: &Publisher) -> Rejection { Publisher::failure(this) }
    fn flush(this: &Publisher) -> impl Future<Output = ()> + Send { Publisher::flush(this) }
}

#[rustfmt::skip]
mod pull_supplier_functions {
    use super::*;

    fn publisher(this: &PullSupplier) -> &Publisher { PullSupplier::publisher(this) }
    async fn serve(this: &PullSupplier, source: impl Source) -> Result<(), PublishError> {
        PullSupplier::serve(this, source).await
    }
}

#[rustfmt::skip]
mod puller_functions {
    use super::*;

    fn channel(this: &Puller) -> &Name { Puller::channel(this) }
    fn settler(this: &Puller) -> Settler { Puller::settler(this) }
    fn fetch(
        this: &mut Puller, max: u32, wait: Duration,
    ) -> impl Future<Output = Result<Vec<Delivery>, Rejection>> + Send {
        Puller::fetch(this, max, wait)
    }
}

#[rustfmt::skip]
mod subscriber_functions {
    use super::*;

    fn channel(this: &Subscriber) -> &Name { Subscriber::channel(this) }
    fn leave(this: Subscriber) -> impl Future<Output = ()> + Send { Subscriber::leave(this) }
    fn settler(this: &Subscriber) -> Settler { Subscriber::settler(this) }
    fn next(this: &mut Subscriber) -> impl Future<Output = Result<Delivery, Rejection>> + Send {
        Subscriber::next(this)
    }
    fn next_batch(
        this: &mut Subscriber,
    ) -> impl Future<Output = Result<Vec<Delivery>, Rejection>> + Send {
        Subscriber::next_batch(this)
    }
    fn next_sequence(
        this: &mut Subscriber, max: usize,
    ) -> impl Future<Output = Result<Vec<Delivery>, Rejection>> + Send {
        Subscriber::next_sequence(this, max)
    }
    fn missed(this: &Subscriber) -> Vec<SeqRange> { Subscriber::missed(this) }
    fn ack(this: &Subscriber, seqs: &[Seq]) -> impl Future<Output = Result<(), Rejection>> + Send {
        Subscriber::ack(this, seqs)
    }
    async fn for_each_batch(
        this: &mut Subscriber, max: usize, work: impl FnMut(&[Delivery]) -> bool,
    ) -> Result<(), Rejection> {
        Subscriber::for_each_batch(this, max, work).await
    }
    async fn for_each(
        this: &mut Subscriber, work: impl FnMut(&Delivery) -> bool,
    ) -> Result<(), Rejection> {
        Subscriber::for_each(this, work).await
    }
}

#[rustfmt::skip]
mod settler_functions {
    use super::*;

    fn proxy(this: &Settler) -> Option<ProxyId> { Settler::proxy(this) }
    fn own_proxy(this: &Settler) -> Option<Name> { Settler::own_proxy(this) }
    fn is_best_effort(this: &Settler) -> bool { Settler::is_best_effort(this) }
    fn spared_bytes(this: &Settler) -> u64 { Settler::spared_bytes(this) }
    fn server_time(this: &Settler) -> Stamp { Settler::server_time(this) }
    fn token(this: &Settler, delivery: &Delivery) -> Option<Token> {
        Settler::token(this, delivery)
    }
    fn settle(
        this: &Settler, seqs: &[Seq], verdict: Verdict,
    ) -> impl Future<Output = Result<(), Rejection>> + Send {
        Settler::settle(this, seqs, verdict)
    }
    fn ack(this: &Settler, seqs: &[Seq]) -> impl Future<Output = Result<(), Rejection>> + Send {
        Settler::ack(this, seqs)
    }
    fn nack(
        this: &Settler, seqs: &[Seq], delay: Duration,
    ) -> impl Future<Output = Result<(), Rejection>> + Send {
        Settler::nack(this, seqs, delay)
    }
    fn terminate(
        this: &Settler, seqs: &[Seq], reason: &str,
    ) -> impl Future<Output = Result<(), Rejection>> + Send {
        Settler::terminate(this, seqs, reason)
    }
    fn touch(this: &Settler, seqs: &[Seq]) -> impl Future<Output = Result<(), Rejection>> + Send {
        Settler::touch(this, seqs)
    }
    fn settlements(this: &Settler) -> Settlements { Settler::settlements(this) }
    fn confirmed_beyond(
        this: &Settler, known: u64,
    ) -> impl Future<Output = Result<u64, Rejection>> + Send {
        Settler::confirmed_beyond(this, known)
    }
    fn flush(this: &Settler) -> impl Future<Output = Result<Settlements, Rejection>> + Send {
        Settler::flush(this)
    }
}

#[rustfmt::skip]
mod admin_client_functions {
    use super::*;

    fn define_bridge(
        this: &AdminClient, name: &Name, wish: &BridgeWish,
    ) -> impl Future<Output = Result<Answer<BridgeReport>, AdminError>> + Send {
        AdminClient::define_bridge(this, name, wish)
    }
    fn bridges(
        this: &AdminClient,
    ) -> impl Future<Output = Result<Answer<BridgeList>, AdminError>> + Send {
        AdminClient::bridges(this)
    }
    fn change_bridge(
        this: &AdminClient, name: &Name, change: BridgeChange,
    ) -> impl Future<Output = Result<Answer<BridgeReport>, AdminError>> + Send {
        AdminClient::change_bridge(this, name, change)
    }
    fn remove_bridge(
        this: &AdminClient, name: &Name,
    ) -> impl Future<Output = Result<Answer<BridgeRemoved>, AdminError>> + Send {
        AdminClient::remove_bridge(this, name)
    }
    fn clusters(
        this: &AdminClient,
    ) -> impl Future<Output = Result<Answer<ClusterList>, AdminError>> + Send {
        AdminClient::clusters(this)
    }
    fn add_cluster(
        this: &AdminClient, member: &MemberCluster,
    ) -> impl Future<Output = Result<Answer<ClusterList>, AdminError>> + Send {
        AdminClient::add_cluster(this, member)
    }
    fn remove_cluster(
        this: &AdminClient, name: &Name,
    ) -> impl Future<Output = Result<Answer<ClusterList>, AdminError>> + Send {
        AdminClient::remove_cluster(this, name)
    }
    fn reseed_cluster(
        this: &AdminClient, name: &Name,
    ) -> impl Future<Output = Result<Answer<ClusterList>, AdminError>> + Send {
        AdminClient::reseed_cluster(this, name)
    }
    fn permit_cluster(
        this: &AdminClient, name: &Name, publish: Option<ChannelSet>, consume: Option<ChannelSet>,
    ) -> impl Future<Output = Result<Answer<ClusterList>, AdminError>> + Send {
        AdminClient::permit_cluster(this, name, publish, consume)
    }
    fn report_cluster(
        this: &AdminClient, report: &ClusterReport,
    ) -> impl Future<Output = Result<(), AdminError>> + Send {
        AdminClient::report_cluster(this, report)
    }
    fn dead_letters(
        this: &AdminClient, channel: &Name, from: Seq, limit: u32,
    ) -> impl Future<Output = Result<Answer<LetterList>, AdminError>> + Send {
        AdminClient::dead_letters(this, channel, from, limit)
    }
    fn dead_letter(
        this: &AdminClient, channel: &Name, seq: Seq,
    ) -> impl Future<Output = Result<Answer<LetterShown>, AdminError>> + Send {
        AdminClient::dead_letter(this, channel, seq)
    }
    fn replay_letters(
        this: &AdminClient, channel: &Name, sequences: &SeqRanges, to_all: bool,
    ) -> impl Future<Output = Result<Answer<LettersDone>, AdminError>> + Send {
        AdminClient::replay_letters(this, channel, sequences, to_all)
    }
    fn drop_letters(
        this: &AdminClient, channel: &Name, sequences: &SeqRanges,
    ) -> impl Future<Output = Result<Answer<LettersDone>, AdminError>> + Send {
        AdminClient::drop_letters(this, channel, sequences)
    }
    fn new(options: AdminOptions) -> AdminClient { AdminClient::new(options) }
    fn over<N: Net>(net: N, options: AdminOptions) -> AdminClient<N> {
        AdminClient::over(net, options)
    }
    fn status(
        this: &AdminClient, stale: bool,
    ) -> impl Future<Output = Result<Answer<ClusterStatus>, AdminError>> + Send {
        AdminClient::status(this, stale)
    }
    fn node_status(
        this: &AdminClient,
    ) -> impl Future<Output = Result<NodeReport, AdminError>> + Send {
        AdminClient::node_status(this)
    }
    fn audit(this: &AdminClient) -> impl Future<Output = Result<Answer<Audit>, AdminError>> + Send {
        AdminClient::audit(this)
    }
    fn checkpoint(this: &AdminClient) -> impl Future<Output = Result<u64, AdminError>> + Send {
        AdminClient::checkpoint(this)
    }
    fn node_audit(
        this: &AdminClient, index: u64,
    ) -> impl Future<Output = Result<NodeAudit, AdminError>> + Send {
        AdminClient::node_audit(this, index)
    }
    fn cluster(
        this: &AdminClient,
    ) -> impl Future<Output = Result<Answer<Members>, AdminError>> + Send {
        AdminClient::cluster(this)
    }
    fn cluster_info(
        this: &AdminClient,
    ) -> impl Future<Output = Result<ClusterInfo, AdminError>> + Send {
        AdminClient::cluster_info(this)
    }
    fn join(
        this: &AdminClient, member: Member,
    ) -> impl Future<Output = Result<Joined, AdminError>> + Send {
        AdminClient::join(this, member)
    }
    fn promote(
        this: &AdminClient, node: NodeId,
    ) -> impl Future<Output = Result<Answer<Members>, AdminError>> + Send {
        AdminClient::promote(this, node)
    }
    fn remove(
        this: &AdminClient, node: NodeId,
    ) -> impl Future<Output = Result<Answer<Members>, AdminError>> + Send {
        AdminClient::remove(this, node)
    }
    fn leave(
        this: &AdminClient,
    ) -> impl Future<Output = Result<Answer<Members>, AdminError>> + Send {
        AdminClient::leave(this)
    }
    fn transfer(
        this: &AdminClient, to: Option<NodeId>,
    ) -> impl Future<Output = Result<Answer<Transferred>, AdminError>> + Send {
        AdminClient::transfer(this, to)
    }
    fn channels(
        this: &AdminClient,
    ) -> impl Future<Output = Result<Answer<ChannelList>, AdminError>> + Send {
        AdminClient::channels(this)
    }
    fn channel(
        this: &AdminClient, name: &Name,
    ) -> impl Future<Output = Result<Answer<ChannelReport>, AdminError>> + Send {
        AdminClient::channel(this, name)
    }
    fn remove_channel(
        this: &AdminClient, name: &Name,
    ) -> impl Future<Output = Result<Answer<ChannelReport>, AdminError>> + Send {
        AdminClient::remove_channel(this, name)
    }
    fn remove_proxy(
        this: &AdminClient, channel: &Name, proxy: &Name,
    ) -> impl Future<Output = Result<Answer<ChannelReport>, AdminError>> + Send {
        AdminClient::remove_proxy(this, channel, proxy)
    }
    fn backup_begin(
        this: &AdminClient,
    ) -> impl Future<Output = Result<Answer<BackupBegun>, AdminError>> + Send {
        AdminClient::backup_begin(this)
    }
    fn backup_plan(
        this: &AdminClient, backup: u64,
    ) -> impl Future<Output = Result<Option<BackupPlan>, AdminError>> + Send {
        AdminClient::backup_plan(this, backup)
    }
    fn backup_piece(
        this: &AdminClient, backup: u64, file: &str, offset: u64,
    ) -> impl Future<Output = Result<BackupPiece, AdminError>> + Send {
        AdminClient::backup_piece(this, backup, file, offset)
    }
    fn backup_end(
        this: &AdminClient, backup: u64,
    ) -> impl Future<Output = Result<(), AdminError>> + Send {
        AdminClient::backup_end(this, backup)
    }
    fn create_channel(
        this: &AdminClient, name: &Name, qos: &[QosChange],
    ) -> impl Future<Output = Result<Answer<ChannelReport>, AdminError>> + Send {
        AdminClient::create_channel(this, name, qos)
    }
    fn qos(
        this: &AdminClient, target: &Target,
    ) -> impl Future<Output = Result<Answer<QosReport>, AdminError>> + Send {
        AdminClient::qos(this, target)
    }
    fn set_qos(
        this: &AdminClient, target: &Target, changes: &[QosChange],
    ) -> impl Future<Output = Result<Answer<QosSet>, AdminError>> + Send {
        AdminClient::set_qos(this, target, changes)
    }
    fn validate_qos(
        this: &AdminClient, target: &Target, wish: &QosWish,
    ) -> impl Future<Output = Result<Answer<QosValidation>, AdminError>> + Send {
        AdminClient::validate_qos(this, target, wish)
    }
    fn admins(
        this: &AdminClient, channel: &Name,
    ) -> impl Future<Output = Result<Answer<AdminList>, AdminError>> + Send {
        AdminClient::admins(this, channel)
    }
    fn create_admin(
        this: &AdminClient, channel: &Name, side: Side, name: &Name, qos: &[QosChange], types: &Subscription,
    ) -> impl Future<Output = Result<Answer<AdminChanged>, AdminError>> + Send {
        AdminClient::create_admin(this, channel, side, name, qos, types)
    }
    fn remove_admin(
        this: &AdminClient, channel: &Name, side: Side, name: &Name,
    ) -> impl Future<Output = Result<Answer<AdminChanged>, AdminError>> + Send {
        AdminClient::remove_admin(this, channel, side, name)
    }
    fn create_proxy(
        this: &AdminClient, channel: &Name, wish: &ProxyWish,
    ) -> impl Future<Output = Result<Answer<ProxyCreated>, AdminError>> + Send {
        AdminClient::create_proxy(this, channel, wish)
    }
    fn subscribe(
        this: &AdminClient, target: &Target, add: &[TypePattern], remove: &[TypePattern],
    ) -> impl Future<Output = Result<Answer<Subscribed>, AdminError>> + Send {
        AdminClient::subscribe(this, target, add, remove)
    }
    fn offered_types(
        this: &AdminClient, channel: &Name,
    ) -> impl Future<Output = Result<Answer<OfferedTypes>, AdminError>> + Send {
        AdminClient::offered_types(this, channel)
    }
    fn suspend(
        this: &AdminClient, target: &Target, suspended: bool,
    ) -> impl Future<Output = Result<Answer<Suspension>, AdminError>> + Send {
        AdminClient::suspend(this, target, suspended)
    }
}

#[rustfmt::skip]
mod admin_options_functions {
    use super::*;

    fn new<S: Into<String>>(servers: impl IntoIterator<Item = S>) -> AdminOptions {
        AdminOptions::new(servers)
    }
}

#[rustfmt::skip]
mod settlements_functions {
    use super::*;

    fn unconfirmed(this: &Settlements) -> u64 { Settlements::unconfirmed(this) }
}
