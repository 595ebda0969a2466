//! A property with a value of any kind: a number, a rate, or the name of a channel.

use super::{Qos, QosKey, QosSetting, SettingError};
use crate::{Name, parse};

/// A property and its new value. Unlike a [`QosSetting`], it can hold the name in `dead_letter_channel`,
/// and the period in `rate_limit=30/m`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QosEntry {
    setting: QosSetting,
    channel: Option<Name>,
    period_ms: Option<i64>,
}

impl QosEntry {
    /// Parses and validates a value as a user writes it. The word `inherit` unsets the property.
    pub fn parse(key: QosKey, text: &str) -> Result<QosEntry, SettingError> {
        if key == QosKey::RATE_LIMIT && text.contains('/') {
            return QosEntry::rate(text)
                .ok_or_else(|| SettingError::BadValue { key, value: text.into() });
        }
        let is_unset = || ["inherit", &key.show(Some(0))].contains(&text.trim());
        match text.parse() {
            Ok(name) if key == QosKey::DEAD_LETTER_CHANNEL && !is_unset() => {
                Ok(QosEntry::dead_letters_to(name))
            }
            _ => key.parse_value(text).map(|value| QosEntry::from((key, value))),
        }
    }

    /// Parses `30/m` or `5/10s`. A period of one second is left out, so that every release takes it.
    fn rate(text: &str) -> Option<QosEntry> {
        let (count, period) = text.split_once('/')?;
        let count = QosKey::RATE_LIMIT.parse_value(count).ok()??;
        let period = period.trim();
        let one = if period.starts_with(char::is_alphabetic) { "1" } else { "" };
        let ms =
            i64::try_from(parse::duration(&format!("{one}{period}")).ok()?.as_millis()).ok()?;
        let definition = QosKey::RATE_LIMIT_PERIOD.definition();
        let period_ms = (ms != definition.default).then_some(ms);
        let setting = (QosKey::RATE_LIMIT, Some(count));
        definition.domain.holds(ms).then_some(QosEntry { setting, channel: None, period_ms })
    }

    pub(super) fn dead_letters_to(channel: Name) -> QosEntry {
        QosEntry {
            setting: (QosKey::DEAD_LETTER_CHANNEL, None),
            channel: Some(channel),
            period_ms: None,
        }
    }

    /// The property.
    pub fn key(&self) -> QosKey {
        self.setting.0
    }

    /// The property with its number. For a name it has none.
    pub fn setting(&self) -> QosSetting {
        self.setting
    }

    /// All that the entry sets: [`QosEntry::setting`], and the period of a rate.
    pub fn settings(&self) -> impl Iterator<Item = QosSetting> + use<> {
        let period = self.period_ms.map(|ms| (QosKey::RATE_LIMIT_PERIOD, Some(ms)));
        std::iter::once(self.setting).chain(period)
    }

    /// The value, if it is the name of a channel.
    pub fn channel(&self) -> Option<&Name> {
        self.channel.as_ref()
    }

    /// The value in the syntax that [`QosEntry::parse`] accepts.
    pub fn text(&self) -> String {
        let number = self.key().show(self.setting.1);
        match (&self.channel, self.period_ms) {
            (Some(channel), _) => channel.to_string(),
            (None, Some(ms)) => format!("{number}/{ms}ms"),
            (None, None) => number,
        }
    }

    /// Applies entries in order to an empty set.
    pub fn collect(entries: impl IntoIterator<Item = QosEntry>) -> Qos {
        let entries = Vec::from_iter(entries);
        let mut qos: Qos = entries.iter().flat_map(QosEntry::settings).collect();
        let last = entries.into_iter().rfind(|entry| entry.key() == QosKey::DEAD_LETTER_CHANNEL);
        qos.dead_letter_channel = last.and_then(|entry| entry.channel);
        qos
    }
}

impl From<QosSetting> for QosEntry {
    fn from(setting: QosSetting) -> QosEntry {
        QosEntry { setting, channel: None, period_ms: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rate(text: &str) -> Qos {
        let entry = QosEntry::parse(QosKey::RATE_LIMIT, text).unwrap();
        assert_eq!(QosEntry::parse(QosKey::RATE_LIMIT, &entry.text()).unwrap(), entry);
        QosEntry::collect([entry])
    }

    #[test]
    fn a_rate_is_a_number_and_a_period() {
        for text in ["30/m", "30/min", " 30 / minute", "30/1m", "30/60s"] {
            let json = serde_json::to_string(&rate(text)).unwrap();
            assert_eq!(json, r#"{"rate_limit":30,"rate_limit_period":60000}"#);
            assert_eq!(serde_json::from_str::<Qos>(&json).unwrap(), rate(text));
        }
        assert_eq!([rate("30/s").since(), rate("1/d").since()], [0, 16]);
        for wrong in ["30/", "/m", "30/60", "30/0s", "1/8d", "-1/m", "inherit/m", "1/m/s"] {
            let error = QosEntry::parse(QosKey::RATE_LIMIT, wrong).unwrap_err();
            assert!(error.to_string().contains("up to 7 days as in 30/m"), "{error}");
        }
    }

    #[test]
    fn a_bare_rate_is_per_second_whatever_was_set_before_or_above() {
        let mut slow = rate("30/m");
        assert_eq!(QosKey::RATE_LIMIT_PERIOD.resolve(&[&Qos::default(), &slow]), 60_000);
        assert_eq!(QosKey::RATE_LIMIT_PERIOD.resolve(&[&rate("5"), &slow]), 1000);
        slow.apply(&[(QosKey::RATE_LIMIT, Some(5))]);
        assert_eq!(slow, rate("5"));
    }
}
