//! The protocol version that an admin request needs. An older node cannot decode such a request and
//! closes the connection, so the sender checks first.

use super::{AdminServiceRequest as Request, HOSTS_SINCE, OVERVIEW_SINCE, QosSpec, SYSTEM_SINCE};
use crate::types::unstable::QosEntry;
use crate::types::{
    BridgeSpec, ChannelSet, Code, JobQuery, JobState, ProxySet, QosKey, Rejection, Subscription,
};
use crate::wire::{FILTERS_SINCE, USERS_SINCE, WEBHOOKS_SINCE};

/// The version that a request needs and the feature that needs it, unless any will do.
pub(super) type Since = Option<(u16, &'static str)>;

pub(super) const ACCESS_KEYS: Since = Some((14, "an access key"));
pub(super) const ALWAYS: Since = None;
pub(super) const ARCHIVES: Since = Some((18, "`archive`"));
pub(super) const BACKLOGS: Since = Some((14, "the backlog by state"));
pub(super) const BRIDGE_DETAILS: Since = Some((15, "the details of bridges"));
pub(super) const CONNECTIONS: Since = Some((USERS_SINCE, "`connections`"));
pub(super) const FILTERS: Since = Some((FILTERS_SINCE, "a filter"));
pub(super) const HOSTS: Since = Some((HOSTS_SINCE, "`hosts`"));
pub(super) const JOBS: Since = Some((15, "`jobs`"));
pub(super) const LABELS: Since = Some((14, "a channel's labels"));
pub(super) const MOVES: Since = Some((15, "a move task"));
pub(super) const OVERVIEW: Since = Some((OVERVIEW_SINCE, "the overview"));
pub(super) const PROXY_FILTERS: Since = Some((14, "the filters of one proxy"));
pub(super) const QUOTAS: Since = Some((16, "`quota`"));
pub(super) const RELAY: Since = Some((15, "the right to relay"));
pub(super) const SCHEDULES: Since = Some((15, "a schedule"));
pub(super) const SCHEDULE_DEADLINE: Since = Some((16, "the deadline of a schedule"));
pub(super) const SUBJECTS: Since = Some((15, "`subjects`"));
pub(super) const SYSTEM: Since = Some((SYSTEM_SINCE, "the channel `@system`"));
pub(super) const USERS: Since = Some((USERS_SINCE, "`user`"));
pub(super) const WEBHOOKS: Since = Some((WEBHOOKS_SINCE, "a webhook"));

pub(super) fn of_filter(subscription: &Subscription) -> Since {
    subscription.filter().and(FILTERS)
}

pub(super) fn of_qos(qos: &QosSpec) -> Since {
    let entries =
        qos.iter().filter_map(|(name, text)| QosEntry::parse(name.parse().ok()?, text).ok());
    of_property(QosKey::since_of(qos.keys()).max(QosEntry::collect(entries).since()))
}

pub(super) fn of_bridge(spec: &BridgeSpec) -> Since {
    spec.legs.iter().find_map(|leg| of_filter(&leg.types)).max(of_property(spec.qos.since()))
}

/// An older node would ignore these rights.
pub(super) fn of_user(
    proxies: Option<&ProxySet>,
    read: Option<&ChannelSet>,
    append: Option<&ChannelSet>,
) -> Since {
    if append.is_some_and(|channels| !channels.is_empty()) {
        Some((18, "the right `append`"))
    } else if read.is_some_and(|channels| !channels.is_empty()) {
        Some((17, "the right `read`"))
    } else if proxies.is_some_and(|proxies| !proxies.is_empty()) {
        Some((16, "a right on a proxy"))
    } else {
        USERS
    }
}

pub(super) fn of_jobs(query: &JobQuery) -> Since {
    match query.state {
        Some(JobState::Waiting | JobState::Finished) => {
            Some((18, "a list of waiting or finished jobs"))
        }
        _ => JOBS,
    }
}

fn of_property(since: u16) -> Since {
    (since > 0).then_some((since, "a QoS property of the request"))
}

impl Request {
    /// Refuses this request if `node`, which speaks protocol `version`, cannot understand it.
    #[doc(hidden)]
    pub fn check_version(&self, node: &str, version: u16) -> Result<(), Rejection> {
        let system = SYSTEM.filter(|_| version < SYSTEM_SINCE && self.names_system());
        let needs = system.or_else(|| self.since());
        let Some((since, feature)) = needs.filter(|(since, _)| version < *since) else {
            return Ok(());
        };
        let message = format!(
            "{feature} needs protocol version {since}, and the connection to {node} speaks {version}"
        );
        Err(Rejection::new(Code::VersionMismatch, message)
            .hint("upgrade all nodes, and remove protocol_version_max from their configuration"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Direction, Leg, Name, Rights, Side, Start, TokenDigest};
    use crate::wire::admin::{ProxySpec, ScheduleSpec, Target, UserChange};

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

    #[test]
    fn a_right_on_a_proxy_is_not_sent_to_a_node_that_would_ignore_it() {
        let name = Name::default_channel;
        let token = TokenDigest::of_new_user([1; 32]).1;
        for patterns in ["", "orders/billing"] {
            let mut rights = Rights::default();
            rights.consume_proxies = patterns.parse().unwrap();
            let consume_proxies = Some(rights.consume_proxies.clone());
            let change = UserChange { consume_proxies, ..UserChange::default() };
            for request in [
                Request::AddUser { name: name(), rights, token },
                Request::ChangeUser { name: name(), change },
            ] {
                assert_eq!(request.check_version("node 1", 15).is_ok(), patterns.is_empty());
            }
        }
    }

    #[test]
    fn a_deadline_is_not_sent_to_a_node_that_would_ignore_it() {
        let name = Name::default_channel;
        for deadline_ms in [None, Some(1000)] {
            let mut spec = ScheduleSpec::new("@daily", &Default::default()).unwrap();
            spec.deadline_ms = deadline_ms;
            let request = Request::SetSchedule { channel: name(), name: name(), spec };
            assert_eq!(request.check_version("node 1", 15).is_err(), deadline_ms.is_some());
        }
    }
}
