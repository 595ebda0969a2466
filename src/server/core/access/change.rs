//! Says what each admin request changes, and so which record it gets.

use super::summary;
use crate::core::system::Kind;
use crate::core::system::limits::SUBJECT_CHARS_MAX;
use crate::types::{Name, Side};
use crate::wire::admin::{AdminServiceRequest as Request, ClusterChange, Target};

/// A kind of thing that requests change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    Channel,
    Admin(Side),
    Proxy,
    Lane,
    Schedule,
    Bridge,
    MemberCluster,
    User,
    AccessKey,
    Quota,
    Host,
    /// Something without a definition, such as a connection.
    Other(&'static str),
}

impl Object {
    pub fn as_str(self) -> &'static str {
        match self {
            Object::Channel => "channel",
            Object::Admin(_) => "admin",
            Object::Proxy => "proxy",
            Object::Lane => "lane",
            Object::Schedule => "schedule",
            Object::Bridge => "bridge",
            Object::MemberCluster => "cluster",
            Object::User => "user",
            Object::AccessKey => "access_key",
            Object::Quota => "quota",
            Object::Host => "host",
            Object::Other(word) => word,
        }
    }
}

/// What a request does if it succeeds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The type of its event in `@system`.
    pub kind: Kind,
    pub object: Object,
    /// What becomes of the object, such as `removed`.
    pub verb: &'static str,
    /// The channel that is or holds the object.
    pub channel: Option<Name>,
    pub name: String,
    /// The request, as the log shows it.
    pub request: String,
}

impl Change {
    pub fn of_request(request: &Request) -> Option<Change> {
        let (kind, (object, verb, channel, name)) = match describe_definition(request) {
            Some(description) => (Kind::DefinitionChanged, description),
            None => (Kind::OperationPerformed, describe_operation(request)?),
        };
        let name = name.chars().take(SUBJECT_CHARS_MAX).collect();
        Some(Change {
            kind,
            object,
            verb,
            channel: channel.cloned(),
            name,
            request: summary(request),
        })
    }

    /// The creation of a proxy by a consumer that attaches to it.
    pub fn of_attach(channel: &Name, proxy: &Name) -> Change {
        Change {
            kind: Kind::DefinitionChanged,
            object: Object::Proxy,
            verb: "created",
            channel: Some(channel.clone()),
            name: proxy.to_string(),
            request: format!("Attach channel={channel} proxy={proxy}"),
        }
    }

    /// Whether it can change the values of its object, and not just events.
    pub fn has_values(&self) -> bool {
        self.kind == Kind::DefinitionChanged || self.object == Object::Host
    }

    /// Whether it is about the definition of an unnamed consumer's private proxy.
    pub(crate) fn is_private(&self) -> bool {
        self.has_values()
            && self.object == Object::Proxy
            && self.name.parse().is_ok_and(|name: Name| name.is_own())
    }
}

/// Whether `@system` gets a record of this request.
pub fn is_recorded(request: &Request) -> bool {
    matches!(request, Request::Redefine { .. }) || Change::of_request(request).is_some()
}

/// The kind of object, the kind of change, the channel and the object's name.
type Description<'a> = (Object, &'static str, Option<&'a Name>, String);

fn describe_definition(request: &Request) -> Option<Description<'_>> {
    let (object, change, channel, name) = match request {
        Request::SetQos { target, .. }
        | Request::Suspend { target, .. }
        | Request::Subscribe { target, .. }
        | Request::SetFilter { target, .. } => return Some(describe_target(target)),
        Request::CreateChannel { name, .. } => (Object::Channel, "created", Some(name), name),
        Request::RemoveChannel { name } => (Object::Channel, "removed", Some(name), name),
        Request::ChangeLabels { channel, .. } => {
            (Object::Channel, "changed", Some(channel), channel)
        }
        Request::CreateAdmin { channel, side, name, .. } => {
            (Object::Admin(*side), "created", Some(channel), name)
        }
        Request::RemoveAdmin { channel, side, name, .. } => {
            (Object::Admin(*side), "removed", Some(channel), name)
        }
        Request::CreateProxy { channel, wish: spec }
        | Request::CreateWebhook { channel, wish: spec, .. } => {
            (Object::Proxy, "created", Some(channel), &spec.name)
        }
        Request::Seek { channel, proxy, .. }
        | Request::UpdateImport { channel, proxy, .. }
        | Request::SetWebhook { channel, proxy, .. }
        | Request::RemoveWebhook { channel, proxy } => {
            (Object::Proxy, "changed", Some(channel), proxy)
        }
        Request::RemoveProxy { channel, proxy }
        | Request::DeleteProxy { channel, proxy }
        | Request::RemoveImport { channel, proxy } => {
            (Object::Proxy, "removed", Some(channel), proxy)
        }
        Request::SetSchedule { channel, name, .. }
        | Request::PauseSchedule { channel, name, .. } => {
            (Object::Schedule, "changed", Some(channel), name)
        }
        Request::RemoveSchedule { channel, name } => {
            (Object::Schedule, "removed", Some(channel), name)
        }
        Request::DefineBridge { name, .. } => (Object::Bridge, "created", None, name),
        Request::ChangeBridge { name, .. } | Request::UpdateBridge { name, .. } => {
            (Object::Bridge, "changed", None, name)
        }
        Request::RotateCluster { name, .. } | Request::PermitRelay { name, .. } => {
            (Object::MemberCluster, "changed", None, name)
        }
        Request::RemoveBridge { name } => (Object::Bridge, "removed", None, name),
        Request::AddUser { name, .. } => (Object::User, "created", None, name),
        Request::ChangeUser { name, .. }
        | Request::RotateUser { name, .. }
        | Request::AddAccessKey { name, .. }
        | Request::RemoveAccessKey { name: Some(name), .. } => {
            (Object::User, "changed", None, name)
        }
        Request::RemoveAccessKey { name: None, id } => {
            return Some((Object::AccessKey, "removed", None, id.clone()));
        }
        Request::SetQuota { name, .. } => (Object::Quota, "changed", None, name),
        Request::RemoveQuota { name } => (Object::Quota, "removed", None, name),
        Request::RemoveUser { name } => (Object::User, "removed", None, name),
        Request::ChangeClusters { change } => match change {
            ClusterChange::Add(member) => (Object::MemberCluster, "created", None, &member.name),
            ClusterChange::Remove(name) => (Object::MemberCluster, "removed", None, name),
            ClusterChange::Reseed(name) | ClusterChange::Permit { name, .. } => {
                (Object::MemberCluster, "changed", None, name)
            }
        },
        _ => return None,
    };
    Some((object, change, channel, name.to_string()))
}

fn describe_target(target: &Target) -> Description<'_> {
    let (object, name) = match target {
        Target::Channel { channel } => (Object::Channel, channel),
        Target::Admin { side, admin, .. } => (Object::Admin(*side), admin),
        Target::Proxy { proxy, .. } => (Object::Proxy, proxy),
        Target::Lane { lane, .. } => (Object::Lane, lane),
    };
    (object, "changed", Some(target.channel()), name.to_string())
}

/// The changes that are not those of a definition.
fn describe_operation(request: &Request) -> Option<Description<'_>> {
    use Object::Other;
    let (object, verb, channel, name) = match request {
        Request::Purge { channel, proxy, .. } => (Object::Proxy, "purged", Some(channel), proxy),
        Request::GiveUpJobs { channel, proxy, .. } => {
            (Other("jobs"), "given_up", Some(channel), proxy)
        }
        Request::CancelJobs { channel, proxy, .. }
        | Request::CancelJob { channel, proxy, .. }
        | Request::CancelJobById { channel, proxy, .. } => {
            (Other("jobs"), "cancelled", Some(channel), proxy)
        }
        Request::StartJobs { channel, proxy, .. } => {
            (Other("jobs"), "started", Some(channel), proxy)
        }
        Request::RetryJobs { channel, proxy, .. }
        | Request::RetryWaitingJobs { channel, proxy, .. } => {
            (Other("jobs"), "retried", Some(channel), proxy)
        }
        Request::RestrictLane { channel, proxy, .. } => {
            (Other("events"), "rescued", Some(channel), proxy)
        }
        Request::ForgetArchive { url } => {
            return Some((Other("archive"), "removed", None, url.clone()));
        }
        // The key or the filter would say whose data it was.
        Request::EraseEvents { channel, dry_run: false, .. } => {
            (Other("events"), "erased", Some(channel), channel)
        }
        Request::GiveUpLost { channel, .. } => {
            (Other("lost_events"), "given_up", Some(channel), channel)
        }
        Request::ReplayLetters { channel, .. } => {
            (Other("dead_letters"), "replayed", Some(channel), channel)
        }
        Request::DropLetters { channel, .. } => {
            (Other("dead_letters"), "dropped", Some(channel), channel)
        }
        // The subject is a part of an event, which the readers of `@system` may not see.
        Request::CancelSubject { channel, .. } | Request::CancelPending { channel, .. } => {
            (Other("subject"), "cancelled", Some(channel), channel)
        }
        Request::StartMove { spec } => {
            (Other("move_task"), "started", Some(&spec.source.channel), &spec.source.proxy)
        }
        Request::CancelMove { source, .. } => {
            (Other("move_task"), "cancelled", Some(&source.channel), &source.proxy)
        }
        Request::RunSchedule { channel, name } => (Object::Schedule, "run", Some(channel), name),
        Request::DrainHost { name, .. } => (Object::Host, "changed", None, name),
        Request::ForgetHost { name } => (Object::Host, "removed", None, name),
        Request::Remove { node } => {
            return Some((Other("node"), "removed", None, node.to_string()));
        }
        Request::CloseConnection { id } => {
            return Some((Other("connection"), "closed", None, id.clone()));
        }
        Request::ForgetBridge { tag, .. } => {
            return Some((Other("peer_bridge"), "removed", None, format!("{tag:016x}")));
        }
        Request::Transfer { .. } => {
            return Some((Other("leader"), "changed", None, "leader".into()));
        }
        Request::SetTime { .. } => return Some((Other("time"), "changed", None, "time".into())),
        _ => return None,
    };
    Some((object, verb, channel, name.to_string()))
}
