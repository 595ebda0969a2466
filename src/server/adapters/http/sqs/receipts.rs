//! DeleteMessage and ChangeMessageVisibility, with their batches.
//!
//! A FIFO queue takes a receipt handle only until its visibility timeout ends. A standard queue takes
//! every handle that a message has had. The leader decides, by the [`lease_rule`].

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde::Deserialize;
use serde_json::json;
use tokio::time::timeout;

use super::attributes::{VISIBILITY, VISIBILITY_S_MAX};
use super::batch::{self, Batch};
use super::error::{Error, Kind, in_range, invalid, missing};
use super::queue::Queue;
use super::receive::{lease_rule, to_consume};
use super::{Answer, Call, Result};
use crate::adapters::http::limits;
use crate::client::{Client, DeliveryToken, Verdict};
use crate::core::access::Need;
use crate::types::Code;

/// The parameters of DeleteMessage and ChangeMessageVisibility, and an entry of their batches.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Receipt {
    queue_url: Option<String>,
    receipt_handle: Option<String>,
    visibility_timeout: Option<i64>,
}

#[derive(Clone, Copy, PartialEq)]
enum Action {
    Delete,
    ChangeVisibility,
}

pub async fn delete(call: Call, request: Receipt) -> Result<Answer> {
    one(call, Action::Delete, request).await
}

pub async fn change_visibility(call: Call, request: Receipt) -> Result<Answer> {
    one(call, Action::ChangeVisibility, request).await
}

pub async fn delete_batch(call: Call, request: Batch) -> Result<Answer> {
    many(call, ("DeleteMessage", Action::Delete), request).await
}

pub async fn change_visibilities(call: Call, request: Batch) -> Result<Answer> {
    many(call, ("ChangeMessageVisibility", Action::ChangeVisibility), request).await
}

async fn one(call: Call, action: Action, request: Receipt) -> Result<Answer> {
    let queue = to_consume(&call, request.queue_url.as_deref()).await?;
    match settle(&call, queue, action, &[Ok(request)]).await?.pop() {
        Some(Err(Error { kind: kind @ Kind::ReceiptHandle, .. })) => {
            Err(kind.says("The input receipt handle is invalid."))
        }
        Some(Err(error)) => Err(error),
        _ => Answer::empty(),
    }
}

async fn many(call: Call, (name, action): (&str, Action), request: Batch) -> Result<Answer> {
    let queue = to_consume(&call, request.queue_url.as_deref()).await?;
    let ids = request.ids(name)?;
    let results = settle(&call, queue, action, &request.entries()).await?;
    batch::answer(ids, results.into_iter().map(|result| result.map(|()| json!({}))).collect())
}

/// Returns a result for each receipt, after the commit.
async fn settle(
    call: &Call,
    mut queue: Arc<Queue>,
    action: Action,
    receipts: &[Result<Receipt>],
) -> Result<Vec<Result<()>>> {
    // The proxy may have been made anew, or moved, since this node looked it up.
    if receipts.iter().flatten().flat_map(Receipt::token).any(|token| token.proxy != queue.id) {
        queue = call.current(&queue.address, Need::Nothing).await?;
    }
    let client = call.caller.account().client().await?;
    let mut each = Vec::new();
    for receipt in receipts {
        each.push(async {
            receipt.as_ref().map_err(Error::clone)?.settle(call, &client, &queue, action).await
        });
    }
    match timeout(limits::WAIT_MAX, join_all(each)).await {
        Ok(results) if !client.is_closed() => Ok(results),
        _ => Err(Kind::Internal.says("No leader has confirmed the change. Send it again.")),
    }
}

impl Receipt {
    fn token(&self) -> Result<DeliveryToken> {
        let handle = self.receipt_handle.as_deref().ok_or_else(|| missing("ReceiptHandle"))?;
        // Without a lease, a token would apply to whoever has the message now.
        let token = handle.parse().ok().filter(|token: &DeliveryToken| token.lease.is_some());
        token.ok_or_else(|| self.invalid())
    }

    fn invalid(&self) -> Error {
        let handle = self.receipt_handle.as_deref().unwrap_or_default();
        Kind::ReceiptHandle
            .says(format!("The input receipt handle \"{handle}\" is not a valid receipt handle."))
    }

    async fn settle(
        &self,
        call: &Call,
        client: &Client,
        queue: &Queue,
        action: Action,
    ) -> Result<()> {
        let token = Some(self.token()?).filter(|token| token.proxy == queue.id);
        let token = token.ok_or_else(|| self.invalid())?;
        let result = match action {
            Action::Delete if queue.is_fifo() => client.ack_strictly(token).await,
            Action::Delete => {
                client.settle_tokens(&[token], Verdict::Ack).await.into_iter().collect()
            }
            Action::ChangeVisibility => {
                let seconds = in_range(VISIBILITY, self.visibility_timeout, 0, VISIBILITY_S_MAX)?;
                let length = Duration::from_secs(seconds.ok_or_else(|| missing(VISIBILITY))?);
                let rule = lease_rule(queue);
                client.touch_under(rule, &call.caller.worker(None), token, length).await
            }
        };
        let Err(why) = result else { return Ok(()) };
        let reason = match why.code {
            Code::AlreadySettled if action == Action::Delete => return Ok(()),
            Code::AlreadySettled => {
                "Message does not exist or is not available for visibility timeout change."
            }
            Code::LeaseEnded => "The receipt handle has expired.",
            Code::BadRequest | Code::UnknownProxy => return Err(self.invalid()),
            _ => return Err(why.into()),
        };
        Err(invalid("ReceiptHandle", token, reason))
    }
}
