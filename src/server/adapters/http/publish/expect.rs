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
use crate::types::{EventBytes, Name, Seq};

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
    let mut transaction = Transaction::new();
    transaction
        .publish_expecting(channel.clone(), event.clone(), version)
        .deadline(limits::WAIT_MAX);
    let committed =
        caller.account().client().await?.transact(&transaction).await.map_err(|mut error| {
            error.rejection = error.rejection.without_item();
            ApiError::from(error)
        })?;
    event_warnings::check_versions(caller, channel, &mut warnings).await;
    let published = Published::at(&committed.accepted, vec![StoredId::AsSent], warnings);
    Ok(json_response(StatusCode::OK, &published))
}
