//! `POST /v1/transactions`: acknowledges and publishes events, all or none.

use std::collections::BTreeSet;

use axum::extract::Request;
use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::answer::Published;
use super::stored_ids::{self, StoredId};
use super::{event_warnings, events};
use crate::adapters::http::body::Body;
use crate::adapters::http::error::json_response;
use crate::adapters::http::event::CloudEvent;
use crate::adapters::http::extract::parse_json;
use crate::adapters::http::settle::parse_token;
use crate::adapters::http::warning::Warnings;
use crate::adapters::http::{Api, ApiError, Caller, limits};
use crate::client::{Transaction, TransactionError};
use crate::core::access::Need;
use crate::types::limits::TRANSACTION_BYTES_MAX;
use crate::types::{Event, Name, Right, TransactionItem};
use crate::wire::Transact;

const ID_BYTES_MAX: usize = 256;
/// An event lies in an item of a list of the request, and is kept as text.
const EVENT_DEPTH: usize = 3;

pub(super) fn routes() -> OpenApiRouter<Api> {
    OpenApiRouter::new().routes(routes!(transact))
}

/// What is to take effect together.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TransactionRequest {
    /// A repeat with this id by the same user gets the first answer, and changes nothing.
    #[schema(min_length = 1, max_length = 256)]
    id: Option<String>,
    #[serde(default)]
    ack: Vec<TransactionAck>,
    #[serde(default)]
    publish: Vec<TransactionEvent>,
}

/// A delivery to acknowledge.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with channel, proxy and token")]
struct TransactionAck {
    channel: Name,
    proxy: Name,
    token: String,
}

/// An event to publish.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with channel and event")]
struct TransactionEvent {
    channel: Name,
    #[schema(value_type = CloudEvent)]
    event: Box<RawValue>,
    /// The version that the event's key must have before the transaction. The channel needs `index_keys`.
    expect: Option<u64>,
}

/// Why a transaction was not confirmed.
#[derive(Serialize, ToSchema)]
struct TransactionFailed {
    error: ApiError,
    /// The list and the index of the item at fault, such as `{"publish": 0}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<std::collections::BTreeMap<String, u32>>)]
    at: Option<TransactionItem>,
}

/// Acknowledge and publish in one step
///
/// All of it takes effect, or none: up to 1,000 tokens and 1,000 events, of any persistent channels. It
/// commits only while every event to acknowledge is pending, so of two workers with the same job only one
/// publishes. After a refusal the leases go on.
#[utoipa::path(
    post,
    path = "/v1/transactions",
    tag = "events",
    operation_id = "transact",
    request_body(content = TransactionRequest, example = json!({
        "id": "4f1c9a",
        "ack": [{"channel": "orders", "proxy": "billing", "token": "17-4211-93-1"}],
        "publish": [{"channel": "invoices", "event":
            {"specversion": "1.0", "id": "17", "source": "/billing", "type": "invoice.made"}}],
    })),
    responses(
        (status = 200, body = Published,
            description = "A majority has synced it. A repeat has the header `Aqueduct-Repeated: true`."),
        (status = 409, body = TransactionFailed,
            description = "An event to acknowledge is settled already or no longer the caller's, or a key has another version."),
    ),
)]
async fn transact(caller: Caller, request: Request) -> Result<Response, TransactionFailed> {
    let (head, body) = request.into_parts();
    let body =
        Body::read(&head.headers, body, limits::BODY_BYTES_MAX, (caller.api(), caller.room()))
            .await?;
    let (request, mut room) = body.into_json(EVENT_DEPTH, parse_json::<TransactionRequest>)?;
    // The client encodes the events into a frame, and the session receives a copy of that.
    room.resize(room.bytes() + 2 * room.bytes().min(TRANSACTION_BYTES_MAX))
        .map_err(ApiError::from)?;
    let TransactionRequest { id, ack, publish } = request;
    Transact::check_counts(ack.len(), publish.len()).map_err(ApiError::from)?;
    let has_id = id.is_some();
    let mut transaction = begin(id)?;
    for (i, TransactionAck { channel, proxy, token }) in (0..).zip(ack) {
        let failed = |error| TransactionFailed::at(TransactionItem::Ack(i), error);
        caller.require(Need::of_proxy(&channel, &proxy, None)).await.map_err(failed)?;
        let token = parse_token(&token).map_err(ApiError::from).map_err(failed)?;
        transaction.ack_at(channel, proxy, token);
    }
    let mut sent = Vec::with_capacity(publish.len());
    let mut expecting = BTreeSet::new();
    for (i, TransactionEvent { channel, event, expect }) in (0..).zip(publish) {
        let failed = |error| TransactionFailed::at(TransactionItem::Publish(i), error);
        caller.require(Need::Data(Right::Append, &channel)).await.map_err(failed)?;
        let event = Event::from_cloud_event(event.get().as_bytes())
            .map_err(|why| ApiError::malformed(format!("not a CloudEvent 1.0: {why}")))
            .and_then(|event| events::encode(&event, caller.api().options().event_bytes_max))
            .map_err(failed)?;
        match expect {
            Some(version) => {
                expecting.insert(channel.clone());
                transaction.publish_expecting(channel.clone(), event.clone(), version)
            }
            None => transaction.publish(channel.clone(), event.clone()),
        };
        sent.push((channel, event));
    }
    let client = caller.account().client().await.map_err(ApiError::from)?;
    let committed = client.transact(transaction.deadline(limits::WAIT_MAX)).await?;
    let mut warnings = Warnings::default();
    for channel in &expecting {
        event_warnings::check_versions(&caller, channel, &mut warnings).await;
    }
    let ids = if committed.repeated && has_id {
        stored_ids::read(&caller, &sent, &committed.accepted).await
    } else {
        vec![StoredId::AsSent; sent.len()]
    };
    let mut response =
        json_response(StatusCode::OK, &Published::at(&committed.accepted, ids, warnings));
    if committed.repeated {
        response.headers_mut().insert("aqueduct-repeated", HeaderValue::from_static("true"));
    }
    Ok(response)
}

fn begin(id: Option<String>) -> Result<Transaction, ApiError> {
    match id {
        None => Ok(Transaction::new()),
        Some(id) if (1..=ID_BYTES_MAX).contains(&id.len()) => Ok(Transaction::with_id(id)),
        Some(id) => Err(ApiError::malformed(format!("the id has {} bytes", id.len()))
            .hint(format!("give it 1 to {ID_BYTES_MAX}, such as a UUID"))),
    }
}

impl TransactionFailed {
    fn at(item: TransactionItem, error: ApiError) -> TransactionFailed {
        let message = format!("{item}: {}", error.message);
        TransactionFailed { error: ApiError { message, ..error }, at: Some(item) }
    }
}

impl From<ApiError> for TransactionFailed {
    fn from(error: ApiError) -> TransactionFailed {
        TransactionFailed { error, at: None }
    }
}

impl From<TransactionError> for TransactionFailed {
    fn from(error: TransactionError) -> TransactionFailed {
        let at = error.at.filter(|_| !error.is_unknown);
        TransactionFailed { error: error.into(), at }
    }
}

impl IntoResponse for TransactionFailed {
    fn into_response(self) -> Response {
        if self.at.is_none() {
            return self.error.into_response();
        }
        let mut response = json_response(self.error.status, &self);
        if self.error.retryable {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}
