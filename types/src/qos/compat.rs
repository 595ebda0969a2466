//! The interface of release 0.1.0 to QoS, by [`Property`]. It sees only the properties of that release.

use std::str::FromStr;

use thiserror::Error;

use super::property::PROPERTIES;
use super::table::DEFINITIONS;
use super::{
    Definition, Domain, Level, Property, PropertyValue, Qos, QosChange, QosKey, SettingError,
};

/// The [`Definition`] of a [`Property`].
#[derive(Debug, Clone, Copy)]
pub struct Spec {
    /// The property that is defined.
    pub property: Property,
    /// The name in JSON and on the command line.
    pub name: &'static str,
    /// The name in the style of the OMG specification.
    pub omg: &'static str,
    /// The accepted values.
    pub domain: Domain,
    /// The value that applies when no level sets one.
    pub default: i64,
    /// The levels at which the property can be set.
    pub levels: &'static [Level],
    /// A one-sentence description.
    pub meaning: &'static str,
}

const fn spec(number: usize) -> Spec {
    let Definition { name, omg, domain, default, levels, meaning, .. } = DEFINITIONS[number];
    Spec { property: PROPERTIES[number], name, omg, domain, default, levels, meaning }
}

static SPECS: [Spec; PROPERTIES.len()] = {
    let (mut all, mut number) = ([spec(0); PROPERTIES.len()], 1);
    while number < all.len() {
        all[number] = spec(number);
        number += 1;
    }
    all
};

impl Property {
    /// The definitions of the variants, in numeric order. [`QosKey::all`] lists every property.
    pub fn all() -> &'static [Spec] {
        &SPECS
    }

    /// The definition of this property.
    pub fn spec(self) -> &'static Spec {
        &SPECS[self as usize]
    }
}

/// Parses the property's name or its OMG name, ignoring letter case and separators.
impl FromStr for Property {
    type Err = QosError;

    fn from_str(text: &str) -> Result<Property, QosError> {
        let found = text.parse().ok().and_then(QosKey::property);
        found.ok_or_else(|| QosError::BadProperty(text.to_string()))
    }
}

/// The same for the properties of [`Property`].
impl Qos {
    /// The value set at this level, if any. See [`Qos::value`].
    pub fn get(&self, property: Property) -> Option<i64> {
        self.value(property.into())
    }

    /// Sets a property, or unsets it with `None`. [`Qos::check`] validates the value.
    pub fn set(&mut self, property: Property, value: Option<i64>) {
        self.apply(&[(property.into(), value)]);
    }

    /// Parses and validates a value for `property`. The word `inherit` yields `None`.
    pub fn parse(property: Property, value: &str) -> Result<Option<i64>, QosError> {
        let bad = |_| QosError::BadValue { property, value: value.to_string() };
        QosKey::from(property).parse_value(value).map_err(bad)
    }

    /// The properties that are set, in numeric order. See [`Qos::entries`].
    pub fn iter(&self) -> impl Iterator<Item = (Property, i64)> + '_ {
        self.entries().filter_map(|(key, value)| Some((key.property()?, value)))
    }

    /// Returns an error for each setting that is invalid at `level`. See [`Qos::errors`].
    pub fn check(&self, level: Level) -> Vec<QosError> {
        self.errors(level).into_iter().filter_map(SettingError::into_qos_error).collect()
    }

    /// Applies each change with [`Qos::set`].
    pub fn change(&mut self, changes: &[QosChange]) {
        changes.iter().for_each(|(property, value)| self.set(*property, *value));
    }

    /// The effective value of `property`: the first one set in `levels`, which lists the lowest
    /// level first, or else the default. See [`QosKey::resolve`].
    pub fn resolve(levels: &[&Qos], property: Property) -> i64 {
        QosKey::from(property).resolve(levels)
    }
}

impl<const N: usize> From<[(Property, i64); N]> for Qos {
    fn from(set: [(Property, i64); N]) -> Qos {
        set.into_iter().map(|(property, value)| (property.into(), Some(value))).collect()
    }
}

impl PropertyValue {
    /// Like [`PropertyValue::of`].
    pub fn new(property: Property, value: i64) -> PropertyValue {
        PropertyValue::of(property.into(), value)
    }
}

/// The error for an invalid setting of a [`Property`]. It has the messages of [`SettingError`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{}", SettingError::from(self.clone()))]
pub enum QosError {
    /// No property has this name.
    BadProperty(String),
    /// `value` is outside the domain of `property`.
    BadValue { property: Property, value: String },
    /// `property` cannot be set at `level`.
    Unavailable { property: Property, level: Level },
}

impl QosError {
    /// The codes that the error messages start with.
    pub const CODES: [&str; 3] = SettingError::CODES;
}

impl From<QosError> for SettingError {
    fn from(error: QosError) -> SettingError {
        match error {
            QosError::BadProperty(name) => SettingError::BadProperty(name),
            QosError::BadValue { property, value } => {
                SettingError::BadValue { key: property.into(), value }
            }
            QosError::Unavailable { property, level } => {
                SettingError::Unavailable { key: property.into(), level }
            }
        }
    }
}

impl SettingError {
    fn into_qos_error(self) -> Option<QosError> {
        Some(match self {
            SettingError::BadProperty(name) => QosError::BadProperty(name),
            SettingError::BadValue { key, value } => {
                QosError::BadValue { property: key.property()?, value }
            }
            SettingError::Unavailable { key, level } => {
                QosError::Unavailable { property: key.property()?, level }
            }
        })
    }
}
