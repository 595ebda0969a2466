//! What an admin request changes, and so which record it gets. Its row in the table of operations says it.

use std::fmt::Display;

use aqueduct_client::unstable::shorten;

use super::summary;
use crate::core::system::Kind;
use crate::core::system::limits::SUBJECT_BYTES_MAX;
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
        let (kind, object, verb, channel, name) = describe(request)?;
        let name = shorten(&name, SUBJECT_BYTES_MAX).into_owned();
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

/// The type of the event, the kind of object, the kind of change, the channel and the object's name.
type Description<'a> = Option<(Kind, Object, &'static str, Option<&'a Name>, String)>;

macro_rules! records {
    (|$($context:ident),*| $(
        $(#[$doc:meta])*
        $client:ident fn $name:ident($($(&$($life:lifetime)?)? $arg:ident $(as $alias:ident)?: $type:ty),*)
            -> $value:ty = $variant:ident
        { kind: $kind:expr, on: $on:expr, $(since: $since:expr,)? needs: $needs:expr, record: $record:expr, $($others:tt)* }
    )*) => {
        #[allow(unused_variables, reason = "most rows do not look at their arguments")]
        fn describe(request: &Request) -> Description<'_> {
            use Object::*;
            match request {
                $(Request::$variant { $($arg $(: $alias)?),* } => $record,)*
            }
        }
    };
}

aqueduct_client::admin_operations!(records);

/// A change of a definition.
fn defined<'a>(
    object: Object,
    verb: &'static str,
    channel: Option<&'a Name>,
    name: &dyn Display,
) -> Description<'a> {
    Some((Kind::DefinitionChanged, object, verb, channel, name.to_string()))
}

/// Any other change.
fn performed<'a>(
    object: Object,
    verb: &'static str,
    channel: Option<&'a Name>,
    name: &dyn Display,
) -> Description<'a> {
    Some((Kind::OperationPerformed, object, verb, channel, name.to_string()))
}

fn of_target(target: &Target) -> Description<'_> {
    let (object, name) = match target {
        Target::Channel { channel } => (Object::Channel, channel),
        Target::Admin { side, admin, .. } => (Object::Admin(*side), admin),
        Target::Proxy { proxy, .. } => (Object::Proxy, proxy),
        Target::Lane { lane, .. } => (Object::Lane, lane),
    };
    defined(object, "changed", Some(target.channel()), name)
}

fn of_member_cluster(change: &ClusterChange) -> Description<'_> {
    let (verb, name) = match change {
        ClusterChange::Add(member) => ("created", &member.name),
        ClusterChange::Remove(name) => ("removed", name),
        ClusterChange::Reseed(name) | ClusterChange::Permit { name, .. } => ("changed", name),
    };
    defined(Object::MemberCluster, verb, None, name)
}

fn of_key_removal(user: Option<&Name>, id: &str) -> Description<'static> {
    match user {
        Some(user) => defined(Object::User, "changed", None, user),
        None => defined(Object::AccessKey, "removed", None, &id),
    }
}
