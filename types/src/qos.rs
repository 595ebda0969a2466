//! Quality of service (QoS): the properties of OMG Notification Service 1.1, §2.5, followed by
//! Aqueduct's own, which start at `scheduling_policy`.
//!
//! A property is set at a [`Level`] and inherited by the levels below that do not set it. The table behind
//! [`QosKey::definition`] is the only source of names, ranges, defaults and levels. A test compares
//! docs/reference/properties.md with it.

mod encoding;
mod entry;
mod error;
pub(crate) mod key;
mod property;
mod table;
mod values;

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::entry::QosEntry;
pub use self::error::SettingError;
pub use self::property::{Property, QosChange};
pub use self::table::{Definition, QosKey};
pub use self::values::{PropertyValue, PropertyValues, QosSource, QosValues};
use super::{KeyRate, Name, RedeliveryDelays, parse};

/// A level at which a QoS property can be set. Lower levels inherit from higher ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// The channel, above all other levels.
    Channel,
    /// A consumer admin: a group of proxies (OMG ConsumerAdmin).
    Admin,
    /// A proxy, which serves one consumer or several competing ones (OMG SupplierProxy).
    Proxy,
    /// The header of a single event.
    Event,
    /// A supplier admin: a group of lanes (OMG SupplierAdmin).
    SupplierAdmin,
    /// A lane, which serves one supplier (OMG ConsumerProxy).
    Lane,
}

/// The values that a property accepts. Every value is represented as an `i64`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Domain {
    /// An integer in an inclusive range.
    Number {
        /// The smallest value.
        min: i64,
        /// The greatest value.
        max: i64,
        /// The unit, such as `ms` or `bytes`; may be empty.
        unit: &'static str,
    },
    /// A boolean, represented as 0 or 1.
    Flag,
    /// One of these keywords, represented by its index.
    Word(&'static [&'static str]),
    /// A list of delays, represented by [`RedeliveryDelays::number`].
    Backoff,
    /// A number of deliveries in a period, such as `30/m`. [`QosKey::parse_value`] gives its value.
    KeyRate,
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Level::Channel => "channel",
            Level::Admin => "admin",
            Level::Proxy => "proxy",
            Level::Event => "event",
            Level::SupplierAdmin => "supplier admin",
            Level::Lane => "lane",
        })
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            &table::RATES => f.write_str(
                "0 to 1000000000 events per second, or per period of up to 7 days as in 30/m",
            ),
            Domain::Number { min, max, unit } => {
                write!(f, "{min} to {max}")?;
                if unit.is_empty() { Ok(()) } else { write!(f, " {unit}") }
            }
            Domain::Flag => f.write_str("true, false"),
            &table::CHANNEL_NAMES => f.write_str("a channel's name"),
            Domain::Word(words) => f.write_str(&words.join(", ")),
            Domain::Backoff => f.write_str(RedeliveryDelays::ALLOWED),
            Domain::KeyRate => f.write_str(KeyRate::ALLOWED),
        }
    }
}

impl Domain {
    /// Whether `value` is in the domain.
    pub fn holds(self, value: i64) -> bool {
        match self {
            Domain::Number { min, max, .. } => (min..=max).contains(&value),
            Domain::Flag => value == 0 || value == 1,
            Domain::Word(words) => usize::try_from(value).is_ok_and(|place| place < words.len()),
            Domain::Backoff => RedeliveryDelays::of_number(value).is_some(),
            Domain::KeyRate => KeyRate::of_number(value).is_some(),
        }
    }

    /// Formats `value` in the syntax that [`QosKey::parse_value`] accepts.
    pub fn show(self, value: i64) -> String {
        match self {
            Domain::Number { .. } => value.to_string(),
            Domain::Flag => (value != 0).to_string(),
            Domain::Word(words) => {
                let word = usize::try_from(value).ok().and_then(|place| words.get(place));
                word.map_or_else(|| value.to_string(), |word| (*word).to_string())
            }
            Domain::Backoff => {
                RedeliveryDelays::of_number(value).unwrap_or(RedeliveryDelays::NONE).to_string()
            }
            Domain::KeyRate => KeyRate::of_number(value).unwrap_or(KeyRate::NONE).to_string(),
        }
    }

    /// The unit of a numeric value; may be empty.
    pub fn unit(self) -> &'static str {
        match self {
            Domain::Number { unit, .. } => unit,
            Domain::Backoff => "ms",
            Domain::Flag | Domain::Word(_) | Domain::KeyRate => "",
        }
    }

    fn read(self, text: &str) -> Option<i64> {
        match self {
            Domain::Number { unit: "ms", .. } => parse::millis(text).ok()?.try_into().ok(),
            Domain::Number { unit: "bytes", .. } => parse::size(text).ok()?.try_into().ok(),
            Domain::Number { .. } => text.trim().parse().ok(),
            Domain::Flag => parse::flag(text).ok().map(i64::from),
            Domain::Word(words) => {
                // OMG writes `PriorityOrder` for `priority`.
                let is_spelled = |word: &&str| {
                    parse::spells(text, word) || parse::spells(text, &format!("{word}_order"))
                };
                words.iter().position(is_spelled).map(|place| place as i64)
            }
            Domain::Backoff => text.parse().ok().map(RedeliveryDelays::number),
            Domain::KeyRate => text.parse().ok().map(KeyRate::number),
        }
    }
}

/// A property and its new value. `None` unsets the property, so that it is inherited again.
pub type QosSetting = (QosKey, Option<i64>);

/// The QoS properties set at one level. Properties that are not set are inherited.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Qos {
    numbers: BTreeMap<QosKey, i64>,
    dead_letter_channel: Option<Name>,
}

impl Qos {
    /// Whether no property is set.
    pub fn is_empty(&self) -> bool {
        self.numbers.is_empty() && self.dead_letter_channel.is_none()
    }

    /// The value set at this level, if any. [`Domain`] describes how values are represented.
    pub fn value(&self, key: QosKey) -> Option<i64> {
        self.numbers.get(&key).copied()
    }

    /// The value that this level decides. A `rate_limit` never inherits its period.
    fn implied(&self, key: QosKey) -> Option<i64> {
        let has_default =
            key == QosKey::RATE_LIMIT_PERIOD && self.value(QosKey::RATE_LIMIT).is_some();
        self.value(key).or_else(|| has_default.then(|| key.definition().default))
    }

    /// [`Qos::entries`], and the period that a bare `rate_limit` implies. An existing object matches a
    /// request if it has all of these.
    #[doc(hidden)]
    pub fn implied_entries(&self) -> impl Iterator<Item = (QosKey, i64)> + '_ {
        QosKey::all().filter_map(|key| Some((key, self.implied(key)?)))
    }

    /// The value of `dead_letter_channel`, which is the one property that is not a number.
    pub fn dead_letter_channel(&self) -> Option<&Name> {
        self.dead_letter_channel.as_ref()
    }

    /// Sets or unsets `dead_letter_channel`.
    pub fn set_dead_letter_channel(&mut self, channel: Option<Name>) {
        self.dead_letter_channel = channel;
    }

    /// The properties that are set to a number, in numeric order.
    pub fn entries(&self) -> impl Iterator<Item = (QosKey, i64)> + '_ {
        self.numbers.iter().map(|(key, value)| (*key, *value))
    }

    /// Sets one property, or unsets it with `None`. See [`Qos::apply`].
    pub fn set(&mut self, key: QosKey, value: Option<i64>) {
        self.apply(&[(key, value)]);
    }

    /// Sets each property, or unsets it with `None`. [`Qos::errors`] validates the values. A change of
    /// `rate_limit` unsets the `rate_limit_period` of earlier calls.
    pub fn apply(&mut self, settings: &[QosSetting]) {
        if settings.iter().any(|(key, _)| *key == QosKey::RATE_LIMIT) {
            self.numbers.remove(&QosKey::RATE_LIMIT_PERIOD);
        }
        for (key, value) in settings {
            match value {
                _ if *key == QosKey::DEAD_LETTER_CHANNEL => self.dead_letter_channel = None,
                Some(value) => drop(self.numbers.insert(*key, *value)),
                None => drop(self.numbers.remove(key)),
            }
        }
    }

    /// Returns an error for each property that is invalid at `level`.
    pub fn errors(&self, level: Level) -> Vec<SettingError> {
        self.all().filter_map(|entry| entry.key().check(level, entry.setting().1).err()).collect()
    }

    /// The names and values as a user writes them, which is how admin requests carry them.
    pub fn to_spec(&self) -> BTreeMap<String, String> {
        self.all().map(|entry| (entry.key().to_string(), entry.text())).collect()
    }

    /// The protocol version that a node must speak to read these properties; 0 if any will do.
    pub fn since(&self) -> u16 {
        self.all().map(|entry| entry.key().since_with(entry.setting().1)).max().unwrap_or(0)
    }

    /// Removes the properties that a build of protocol `version` does not know.
    #[doc(hidden)]
    pub fn retain_known(&mut self, version: u16) {
        self.numbers.retain(|key, value| key.since_with(Some(*value)) <= version);
        self.dead_letter_channel.take_if(|_| QosKey::DEAD_LETTER_CHANNEL.since() > version);
    }

    /// Every property that is set.
    fn all(&self) -> impl Iterator<Item = QosEntry> + '_ {
        let numbers = self.entries().map(|(key, value)| QosEntry::from((key, Some(value))));
        numbers.chain(self.dead_letter_channel.clone().map(QosEntry::dead_letters_to))
    }
}

impl<const N: usize> From<[(QosKey, i64); N]> for Qos {
    fn from(values: [(QosKey, i64); N]) -> Qos {
        values.into_iter().map(|(key, value)| (key, Some(value))).collect()
    }
}

/// Applies the settings in order to an empty set.
impl FromIterator<QosSetting> for Qos {
    fn from_iter<I: IntoIterator<Item = QosSetting>>(settings: I) -> Qos {
        let mut qos = Qos::default();
        qos.apply(&Vec::from_iter(settings));
        qos
    }
}

/// Whether the channel with this name and these properties has the attempts of another channel's jobs.
pub fn is_attempts(name: &crate::Name, qos: &Qos) -> bool {
    name.as_str().ends_with(crate::limits::ATTEMPTS_SUFFIX)
        && qos.value(QosKey::JOB_HISTORY) == Some(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::effective_qos::{Order, ProxyQos};

    #[test]
    fn the_table_is_in_the_order_of_numbers_and_its_defaults_are_allowed() {
        for key in QosKey::all() {
            let Definition { name, omg, domain, default, .. } = key.definition();
            assert!(domain.holds(default), "{name}");
            assert_eq!((omg.parse(), name.parse()), (Ok(key), Ok(key)));
            if let Some(property) = key.property() {
                assert_eq!((format!("{property:?}").as_str(), property.into()), (omg, key));
            }
        }
    }

    #[test]
    fn the_narrowest_level_that_says_something_counts() {
        let mut levels = [Qos::default(), Qos::default(), Qos::default()];
        let order = |[proxy, admin, channel]: &[Qos; 3]| ProxyQos::new(proxy, admin, channel).order;
        assert_eq!(order(&levels), Order::Priority);
        levels[2].set(QosKey::ORDER_POLICY, Some(1));
        assert_eq!(order(&levels), Order::Fifo);
        levels[0].set(QosKey::ORDER_POLICY, Some(3));
        assert_eq!(order(&levels), Order::Deadline);
        levels[0].set(QosKey::ORDER_POLICY, None);
        levels[1].set(QosKey::ORDER_POLICY, Some(0));
        assert_eq!(order(&levels), Order::Priority);
        levels[0].set(QosKey::ORDER_BY_KEY, Some(1));
        assert_eq!(order(&levels), Order::Fifo);
    }

    #[test]
    fn what_is_wrong_is_said_with_what_would_be_right() {
        let said = |key: QosKey, value| key.parse_value(value).unwrap_err().to_string();
        let words = said(QosKey::ORDER_POLICY, "random");
        assert!(words.contains("bad_value") && words.contains("any, fifo, priority, deadline"));
        assert!(said(QosKey::PRIORITY, "40000").contains("-32767 to 32767"));
        assert!("Colour".parse::<QosKey>().unwrap_err().to_string().contains("bad_property"));
        let mut qos = Qos::default();
        qos.set(QosKey::MAX_QUEUE_LENGTH, Some(5));
        qos.set(QosKey::PACING_INTERVAL, Some(-1));
        qos.set(QosKey::STOP_TIME_SUPPORTED, Some(2));
        let said: Vec<String> = qos.errors(Level::Proxy).iter().map(ToString::to_string).collect();
        assert!(said[0].contains("stop_time_supported cannot be '2'"), "{said:?}");
        assert!(said[1].contains("pacing_interval") && said[1].contains("bad_value"), "{said:?}");
        assert!(said[2].contains("unavailable_property") && said[2].contains("a channel"));
    }

    #[test]
    fn json_has_names_and_words_and_the_log_has_numbers() {
        let mut qos = Qos::default();
        qos.set(QosKey::ORDER_POLICY, Some(2));
        qos.set(QosKey::REJECT_NEW_EVENTS, Some(0));
        qos.set(QosKey::PRIORITY, Some(-3));
        let json = serde_json::to_string(&qos).unwrap();
        assert_eq!(json, r#"{"priority":-3,"order_policy":"priority","reject_new_events":false}"#);
        assert_eq!(serde_json::from_str::<Qos>(&json).unwrap(), qos);
        let bytes = postcard::to_stdvec(&qos).unwrap();
        assert_eq!(bytes, [3, 2, 5, 9, 4, 16, 0]);
        assert_eq!(postcard::from_bytes::<Qos>(&bytes).unwrap(), qos);
        assert!(postcard::from_bytes::<Qos>(&[1, 200, 0]).is_err());
        let wrong = serde_json::from_str::<Qos>(r#"{"priority":"high"}"#).unwrap_err();
        assert!(wrong.to_string().contains("-32767 to 32767"), "{wrong}");
    }
}
