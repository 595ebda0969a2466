//! The requests and answers of SQS, for the suppliers and pulling clients that use HTTP.

use aqueduct::client::DeliveryToken;
use aqueduct::types::Code;
use base64::prelude::*;
use hyper::Method;
use serde_json::{Value, json};

use super::Delivery;
use super::nodes::Message;
use crate::history::{EventId, Outcome, Place, Verdict};
use crate::workloads::ConsumerSpec;

/// The most messages in one answer.
const BATCH_MAX: usize = 10;

fn request(action: &str, (channel, proxy): (&str, &str), mut body: Value) -> Message {
    body["QueueUrl"] = format!("{channel}/{proxy}").into();
    let mut message = Message::json(Method::POST, "/".into(), &body);
    message.headers.push(("x-amz-target", format!("AmazonSQS.{action}")));
    message
}

/// The id of each entry is its index.
fn batch(action: &str, queue: (&str, &str), entries: impl Iterator<Item = Value>) -> Message {
    let numbered = entries.enumerate().map(|(index, mut entry)| {
        entry["Id"] = index.to_string().into();
        entry
    });
    request(&format!("{action}Batch"), queue, json!({ "Entries": numbered.collect::<Value>() }))
}

pub fn send(queue: (&str, &str), events: &[(EventId, Vec<u8>)]) -> Message {
    let entry = |(event, body): &(EventId, Vec<u8>)| {
        let (body, id) = (String::from_utf8_lossy(body), event.to_string());
        json!({ "MessageBody": body, "MessageDeduplicationId": id })
    };
    batch("SendMessage", queue, events.iter().map(entry))
}

/// Whether the answer to a batch confirms the entry at this index.
pub fn is_successful(answer: &Value, index: usize) -> bool {
    let mut entries = answer["Successful"].as_array().into_iter().flatten();
    entries.any(|entry| entry["Id"] == index.to_string().as_str())
}

pub fn sent(answer: &Value, index: usize) -> Outcome<Place> {
    match is_successful(answer, index) {
        true => Outcome::Ok(Place { seq: 0, duplicate: false }),
        false => Outcome::Unknown("the entry has failed".into()),
    }
}

pub fn receive(spec: &ConsumerSpec) -> Message {
    let names = ["ApproximateReceiveCount"];
    let body =
        json!({ "MaxNumberOfMessages": BATCH_MAX, "WaitTimeSeconds": 1, "AttributeNames": names });
    request("ReceiveMessage", (&spec.channel, &spec.name), body)
}

/// The receipt handle and the delivery of each message in an answer. `None` if one is malformed.
pub fn received(answer: &Value) -> Option<Vec<(String, Delivery)>> {
    let one = |message: &Value| {
        let (handle, body) = (message["ReceiptHandle"].as_str()?, message["Body"].as_str()?);
        let body = match message["MessageAttributes"]["aq-encoding"]["StringValue"].as_str() {
            Some("base64") => body.to_string(),
            _ => BASE64_STANDARD.encode(body),
        };
        let delivery = Delivery {
            seq: handle.parse::<DeliveryToken>().ok()?.seq,
            delivery: message["Attributes"]["ApproximateReceiveCount"].as_str()?.parse().ok()?,
            maybe_redelivered: false,
            event: json!({ "data_base64": body }),
        };
        Some((handle.to_string(), delivery))
    };
    answer["Messages"].as_array().into_iter().flatten().map(one).collect()
}

/// An ack deletes the messages, and any other verdict makes them visible at once.
pub fn settle(spec: &ConsumerSpec, verdict: Verdict, handles: &[&str]) -> Message {
    let action = if verdict == Verdict::Ack { "DeleteMessage" } else { "ChangeMessageVisibility" };
    let entries =
        handles.iter().map(|handle| json!({ "ReceiptHandle": handle, "VisibilityTimeout": 0 }));
    batch(action, (&spec.channel, &spec.name), entries)
}

/// The cluster's code for an error of SQS that a correct request can get.
pub fn code(answer: &Value) -> Option<&'static str> {
    match answer["__type"].as_str()?.rsplit('#').next()? {
        "ServiceUnavailable" => Some(Code::NoLeader.as_str()),
        "RequestThrottled" => Some(Code::Overloaded.as_str()),
        _ => None,
    }
}
