//! Admin values that describe QoS properties, admins and proxies.

mod older_clients;

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::ProxyReport;
use crate::types::unstable::QosEntry;
use crate::types::{
    Definition, EventType, Level, Name, Property, PropertyValues, Qos, QosKey, QosValues,
    Rejection, Seq, SettingError, Side, Start, Subscription,
};
pub use crate::types::{PropertyValue, QosSource};

/// The channel, admin, proxy or lane that a request refers to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    Channel {
        channel: Name,
    },
    Admin {
        channel: Name,
        #[serde(default)]
        side: Side,
        admin: Name,
    },
    Proxy {
        channel: Name,
        proxy: Name,
    },
    /// A named lane.
    Lane {
        channel: Name,
        lane: Name,
    },
}

impl Target {
    /// The channel that the target is or belongs to.
    pub fn channel(&self) -> &Name {
        match self {
            Target::Channel { channel }
            | Target::Admin { channel, .. }
            | Target::Proxy { channel, .. }
            | Target::Lane { channel, .. } => channel,
        }
    }

    /// The target's own name.
    pub fn name(&self) -> &Name {
        match self {
            Target::Channel { channel: name }
            | Target::Admin { admin: name, .. }
            | Target::Proxy { proxy: name, .. }
            | Target::Lane { lane: name, .. } => name,
        }
    }

    /// The level at which the target's properties are set.
    pub fn level(&self) -> Level {
        match self {
            Target::Channel { .. } => Level::Channel,
            Target::Admin { side, .. } => side.admin_level(),
            Target::Proxy { .. } => Level::Proxy,
            Target::Lane { .. } => Level::Lane,
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Channel { channel } => write!(f, "channel '{channel}'"),
            Target::Admin { channel, admin, .. } => {
                write!(f, "{} '{admin}' of channel '{channel}'", self.level())
            }
            Target::Proxy { channel, proxy } => write!(f, "proxy '{proxy}' of channel '{channel}'"),
            Target::Lane { channel, lane } => write!(f, "lane '{lane}' of channel '{channel}'"),
        }
    }
}

/// Requested QoS changes: property names and values, as a user writes them. The value `inherit`
/// unsets a property. Both are text, so that a node can explain what is wrong with a property that
/// it does not know.
pub type QosSpec = BTreeMap<String, String>;

/// Why a property cannot be set to the requested value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct QosFault {
    /// OMG's `QoSError_code`: `bad_property`, `bad_value`, `unavailable_property`, `unavailable_value`.
    pub code: String,
    /// The property's name as it was requested.
    pub property: String,
    /// The value as it was requested.
    pub value: String,
    /// The values or levels that would be allowed.
    pub allowed: String,
    /// The fault as a complete sentence.
    pub message: String,
}

impl QosFault {
    /// The fault for a value that is valid in general, but not for this target in its current
    /// state.
    pub fn for_now(property: &str, value: &str, rejection: &Rejection) -> QosFault {
        QosFault {
            code: "unavailable_value".into(),
            property: property.into(),
            value: value.into(),
            allowed: rejection.hint.clone(),
            message: rejection.message.clone(),
        }
    }

    fn new(error: &SettingError, property: &str, value: &str) -> QosFault {
        let allowed = match error {
            SettingError::BadValue { key, .. } => key.definition().domain.to_string(),
            SettingError::Unavailable { key, .. } => levels(*key),
            _ => "what `qos properties` lists".into(),
        };
        QosFault {
            code: error.code().into(),
            property: property.into(),
            value: value.into(),
            allowed,
            message: error.to_string(),
        }
    }
}

fn levels(key: QosKey) -> String {
    let levels: Vec<String> = key.definition().levels.iter().map(ToString::to_string).collect();
    format!("on {}", levels.join(", "))
}

/// One QoS property of a target, with its own, inherited and effective value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PropertyReport {
    pub property: Property,
    /// The value set on the target itself, if any.
    pub own: Option<PropertyValue>,
    /// The value that applies if `own` is not set.
    pub inherited: PropertyValue,
    pub inherited_from: QosSource,
    /// The value that applies if no level sets one.
    pub default: PropertyValue,
    /// The value in effect.
    pub effective: PropertyValue,
    pub effective_from: QosSource,
    /// A description of the allowed values.
    pub allowed: String,
    /// The unit of a numeric value; may be empty.
    #[serde(default)]
    pub unit: String,
    /// A description of what the property does.
    #[serde(default)]
    pub meaning: String,
}

impl PropertyReport {
    /// Resolves a property as [`PropertyValues::new`] does.
    pub fn new(property: Property, levels: &[(QosSource, &Qos)]) -> PropertyReport {
        let values = PropertyValues::new(property.into(), levels);
        PropertyReport {
            property,
            own: values.own,
            inherited: values.inherited,
            inherited_from: values.inherited_from,
            default: values.default,
            effective: values.effective,
            effective_from: values.effective_from,
            allowed: values.allowed,
            unit: values.unit,
            meaning: values.meaning,
        }
    }
}

impl From<PropertyReport> for PropertyValues {
    fn from(report: PropertyReport) -> PropertyValues {
        let mut values = PropertyValues::new(report.property.into(), &[]);
        values.own = report.own;
        values.inherited = report.inherited;
        values.inherited_from = report.inherited_from;
        values.default = report.default;
        values.effective = report.effective;
        values.effective_from = report.effective_from;
        values.allowed = report.allowed;
        values.unit = report.unit;
        values.meaning = report.meaning;
        values
    }
}

/// The QoS properties of a channel, an admin, a proxy or a lane.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QosReport {
    pub channel: Name,
    pub level: Level,
    /// The target admin, or the admin of the target proxy or lane.
    pub admin: Option<Name>,
    pub proxy: Option<Name>,
    #[serde(default)]
    pub lane: Option<Name>,
    /// Whether the channel keeps its events only in the leader's memory, regardless of the
    /// properties below.
    #[serde(default)]
    pub best_effort: bool,
    /// The properties set on the target itself.
    pub qos: Qos,
    /// Each [`Property`] that can be set at this level. [`QosValues`] has every property.
    pub properties: Vec<PropertyReport>,
    /// The defaults that differ for this target from the usual ones.
    #[serde(default, skip_serializing_if = "Qos::is_empty")]
    pub defaults: Qos,
}

impl QosReport {
    /// Adds the properties that [`Property`] lacks. `above` has what is set at the levels above the
    /// target, the channel last.
    pub fn into_values(self, above: &[(QosSource, Qos)]) -> QosValues {
        let QosReport {
            channel,
            level,
            admin,
            proxy,
            lane,
            best_effort,
            qos,
            properties,
            defaults,
        } = self;
        let mut levels = vec![(QosSource::of(level), &qos)];
        levels.extend(above.iter().map(|(source, qos)| (*source, qos)));
        levels.push((QosSource::Default, &defaults));
        let added = QosKey::at(level).filter(|key| key.property().is_none());
        let added = added.map(|key| PropertyValues::new(key, &levels));
        let properties = properties.into_iter().map(Into::into).chain(added).collect();
        let mut values = QosValues::new(channel, level, qos, properties);
        values.admin = admin;
        values.proxy = proxy;
        values.lane = lane;
        values.best_effort = best_effort;
        values
    }
}

/// The point at which a change took effect. Every decision made after the log entry at `index`
/// follows the change, for old and new events alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Cut {
    /// The log index of the change.
    pub index: u64,
    /// The sequence of the first event accepted after the change.
    pub next_seq: Seq,
}

/// The result of `set_qos`: the new properties, and when they took effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QosSet {
    #[serde(flatten)]
    pub report: QosReport,
    pub cut: Cut,
}

/// A property that can be set, with its allowed values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PropertyRange {
    pub property: Property,
    /// A description of the allowed values.
    pub allowed: String,
    /// The unit of a numeric value; may be empty.
    #[serde(default)]
    pub unit: String,
    pub default: PropertyValue,
}

/// The result of `validate_qos`: whether the properties could be set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QosValidation {
    /// Whether `errors` is empty.
    pub ok: bool,
    pub level: Level,
    pub errors: Vec<QosFault>,
    /// Each [`Property`] that can be set at this level.
    pub possible: Vec<PropertyRange>,
}

impl QosValidation {
    /// Validates names, levels and ranges, without regard to the target's current state.
    pub fn new(level: Level, requested: &QosSpec) -> QosValidation {
        let errors = QosValidation::entries(level, requested).err().unwrap_or_default();
        let range = |key: QosKey| {
            let Definition { domain, default, .. } = key.definition();
            let (allowed, unit) = (domain.to_string(), domain.unit().into());
            let default = PropertyValue::of(key, default);
            Some(PropertyRange { property: key.property()?, allowed, unit, default })
        };
        let possible = QosKey::at(level).filter_map(range).collect();
        QosValidation { ok: errors.is_empty(), level, errors, possible }
    }

    /// Parses a [`QosSpec`] for the given level, in its order. The error lists up to 100 invalid entries.
    #[doc(hidden)]
    pub fn entries(level: Level, requested: &QosSpec) -> Result<Vec<QosEntry>, Vec<QosFault>> {
        let parse = |name: &str, value: &str| {
            let key: QosKey = name.parse()?;
            key.check(level, None)?;
            QosEntry::parse(key, value)
        };
        let (mut entries, mut faults) = (Vec::new(), Vec::new());
        for (name, value) in requested {
            match parse(name, value) {
                Ok(entry) => entries.push(entry),
                Err(error) => faults.push(QosFault::new(&error, name, value)),
            }
            // Each fault costs a search for similar names, and a request can have very many.
            if faults.len() == 100 {
                break;
            }
        }
        if faults.is_empty() { Ok(entries) } else { Err(faults) }
    }
}

/// An admin: a group of proxies or lanes that inherit its QoS properties.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AdminReport {
    pub name: Name,
    #[serde(default)]
    pub side: Side,
    /// The QoS properties set on the admin itself.
    pub qos: Qos,
    /// Whether the admin is suspended: its proxies then deliver nothing, or its lanes accept
    /// nothing.
    pub suspended: bool,
    /// For a consumer admin, the event types that its proxies may receive; empty means all. Each
    /// proxy's own subscription applies as well.
    #[serde(default)]
    pub types: Subscription,
    /// The number of durable proxies or lanes that belong to the admin.
    pub proxies: u64,
}

/// The admins of a channel: consumer admins first, then supplier admins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdminList {
    pub channel: Name,
    pub admins: Vec<AdminReport>,
}

/// The result of creating or removing an admin, with its new or last report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AdminChanged {
    pub channel: Name,
    #[serde(flatten)]
    pub admin: AdminReport,
    pub cut: Cut,
}

fn unset_start() -> Start {
    Start::UNSET
}

fn is_unset(start: &Start) -> bool {
    *start == Start::UNSET
}

/// The definition of a durable proxy to create.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxySpec {
    pub name: Name,
    /// The position at which a new proxy starts. Ignored if the proxy exists. [`Start::UNSET`] is sent as
    /// an absent field.
    #[serde(default = "unset_start", skip_serializing_if = "is_unset")]
    pub start: Start,
    /// The consumer admin. `None` selects the default admin for a new proxy, and matches any admin
    /// of an existing one.
    #[serde(default)]
    pub admin: Option<Name>,
    #[serde(default)]
    pub qos: QosSpec,
    /// The event types to subscribe to. Empty means all for a new proxy, and matches any
    /// subscription of an existing one.
    #[serde(default)]
    pub types: Subscription,
}

/// The result of `create_proxy`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ProxyCreated {
    pub channel: Name,
    /// False if a matching proxy already existed.
    pub created: bool,
    /// The sequence of the first event offered to the proxy.
    pub start_seq: Seq,
    #[serde(flatten)]
    pub proxy: ProxyReport,
}

/// The result of suspending or resuming.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Suspension {
    pub channel: Name,
    pub level: Level,
    /// The name of the admin, proxy or lane.
    pub name: Name,
    pub suspended: bool,
    pub cut: Cut,
}

/// The result of `subscribe`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Subscribed {
    pub channel: Name,
    pub level: Level,
    /// The name of the admin or proxy.
    pub name: Name,
    /// The new subscription; empty means all types.
    pub types: Subscription,
    pub cut: Cut,
}

/// An event type that occurs in a channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OfferedType {
    #[serde(flatten)]
    pub event_type: EventType,
    /// The number of retained events of this type.
    pub events: u64,
}

/// The types of a channel's retained events (OMG `obtain_offered_types`), sorted. Events without a
/// type are not counted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OfferedTypes {
    pub channel: Name,
    pub types: Vec<OfferedType>,
}
