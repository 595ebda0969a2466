//! What the command line and the HTTP API both derive from the admin service's answers.

mod damage;
mod forecast;
mod identities;
mod job_status;
mod letters;
mod proxy;
mod remainders;
mod replays;
mod search;
mod until;

use serde::Serialize;
use utoipa::ToSchema;

pub use self::damage::{find_damage, next_of_proxy, next_of_subscriber, unreadable_event};
pub use self::forecast::{forecast_one, start_warnings};
pub use self::identities::{IdentifiedLetter, IdentifiedLetters, identify_letters};
pub use self::job_status::{JobStatusReport, job_status_report};
pub use self::letters::{LetterAction, LettersTaken};
pub use self::proxy::{OneProxy, one_proxy};
pub use self::remainders::{last_host_warning, member_proxies_warning};
pub use self::replays::replay_warnings;
pub use self::search::{explain_by_id, find_letters};
pub(crate) use self::search::{id_filter, id_of_filter};
pub use self::until::Until;
use crate::client::AdminClient;
use crate::transport::Network;
use crate::types::{
    Direction, Domain, FilterError, Level, Name, OnFilterError, PropertyValue, Qos, QosKey,
    Subscription, advice,
};
use crate::wire::admin::{BridgeDetailList, BridgeReport, ProxyFilter};

/// The state of a proxy or lane, given whether it and its admin are suspended.
pub fn state_text(itself: bool, admin: bool) -> &'static str {
    match (itself, admin) {
        (true, _) => "suspended",
        (false, true) => "suspended by admin",
        (false, false) => "active",
    }
}

/// The filters that apply to a proxy, and their errors.
#[derive(Default, Serialize, ToSchema)]
pub struct FilterFields {
    pub filter: Option<String>,
    /// The filter of its admin, which an event must pass as well.
    pub admin_filter: Option<String>,
    pub on_filter_error: OnFilterError,
    /// The number of events whose evaluation failed.
    pub filter_errors: u64,
    pub last_filter_error: Option<FilterError>,
}

impl FilterFields {
    pub fn of(proxy: &ProxyFilter) -> FilterFields {
        FilterFields {
            filter: proxy.filter.clone(),
            admin_filter: proxy.admin_filter.clone(),
            on_filter_error: proxy.on_filter_error,
            filter_errors: proxy.errors.count,
            last_filter_error: proxy.errors.latest.clone(),
        }
    }
}

/// All QoS properties.
#[derive(Serialize, ToSchema)]
pub struct PropertyList {
    pub properties: Vec<PropertyDefinition>,
}

impl PropertyList {
    pub fn all() -> PropertyList {
        PropertyList { properties: QosKey::all().map(PropertyDefinition::of).collect() }
    }
}

/// What a QoS property means, and where and to what it can be set.
#[derive(Serialize, ToSchema)]
pub struct PropertyDefinition {
    pub property: QosKey,
    /// Its name in the OMG specification.
    pub omg: &'static str,
    pub levels: Vec<Level>,
    /// A description of the allowed values.
    pub allowed: String,
    /// The allowed values of an enumeration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub words: Option<Vec<&'static str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<i64>,
    /// The unit of a numeric value; may be empty.
    pub unit: &'static str,
    pub default: PropertyValue,
    pub meaning: &'static str,
}

impl PropertyDefinition {
    pub fn of(property: QosKey) -> PropertyDefinition {
        let definition = property.definition();
        let (min, max, words) = match definition.domain {
            Domain::Number { min, max, .. } => (Some(min), Some(max), None),
            Domain::Word(words) => (None, None, Some(words.to_vec())),
            Domain::Flag | Domain::Backoff | Domain::KeyRate => (None, None, None),
        };
        PropertyDefinition {
            property,
            omg: definition.omg,
            levels: definition.levels.to_vec(),
            allowed: definition.domain.to_string(),
            words,
            min,
            max,
            unit: definition.domain.unit(),
            default: PropertyValue::of(property, definition.default),
            meaning: definition.meaning,
        }
    }
}

/// What keeps a bridge that was just defined or changed from running, each with a hint. The change
/// stands whether or not this can be found out.
pub async fn bridge_warnings(admin: &AdminClient<Network>, name: &Name) -> Vec<(String, String)> {
    match admin.check_bridge(name).await {
        Ok(check) => check.value.warnings,
        Err(error) => {
            let hint = format!("{} shows its state", advice!(bridge_show, name));
            vec![(format!("the bridge was not checked: {error}"), hint)]
        }
    }
}

/// The events that waited for a leg when it was removed.
#[derive(Debug, Serialize, ToSchema)]
pub struct DroppedEvents {
    pub way: Direction,
    /// The channel that the leg consumed from.
    pub channel: Name,
    /// `null` if the source did not say.
    pub events: Option<u64>,
}

impl DroppedEvents {
    /// What the removal of the chosen legs of a bridge drops. The exports of a standby stay with its
    /// primary.
    pub fn of(
        bridge: &BridgeReport,
        details: &BridgeDetailList,
        is_removed: &dyn Fn(Direction, &Name) -> bool,
    ) -> Vec<DroppedEvents> {
        let ledgers = details.bridges.get(&bridge.name).map(|details| &details.ledgers);
        let dropped = bridge.legs.iter().enumerate().filter_map(|(place, leg)| {
            let is_export = leg.way == Direction::Export;
            let channel = if is_export { &leg.local } else { &leg.remote };
            let events = match ledgers.and_then(|ledgers| ledgers.get(place)) {
                Some(ledger) => ledger.lag_known.then_some(ledger.pending),
                None => is_export.then_some(leg.lag_events),
            };
            let is_own = !is_export || bridge.standby_for.is_none();
            let dropped = DroppedEvents { way: leg.way, channel: channel.clone(), events };
            (is_own && is_removed(leg.way, channel)).then_some(dropped)
        });
        dropped.collect()
    }
}

/// How `asked` differs from what is set at `levels`, the lowest first.
pub fn other_qos(asked: &Qos, levels: &[&Qos]) -> Option<String> {
    let (key, value) =
        asked.implied_entries().find(|(key, value)| key.resolve(levels) != *value)?;
    let (has, asked) = (key.show(Some(key.resolve(levels))), key.show(Some(value)));
    Some(format!("its {key} is {has}; the request has {asked}"))
}

/// How the patterns or the filter that a request names differ from `types` and `filter`.
pub fn other_subscription(
    asked: &Subscription,
    types: &Subscription,
    filter: Option<&str>,
) -> Option<String> {
    if asked.has_patterns() && !asked.iter().eq(types.iter()) {
        return Some(format!("it wants {types}; the request has {asked}"));
    }
    let differs = asked.filter().is_some() && asked.filter() != filter;
    differs.then(|| filter.map_or("it has no filter".into(), |has| format!("its filter is {has}")))
}
