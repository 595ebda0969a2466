//! What each data message and admin request needs.

use crate::core::machine::is_of_bridge;
use crate::types::{MemberCluster, Name, ProxyId, QosKey, Right, Seq};
use crate::wire::admin::{AdminServiceRequest as Request, DeadLetterFilter, ProxySpec};
use crate::wire::{AttachTarget, ClientMessage, LaneTarget, SettleDelivery};
use aqueduct_client::unstable::QosEntry;

/// A condition on the principal of a message or request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need<'a> {
    /// None: it concerns only what the connection has opened, or where the cluster takes clients.
    Nothing,
    /// This right on a channel, on a data connection.
    Data(Right, &'a Name),
    /// The same, for a lane, proxy or event of a bridge. A user also needs `manage`.
    Bridge(Right, &'a Name),
    /// `consume` on the channel of this proxy. [`Need::of_proxy`] says more; as it is, only a
    /// principal with all rights meets it.
    Proxy(ProxyId),
    /// Any user. The answer shows only what that user may see.
    AnyUser,
    /// Any right on a channel, or the role `monitor`.
    View(&'a Name),
    /// One of these rights on a channel, on an admin connection.
    AnyOf(&'static [Right], &'a Name),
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
                    false => Need::Data(Right::Publish, &open.channel),
                }
            }
            ClientMessage::Attach(attach) => match &attach.target {
                AttachTarget::Durable { name, admin, .. } => {
                    Need::of_proxy(&attach.channel, name, admin.as_ref())
                }
                AttachTarget::Volatile { .. } => Need::Data(Right::Consume, &attach.channel),
            },
            ClientMessage::Settle(settle)
            | ClientMessage::SettleDelivery(SettleDelivery { settle, .. }) => {
                Need::Proxy(settle.proxy)
            }
            ClientMessage::SettleReported(reported) => Need::Proxy(reported.settle.proxy),
            ClientMessage::TouchDelivery(touch) => Need::Proxy(touch.delivery.settle.proxy),
            ClientMessage::Claim(claim) => Need::Proxy(claim.proxy),
            // The session decides about each of its items.
            ClientMessage::Transact(_) => Need::AnyUser,
            ClientMessage::Publish(_)
            | ClientMessage::Skip(_)
            | ClientMessage::CloseLane(_)
            | ClientMessage::Serve(_)
            | ClientMessage::Polled(_)
            | ClientMessage::Credit(_)
            | ClientMessage::Pull(_)
            | ClientMessage::PullLeased(_)
            | ClientMessage::PullNamed(_)
            | ClientMessage::Hangup(_)
            | ClientMessage::WatchMembers(_)
            | ClientMessage::Detach(_)
            | ClientMessage::Ping(_) => Need::Nothing,
        }
    }

    /// The need for consuming from a proxy of this channel, name and admin.
    pub fn of_proxy(channel: &'a Name, proxy: &Name, admin: Option<&Name>) -> Need<'a> {
        match is_bridge(proxy, admin) {
            true => Need::Bridge(Right::Consume, channel),
            false => Need::Data(Right::Consume, channel),
        }
    }
}

macro_rules! needs {
    ($(
        $(#[$doc:meta])*
        $client:ident fn $name:ident($($(&$($life:lifetime)?)? $arg:ident $(as $alias:ident)?: $type:ty),*)
            -> $value:ty = $variant:ident
        { kind: $kind:expr, on: $on:expr, since: $since:expr, needs: $needs:expr }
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

/// The channel of a proxy and its new `dead_letter_channel`, if the request sets one. That moves events,
/// so it also needs `consume` on the first and `publish` on the second.
pub(super) fn dead_letter_route(request: &Request) -> Option<(&Name, Name)> {
    const KEY: QosKey = QosKey::DEAD_LETTER_CHANNEL;
    let (source, qos) = match request {
        Request::SetQos { target, wish: qos } => (target.channel(), qos),
        Request::CreateProxy { channel, wish: spec }
        | Request::CreateWebhook { channel, wish: spec, .. } => (channel, &spec.qos),
        _ => return None,
    };
    // A property has several spellings, and the last one that names a channel counts.
    let values = qos.iter().rev().filter(|(name, _)| name.parse() == Ok(KEY));
    let mut entries = values.filter_map(|(_, value)| QosEntry::parse(KEY, value).ok());
    Some((source, entries.find_map(|entry| entry.channel().cloned())?))
}

fn consume(channel: &Name) -> Need<'_> {
    Need::AnyOf(&[Right::Consume], channel)
}

fn manage(channel: &Name) -> Need<'_> {
    Need::AnyOf(&[Right::Manage], channel)
}

fn consume_or_manage(channel: &Name) -> Need<'_> {
    Need::AnyOf(&[Right::Consume, Right::Manage], channel)
}

/// A consumer creates a proxy by attaching, too.
fn of_creation<'a>(channel: &'a Name, proxy: &ProxySpec) -> Need<'a> {
    let is_reserved = is_bridge(&proxy.name, proxy.admin.as_ref());
    if is_reserved { manage(channel) } else { consume_or_manage(channel) }
}

/// An unnamed consumer removes its private proxy when it ends.
fn of_removal<'a>(channel: &'a Name, proxy: &Name) -> Need<'a> {
    if proxy.is_own() { consume_or_manage(channel) } else { manage(channel) }
}

/// A search in reasons reveals them.
fn of_letters<'a>(channel: &'a Name, filter: &DeadLetterFilter) -> Need<'a> {
    if filter.reason.is_some() { consume(channel) } else { consume_or_manage(channel) }
}

/// The explanation of one event quotes its values.
fn of_explanation(channel: &Name, seq: Option<Seq>) -> Need<'_> {
    if seq.is_some() { consume(channel) } else { Need::View(channel) }
}

/// Whether the name or admin of a proxy or lane is reserved for bridges.
fn is_bridge(name: &Name, admin: Option<&Name>) -> bool {
    is_of_bridge(name) || admin.is_some_and(MemberCluster::has_admin)
}
