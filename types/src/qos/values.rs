//! The values of QoS properties as reports show them, with the levels that they come from.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Domain, Level, Qos, QosKey};
use crate::Name;

/// A property's value in JSON: a flag, a number or a word.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(untagged)]
pub enum PropertyValue {
    Flag(bool),
    Number(i64),
    Word(String),
}

impl PropertyValue {
    /// Converts a raw value according to the property's domain.
    pub fn of(key: QosKey, value: i64) -> PropertyValue {
        match key.definition().domain {
            Domain::Flag => PropertyValue::Flag(value != 0),
            Domain::Number { .. } if !key.is_forever(value) => PropertyValue::Number(value),
            _ => PropertyValue::Word(key.show(Some(value))),
        }
    }
}

impl fmt::Display for PropertyValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PropertyValue::Flag(flag) => flag.fmt(f),
            PropertyValue::Number(number) => number.fmt(f),
            PropertyValue::Word(word) => word.fmt(f),
        }
    }
}

/// The level that a property's value comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum QosSource {
    /// The property is not set at any level.
    Default,
    Channel,
    Admin,
    Proxy,
    SupplierAdmin,
    Lane,
}

impl QosSource {
    /// The source of a value that is set at `level`. Reports do not cover single events.
    #[doc(hidden)]
    pub fn of(level: Level) -> QosSource {
        match level {
            Level::Channel => QosSource::Channel,
            Level::Admin => QosSource::Admin,
            Level::Proxy => QosSource::Proxy,
            Level::SupplierAdmin => QosSource::SupplierAdmin,
            Level::Lane => QosSource::Lane,
            Level::Event => QosSource::Default,
        }
    }

    /// The stable name used in JSON and tables.
    pub fn as_str(self) -> &'static str {
        match self {
            QosSource::Default => "default",
            QosSource::Channel => "channel",
            QosSource::Admin => "admin",
            QosSource::Proxy => "proxy",
            QosSource::SupplierAdmin => "supplier admin",
            QosSource::Lane => "lane",
        }
    }
}

/// One property of a channel, an admin, a proxy or a lane: its own, inherited and effective value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PropertyValues {
    pub property: QosKey,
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
    pub unit: String,
    /// A description of what the property does.
    pub meaning: String,
}

impl PropertyValues {
    /// Resolves a property. `levels` has what is set at each level, from the target's own up to the
    /// channel's. A last one of [`QosSource::Default`] has the defaults that differ for this target.
    pub fn new(key: QosKey, levels: &[(QosSource, &Qos)]) -> PropertyValues {
        let definition = key.definition();
        let all: Vec<&Qos> = levels.iter().map(|(_, qos)| *qos).collect();
        let special = levels.last().filter(|(from, _)| *from == QosSource::Default);
        let default = special.and_then(|(_, qos)| qos.value(key));
        let default = PropertyValue::of(key, default.unwrap_or_else(|| key.default_at(&all)));
        let set_in = |qos: &Qos| match key {
            QosKey::DEAD_LETTER_CHANNEL => {
                qos.dead_letter_channel().map(|name| PropertyValue::Word(name.to_string()))
            }
            _ => qos.implied(key).map(|value| PropertyValue::of(key, value)),
        };
        let first = |levels: &[(QosSource, &Qos)]| {
            let set = levels.iter().find_map(|(from, qos)| Some((set_in(qos)?, *from)));
            set.unwrap_or((default.clone(), QosSource::Default))
        };
        let (inherited, inherited_from) = first(levels.get(1..).unwrap_or_default());
        let (effective, effective_from) = first(levels);
        PropertyValues {
            property: key,
            own: levels.first().and_then(|(_, qos)| set_in(qos)),
            inherited,
            inherited_from,
            default,
            effective,
            effective_from,
            allowed: definition.domain.to_string(),
            unit: definition.domain.unit().into(),
            meaning: definition.meaning.into(),
        }
    }
}

/// All QoS properties of a channel, an admin, a proxy or a lane.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct QosValues {
    pub channel: Name,
    pub level: Level,
    /// The target admin, or the admin of the target proxy or lane.
    pub admin: Option<Name>,
    pub proxy: Option<Name>,
    pub lane: Option<Name>,
    /// Whether the channel keeps its events only in the leader's memory.
    pub best_effort: bool,
    /// The properties set on the target itself.
    pub qos: Qos,
    /// All properties that can be set at this level.
    pub properties: Vec<PropertyValues>,
}

impl QosValues {
    #[doc(hidden)]
    pub fn new(
        channel: Name,
        level: Level,
        qos: Qos,
        properties: Vec<PropertyValues>,
    ) -> QosValues {
        QosValues {
            channel,
            level,
            admin: None,
            proxy: None,
            lane: None,
            best_effort: false,
            qos,
            properties,
        }
    }
}
