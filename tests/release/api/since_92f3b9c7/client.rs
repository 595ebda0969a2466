//! What release 92f3b9c7 added to `aqueduct::client`.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;
use std::time::Duration;

use aqueduct::client::admin::IssuedToken;
use aqueduct::client::handshake::HandshakeError;
use aqueduct::client::{
    AdminClient, AdminError, AdminOptions, Client, DeliveryToken, LeaseGuard, PublishOutcome,
    Publisher, Puller, Settler, SubscribeOptions, Subscriber, Verdict,
};
use aqueduct::transport::{Network, TlsError};
use aqueduct::types::{
    ChannelId, ClusterId, FilterErrors, Lease, Name, ProxyId, Qos, QosSetting, QosValues,
    Rejection, Rights, Seq, SeqRange, Side, Start, Subscription, TokenDigest,
};
use aqueduct::wire::Delivery;
use aqueduct::wire::admin::{
    AdminChanged, Answer, BridgeFilters, CallerReport, ChannelFilters, ChannelReport,
    ChannelsWithSystem, ConnectionList, ConnectionReport, Cut, DedupReport, EventPage, EventQuery,
    ExplainReport, FilterChanged, HostEntry, HostList, HostReport, HostReported, NodeList,
    Overview, OverviewQuery, PoolWeights, ProxyMoved, ProxySpec, Purged, RetainedEvent,
    StatusWithSystem, Target, UserChange, UserList, UserReport, WebhookChange, WebhookCreated,
    WebhookList, WebhookReport, WebhookSpec,
};

structs! {
    DeliveryToken { proxy: ProxyId, seq: Seq, lease: Option<Lease>, fencing: u64 }
}

fields! {
    IssuedToken { token: String, user: Answer<UserReport> }
}

enums! {
    PublishOutcome {
        Accepted { first_seq: Seq, duplicate: bool }, Refused { 0: Rejection },
        Unknown { 0: Rejection },
    }
}

traits! {
    DeliveryToken { Clone, Copy, Debug, Display, Eq, FromStr, Hash, Ord, PartialEq, Send, Sync }
    LeaseGuard { Send, Sync }
    PublishOutcome { Clone, Debug, Eq, PartialEq, Send, Sync }
    IssuedToken { Clone, Debug, Send, Sync }
}

#[rustfmt::skip]
mod admin_client_functions {
    use super::*;

    fn by_scheme(options: AdminOptions) -> AdminClient<Network> { AdminClient::by_scheme(options) }
    fn connections(this: &AdminClient) -> impl Future<Output = Result<Answer<ConnectionList>, AdminError>> + Send {
        AdminClient::connections(this)
    }
    fn close_connection(this: &AdminClient, id: &str) -> impl Future<Output = Result<Answer<ConnectionReport>, AdminError>> + Send {
        AdminClient::close_connection(this, id)
    }
    fn dedup(this: &AdminClient, channel: &Name) -> impl Future<Output = Result<Answer<DedupReport>, AdminError>> + Send {
        AdminClient::dedup(this, channel)
    }
    fn explain(this: &AdminClient, channel: &Name, seq: Option<Seq>, proxy: Option<&Name>) -> impl Future<Output = Result<Answer<ExplainReport>, AdminError>> + Send {
        AdminClient::explain(this, channel, seq, proxy)
    }
    fn events(this: &AdminClient, channel: &Name, query: &EventQuery) -> impl Future<Output = Result<Answer<EventPage>, AdminError>> + Send {
        AdminClient::events(this, channel, query)
    }
    fn event(this: &AdminClient, channel: &Name, seq: Seq) -> impl Future<Output = Result<Answer<RetainedEvent>, AdminError>> + Send {
        AdminClient::event(this, channel, seq)
    }
    fn set_filter(this: &AdminClient, target: &Target, filter: Option<&str>) -> impl Future<Output = Result<Answer<FilterChanged>, AdminError>> + Send {
        AdminClient::set_filter(this, target, filter)
    }
    fn filters(this: &AdminClient, channel: &Name) -> impl Future<Output = Result<Answer<ChannelFilters>, AdminError>> + Send {
        AdminClient::filters(this, channel)
    }
    fn bridge_filters(this: &AdminClient) -> impl Future<Output = Result<Answer<BridgeFilters>, AdminError>> + Send {
        AdminClient::bridge_filters(this)
    }
    fn report_host(this: &AdminClient, report: &HostReport) -> impl Future<Output = Result<HostReported, AdminError>> + Send {
        AdminClient::report_host(this, report)
    }
    fn hosts(this: &AdminClient) -> impl Future<Output = Result<Answer<HostList>, AdminError>> + Send {
        AdminClient::hosts(this)
    }
    fn drain_host(this: &AdminClient, name: &Name) -> impl Future<Output = Result<Answer<HostEntry>, AdminError>> + Send {
        AdminClient::drain_host(this, name)
    }
    fn resume_host(this: &AdminClient, name: &Name) -> impl Future<Output = Result<Answer<HostEntry>, AdminError>> + Send {
        AdminClient::resume_host(this, name)
    }
    fn forget_host(this: &AdminClient, name: &Name) -> impl Future<Output = Result<Answer<HostEntry>, AdminError>> + Send {
        AdminClient::forget_host(this, name)
    }
    fn traffic(this: &AdminClient, pool: &Name) -> impl Future<Output = Result<Answer<PoolWeights>, AdminError>> + Send {
        AdminClient::traffic(this, pool)
    }
    fn overview(this: &AdminClient, query: &OverviewQuery) -> impl Future<Output = Result<Answer<Overview>, AdminError>> + Send {
        AdminClient::overview(this, query)
    }
    fn nodes(this: &AdminClient) -> impl Future<Output = Result<Answer<NodeList>, AdminError>> + Send {
        AdminClient::nodes(this)
    }
    fn create_channel_with(this: &AdminClient, name: &Name, qos: &Qos) -> impl Future<Output = Result<Answer<ChannelReport>, AdminError>> + Send {
        AdminClient::create_channel_with(this, name, qos)
    }
    fn create_admin_with(this: &AdminClient, channel: &Name, side: Side, name: &Name, qos: &Qos, subscription: &Subscription) -> impl Future<Output = Result<Answer<AdminChanged>, AdminError>> + Send {
        AdminClient::create_admin_with(this, channel, side, name, qos, subscription)
    }
    fn qos_values(this: &AdminClient, target: &Target) -> impl Future<Output = Result<Answer<QosValues>, AdminError>> + Send {
        AdminClient::qos_values(this, target)
    }
    fn change_qos(this: &AdminClient, target: &Target, settings: &[QosSetting]) -> impl Future<Output = Result<(Answer<QosValues>, Cut), AdminError>> + Send {
        AdminClient::change_qos(this, target, settings)
    }
    fn purge(this: &AdminClient, channel: &Name, proxy: &Name, filter: Option<&str>) -> impl Future<Output = Result<Answer<Purged>, AdminError>> + Send {
        AdminClient::purge(this, channel, proxy, filter)
    }
    fn seek(this: &AdminClient, channel: &Name, proxy: &Name, start: Start) -> impl Future<Output = Result<Answer<ProxyMoved>, AdminError>> + Send {
        AdminClient::seek(this, channel, proxy, start)
    }
    fn system_channel(this: &AdminClient, stale: bool) -> impl Future<Output = Result<Option<ChannelReport>, AdminError>> + Send {
        AdminClient::system_channel(this, stale)
    }
    fn status_with_system(this: &AdminClient, stale: bool) -> impl Future<Output = Result<Answer<StatusWithSystem>, AdminError>> + Send {
        AdminClient::status_with_system(this, stale)
    }
    fn channels_with_system(this: &AdminClient) -> impl Future<Output = Result<Answer<ChannelsWithSystem>, AdminError>> + Send {
        AdminClient::channels_with_system(this)
    }
    fn users(this: &AdminClient) -> impl Future<Output = Result<Answer<UserList>, AdminError>> + Send {
        AdminClient::users(this)
    }
    fn whoami(this: &AdminClient) -> impl Future<Output = Result<CallerReport, AdminError>> + Send {
        AdminClient::whoami(this)
    }
    fn add_user(this: &AdminClient, name: &Name, rights: &Rights) -> impl Future<Output = Result<IssuedToken, AdminError>> + Send {
        AdminClient::add_user(this, name, rights)
    }
    fn add_user_with_digest(this: &AdminClient, name: &Name, rights: &Rights, token: TokenDigest) -> impl Future<Output = Result<Answer<UserReport>, AdminError>> + Send {
        AdminClient::add_user_with_digest(this, name, rights, token)
    }
    fn change_user(this: &AdminClient, name: &Name, change: &UserChange) -> impl Future<Output = Result<Answer<UserReport>, AdminError>> + Send {
        AdminClient::change_user(this, name, change)
    }
    fn rotate_user(this: &AdminClient, name: &Name, overlap: Duration) -> impl Future<Output = Result<IssuedToken, AdminError>> + Send {
        AdminClient::rotate_user(this, name, overlap)
    }
    fn rotate_user_with_digest(this: &AdminClient, name: &Name, overlap: Duration, token: TokenDigest) -> impl Future<Output = Result<Answer<UserReport>, AdminError>> + Send {
        AdminClient::rotate_user_with_digest(this, name, overlap, token)
    }
    fn remove_user(this: &AdminClient, name: &Name) -> impl Future<Output = Result<Answer<UserReport>, AdminError>> + Send {
        AdminClient::remove_user(this, name)
    }
    fn create_webhook(this: &AdminClient, channel: &Name, proxy: ProxySpec, webhook: WebhookSpec) -> impl Future<Output = Result<Answer<WebhookCreated>, AdminError>> + Send {
        AdminClient::create_webhook(this, channel, proxy, webhook)
    }
    fn set_webhook(this: &AdminClient, channel: &Name, proxy: &Name, webhook: WebhookChange) -> impl Future<Output = Result<Answer<WebhookReport>, AdminError>> + Send {
        AdminClient::set_webhook(this, channel, proxy, webhook)
    }
    fn remove_webhook(this: &AdminClient, channel: &Name, proxy: &Name) -> impl Future<Output = Result<Answer<WebhookReport>, AdminError>> + Send {
        AdminClient::remove_webhook(this, channel, proxy)
    }
    fn webhooks(this: &AdminClient, channel: &Name) -> impl Future<Output = Result<Answer<WebhookList>, AdminError>> + Send {
        AdminClient::webhooks(this, channel)
    }
}

#[rustfmt::skip]
mod client_functions {
    use super::*;

    fn switch_to<S: Into<String>>(this: &Client, servers: impl IntoIterator<Item = S>) -> impl Future<Output = Result<(), Rejection>> {
        Client::switch_to(this, servers)
    }
    fn cluster(this: &Client) -> Option<ClusterId> { Client::cluster(this) }
    fn is_closed(this: &Client) -> bool { Client::is_closed(this) }
    fn resume(this: &Client, channel: Name, options: SubscribeOptions, seen: Seq) -> impl Future<Output = Result<Subscriber, Rejection>> + Send {
        Client::resume(this, channel, options, seen)
    }
    fn settle_tokens(this: &Client, tokens: &[DeliveryToken], verdict: Verdict) -> impl Future<Output = Vec<Result<(), Rejection>>> + Send {
        Client::settle_tokens(this, tokens, verdict)
    }
}

#[rustfmt::skip]
mod publisher_functions {
    use super::*;

    fn end_at_refusal(this: &Publisher) { Publisher::end_at_refusal(this) }
    fn refuse_when_full(this: &Publisher) { Publisher::refuse_when_full(this) }
}

#[rustfmt::skip]
mod puller_functions {
    use super::*;

    fn leave(this: Puller, unprocessed: &[Seq]) -> impl Future<Output = Result<(), Rejection>> + Send {
        Puller::leave(this, unprocessed)
    }
}

#[rustfmt::skip]
mod settler_functions {
    use super::*;

    fn filter_errors(this: &Settler) -> FilterErrors { Settler::filter_errors(this) }
    fn keep_leased(this: &Settler, seqs: &[Seq]) -> LeaseGuard { Settler::keep_leased(this, seqs) }
}

#[rustfmt::skip]
mod subscribe_options_functions {
    use super::*;

    fn filter(this: SubscribeOptions, expression: impl AsRef<str>) -> SubscribeOptions {
        SubscribeOptions::filter(this, expression)
    }
}

#[rustfmt::skip]
mod subscriber_functions {
    use super::*;

    fn next_with_gaps(this: &mut Subscriber) -> impl Future<Output = Result<(Vec<Delivery>, Vec<SeqRange>), Rejection>> + Send {
        Subscriber::next_with_gaps(this)
    }
    fn position(this: &Subscriber) -> Option<Seq> { Subscriber::position(this) }
    fn channel_id(this: &Subscriber) -> Option<ChannelId> { Subscriber::channel_id(this) }
}

#[rustfmt::skip]
mod handshake_error_functions {
    use super::*;

    fn tls(this: &HandshakeError) -> Option<&TlsError> { HandshakeError::tls(this) }
}
