//! What each data message and admin request needs.

use crate::core::machine::is_of_bridge;
use crate::types::{MemberCluster, Name, ProxyId, QosKey, Right, Seq};
use crate::wire::admin::{
    AdminServiceRequest as Request, DeadLetterFilter, EventQuery, ProxySpec, Target,
};
use crate::wire::{AttachTarget, ClientMessage, LaneTarget};
use aqueduct_client::unstable::QosEntry;

const CONSUME: &[Right] = &[Right::Consume];
const CONSUME_OR_MANAGE: &[Right] = &[Right::Consume, Right::Manage];

/// A condition on the principal of a message or request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need<'a> {
    /// None: it concerns only what the connection has opened, or where the cluster takes clients.
    Nothing,
    /// This right on a channel, on a data connection. `consume` also meets a need for `read`, and `publish`
    /// one for `append`.
    Data(Right, &'a Name),
    /// The same, for a lane, proxy or event of a bridge. A user also needs `manage`.
    Bridge(Right, &'a Name),
    /// `read` or `consume` on a channel, on an admin connection.
    Read(&'a Name),
    /// `consume` on a channel or on this proxy of it, on a data connection.
    Consume(&'a Name, &'a Name),
    /// `consume` on this proxy or its channel. [`Need::of_proxy`] says more; as it is, only a
    /// principal with all rights meets it.
    Proxy(ProxyId),
    /// Any user. The answer shows only what that user may see.
    AnyUser,
    /// Any right but `read` on a channel or on one of its proxies, or the role `monitor`.
    View(&'a Name),
    /// One of these rights on a channel, on an admin connection.
    AnyOf(&'static [Right], &'a Name),
    /// The same, or `consume` on this proxy of the channel.
    OnProxy(&'static [Right], &'a Name, &'a Name),
    /// The same for the dead letters of a proxy, by the name of its channel or of the dead-letter channel.
    /// Without a proxy, a right on any is enough, and the operation decides about each letter.
    Letters(&'static [Right], &'a Name, Option<&'a Name>),
    /// Both `consume` and `manage` on a channel: a webhook sends its events elsewhere.
    Webhook(&'a Name),
    /// Both `publish` and `manage` on a channel: a schedule publishes to it.
    Schedule(&'a Name),
    /// The right to report for this host.
    Host(&'a Name),
    /// The role `monitor`.
    Monitor,
    /// The role `operator`.
    Operator,
    /// A member cluster or an operator.
    Report,
    /// A node of this cluster.
    Node,
}

impl<'a> Need<'a> {
    /// The need of a data message.
    pub fn of_message(message: &'a ClientMessage) -> Need<'a> {
        match message {
            ClientMessage::OpenLane(open) => {
                let is_reserved = open.admin.as_ref().is_some_and(MemberCluster::has_admin)
                    || matches!(&open.target, LaneTarget::Named(name) if is_bridge(name, Some(name)));
                match is_reserved {
                    true => Need::Bridge(Right::Publish, &open.channel),
                    false => Need::Data(Right::Append, &open.channel),
                }
            }
            ClientMessage::Attach(attach) => match &attach.target {
                AttachTarget::Durable { name, admin, .. } => {
                    Need::of_proxy(&attach.channel, name, admin.as_ref())
                }
                AttachTarget::Volatile { .. } => Need::Data(Right::Read, &attach.channel),
            },
            ClientMessage::SettleReported(reported) => Need::Proxy(reported.settle.proxy),
            ClientMessage::Claim(claim) => Need::Proxy(claim.proxy),
            // The session decides about each of its items.
            ClientMessage::Transact(_) | ClientMessage::TransactIf(_) => Need::AnyUser,
            // Each of its parts is checked as a message of its own.
            ClientMessage::SettleAndPull(_) => Need::Nothing,
            ClientMessage::Publish(_)
            | ClientMessage::Skip(_)
            | ClientMessage::CloseLane(_)
            | ClientMessage::Serve(_)
            | ClientMessage::Polled(_)
            | ClientMessage::Credit(_)
            | ClientMessage::PullNamed(_)
            | ClientMessage::Hangup(_)
            | ClientMessage::WatchMembers(_)
            | ClientMessage::Detach(_)
            | ClientMessage::Ping(_) => Need::Nothing,
        }
    }

    /// The need for consuming from a proxy of this channel, name and admin.
    pub fn of_proxy(channel: &'a Name, proxy: &'a Name, admin: Option<&Name>) -> Need<'a> {
        match is_bridge(proxy, admin) {
            true => Need::Bridge(Right::Consume, channel),
            false => Need::Consume(channel, proxy),
        }
    }

    /// The need for reading the events of one proxy, or else of the whole channel.
    pub fn to_read(channel: &'a Name, proxy: Option<&'a Name>) -> Need<'a> {
        proxy.map_or(consume(channel), |proxy| Need::OnProxy(CONSUME, channel, proxy))
    }

    /// The need for the forecast of a request, which changes nothing.
    pub(super) fn to_forecast(request: &'a Request) -> Need<'a> {
        match Need::of_request(request) {
            Need::AnyOf(_, channel)
            | Need::OnProxy(_, channel, _)
            | Need::Webhook(channel)
            | Need::Schedule(channel) => Need::View(channel),
            need @ Need::Read(_) => need,
            _ => Need::Monitor,
        }
    }

    /// The need for reading the dead letters of a proxy.
    pub fn to_read_letters(channel: &'a Name, proxy: &'a Name) -> Need<'a> {
        Need::Letters(CONSUME, channel, Some(proxy))
    }

    /// The need for a search in the dead letters of all proxies.
    pub fn to_search_all_letters(channel: &'a Name, filter: &DeadLetterFilter) -> Need<'a> {
        Need::AnyOf(rights_to_search(filter), channel)
    }
}

macro_rules! needs {
    (|$($context:ident),*| $(
        $(#[$doc:meta])*
        $client:ident fn $name:ident($($(&$($life:lifetime)?)? $arg:ident $(as $alias:ident)?: $type:ty),*)
            -> $value:ty = $variant:ident
        { kind: $kind:expr, on: $on:expr, $(since: $since:expr,)? needs: $needs:expr, $($others:tt)* }
    )*) => {
        impl<'a> Need<'a> {
            /// The need of an admin request, from the table of operations.
            #[allow(unused_variables, reason = "most rows do not look at their arguments")]
            pub fn of_request(request: &'a Request) -> Need<'a> {
                use Need::*;
                match request {
                    $(Request::$variant { $($arg $(: $alias)?),* } => $needs,)*
                }
            }
        }
    };
}

aqueduct_client::admin_operations!(needs);

/// A new `dead_letter_channel` moves events. So a request that sets one also has the need of a consumer,
/// which is returned first, and needs `publish` on the channel that is returned second.
pub(super) fn dead_letter_route(request: &Request) -> Option<(Need<'_>, Name)> {
    const KEY: QosKey = QosKey::DEAD_LETTER_CHANNEL;
    let (source, qos) = match request {
        Request::SetQos { target: Target::Proxy { channel, proxy }, wish: qos, .. } => {
            (Need::Consume(channel, proxy), qos)
        }
        Request::SetQos { target, wish: qos, .. } => (consume(target.channel()), qos),
        Request::CreateProxy { channel, wish: spec }
        | Request::CreateWebhook { channel, wish: spec, .. } => {
            (Need::Consume(channel, &spec.name), &spec.qos)
        }
        _ => return None,
    };
    // A property has several spellings, and the last one that names a channel counts.
    let values = qos.iter().rev().filter(|(name, _)| name.parse() == Ok(KEY));
    let mut entries = values.filter_map(|(_, value)| QosEntry::parse(KEY, value).ok());
    Some((source, entries.find_map(|entry| entry.channel().cloned())?))
}

fn consume(channel: &Name) -> Need<'_> {
    Need::AnyOf(CONSUME, channel)
}

/// The events that are pending for a proxy are not for a mere reader.
fn of_query<'a>(channel: &'a Name, query: &EventQuery) -> Need<'a> {
    if query.proxy.is_some() { consume(channel) } else { Need::Read(channel) }
}

fn manage(channel: &Name) -> Need<'_> {
    Need::AnyOf(&[Right::Manage], channel)
}

/// A consumer creates a proxy by attaching, too.
fn of_creation<'a>(channel: &'a Name, proxy: &'a ProxySpec) -> Need<'a> {
    let is_reserved = is_bridge(&proxy.name, proxy.admin.as_ref());
    if is_reserved {
        manage(channel)
    } else {
        Need::OnProxy(CONSUME_OR_MANAGE, channel, &proxy.name)
    }
}

/// Whoever may enqueue a job may cancel it by its id, but not what a bridge is to export.
fn of_cancellation<'a>(channel: &'a Name, proxy: &Name) -> Need<'a> {
    if is_of_bridge(proxy) {
        manage(channel)
    } else {
        Need::AnyOf(&[Right::Publish, Right::Manage], channel)
    }
}

/// An unnamed consumer removes its private proxy when it ends.
fn of_removal<'a>(channel: &'a Name, proxy: &'a Name) -> Need<'a> {
    if proxy.is_own() { Need::OnProxy(CONSUME_OR_MANAGE, channel, proxy) } else { manage(channel) }
}

fn of_letters<'a>(channel: &'a Name, filter: &'a DeadLetterFilter) -> Need<'a> {
    Need::Letters(rights_to_search(filter), channel, filter.proxy.as_ref())
}

/// A search in reasons reveals them.
fn rights_to_search(filter: &DeadLetterFilter) -> &'static [Right] {
    if filter.reason.is_some() { CONSUME } else { CONSUME_OR_MANAGE }
}

/// The explanation of one event quotes its values.
fn of_explanation<'a>(channel: &'a Name, seq: Option<Seq>, proxy: Option<&'a Name>) -> Need<'a> {
    if seq.is_some() { Need::to_read(channel, proxy) } else { Need::View(channel) }
}

/// Whether the name or admin of a proxy or lane is reserved for bridges.
fn is_bridge(name: &Name, admin: Option<&Name>) -> bool {
    is_of_bridge(name) || admin.is_some_and(MemberCluster::has_admin)
}
