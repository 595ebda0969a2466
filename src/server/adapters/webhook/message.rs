//! An event as a signed request.
//!
//! A signature covers only the body. So the default is structured mode, whose body is the whole
//! CloudEvent. In binary mode the attributes are unsigned headers.
//!
//! Sources: "HTTP 1.1 Web Hooks for Event Delivery" of CloudEvents 1.0.2, and Standard Webhooks 1.0.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use hyper::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, HOST, USER_AGENT};
use ring::hmac;

use crate::support::trace_context;
use crate::types::{
    ChannelId, CloudDefaults, ClusterId, Header, Name, Seq, Timestamp, Value, Webhook, WebhookMode,
};
use crate::wire::Delivery;

const STRUCTURED: &str = "application/cloudevents+json; charset=utf-8";

/// The channel that a webhook's events come from.
pub(super) struct Source {
    /// The cluster that accepted the event.
    pub cluster: ClusterId,
    pub channel: Name,
    pub channel_id: ChannelId,
}

/// Where and when an event entered its channel.
pub(super) struct Published {
    pub seq: Seq,
    pub accepted: Timestamp,
}

/// One attempt to post an event.
pub(super) struct Message {
    /// The same for every attempt, under every leader, and after a restore.
    pub id: String,
    pub seq: Seq,
    pub delivery: u32,
    pub maybe_redelivered: bool,
    /// The headers that belong to the CloudEvent.
    pub headers: Vec<(String, String)>,
    pub body: Bytes,
}

impl Message {
    /// Converts a delivery. The defaults of its CloudEvent are those that filters and `sub` use.
    /// A replayed dead letter has the ids of its `first` publication.
    pub fn new(
        source: &Source,
        mode: WebhookMode,
        delivery: &Delivery,
        first: Option<Published>,
    ) -> Result<Message, String> {
        let Source { cluster, channel, channel_id } = source;
        let Delivery { seq, accepted, maybe_redelivered, .. } = *delivery;
        let first = first.unwrap_or(Published { seq, accepted });
        let event = delivery.event.decode();
        let event = event.map_err(|error| format!("the event cannot be decoded: {error}"))?;
        let source = format!("/clusters/{cluster}/channels/{channel}/{channel_id}");
        let defaults = CloudDefaults::in_channel(&event, first.seq, &source);
        let (mut headers, body) = match mode {
            WebhookMode::Binary => event.to_http_message(defaults),
            _ => {
                let headers = vec![(CONTENT_TYPE.to_string(), STRUCTURED.into())];
                (headers, event.to_cloud_event_json(defaults).into())
            }
        };
        // The specification of webhooks demands a content type, although an event need not have one.
        if !headers.iter().any(|(name, _)| CONTENT_TYPE == name.as_str()) {
            headers.push((CONTENT_TYPE.to_string(), "application/octet-stream".into()));
        }
        headers.extend(trace_headers(&event.header));
        // The time tells events apart where sequences are reused, as after disks were rolled back.
        let id = format!("msg_{cluster}_{channel_id}_{}_{}", first.seq, first.accepted);
        Ok(Message { id, seq, delivery: delivery.delivery, maybe_redelivered, headers, body })
    }

    /// The bytes that it holds.
    pub fn size(&self) -> usize {
        let headers = self.headers.iter().map(|(name, value)| name.len() + value.len());
        self.body.len() + headers.sum::<usize>()
    }

    /// The request, signed with the time `now`. `was_sent`: this attempt has sent it once already.
    pub fn request(
        &self,
        Webhook { url, secret, .. }: &Webhook,
        now: SystemTime,
        was_sent: bool,
    ) -> Result<Request<Full<Bytes>>, hyper::http::Error> {
        let timestamp = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
        let mut request = Request::post(url.path_and_query())
            .header(HOST, url.authority())
            .header(USER_AGENT, concat!("aqueduct/", env!("CARGO_PKG_VERSION")))
            .header(CACHE_CONTROL, "no-store")
            // Also for an empty body: some servers answer 411 without it.
            .header(CONTENT_LENGTH, self.body.len())
            .header("webhook-id", &self.id)
            .header("webhook-timestamp", timestamp)
            .header("webhook-signature", signature(secret.key(), &self.id, timestamp, &self.body))
            .header("aqueduct-seq", self.seq)
            .header("aqueduct-delivery", self.delivery)
            .header("aqueduct-maybe-redelivered", (self.maybe_redelivered || was_sent).to_string());
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        if let Some(credentials) = url.authorization() {
            request = request.header(AUTHORIZATION, credentials);
        }
        request.body(Full::new(self.body.clone()))
    }
}

/// The trace context of an event as headers, so that the endpoint's work joins the supplier's trace.
fn trace_headers(header: &Header) -> Vec<(String, String)> {
    let find = |wanted: &str, is_valid: fn(&str) -> bool| {
        header.fields.iter().chain(&header.variable).find_map(|(name, value)| match value {
            Value::Text(text) if name == wanted && is_valid(text) => {
                Some((name.clone(), text.clone()))
            }
            _ => None,
        })
    };
    let Some(parent) = find(trace_context::PARENT, trace_context::is_parent) else {
        return Vec::new();
    };
    [parent].into_iter().chain(find(trace_context::STATE, trace_context::is_state)).collect()
}

/// The value of `webhook-signature`: HMAC-SHA256 of `ID.TIMESTAMP.BODY`.
pub(super) fn signature(key: &[u8], id: &str, timestamp: u64, body: &[u8]) -> String {
    let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key));
    mac.update(format!("{id}.{timestamp}.").as_bytes());
    mac.update(body);
    format!("v1,{}", BASE64_STANDARD.encode(mac.sign()))
}
