//! What each data message and admin request needs.

use crate::machine::is_of_bridge;
use crate::types::{MemberCluster, Name, ProxyId, Right};
use crate::wire::admin::AdminServiceRequest as Request;
use crate::wire::{AttachTarget, ClientMessage, LaneTarget, SettleDelivery};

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
            ClientMessage::TouchDelivery(touch) => Need::Proxy(touch.delivery.settle.proxy),
            ClientMessage::Claim(claim) => Need::Proxy(claim.proxy),
            ClientMessage::Publish(_)
            | ClientMessage::Skip(_)
            | ClientMessage::Serve(_)
            | ClientMessage::Polled(_)
            | ClientMessage::Credit(_)
            | ClientMessage::Pull(_)
            | ClientMessage::PullLeased(_)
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

    /// The need of an admin request.
    pub fn of_request(request: &'a Request) -> Need<'a> {
        let consume = |channel| Need::AnyOf(&[Right::Consume], channel);
        let manage = |channel| Need::AnyOf(&[Right::Manage], channel);
        let either = |channel| Need::AnyOf(&[Right::Consume, Right::Manage], channel);
        match request {
            Request::Whoami {} | Request::Channels {} | Request::System { .. } => Need::AnyUser,

            // Every client follows the members. Only a monitor sees more than their client addresses.
            Request::ClusterInfo {} => Need::Nothing,

            Request::Overview { .. } => Need::AnyUser,
            Request::Nodes {} | Request::HttpUrl {} => Need::Monitor,

            Request::Channel { name: channel }
            | Request::Admins { channel }
            | Request::OfferedTypes { channel }
            | Request::Dedup { channel }
            | Request::Filters { channel }
            | Request::Webhooks { channel }
            | Request::Explain { channel, seq: None, .. } => Need::View(channel),
            Request::Qos { target } | Request::ValidateQos { target, .. } => {
                Need::View(target.channel())
            }

            Request::Events { channel, .. }
            | Request::Event { channel, .. }
            | Request::DeadLetter { channel, .. }
            // The explanation quotes values of the event.
            | Request::Explain { channel, seq: Some(_), .. } => consume(channel),
            Request::DeadLetters { channel, .. } => either(channel),
            // A consumer creates a proxy by attaching, too.
            Request::CreateProxy { channel, wish } => {
                match is_bridge(&wish.name, wish.admin.as_ref()) {
                    true => manage(channel),
                    false => either(channel),
                }
            }

            Request::CreateWebhook { channel, .. } | Request::SetWebhook { channel, .. } => {
                Need::Webhook(channel)
            }

            // An unnamed consumer removes its private proxy when it ends.
            Request::RemoveProxy { channel, proxy } if proxy.is_own() => either(channel),

            Request::CreateChannel { name: channel, .. }
            | Request::RemoveChannel { name: channel }
            | Request::CreateAdmin { channel, .. }
            | Request::RemoveAdmin { channel, .. }
            | Request::RemoveProxy { channel, .. }
            | Request::RemoveWebhook { channel, .. }
            | Request::Purge { channel, .. }
            | Request::Seek { channel, .. } => manage(channel),
            Request::ReplayLetters { channel, .. } | Request::DropLetters { channel, .. } => {
                manage(channel)
            }
            Request::SetQos { target, .. }
            | Request::Suspend { target, .. }
            | Request::Subscribe { target, .. }
            | Request::SetFilter { target, .. } => manage(target.channel()),

            Request::Status { .. }
            | Request::NodeStatus {}
            | Request::Audit {}
            | Request::Checkpoint {}
            | Request::NodeAudit { .. }
            | Request::Cluster {}
            | Request::Bridges {}
            | Request::BridgeFilters {}
            | Request::Clusters {}
            | Request::Users {}
            | Request::Connections {}
            | Request::NodeConnections {} => Need::Monitor,

            Request::Remove { .. }
            | Request::Leave {}
            | Request::Transfer { .. }
            | Request::BackupBegin {}
            | Request::BackupPlan { .. }
            | Request::BackupPiece { .. }
            | Request::BackupEnd { .. }
            | Request::DefineBridge { .. }
            | Request::ChangeBridge { .. }
            | Request::RemoveBridge { .. }
            | Request::ChangeClusters { .. }
            | Request::AddUser { .. }
            | Request::ChangeUser { .. }
            | Request::RotateUser { .. }
            | Request::RemoveUser { .. }
            | Request::CloseConnection { .. }
            | Request::CloseNodeConnection { .. } => Need::Operator,

            Request::ReportHost { report } => Need::Host(&report.name),
            Request::ReportNode { .. } => Need::Node,
            Request::Hosts {} | Request::Traffic { .. } => Need::Monitor,
            Request::DrainHost { .. } | Request::ForgetHost { .. } => Need::Operator,

            Request::ReportCluster { .. } => Need::Report,
            Request::Join { .. } | Request::Promote { .. } | Request::Announce { .. } => Need::Node,
        }
    }
}

/// Whether the name or admin of a proxy or lane is reserved for bridges.
fn is_bridge(name: &Name, admin: Option<&Name>) -> bool {
    is_of_bridge(name) || admin.is_some_and(MemberCluster::has_admin)
}
