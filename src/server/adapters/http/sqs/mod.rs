//! The JSON protocol of Amazon SQS: `POST` with the header `X-Amz-Target`, at any path of the HTTP port.
//!
//! A *queue* is a durable proxy. Like the HTTP API, whose accounts, publishers and polls it uses, this
//! is an ordinary client of the cluster. docs/reference/sqs.md has the mapping and the differences.
//!
//! | file | job |
//! |---|---|
//! | `admit`, `signature` | who sends a request |
//! | `error`, `batch` | refusals; the entries of batch requests |
//! | `address`, `queue`, `attributes` | how requests name a queue, finding it, and its settings |
//! | `message`, `message_attributes` | messages as events, and events as messages |
//! | `send`, `receive`, `receipts`, `manage`, `moves`, `tags` | the actions |
//!
//! Source: the Amazon SQS API Reference (2012-11-05), and "Signature Version 4" in the AWS IAM User Guide.

mod address;
mod admit;
mod attributes;
mod batch;
mod error;
#[cfg(fuzzing)]
pub mod fuzz;
mod manage;
mod message;
mod message_attributes;
mod moves;
mod queue;
mod receipts;
mod receive;
mod send;
mod signature;
mod tags;

use std::sync::Arc;
use std::time::SystemTime;

use aqueduct_client::unstable::shortened;
use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use futures::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::error::{Error, Kind};
use super::pull::poll::pull_id;
use super::{Api, Caller, Peer};
use crate::types::advice;
use crate::types::limits::EVENT_HEADER_BYTES_MAX;

/// The adapter's name in logs and listings.
pub const NAME: &str = "sqs";
/// The most bytes that an event has besides its message's body.
pub const HEADER_BYTES_MAX: usize = EVENT_HEADER_BYTES_MAX + 64;

/// The headers that stay the same when a request is repeated by an SDK of AWS, and by a load balancer.
const REQUEST_IDS: [&str; 2] = ["amz-sdk-invocation-id", "aqueduct-request-id"];
const TRACE: &str = "x-amzn-trace-id";
/// A longer trace header is ignored. The sender may not know of it, so it must not fail a message.
const TRACE_BYTES_MAX: usize = 1024;
const TARGET: &str = "x-amz-target";
const TARGET_PREFIX: &str = "AmazonSQS.";

type Result<T> = std::result::Result<T, Error>;

/// The JSON of a successful answer.
struct Answer(Vec<u8>);

impl Answer {
    fn of(value: &impl Serialize) -> Result<Answer> {
        serde_json::to_vec(value).map(Answer).map_err(|why| Kind::Internal.says(why.to_string()))
    }

    fn empty() -> Result<Answer> {
        Ok(Answer(b"{}".into()))
    }
}

/// An admitted request.
struct Call {
    caller: Caller,
    /// The scheme and the host by which the client has reached this node.
    origin: String,
    /// The region that the client has signed for. It appears in ARNs, and has no other effect.
    region: String,
    /// What the repeats of this request have in common, if its SDK or a load balancer says so.
    request_id: Option<u64>,
    /// The trace header of AWS X-Ray.
    trace: Option<String>,
}

impl Call {
    fn account(&self) -> &str {
        &self.caller.api().options().sqs_account
    }
}

/// Whether a request with these headers is one of this protocol.
pub fn is_request(headers: &HeaderMap) -> bool {
    headers
        .get(TARGET)
        .is_some_and(|target| target.as_bytes().starts_with(TARGET_PREFIX.as_bytes()))
}

/// Answers one request of the connection `peer`.
pub async fn answer(api: &Api, request: Request, peer: &Arc<Peer>, is_plain: bool) -> Response {
    let (mut parts, body) = request.into_parts();
    parts.extensions.insert(peer.clone());
    // Boxed, so that neither the request nor its admission adds to the size of a waiting poll.
    let begun = Box::pin(async move {
        if parts.method != Method::POST {
            return Err(Kind::InvalidAction.says("SQS takes only the method POST."));
        }
        let (caller, region, body) = admit::admit(api, &parts, body, peer).await?;
        let request_id = REQUEST_IDS.iter().find_map(|name| pull_id(header(&parts.headers, name)?));
        let trace = header(&parts.headers, TRACE)
            .filter(|text| (1..=TRACE_BYTES_MAX).contains(&text.len()))
            .map(String::from);
        let call =
            Call { caller, origin: origin(&parts.headers, is_plain), region, request_id, trace };
        let action =
            header(&parts.headers, TARGET).and_then(|target| target.strip_prefix(TARGET_PREFIX));
        body.into_json(usize::MAX, |json| begin(action.unwrap_or_default(), call, json))
    });
    let answered = match begun.await {
        Ok((action, _room)) => action.await,
        Err(error) => Err(error),
    };
    let response = match answered {
        Ok(Answer(json)) => respond(StatusCode::OK, json),
        Err(error) => error.into_response(),
    };
    super::long_answer::counted(response, peer, false)
}

/// Parses the parameters of an action, and returns its work.
fn begin(action: &str, call: Call, body: &[u8]) -> Result<BoxFuture<'static, Result<Answer>>> {
    let unsupported = |instead: &str| {
        Err(Kind::Unsupported.says(format!("Aqueduct does not support {action}. {instead}")))
    };
    Ok(match action {
        "SendMessage" => send::one(call, parse(body)?).boxed(),
        "SendMessageBatch" => send::batch(call, parse(body)?).boxed(),
        "ReceiveMessage" => receive::receive(call, parse(body)?).boxed(),
        "DeleteMessage" => receipts::delete(call, parse(body)?).boxed(),
        "DeleteMessageBatch" => receipts::delete_batch(call, parse(body)?).boxed(),
        "ChangeMessageVisibility" => receipts::change_visibility(call, parse(body)?).boxed(),
        "ChangeMessageVisibilityBatch" => receipts::change_visibilities(call, parse(body)?).boxed(),
        "CreateQueue" => manage::create(call, parse(body)?).boxed(),
        "DeleteQueue" => manage::delete(call, parse(body)?).boxed(),
        "PurgeQueue" => manage::purge(call, parse(body)?).boxed(),
        "GetQueueUrl" => manage::url(call, parse(body)?).boxed(),
        "ListQueues" => manage::list(call, parse(body)?).boxed(),
        "ListDeadLetterSourceQueues" => manage::list_sources(call, parse(body)?).boxed(),
        "GetQueueAttributes" => manage::get_attributes(call, parse(body)?).boxed(),
        "SetQueueAttributes" => manage::set_attributes(call, parse(body)?).boxed(),
        "TagQueue" => tags::add(call, parse(body)?).boxed(),
        "UntagQueue" => tags::remove(call, parse(body)?).boxed(),
        "ListQueueTags" => tags::list(call, parse(body)?).boxed(),
        "StartMessageMoveTask" => moves::start(call, parse(body)?).boxed(),
        "ListMessageMoveTasks" => moves::list(call, parse(body)?).boxed(),
        "CancelMessageMoveTask" => moves::cancel(call, parse(body)?).boxed(),
        "AddPermission" | "RemovePermission" => {
            return unsupported(concat!("Give rights with ", advice!(user_set), "."));
        }
        _ => return Err(Kind::InvalidAction.says(format!("SQS has no action {action:?}."))),
    })
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(if body.is_empty() { b"{}" } else { body }).map_err(|why| {
        // JavaScript sends half a pair for a text that was cut inside an emoji. serde_json has no code for it.
        if why.is_syntax() && has_half_of_a_pair(body) {
            return Kind::MessageContents
                .says("A text has half of a surrogate pair. Send whole characters.");
        }
        Kind::InvalidValue.says(format!("The parameters cannot be read: {}.", shortened(why)))
    })
}

/// Whether an escape in this JSON is a surrogate without its other half.
fn has_half_of_a_pair(mut json: &[u8]) -> bool {
    let hex = |digits: &[u8]| u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok();
    let units = std::iter::from_fn(|| {
        let (unit, length) = match json {
            [] => return None,
            [b'\\', b'u', rest @ ..] => (rest.get(..4).and_then(hex).unwrap_or(0), 6),
            [b'\\', ..] => (0, 2),
            _ => (0, 1),
        };
        json = json.get(length..).unwrap_or_default();
        Some(unit)
    });
    char::decode_utf16(units).any(|decoded| decoded.is_err())
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// The beginning of the queue URLs in an answer. A reverse proxy may have ended the client's TLS.
fn origin(headers: &HeaderMap, is_plain: bool) -> String {
    let is_secure = !is_plain || header(headers, "x-forwarded-proto") == Some("https");
    let host = header(headers, HOST.as_str()).unwrap_or("localhost");
    format!("{}://{host}", if is_secure { "https" } else { "http" })
}

fn respond(status: StatusCode, json: Vec<u8>) -> Response {
    let kind = HeaderValue::from_static("application/x-amz-json-1.0");
    let mut response = (status, [(CONTENT_TYPE, kind)], json).into_response();
    let id = HeaderValue::try_from(message::uuid(fastrand::u128(..)));
    response.headers_mut().extend(id.map(|id| (error::REQUEST_ID, id)));
    response
}

/// The answer of a node that cannot take a request now.
pub fn unavailable(why: &str) -> Response {
    Kind::Unavailable.says(format!("This node cannot take the request: {why}.")).into_response()
}

/// The refusal for a request outside the API that comes from another client of AWS: one with SQS's older
/// query protocol, or one of SNS. Both read errors in XML.
pub fn refuse_other_protocol(request: &Parts) -> Option<Response> {
    let is_signed = header(&request.headers, AUTHORIZATION.as_str())
        .is_some_and(|value| value.starts_with(signature::ALGORITHM));
    let mut query = request.uri.query().unwrap_or_default().split('&');
    let service = signature::Signature::of(request).ok().and_then(|signature| signature.service());
    let message = if service.is_some_and(|service| service != "sqs") {
        concat!(
            "Of the services of AWS, Aqueduct has only SQS, so set only AWS_ENDPOINT_URL_SQS. In \
         place of an SNS topic, send to a queue and give each subscriber a proxy: ",
            advice!(proxy_create),
            "."
        )
    } else {
        "Of the protocols of AWS, Aqueduct speaks only the JSON protocol of SQS, and not its query \
         protocol. Use an AWS SDK from 2024 or later."
    };
    let xml = format!(
        "<ErrorResponse><Error><Type>Sender</Type>\
        <Code>AWS.SimpleQueueService.UnsupportedOperation</Code>\
        <Message>{message}</Message></Error></ErrorResponse>\n"
    );
    let is_query = is_signed || query.any(|pair| pair.starts_with("Action="));
    is_query.then(|| (StatusCode::BAD_REQUEST, [(CONTENT_TYPE, "text/xml")], xml).into_response())
}

/// This node's time, in milliseconds since the Unix epoch.
fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

fn hex(bytes: &[u8]) -> String {
    let digit = |value: u8| char::from(b"0123456789abcdef"[usize::from(value & 15)]);
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(*byte)]).collect()
}

fn sha256_hex(bytes: &[u8]) -> String {
    hex(ring::digest::digest(&ring::digest::SHA256, bytes).as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unpaired_surrogate_counts_as_half_of_a_pair() {
        for half in [r"\ud83d", r"\ude00 cut", r"\ud83d\n", r"\ud83d\ud83d\ude00", r"\\\uD83D"] {
            assert!(has_half_of_a_pair(half.as_bytes()), "{half}");
        }
        for whole in [r"\ud83d\ude00", r"\\ud83d", r"\u00e9 é", r"\ud8", r"\uzzzz", "\\", ""] {
            assert!(!has_half_of_a_pair(whole.as_bytes()), "{whole}");
        }
    }
}
