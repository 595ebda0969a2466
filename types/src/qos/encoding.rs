//! The encodings of [`Qos`], each a map. Human-readable formats use names and keywords. Binary formats,
//! as on disk, use numbers, and a string for the name of a channel.

use std::collections::BTreeMap;
use std::fmt;

use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::{PropertyValue, Qos, QosEntry, QosKey};

impl Serialize for Qos {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let is_readable = serializer.is_human_readable();
        let length = self.numbers.len() + usize::from(self.dead_letter_channel.is_some());
        let mut map = serializer.serialize_map(Some(length))?;
        for (key, value) in self.entries() {
            match is_readable {
                true => map.serialize_entry(&key, &PropertyValue::of(key, value))?,
                false => map.serialize_entry(&key, &value)?,
            }
        }
        if let Some(name) = &self.dead_letter_channel {
            map.serialize_entry(&QosKey::DEAD_LETTER_CHANNEL, name)?;
        }
        map.end()
    }
}

impl<'de> Deserialize<'de> for Qos {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Qos, D::Error> {
        if !deserializer.is_human_readable() {
            return deserializer.deserialize_map(Binary);
        }
        let named = BTreeMap::<QosKey, PropertyValue>::deserialize(deserializer)?;
        let entries = named.iter().map(|(key, value)| QosEntry::parse(*key, &value.to_string()));
        entries.collect::<Result<Vec<_>, _>>().map(QosEntry::collect).map_err(de::Error::custom)
    }
}

/// Reads a binary format. The receiver validates the numbers.
struct Binary;

impl<'de> de::Visitor<'de> for Binary {
    type Value = Qos;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map of QoS properties")
    }

    fn visit_map<A: de::MapAccess<'de>>(self, mut map: A) -> Result<Qos, A::Error> {
        let mut qos = Qos::default();
        while let Some(key) = map.next_key()? {
            match key {
                QosKey::DEAD_LETTER_CHANNEL => qos.dead_letter_channel = Some(map.next_value()?),
                _ => drop(qos.numbers.insert(key, map.next_value()?)),
            }
        }
        Ok(qos)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Level;

    #[test]
    fn a_dead_letter_channel_is_a_name_in_every_form() {
        let entry = |text| QosEntry::parse(QosKey::DEAD_LETTER_CHANNEL, text);
        let mut qos = QosEntry::collect([entry("7").unwrap(), (QosKey::ACK_WAIT, Some(5)).into()]);
        let json = r#"{"ack_wait":5,"dead_letter_channel":"7"}"#;
        assert_eq!(serde_json::to_string(&qos).unwrap(), json);
        assert_eq!(serde_json::from_str::<Qos>(json).unwrap(), qos);
        let bytes = [2, 24, 10, 39, 1, b'7'];
        assert_eq!(postcard::to_stdvec(&qos).unwrap(), bytes);
        assert_eq!(postcard::from_bytes::<Qos>(&bytes).unwrap(), qos);
        assert_eq!((qos.since(), qos.to_spec()["dead_letter_channel"].as_str()), (14, "7"));
        assert_eq!([Level::Proxy, Level::Admin].map(|level| qos.errors(level).len()), [0, 1]);

        for unset in ["inherit", "CHANNEL.dead"] {
            assert_eq!(entry(unset).unwrap().channel(), None);
        }
        assert!(entry("two words").unwrap_err().to_string().contains("a channel's name"));
        qos.retain_known(13);
        assert_eq!(qos.dead_letter_channel(), None);
    }
}
