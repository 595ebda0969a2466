//! A property with a value of any kind: a number, or the name of a channel.

use super::{Qos, QosKey, QosSetting, SettingError};
use crate::Name;

/// A property and its new value. Unlike a [`QosSetting`], it can hold the name in `dead_letter_channel`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QosEntry {
    setting: QosSetting,
    channel: Option<Name>,
}

impl QosEntry {
    /// Parses and validates a value as a user writes it. The word `inherit` unsets the property.
    pub fn parse(key: QosKey, text: &str) -> Result<QosEntry, SettingError> {
        let is_unset = || ["inherit", &key.show(Some(0))].contains(&text.trim());
        match text.parse() {
            Ok(name) if key == QosKey::DEAD_LETTER_CHANNEL && !is_unset() => {
                Ok(QosEntry::dead_letters_to(name))
            }
            _ => key.parse_value(text).map(|value| QosEntry::from((key, value))),
        }
    }

    pub(super) fn dead_letters_to(channel: Name) -> QosEntry {
        QosEntry { setting: (QosKey::DEAD_LETTER_CHANNEL, None), channel: Some(channel) }
    }

    /// The property.
    pub fn key(&self) -> QosKey {
        self.setting.0
    }

    /// The property with its number. For a name it has none.
    pub fn setting(&self) -> QosSetting {
        self.setting
    }

    /// The value, if it is the name of a channel.
    pub fn channel(&self) -> Option<&Name> {
        self.channel.as_ref()
    }

    /// The value in the syntax that [`QosEntry::parse`] accepts.
    pub fn text(&self) -> String {
        self.channel.as_ref().map_or_else(|| self.key().show(self.setting.1), Name::to_string)
    }

    /// Applies entries in order to an empty set.
    pub fn collect(entries: impl IntoIterator<Item = QosEntry>) -> Qos {
        let mut qos = Qos::default();
        for QosEntry { setting, channel } in entries {
            qos.apply(&[setting]);
            qos.dead_letter_channel = channel.or(qos.dead_letter_channel);
        }
        qos
    }
}

impl From<QosSetting> for QosEntry {
    fn from(setting: QosSetting) -> QosEntry {
        QosEntry { setting, channel: None }
    }
}
