//! A publish with the parameter `expect`, which is a transaction of one event.

use axum::http::StatusCode;
use axum::response::Response;

use super::answer::Published;
use super::event_warnings;
use super::stored_ids::StoredId;
use crate::adapters::http::error::json_response;
use crate::adapters::http::warning::Warnings;
use crate::adapters::http::{ApiError, Caller, limits};
use crate::client::Transaction;
use crate::support::event_content::content_digest;
use crate::types::{DedupKey, EventBytes, Name, Seq};

pub async fn publish(
    caller: &Caller,
    channel: &Name,
    events: &[EventBytes],
    version: Seq,
    mut warnings: Warnings,
) -> Result<Response, ApiError> {
    let [event] = events else {
        return Err(ApiError::malformed("the parameter expect applies to a single event")
            .hint("POST /v1/transactions publishes several at once, and each can have `expect`"));
    };
    // A channel may forget an event's id within seconds, and a repeat would then conflict with itself.
    let name_after =
        |DedupKey(id)| format!("{channel} {id:x} {version} {:x}", content_digest(event));
    let id = event.dedup_key().map(name_after);
    let is_named = id.is_some();
    let mut transaction = id.map_or_else(Transaction::new, Transaction::with_id);
    transaction
        .publish_expecting(channel.clone(), event.clone(), version)
        .deadline(limits::WAIT_MAX);
    let mut committed =
        caller.account().client().await?.transact(&transaction).await.map_err(|mut error| {
            error.rejection = error.rejection.without_item();
            ApiError::from(error)
        })?;
    for placement in &mut committed.accepted {
        placement.duplicate |= committed.repeated && is_named;
    }
    event_warnings::check_versions(caller, channel, &mut warnings).await;
    let published = Published::at(&committed.accepted, vec![StoredId::AsSent], warnings);
    Ok(json_response(StatusCode::OK, &published))
}
