//! Admin values that describe filters. The other reports omit filters.

use serde::{Deserialize, Serialize};

use super::{Cut, Target};
use crate::types::{Direction, FilterErrors, Leg, Level, Name, OnFilterError, Seq, Side};
use crate::wire::features::{Feature, KEY_IN_FILTERS};

/// The result of `set_filter`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct FilterChanged {
    pub channel: Name,
    pub level: Level,
    /// The name of the admin or proxy.
    pub name: Name,
    /// The filter when the request arrived.
    pub old_filter: Option<String>,
    /// The new filter, or `None` if it was removed.
    pub filter: Option<String>,
    /// The place of the change in the log.
    pub cut: Cut,
}

impl FilterChanged {
    /// A change of `target` from `old_filter` to `filter`.
    pub fn new(
        target: &Target,
        old_filter: Option<String>,
        filter: Option<String>,
        cut: Cut,
    ) -> FilterChanged {
        let (channel, name) = (target.channel().clone(), target.name().clone());
        FilterChanged { channel, level: target.level(), name, old_filter, filter, cut }
    }
}

/// The result of `filters`: the filters in one channel, and their errors.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ChannelFilters {
    pub channel: Name,
    /// All consumer admins, then all supplier admins.
    pub admins: Vec<AdminFilter>,
    /// All durable proxies, sorted by name.
    pub proxies: Vec<ProxyFilter>,
    /// The errors in the filters of plain subscribers, under the current leader.
    pub subscriber_errors: FilterErrors,
}

impl ChannelFilters {
    /// A report without admins and proxies.
    pub fn new(channel: Name) -> ChannelFilters {
        let subscriber_errors = FilterErrors::default();
        ChannelFilters { channel, admins: Vec::new(), proxies: Vec::new(), subscriber_errors }
    }

    /// Finds an admin by side and name.
    pub fn admin(&self, side: Side, name: &Name) -> Option<&AdminFilter> {
        self.admins.iter().find(|admin| admin.side == side && admin.name == *name)
    }

    /// Finds a proxy by name.
    pub fn proxy(&self, name: &Name) -> Option<&ProxyFilter> {
        self.proxies.iter().find(|proxy| proxy.name == *name)
    }
}

/// The filter of a consumer or supplier admin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AdminFilter {
    pub name: Name,
    pub side: Side,
    pub filter: Option<String>,
}

impl AdminFilter {
    /// The report of one admin.
    pub fn new(side: Side, name: Name, filter: Option<String>) -> AdminFilter {
        AdminFilter { name, side, filter }
    }
}

/// The filters that apply to a durable proxy, and how far they have been evaluated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ProxyFilter {
    pub name: Name,
    /// The consumer admin that the proxy belongs to.
    pub admin: Name,
    /// The proxy's own filter.
    pub filter: Option<String>,
    /// The filter of its admin, which an event must pass as well.
    pub admin_filter: Option<String>,
    /// The effective value of the QoS property.
    pub on_filter_error: OnFilterError,
    /// The failed evaluations since the proxy was created.
    pub errors: FilterErrors,
    /// Pending events below this sequence have passed. `None` if no filter applies.
    pub watermark: Option<Seq>,
    /// Pending events at or above the watermark: no evaluation of them is on record yet.
    pub unevaluated: u64,
}

impl ProxyFilter {
    /// The report of a proxy without filters and errors.
    pub fn new(name: Name, admin: Name) -> ProxyFilter {
        ProxyFilter {
            name,
            admin,
            filter: None,
            admin_filter: None,
            on_filter_error: OnFilterError::default(),
            errors: FilterErrors::default(),
            watermark: None,
            unevaluated: 0,
        }
    }
}

/// The result of `bridge_filters`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct BridgeFilters {
    /// All legs, sorted by bridge.
    pub legs: Vec<LegFilter>,
}

impl BridgeFilters {
    /// The filter of the leg of `bridge` that `report` describes.
    pub fn of(&self, bridge: &Name, report: &super::LegReport) -> Option<&LegFilter> {
        let wanted = (bridge, report.way, &report.local, &report.remote);
        self.legs.iter().find(|leg| (&leg.bridge, leg.way, &leg.local, &leg.remote) == wanted)
    }
}

/// The filter of one leg of a bridge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LegFilter {
    pub bridge: Name,
    /// Whether the leg exports or imports.
    pub way: Direction,
    /// The channel in this cluster.
    pub local: Name,
    /// The channel at the peer.
    pub remote: Name,
    /// For an export, the current filter of its proxy; for an import, the one it was defined with.
    pub filter: Option<String>,
    /// For an export, the filter of its proxy's admin, which an event must pass as well.
    pub admin_filter: Option<String>,
    /// The failed evaluations of an export. `None` for an import: the peer counts them.
    pub errors: Option<FilterErrors>,
}

impl LegFilter {
    /// The report of a leg as it was defined.
    pub fn new(bridge: &Name, leg: &Leg) -> LegFilter {
        LegFilter {
            bridge: bridge.clone(),
            way: leg.way,
            local: leg.local.clone(),
            remote: leg.remote.clone(),
            filter: leg.types.filter().map(str::to_string),
            admin_filter: None,
            errors: (leg.way == Direction::Export).then(FilterErrors::default),
        }
    }
}

/// The gate that a request with this filter needs. An older leader would take a bare `key` for a field, and select
/// other events.
pub(super) fn gate_of_filter(filter: Option<&str>) -> Option<(Feature, &'static str)> {
    let feature = "a filter with a bare key (write partitionkey, or fields['key'] for the field)";
    filter.is_some_and(has_bare_key).then_some((KEY_IN_FILTERS, feature))
}

/// Whether the word `key` stands outside of quotes and paths. A client has no parser of filters.
fn has_bare_key(filter: &str) -> bool {
    let (mut unquoted, mut open, mut chars) = (String::new(), None, filter.chars());
    while let Some(c) = chars.next() {
        match open {
            None if c == '\'' || c == '"' => open = Some(c),
            None => unquoted.push(c),
            Some(_) if c == '\\' => {
                chars.next();
            }
            Some(quote) if c == quote => {
                open = None;
                unquoted.push(' ');
            }
            Some(_) => {}
        }
    }
    let mut words = unquoted.split(|c: char| !c.is_alphanumeric() && c != '_' && c != '.');
    words.any(|word| word.eq_ignore_ascii_case("key"))
}

#[cfg(test)]
mod tests {
    use super::super::{AdminServiceRequest as Request, Erasure, EventQuery};
    use super::*;

    #[test]
    fn no_request_with_a_bare_key_in_its_filter_goes_to_an_older_node() {
        let refusals = |text: &str, version: u16| {
            let (name, filter) = (|| Name::new("q").unwrap(), || Some(text.to_string()));
            let query = || EventQuery { filter: filter(), ..EventQuery::default() };
            let target = Target::Proxy { channel: name(), proxy: name() };
            let set_filter = Request::SetFilter { target, filter: filter(), accepted: None };
            let erasure = Erasure::Filter(text.into());
            let requests = [
                Request::Events { channel: name(), query: query() },
                Request::Subjects { channel: name(), query: query() },
                Request::Purge { channel: name(), proxy: name(), filter: filter(), cursor: None },
                Request::EraseEvents { channel: name(), erasure, dry_run: false, cursor: None },
                Request::Redefine { requests: vec![set_filter.clone()], accepted: None },
                set_filter,
            ];
            requests.map(|request| request.check_version("node 1", version).is_err())
        };
        for text in ["NOT EXISTS key", "(KEY='a')", r"a = 'it\'s' OR key IN ('a')", "'a'=key"] {
            assert_eq!((refusals(text, 18), refusals(text, 19)), ([true; 6], [false; 6]), "{text}");
        }
        for text in ["partitionkey = fields['key']", "data.key = key_id", r#"a = "\" key ' key""#] {
            assert_eq!(refusals(text, 18), [false; 6], "{text}");
        }
    }
}
