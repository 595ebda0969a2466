//! The protocol version that an admin request needs. An older node cannot decode such a request and
//! closes the connection, so the sender checks first.

use super::{AdminServiceRequest as Request, QosSpec, SYSTEM_SINCE};
use crate::types::{Code, QosKey, Rejection, Subscription};
use crate::wire::{FILTERS_SINCE, USERS_SINCE, WEBHOOKS_SINCE};

const SYSTEM: (u16, &str) = (SYSTEM_SINCE, "the channel `@system`");

impl Request {
    /// Refuses this request if `node`, which speaks protocol `version`, cannot understand it.
    #[doc(hidden)]
    pub fn check_version(&self, node: &str, version: u16) -> Result<(), Rejection> {
        let system = (version < SYSTEM_SINCE && self.names_system()).then_some(SYSTEM);
        let needs = system.or_else(|| self.since());
        let Some((since, feature)) = needs.filter(|(since, _)| version < *since) else {
            return Ok(());
        };
        let message = format!(
            "{feature} needs protocol version {since}, and the connection to {node} speaks {version}"
        );
        Err(Rejection::new(Code::VersionMismatch, message)
            .hint("upgrade all nodes, and take protocol_version_max out of their configuration"))
    }

    /// The version that this request needs and the feature that needs it, unless any will do.
    fn since(&self) -> Option<(u16, &'static str)> {
        let filter = |types: &Subscription| types.filter().map(|_| (FILTERS_SINCE, "a filter"));
        let property = |since: u16| (since > 0).then_some((since, "a QoS property of the request"));
        let spec = |qos: &QosSpec| property(QosKey::since_of(qos.keys()));
        match self {
            Request::SetFilter { .. } | Request::Filters { .. } | Request::BridgeFilters {} => {
                Some((FILTERS_SINCE, "a filter"))
            }
            Request::Explain { .. } => Some((FILTERS_SINCE, "`explain`")),
            Request::Events { .. } | Request::Event { .. } => Some((FILTERS_SINCE, "`events`")),
            Request::Dedup { .. } => Some((FILTERS_SINCE, "the report of remembered ids")),
            Request::Overview { .. } | Request::Nodes {} | Request::HttpUrl {} => {
                Some((super::OVERVIEW_SINCE, "the overview"))
            }
            Request::System { .. } | Request::Announce { .. } => Some(SYSTEM),
            Request::Purge { .. } => Some((FILTERS_SINCE, "`purge`")),
            Request::Seek { .. } => Some((FILTERS_SINCE, "`seek`")),
            Request::AddUser { .. }
            | Request::ChangeUser { .. }
            | Request::RotateUser { .. }
            | Request::RemoveUser { .. }
            | Request::Users {}
            | Request::Whoami {} => Some((USERS_SINCE, "`user`")),
            Request::Connections {}
            | Request::NodeConnections {}
            | Request::CloseConnection { .. }
            | Request::CloseNodeConnection { .. } => Some((USERS_SINCE, "`connections`")),
            Request::CreateWebhook { .. }
            | Request::SetWebhook { .. }
            | Request::RemoveWebhook { .. }
            | Request::Webhooks { .. } => Some((WEBHOOKS_SINCE, "a webhook")),
            Request::ReportHost { .. }
            | Request::ReportNode { .. }
            | Request::Hosts {}
            | Request::DrainHost { .. }
            | Request::ForgetHost { .. }
            | Request::Traffic { .. } => Some((super::HOSTS_SINCE, "`hosts`")),
            Request::CreateChannel { qos, .. }
            | Request::SetQos { wish: qos, .. }
            | Request::ValidateQos { wish: qos, .. } => spec(qos),
            Request::CreateAdmin { qos, types, .. } => filter(types).max(spec(qos)),
            Request::CreateProxy { wish, .. } => filter(&wish.types).max(spec(&wish.qos)),
            Request::DefineBridge { wish, .. } => {
                let filtered = wish.legs.iter().find_map(|leg| filter(&leg.types));
                filtered.max(property(wish.qos.since()))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{BridgeSpec, Direction, Leg, Name, Side, Start};
    use crate::wire::admin::{ProxySpec, Target};

    #[test]
    fn only_requests_that_use_new_features_are_refused_for_an_old_node() {
        let name = Name::default_channel;
        let types = |filter| Subscription::default().with_filter(filter);
        let spec = |property: &str| QosSpec::from([(property.into(), "1".into())]);
        let proxy = |filter, property| {
            let (qos, types) = (spec(property), types(filter));
            let wish = ProxySpec { name: name(), start: Start::New, admin: None, qos, types };
            Request::CreateProxy { channel: name(), wish }
        };
        let admin = |filter| {
            let (side, qos, types) = (Side::Supplier, QosSpec::new(), types(filter));
            Request::CreateAdmin { channel: name(), side, name: name(), qos, types }
        };
        let bridge = |filter| {
            let leg =
                Leg { way: Direction::Export, local: name(), remote: name(), types: types(filter) };
            let wish = BridgeSpec { legs: vec![leg], ..BridgeSpec::default() };
            Request::DefineBridge { name: name(), wish }
        };
        let target = Target::Channel { channel: name() };
        for (request, is_new) in [
            (Request::Status { stale: false }, false),
            (proxy(None, "max_in_flight"), false),
            (proxy(Some("TRUE"), "max_in_flight"), true),
            (proxy(None, "on_filter_error"), true),
            (admin(None), false),
            (admin(Some("TRUE")), true),
            (bridge(None), false),
            (bridge(Some("TRUE")), true),
            (Request::SetQos { target: target.clone(), wish: spec("on_filter_error") }, true),
            (Request::SetFilter { target, filter: None }, true),
            (Request::Explain { channel: name(), seq: None, proxy: None }, true),
            (Request::Seek { channel: name(), proxy: name(), start: Start::All }, true),
            (Request::Webhooks { channel: name() }, true),
            (Request::Channel { name: name() }, false),
            (Request::Channel { name: Name::system() }, true),
            (Request::RemoveWebhook { channel: name(), proxy: name() }, true),
        ] {
            let refused = request.check_version("node 1", FILTERS_SINCE - 1).err().map(|r| r.code);
            assert_eq!(refused, is_new.then_some(Code::VersionMismatch), "{request:?}");
            assert_eq!(request.check_version("node 1", FILTERS_SINCE), Ok(()));
        }
    }
}
