//! The entry points for fuzzing the parsers of SQS, which need no node.

use std::time::SystemTime;

use axum::http::request::Parts;
use serde_json::json;

use super::address::Address;
use super::attributes::{self, Attributes, Redrive};
use super::message::Outgoing;
use super::message_attributes;
use super::parse;
use super::queue::Queue;
use super::signature::Signature;
use crate::types::{ProxyId, ProxyQos, Qos};

const ACCOUNT: &str = "7";

/// Whether `secret` has signed the request.
pub fn is_sqs_request_signed(request: &Parts, body: &[u8], secret: &str, now: SystemTime) -> bool {
    let Ok(signature) = Signature::of(request) else { return false };
    signature.check_head(request, now).is_ok() && signature.verify(request, body, secret).is_ok()
}

/// Reads JSON as the parameters of SendMessage, and as the attributes of a queue.
///
/// # Panics
/// If something that is accepted does not come back as it was sent.
pub fn check_sqs_parameters(json: &[u8]) {
    if let Ok(message) = parse(json) {
        check_message(message);
    }
    let Ok(asked) = parse::<Attributes>(json) else { return };
    for value in asked.values() {
        Redrive::parse(value, ACCOUNT);
    }
    for is_fifo in [false, true] {
        if let Ok(checked) = attributes::check(asked.clone(), is_fifo) {
            assert_eq!(attributes::check(checked.clone(), is_fifo), Ok(checked));
        }
    }
}

fn check_message(message: Outgoing) {
    let url = message.queue_url.as_deref().unwrap_or_default();
    let Some(address) = Address::parse(url, ACCOUNT) else { return };
    let unset = Qos::default();
    let queue = Queue {
        address,
        id: ProxyId(1),
        qos: ProxyQos { by_key: true, ..ProxyQos::new(&unset, &unset, &unset) },
        dead_letter_channel: None,
        start_delay_ms: 0,
        is_alone: true,
        labels: Default::default(),
    };
    let accepted = message.check_fifo(&queue).and_then(|()| message.into_event(&queue, None));
    let Ok((event, sent)) = accepted else { return };
    let sent = json!(sent);
    let id = sent["MessageId"].as_str().unwrap();
    let received = message_attributes::of_event(&event.decode().unwrap(), id);
    assert_eq!(json!(message_attributes::md5(&received)), sent["MD5OfMessageAttributes"]);
}
