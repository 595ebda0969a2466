//! Finds, parses, checks and encodes QoS properties by their keys.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::table::DEFINITIONS;
use super::table::{BYTES_MAX, COUNT_MAX};
use super::{Definition, Level, Qos, QosKey, SettingError};
use crate::{RedeliveryDelays, parse};

/// The value of `retention=forever`.
pub const FOREVER: i64 = i64::MAX;

impl QosKey {
    /// All properties, in numeric order.
    pub fn all() -> impl Iterator<Item = QosKey> {
        (0..DEFINITIONS.len() as u8).map(QosKey)
    }

    /// The properties that can be set at `level`, in numeric order.
    pub fn at(level: Level) -> impl Iterator<Item = QosKey> {
        QosKey::all().filter(move |key| key.definition().levels.contains(&level))
    }

    /// The definition of this property.
    pub fn definition(self) -> Definition {
        // A key is made only from a row of the table.
        DEFINITIONS[usize::from(self.0)]
    }

    /// The protocol version that a node must speak to know this property; 0 if any will do.
    pub fn since(self) -> u16 {
        self.definition().since
    }

    /// Like [`since`](QosKey::since), for one value, which may be newer than its property.
    #[doc(hidden)]
    pub fn since_with(self, value: Option<i64>) -> u16 {
        if value.is_some_and(|value| self.is_forever(value)) {
            return 18;
        }
        let is_keep_latest = self == QosKey::ON_SAME_SUBJECT && value == Some(3);
        let is_long_delay = self == QosKey::REDELIVERY_DELAY
            && value
                .and_then(RedeliveryDelays::of_number)
                .is_some_and(RedeliveryDelays::exceeds_an_hour);
        if is_keep_latest || is_long_delay { 16 } else { self.since() }
    }

    /// Parses and validates a value. The word `inherit` yields `None`.
    pub fn parse_value(self, text: &str) -> Result<Option<i64>, SettingError> {
        if parse::spells(text, "inherit") {
            return Ok(None);
        }
        if self == QosKey::RETENTION && parse::spells(text, "off") {
            return Ok(Some(0));
        }
        if self == QosKey::RETENTION && parse::spells(text, "forever") {
            return Ok(Some(FOREVER));
        }
        let bad = || SettingError::BadValue { key: self, value: text.to_string() };
        let domain = self.definition().domain;
        domain.read(text).filter(|value| self.allows(*value)).map(Some).ok_or_else(bad)
    }

    /// A `retention` under a second was meant in another unit, and would delete the whole history.
    fn allows(self, value: i64) -> bool {
        let is_too_short = self == QosKey::RETENTION && (1..1000).contains(&value);
        (self.definition().domain.holds(value) && !is_too_short) || self.is_forever(value)
    }

    /// What ends too early if `text` is a number without a unit that was not meant as milliseconds. `None` if it
    /// has a unit, or nothing is lost.
    #[doc(hidden)]
    pub fn loss_without_unit(self, text: &str) -> Option<&'static str> {
        let number = text.trim().parse::<u64>().ok().filter(|number| *number > 0)?;
        Some(match self {
            QosKey::TIMEOUT => "events expire",
            // A larger number is rarely meant as seconds.
            QosKey::ACK_WAIT if number < 1000 => "a delivery that is not acknowledged fails",
            QosKey::REDELIVERY_DELAY | QosKey::REDELIVERY_DELAY_MAX if number < 1000 => {
                "a failed event uses its next attempt"
            }
            QosKey::HISTORY_AGE | QosKey::RETENTION => "events leave the history",
            QosKey::KEEP_LAST_AGE => "last values are forgotten",
            QosKey::INACTIVITY_EXPIRY => "a proxy without a client is deleted",
            QosKey::DEDUP_WINDOW => "the ids of events are forgotten",
            _ => return None,
        })
    }

    pub(super) fn is_forever(self, value: i64) -> bool {
        self == QosKey::RETENTION && value == FOREVER
    }

    /// Describes the allowed values, for an error.
    pub(super) fn allowed(self) -> String {
        match self {
            QosKey::RETENTION => {
                "off, forever, or 1s to 3650d; write the unit, as in 12h or 30d".into()
            }
            _ => self.definition().domain.to_string(),
        }
    }

    /// Formats a value in the syntax that [`QosKey::parse_value`] accepts.
    pub fn show(self, value: Option<i64>) -> String {
        match value {
            None => "inherit".into(),
            Some(value) if self.is_forever(value) => "forever".into(),
            Some(value) => self.definition().domain.show(value),
        }
    }

    /// Checks that the property can be set to `value`, or unset, at `level`.
    pub fn check(self, level: Level, value: Option<i64>) -> Result<(), SettingError> {
        let Definition { levels, .. } = self.definition();
        if !levels.contains(&level) {
            return Err(SettingError::Unavailable { key: self, level });
        }
        match value.filter(|value| !self.allows(*value)) {
            Some(value) => Err(SettingError::BadValue { key: self, value: value.to_string() }),
            None => Ok(()),
        }
    }

    /// The effective value: the first one set in `levels`, which lists the lowest level first, or
    /// else the default. `history_age` is the shorter of itself and `retention`.
    pub fn resolve(self, levels: &[&Qos]) -> i64 {
        match self {
            QosKey::HISTORY_AGE => history_age(levels).filter(|ms| *ms < FOREVER).unwrap_or(0),
            _ => self.set_at(levels).unwrap_or_else(|| self.default_at(levels)),
        }
    }

    /// The value that applies if none of `levels` sets this property. Some defaults yield to what is set
    /// for other properties.
    pub fn default_at(self, levels: &[&Qos]) -> i64 {
        let is_set = |key: QosKey| key.set_at(levels).is_some();
        let is_limited_by = |other| is_set(other) || history_age(levels).is_some();
        // A dead letter would break such a proxy's order.
        let keeps_order = || {
            let is_one = |key: QosKey| key.resolve(levels) == 1;
            [QosKey::ORDER_BY_KEY, QosKey::EXCLUSIVE_CONSUMER, QosKey::MAX_IN_FLIGHT]
                .into_iter()
                .any(is_one)
        };
        match self {
            QosKey::HISTORY_EVENTS if is_limited_by(QosKey::HISTORY_BYTES) => COUNT_MAX,
            QosKey::HISTORY_BYTES if is_limited_by(QosKey::HISTORY_EVENTS) => BYTES_MAX,
            QosKey::MAX_DELIVERIES if keeps_order() => 0,
            QosKey::REDELIVERY_DELAY_MAX if is_set(QosKey::REDELIVERY_DELAY) => 0,
            _ => self.definition().default,
        }
    }

    /// The first value that is set in `levels`.
    #[doc(hidden)]
    pub fn set_at(self, levels: &[&Qos]) -> Option<i64> {
        levels.iter().find_map(|qos| qos.implied(self))
    }
}

/// The age up to which events are retained, under either of its names, if one was chosen.
fn history_age(levels: &[&Qos]) -> Option<i64> {
    let ages = [QosKey::HISTORY_AGE, QosKey::RETENTION].map(|key| key.set_at(levels));
    ages.into_iter().flatten().filter(|ms| *ms > 0).min()
}

impl fmt::Debug for QosKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.definition().omg)
    }
}

impl fmt::Display for QosKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.definition().name)
    }
}

/// Parses the property's name or its OMG name, ignoring letter case and separators.
impl FromStr for QosKey {
    type Err = SettingError;

    fn from_str(text: &str) -> Result<QosKey, SettingError> {
        let found = QosKey::all().find(|key| parse::spells(text, key.definition().omg));
        found.ok_or_else(|| SettingError::BadProperty(text.to_string()))
    }
}

/// Human-readable formats use the name. Binary formats, as on disk, use the number.
impl Serialize for QosKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match serializer.is_human_readable() {
            true => serializer.serialize_str(self.definition().name),
            false => serializer.serialize_u8(self.0),
        }
    }
}

impl<'de> Deserialize<'de> for QosKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<QosKey, D::Error> {
        if deserializer.is_human_readable() {
            return String::deserialize(deserializer)?.parse().map_err(de::Error::custom);
        }
        let number = u8::deserialize(deserializer)?;
        let found = QosKey::all().find(|key| key.0 == number);
        found.ok_or_else(|| de::Error::custom("a QoS property that this build does not know"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OnFilterError;

    const KEY: QosKey = QosKey::ON_FILTER_ERROR;

    #[test]
    fn every_key_has_its_number_its_names_and_an_allowed_default() {
        for (number, key) in QosKey::all().enumerate() {
            let Definition { name, omg, domain, default, since, .. } = key.definition();
            assert_eq!(postcard::to_stdvec(&key).unwrap(), [number as u8], "{name}");
            assert_eq!([name.parse(), omg.parse()], [Ok(key), Ok(key)]);
            assert!(domain.holds(default), "{name}");
            assert_eq!(key.parse_value(&key.show(Some(default))), Ok(Some(default)));
            assert_eq!(since == 0, key.property().is_some(), "{name}");
        }
    }

    #[test]
    fn on_filter_error_is_read_as_people_write_it() {
        for (text, expected) in [
            ("skip", OnFilterError::Skip),
            ("Deliver", OnFilterError::Deliver),
            ("dead_letter", OnFilterError::DeadLetter),
            ("dead-letter", OnFilterError::DeadLetter),
            ("DeadLetter", OnFilterError::DeadLetter),
        ] {
            assert_eq!((KEY, KEY.parse_value(text).unwrap()), expected.setting(), "{text}");
            assert_eq!(OnFilterError::resolve(&[&Qos::from_iter([expected.setting()])]), expected);
        }
    }

    #[test]
    fn a_retention_is_off_or_at_least_a_second() {
        let key = QosKey::RETENTION;
        for (text, ms) in [("Off", 0), ("0", 0), ("1000", 1000), ("3650d", 315_360_000_000)] {
            assert_eq!(key.parse_value(text), Ok(Some(ms)), "{text}");
        }
        for text in ["7", "999ms", "3651d", "always", "1mo"] {
            let said = key.parse_value(text).unwrap_err().to_string();
            assert!(said.ends_with("write the unit, as in 12h or 30d"), "{said}");
        }
        assert!(key.check(Level::Channel, Some(7)).is_err());
    }

    #[test]
    fn a_retention_of_forever_lifts_every_limit_and_is_hidden_from_older_clients() {
        let key = QosKey::RETENTION;
        let mut qos = Qos::from_iter([(key, key.parse_value(" Forever").unwrap())]);
        let limits = [QosKey::HISTORY_AGE, QosKey::HISTORY_EVENTS, QosKey::HISTORY_BYTES];
        assert_eq!(limits.map(|limit| limit.resolve(&[&qos])), [0, COUNT_MAX, BYTES_MAX]);
        let json = serde_json::to_string(&qos).unwrap();
        assert_eq!(json, r#"{"retention":"forever"}"#);
        assert_eq!(serde_json::from_str::<Qos>(&json).unwrap(), qos);
        assert_eq!(qos.since(), 18);
        qos.retain_known(17);
        assert_eq!(qos, Qos::default());
    }

    #[test]
    fn any_limit_of_the_history_lifts_the_defaults_of_the_others() {
        use QosKey as K;
        let (events, bytes) = (10_000, 16 << 20);
        for (qos, expected) in [
            (Qos::default(), [0, events, bytes]),
            (Qos::from([(K::HISTORY_AGE, 0), (K::RETENTION, 0)]), [0, events, bytes]),
            (Qos::from([(K::HISTORY_AGE, 5000)]), [5000, COUNT_MAX, BYTES_MAX]),
            (Qos::from([(K::RETENTION, 5000)]), [5000, COUNT_MAX, BYTES_MAX]),
            (
                Qos::from([(K::HISTORY_AGE, 5000), (K::RETENTION, FOREVER)]),
                [5000, COUNT_MAX, BYTES_MAX],
            ),
            (Qos::from([(K::HISTORY_EVENTS, 7)]), [0, 7, BYTES_MAX]),
            (Qos::from([(K::HISTORY_BYTES, 7), (K::RETENTION, 5000)]), [5000, COUNT_MAX, 7]),
        ] {
            let limits = [K::HISTORY_AGE, K::HISTORY_EVENTS, K::HISTORY_BYTES];
            assert_eq!(limits.map(|limit| limit.resolve(&[&qos])), expected, "{qos:?}");
        }
    }

    #[test]
    fn only_a_proxy_that_keeps_no_order_has_a_default_limit_on_attempts() {
        let attempts = |qos: Qos| QosKey::MAX_DELIVERIES.resolve(&[&Qos::default(), &qos]);
        assert_eq!(attempts(Qos::default()), 25);
        for key in [QosKey::ORDER_BY_KEY, QosKey::EXCLUSIVE_CONSUMER, QosKey::MAX_IN_FLIGHT] {
            assert_eq!(attempts(Qos::from([(key, 1)])), 0, "{key}");
            assert_eq!(attempts(Qos::from([(key, 1), (QosKey::MAX_DELIVERIES, 3)])), 3, "{key}");
        }
    }

    #[test]
    fn errors_name_what_would_be_right() {
        for (error, expected) in [
            (KEY.parse_value("drop").unwrap_err(), "allowed: skip, deliver, dead_letter"),
            (KEY.check(Level::Proxy, Some(3)).unwrap_err(), "on_filter_error cannot be '3'"),
            (KEY.check(Level::Lane, None).unwrap_err(), "set it on a channel, an admin, a proxy"),
            ("on_error".parse::<QosKey>().unwrap_err(), "there is no property 'on_error'"),
        ] {
            let message = error.to_string();
            assert!(message.starts_with(error.code()) && message.contains(expected), "{message}");
        }
    }

    #[test]
    fn an_added_property_is_encoded_like_the_others() {
        let mut qos = Qos::from([(QosKey::ORDER_POLICY, 2)]);
        let released = qos.clone();
        qos.apply(&[OnFilterError::DeadLetter.setting()]);
        let json = r#"{"order_policy":"priority","on_filter_error":"dead_letter"}"#;
        assert_eq!(serde_json::to_string(&qos).unwrap(), json);
        assert_eq!(serde_json::from_str::<Qos>(json).unwrap(), qos);
        let bytes = [2, 9, 4, 37, 4];
        assert_eq!(postcard::to_stdvec(&qos).unwrap(), bytes);
        assert_eq!(postcard::from_bytes::<Qos>(&bytes).unwrap(), qos);

        assert_eq!((released.since(), qos.since()), (0, 13));
        qos.retain_known(13);
        assert_ne!(qos, released);
        qos.retain_known(12);
        assert_eq!(qos, released);
    }
}
