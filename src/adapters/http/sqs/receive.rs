//! ReceiveMessage, and what follows it: DeleteMessage and ChangeMessageVisibility, with their batches.
//!
//! A receipt handle is a delivery token, and the visibility timeout its lease. Each answer waits for the
//! commit, so both hold at any node and under any leader.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::attributes::{VISIBILITY, VISIBILITY_S_MAX, WAIT, WAIT_S_MAX};
use super::batch::{self, Batch};
use super::error::{Error, Kind, in_range, missing};
use super::message::{Received, View};
use super::queue::Queue;
use super::{Answer, Call, Result};
use crate::adapters::http::limits;
use crate::adapters::http::pull::poll::{ID_BYTES_MAX, Poll, pull_id};
use crate::client::{Client, DeliveryToken, LeaseTerms, Verdict};
use crate::core::access::Need;
use crate::types::{Code, Rejection};

const MESSAGES_MAX: u64 = 10;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Receive {
    queue_url: Option<String>,
    max_number_of_messages: Option<i64>,
    visibility_timeout: Option<i64>,
    wait_time_seconds: Option<i64>,
    receive_request_attempt_id: Option<String>,
    /// The older name of the next parameter.
    attribute_names: Option<Vec<String>>,
    message_system_attribute_names: Option<Vec<String>>,
    message_attribute_names: Option<Vec<String>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Messages {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    messages: Vec<Received>,
}

pub async fn receive(call: Call, request: Receive) -> Result<Answer> {
    let max = in_range("MaxNumberOfMessages", request.max_number_of_messages, 1, MESSAGES_MAX)?;
    let wait_s = in_range("WaitTimeSeconds", request.wait_time_seconds, 0, WAIT_S_MAX)?;
    let lease_s = in_range(VISIBILITY, request.visibility_timeout, 0, VISIBILITY_S_MAX)?;
    let queue = to_consume(&call, request.queue_url.as_deref()).await?;
    let mut terms = LeaseTerms::default().commit(true);
    terms.length_ms = lease_s.map(|s| s * 1000).or((queue.qos.ack_wait_ms == 1).then_some(0));
    let wait = Duration::from_secs(wait_s.unwrap_or_else(|| queue.number(WAIT, WAIT_S_MAX)));
    // As in SQS, other queues ignore it.
    let attempt = request.receive_request_attempt_id.as_deref().filter(|_| queue.is_fifo());
    let poll = Poll {
        caller: &call.caller,
        channel: queue.address.channel.clone(),
        proxy: queue.address.proxy.clone(),
        worker: None,
        id: attempt.map(attempt_id).transpose()?.or(call.request_id),
        max: max.unwrap_or(1) as u32,
        terms,
        until: Instant::now() + wait,
    };
    let leased = poll.run().await?.map(|(leased, _)| leased).unwrap_or_default();
    let names = [request.attribute_names, request.message_system_attribute_names];
    let view = View {
        system: &names.into_iter().flatten().flatten().collect::<Vec<_>>(),
        own: &request.message_attribute_names.unwrap_or_default(),
        is_fifo: queue.is_fifo(),
        account: call.account(),
    };
    let messages = leased.into_iter().map(|(token, delivery, _)| view.message(token, &delivery));
    Answer::of(&Messages { messages: messages.collect() })
}

fn attempt_id(text: &str) -> Result<u64> {
    pull_id(text).ok_or_else(|| {
        Kind::InvalidValue
            .says(format!("ReceiveRequestAttemptId must have 1 to {ID_BYTES_MAX} characters."))
    })
}

async fn to_consume(call: &Call, url: Option<&str>) -> Result<Arc<Queue>> {
    let address = call.address(url)?;
    let queue =
        call.recent(&address, Need::of_proxy(&address.channel, &address.proxy, None)).await?;
    if queue.qos.exclusive {
        let message = "This proxy has exclusive_consumer, and a client of SQS cannot hold one.";
        return Err(Kind::Unsupported.says(message));
    }
    Ok(queue)
}

/// The parameters of DeleteMessage and ChangeMessageVisibility, and an entry of their batches.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Receipt {
    queue_url: Option<String>,
    id: Option<String>,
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

pub async fn delete_batch(call: Call, request: Batch<Receipt>) -> Result<Answer> {
    many(call, ("DeleteMessage", Action::Delete), request).await
}

pub async fn change_visibilities(call: Call, request: Batch<Receipt>) -> Result<Answer> {
    many(call, ("ChangeMessageVisibility", Action::ChangeVisibility), request).await
}

async fn one(call: Call, action: Action, request: Receipt) -> Result<Answer> {
    let queue = to_consume(&call, request.queue_url.as_deref()).await?;
    match settle(&call, queue, action, &[request]).await?.pop() {
        Some(Err(Error { kind: kind @ Kind::ReceiptHandle, .. })) => {
            Err(kind.says("The input receipt handle is invalid."))
        }
        Some(Err(error)) => Err(error),
        _ => Answer::empty(),
    }
}

async fn many(
    call: Call,
    (name, action): (&str, Action),
    request: Batch<Receipt>,
) -> Result<Answer> {
    let queue = to_consume(&call, request.queue_url.as_deref()).await?;
    let receipts = request.entries.unwrap_or_default();
    let ids: Vec<String> = receipts.iter().map(|of| of.id.clone().unwrap_or_default()).collect();
    batch::check_ids(name, &ids)?;
    let results = settle(&call, queue, action, &receipts).await?;
    batch::answer(ids, results.into_iter().map(|result| result.map(|()| json!({}))).collect())
}

/// Returns a result for each receipt, after the commit.
async fn settle(
    call: &Call,
    mut queue: Arc<Queue>,
    action: Action,
    receipts: &[Receipt],
) -> Result<Vec<Result<()>>> {
    // The proxy may have been made anew, or moved, since this node looked it up.
    if receipts.iter().flat_map(Receipt::token).any(|token| token.proxy != queue.id) {
        queue = call.current(&queue.address, Need::Nothing).await?;
    }
    let client = call.caller.account().client().await?;
    let each =
        join_all(receipts.iter().map(|receipt| receipt.settle(call, &client, &queue, action)));
    match timeout(limits::WAIT_MAX, each).await {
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
        let token = [token.ok_or_else(|| self.invalid())?];
        let mut results = match action {
            Action::Delete => client.settle_tokens(&token, Verdict::Ack).await,
            Action::ChangeVisibility => {
                let seconds = in_range(VISIBILITY, self.visibility_timeout, 0, VISIBILITY_S_MAX)?;
                let length = Duration::from_secs(seconds.ok_or_else(|| missing(VISIBILITY))?);
                client.touch_tokens_for(&call.caller.worker(None), &token, Some(length)).await
            }
        };
        let Some(Err(why)) = results.pop() else { return Ok(()) };
        match why.code {
            Code::AlreadySettled if action == Action::Delete => Ok(()),
            Code::AlreadySettled | Code::LeaseEnded => Err(not_in_flight(&why)),
            Code::BadRequest | Code::UnknownProxy => Err(self.invalid()),
            _ => Err(why.into()),
        }
    }
}

fn not_in_flight(why: &Rejection) -> Error {
    Kind::NotInFlight
        .says(format!("The message is not in flight under this receipt handle: {}.", why.message))
}
