//! Events in answers: CloudEvents in JSON, as `aqueduct sub --cloud-events` prints them.

use aqueduct_client::unstable::{CloudData, split_cloud_event};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::openapi::schema::{AdditionalProperties, SchemaType};
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

use crate::types::{CloudDefaults, EventBytes, Seq};
use crate::wire::DeadLetter;

/// Events per answer of a pull or a listing. A request for more is refused with 400.
pub const EVENTS_MAX: u32 = 1_000;
/// Events per answer if the request does not say.
pub const EVENTS_DEFAULT: u32 = 100;
/// An answer ends with the event that brings it to this size, counted as the events are stored.
pub const ANSWER_BYTES: u64 = 1 << 20;

/// The event as a CloudEvent on one line. One that cannot be decoded is replaced by an event of the type
/// `aqueduct.undecodable`, so that it does not hold up the others.
pub fn cloud_event_json(event: &EventBytes, seq: Seq, source: &str) -> String {
    match event.decode() {
        Ok(event) => event.to_cloud_event_json(CloudDefaults::in_channel(&event, seq, source)),
        Err(error) => serde_json::json!({
            "specversion": "1.0",
            "id": seq.to_string(),
            "source": source,
            "type": "aqueduct.undecodable",
            "data": error.to_string(),
        })
        .to_string(),
    }
}

/// The exact bytes of the event's body, which its JSON form does not always show.
pub fn body_base64(event: &EventBytes) -> String {
    BASE64_STANDARD.encode(event.body())
}

/// An event in the JSON format of CloudEvents 1.0.
#[derive(Debug, Serialize)]
pub struct CloudEvent(Box<RawValue>);

impl CloudEvent {
    /// The event `seq` with this default `source`.
    pub fn new(event: &EventBytes, seq: Seq, source: &str) -> CloudEvent {
        // The text is always JSON.
        CloudEvent(RawValue::from_string(cloud_event_json(event, seq, source)).unwrap_or_default())
    }

    /// The same without its data, and how the body gives that. `None` if the body does not give it.
    pub fn without_data(
        event: &EventBytes,
        seq: Seq,
        source: &str,
    ) -> Option<(CloudEvent, DataFormat)> {
        // The data of an event that cannot be decoded is the reason, and not its body.
        let event = event.decode().ok()?;
        let (attributes, data) =
            split_cloud_event(&event, CloudDefaults::in_channel(&event, seq, source));
        let format = match data {
            CloudData::Absent => DataFormat::None,
            // A `null` without a body.
            CloudData::Json(_) if event.body.is_empty() => return None,
            CloudData::Json(_) => DataFormat::Json,
            CloudData::Text(_) => DataFormat::Text,
            CloudData::Binary(_) => DataFormat::Binary,
        };
        Some((CloudEvent(serde_json::value::to_raw_value(&attributes).ok()?), format))
    }
}

/// What an event's body is: `data` as JSON, `data` as a string, `data_base64`, or no data.
#[derive(Debug, Clone, Copy, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DataFormat {
    Json,
    Text,
    Binary,
    None,
}

impl PartialSchema for CloudEvent {
    fn schema() -> RefOr<Schema> {
        let text = || ObjectBuilder::new().schema_type(Type::String).min_length(Some(1));
        let event = ObjectBuilder::new()
            .description(Some("A CloudEvent 1.0 in the JSON event format."))
            .property("specversion", text().enum_values(Some(["1.0"])))
            .required("specversion")
            .property("data", ObjectBuilder::new().schema_type(SchemaType::AnyValue))
            .additional_properties(Some(AdditionalProperties::FreeForm(true)));
        let required = ["id", "source", "type"].into_iter();
        required.fold(event, |event, name| event.property(name, text()).required(name)).into()
    }
}

impl ToSchema for CloudEvent {}

/// An event and its position in the channel.
#[derive(Debug, Serialize, ToSchema)]
pub struct ListedEvent {
    pub seq: u64,
    /// Where the event comes from, in a dead-letter channel.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<DeadLetter>,
    /// The sequence of the original, if this is the replay of a dead letter. Streams and the events of a key have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay_of: Option<u64>,
    pub event: CloudEvent,
    /// When the channel accepted the event, in microseconds since the Unix epoch.
    pub accepted_us: u64,
}
