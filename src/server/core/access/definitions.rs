//! Describes the changes of definitions that `@system` announces.

use serde_json::json;

use super::{AccessLog, Client, summary};
use crate::core::system::Kind;
use crate::types::Name;
use crate::wire::admin::{
    AdminServiceRequest as Request, AdminServiceResponse as Response, ClusterChange, Target,
};

/// A change of one definition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DefinitionChange {
    /// The kind of object, such as `proxy`.
    object: &'static str,
    /// `created`, `changed` or `removed`.
    change: &'static str,
    /// The channel that is or holds the object.
    channel: Option<Name>,
    name: String,
    /// The request, as the log shows it.
    request: String,
}

impl DefinitionChange {
    /// The change that a request makes if it succeeds. The private proxies of unnamed consumers are no
    /// definitions.
    pub fn of_request(request: &Request) -> Option<DefinitionChange> {
        let (object, change, channel, name) = describe(request)?;
        let is_private = object == "proxy" && name.parse().is_ok_and(|name: Name| name.is_own());
        let (channel, request) = (channel.cloned(), summary(request));
        (!is_private).then_some(DefinitionChange { object, change, channel, name, request })
    }

    /// The creation of a proxy by a consumer that attaches to it.
    pub fn of_attach(channel: &Name, proxy: &Name) -> Option<DefinitionChange> {
        (!proxy.is_own()).then(|| DefinitionChange {
            object: "proxy",
            change: "created",
            channel: Some(channel.clone()),
            name: proxy.to_string(),
            request: format!("Attach channel={channel} proxy={proxy}"),
        })
    }

    /// Whether the request that has this response changed anything.
    pub fn took_effect(response: &Response) -> bool {
        match response {
            Response::CreateProxy(Ok(answer)) => answer.value.created,
            Response::CreateWebhook(Ok(answer)) => answer.value.proxy.created,
            Response::SetSchedule(Ok(answer)) | Response::PauseSchedule(Ok(answer)) => {
                answer.value.changed
            }
            other => other.rejection().is_none(),
        }
    }
}

impl AccessLog {
    /// Announces a change that this client has made.
    pub fn announce_change(&self, client: &Client, change: DefinitionChange) {
        let DefinitionChange { object, change, channel, name, request } = change;
        let data = json!({
            "object": object, "change": change, "channel": channel, "name": name,
            "request": request, "user": client.principal.name(), "addr": client.addr,
        });
        let subject = channel.as_ref().map_or(name.as_str(), Name::as_str);
        self.announcer().announce(Kind::DefinitionChanged, subject, data);
    }
}

/// The kind of object, the kind of change, the channel and the object's name.
type Description<'a> = (&'static str, &'static str, Option<&'a Name>, String);

fn describe(request: &Request) -> Option<Description<'_>> {
    let (object, change, channel, name) = match request {
        Request::SetQos { target, .. }
        | Request::Suspend { target, .. }
        | Request::Subscribe { target, .. }
        | Request::SetFilter { target, .. } => return Some(describe_target(target)),
        Request::CreateChannel { name, .. } => ("channel", "created", Some(name), name),
        Request::RemoveChannel { name } => ("channel", "removed", Some(name), name),
        Request::ChangeLabels { channel, .. } => ("channel", "changed", Some(channel), channel),
        Request::CreateAdmin { channel, name, .. } => ("admin", "created", Some(channel), name),
        Request::RemoveAdmin { channel, name, .. } => ("admin", "removed", Some(channel), name),
        Request::CreateProxy { channel, wish: spec }
        | Request::CreateWebhook { channel, wish: spec, .. } => {
            ("proxy", "created", Some(channel), &spec.name)
        }
        Request::Seek { channel, proxy, .. }
        | Request::UpdateImport { channel, proxy, .. }
        | Request::SetWebhook { channel, proxy, .. }
        | Request::RemoveWebhook { channel, proxy } => ("proxy", "changed", Some(channel), proxy),
        Request::RemoveProxy { channel, proxy } | Request::RemoveImport { channel, proxy } => {
            ("proxy", "removed", Some(channel), proxy)
        }
        Request::SetSchedule { channel, name, .. }
        | Request::PauseSchedule { channel, name, .. } => {
            ("schedule", "changed", Some(channel), name)
        }
        Request::RemoveSchedule { channel, name } => ("schedule", "removed", Some(channel), name),
        Request::DefineBridge { name, .. } => ("bridge", "created", None, name),
        Request::ChangeBridge { name, .. } | Request::UpdateBridge { name, .. } => {
            ("bridge", "changed", None, name)
        }
        Request::RotateCluster { name, .. } | Request::PermitRelay { name, .. } => {
            ("cluster", "changed", None, name)
        }
        Request::RemoveBridge { name } => ("bridge", "removed", None, name),
        Request::AddUser { name, .. } => ("user", "created", None, name),
        Request::ChangeUser { name, .. }
        | Request::RotateUser { name, .. }
        | Request::AddAccessKey { name, .. }
        | Request::RemoveAccessKey { name: Some(name), .. } => ("user", "changed", None, name),
        Request::RemoveAccessKey { name: None, id } => {
            return Some(("access_key", "removed", None, id.clone()));
        }
        Request::RemoveUser { name } => ("user", "removed", None, name),
        Request::ChangeClusters { change } => match change {
            ClusterChange::Add(member) => ("cluster", "created", None, &member.name),
            ClusterChange::Remove(name) => ("cluster", "removed", None, name),
            ClusterChange::Reseed(name) | ClusterChange::Permit { name, .. } => {
                ("cluster", "changed", None, name)
            }
        },
        _ => return None,
    };
    Some((object, change, channel, name.to_string()))
}

fn describe_target(target: &Target) -> Description<'_> {
    let (object, name) = match target {
        Target::Channel { channel } => ("channel", channel),
        Target::Admin { admin, .. } => ("admin", admin),
        Target::Proxy { proxy, .. } => ("proxy", proxy),
        Target::Lane { lane, .. } => ("lane", lane),
    };
    (object, "changed", Some(target.channel()), name.to_string())
}
