//! Why a QoS property cannot be set. The codes follow OMG's `QoSError_code`.

use thiserror::Error;

use super::{Level, QosKey};

/// The error for an invalid setting of a property. Its message starts with its
/// [code](SettingError::code).
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SettingError {
    /// No property has this name.
    #[error("bad_property: there is no property '{0}'; `qos properties` lists them")]
    BadProperty(String),
    /// `value` is outside the domain of the property.
    #[error("bad_value: {key} cannot be '{value}'; allowed: {}", key.allowed())]
    BadValue { key: QosKey, value: String },
    /// The property cannot be set at `level`.
    #[error(
        "unavailable_property: {key} is not set on {}; set it on {}",
        article(*level), levels(*key)
    )]
    Unavailable { key: QosKey, level: Level },
}

impl SettingError {
    /// The code of [`SettingError::BadValue`].
    pub const BAD_VALUE: &str = "bad_value";

    /// The stable name of the error, which its message starts with.
    pub fn code(&self) -> &'static str {
        match self {
            SettingError::BadProperty(_) => "bad_property",
            SettingError::BadValue { .. } => SettingError::BAD_VALUE,
            SettingError::Unavailable { .. } => "unavailable_property",
        }
    }
}

fn article(level: Level) -> String {
    let article = if matches!(level, Level::Admin | Level::Event) { "an" } else { "a" };
    format!("{article} {level}")
}

fn levels(key: QosKey) -> String {
    let levels: Vec<String> = key.definition().levels.iter().map(|l| article(*l)).collect();
    levels.join(", ")
}
