//! Values in the bodies of requests, as people write them.

use std::collections::BTreeMap;

use aqueduct_client::unstable::QosEntry;
use serde::Deserialize;
use serde_json::Value;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{AdditionalProperties, ObjectBuilder, Schema, SchemaType, Type};
use utoipa::{PartialSchema, ToSchema};

use crate::support::event_times::now_ms;
use crate::types::{Code, Level, Qos, QosKey, Rejection, Start, Subscription, TypePattern, parse};
use crate::wire::admin::{QosSpec, QosValidation};

/// QoS properties by name. Their values are checked when their level is known.
#[derive(Debug, Default, Deserialize)]
#[serde(try_from = "BTreeMap<String, Value>")]
pub struct QosInput(pub QosSpec);

impl TryFrom<BTreeMap<String, Value>> for QosInput {
    type Error = String;

    fn try_from(values: BTreeMap<String, Value>) -> Result<QosInput, String> {
        let entry = |(name, value): (String, Value)| {
            let text = match &value {
                Value::Null => "inherit".into(),
                // Only `redelivery_delay` is a list.
                Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join("/"),
                Value::Object(_) => return Err(format!("the value of `{name}` is an object")),
                value => text(value),
            };
            Ok((name, text))
        };
        values.into_iter().map(entry).collect::<Result<_, _>>().map(QosInput)
    }
}

/// A value as the command line takes it. `30.0` is `30`, since some languages write every number so.
fn text(value: &Value) -> String {
    match (value, value.as_f64()) {
        (Value::String(text), _) => text.clone(),
        (_, Some(number)) if value.is_f64() => number.to_string(),
        _ => value.to_string(),
    }
}

impl QosInput {
    /// The settings for `level`. The rejection lists the invalid entries.
    pub fn entries(&self, level: Level) -> Result<Vec<QosEntry>, Rejection> {
        QosValidation::entries(level, &self.0).map_err(|faults| {
            let faults: Vec<String> = faults.into_iter().map(|fault| fault.message).collect();
            Rejection::new(Code::InvalidQos, faults.join("; "))
                .hint("/v1/qos/properties lists names, levels and ranges")
        })
    }

    pub fn qos(&self, level: Level) -> Result<Qos, Rejection> {
        self.entries(level).map(QosEntry::collect)
    }
}

impl PartialSchema for QosInput {
    fn schema() -> RefOr<Schema> {
        let value =
            || any_of(&[Type::String, Type::Number, Type::Boolean, Type::Array, Type::Null]);
        let object = ObjectBuilder::new()
            .description(Some(
                "QoS properties by name. Durations are milliseconds or have a unit (`\"30s\"`), sizes \
                 are bytes or have a unit (`\"64MiB\"`). `null` unsets a property, so that it is \
                 inherited.",
            ))
            .additional_properties(Some(AdditionalProperties::RefOr(value().into())));
        let add = |object: ObjectBuilder, key: QosKey| {
            let definition = key.definition();
            let description = format!("{}. Allowed: {}.", definition.meaning, definition.domain);
            object.property(definition.name, value().description(Some(description)))
        };
        QosKey::all().fold(object, add).into()
    }
}

impl ToSchema for QosInput {}

/// Where a proxy starts or continues.
#[derive(Debug, Default, Deserialize)]
#[serde(try_from = "Value")]
pub struct Position(pub Start);

impl TryFrom<Value> for Position {
    type Error = String;

    fn try_from(value: Value) -> Result<Position, String> {
        let position = parse::position(&text(&value), now_ms());
        position.map(|position| Position(position.start)).map_err(|why| format!("`from`: {why}"))
    }
}

impl PartialSchema for Position {
    fn schema() -> RefOr<Schema> {
        let description = "A position in a channel: `new`, `all`, a sequence, `last:100` for the newest \
                           events, or a time such as `-2h` or `2027-01-31T12:00:00Z`.";
        any_of(&[Type::String, Type::Integer]).description(Some(description)).into()
    }
}

impl ToSchema for Position {}

fn any_of(types: &[Type]) -> ObjectBuilder {
    ObjectBuilder::new().schema_type(SchemaType::Array(types.to_vec()))
}

/// The subscription of the fields `types` and `filter`.
pub fn subscription(types: Option<Vec<TypePattern>>, filter: Option<&str>) -> Subscription {
    types.into_iter().flatten().collect::<Subscription>().with_filter(filter)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn qos_values_are_taken_as_people_write_them() {
        for (name, value, meant) in [
            ("ack_wait", json!("30s"), Some("30000")),
            ("AckWait", json!(30000), Some("30000")),
            ("ack_wait", json!(30000.0), Some("30000")),
            ("ack_wait", json!(null), Some("inherit")),
            ("exclusive_consumer", json!(true), Some("true")),
            ("order_policy", json!("priority"), Some("priority")),
            ("max_deliveries", json!(1.5), None),
            ("max_deliveries", json!(-1), None),
            ("max_deliveries", json!(1e30), None),
            ("max_deliveries", json!({}), None),
            ("dead_letter_channel", json!("failed"), Some("failed")),
            ("colour", json!("red"), None),
        ] {
            let input = from_value::<QosInput>(json!({name: value})).ok();
            let settings = input.and_then(|input| input.entries(Level::Proxy).ok());
            let shown = settings.map(|entries| entries[0].text());
            assert_eq!(shown.as_deref(), meant, "{name}: {value}");
        }
    }

    #[test]
    fn a_list_of_delays_may_be_an_array() {
        let qos = |value| {
            let input: QosInput = from_value(json!({"redelivery_delay": value})).unwrap();
            input.qos(Level::Proxy).unwrap()
        };
        assert_eq!(qos(json!([100, "1s"])), qos(json!("100/1000")));
    }

    #[test]
    fn a_position_is_a_word_a_sequence_or_a_time() {
        for (value, meant) in [
            (json!("new"), Some(Start::New)),
            (json!(" ALL "), Some(Start::All)),
            (json!(17), Some(Start::Seq(17))),
            (json!("seq:17"), Some(Start::Seq(17))),
            (json!("time:1970-01-01T00:00:02Z"), Some(Start::Time(2000))),
            (json!("last:5"), Some(Start::last(5))),
            (json!("time:soon"), None),
            (json!(-1), None),
            (json!([1]), None),
            (json!(true), None),
        ] {
            assert_eq!(from_value::<Position>(value.clone()).ok().map(|p| p.0), meant, "{value}");
        }
    }
}
