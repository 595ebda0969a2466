//! ReceiveMessage.
//!
//! A receipt handle is a delivery token, and the visibility timeout its lease. Each answer waits for the
//! commit, so both hold at any node and under any leader.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::attributes::{VISIBILITY, VISIBILITY_S_MAX, WAIT, WAIT_S_MAX};
use super::error::{Kind, in_range};
use super::message::{Received, View};
use super::queue::Queue;
use super::{Answer, Call, Result};
use crate::adapters::http::limits;
use crate::adapters::http::pull::poll::{ID_BYTES_MAX, Poll, pull_id};
use crate::client::{DeliveryToken, LeaseTerms};
use crate::core::access::Need;
use crate::wire::LeaseRule;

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
        rule: lease_rule(&queue),
        until: Instant::now() + wait,
    };
    let leased = poll.run().await?.map(|(leased, _)| leased).unwrap_or_default();
    let deliveries = leased.iter().map(|(_, delivery, _)| delivery).collect();
    let provenances =
        call.provenances(&queue.address.channel, deliveries).await.map_err(|why| {
            // With an id the repeat gets these deliveries, and a release could take them from its receiver.
            if poll.id.is_none() {
                release(
                    &call,
                    leased.iter().filter_map(|(token, ..)| token.parse().ok()).collect(),
                );
            }
            // Both SDKs and load balancers repeat a request after this kind of error.
            Kind::Unavailable.says(why.message)
        })?;
    let names = [request.attribute_names, request.message_system_attribute_names];
    let view = View {
        system: &names.into_iter().flatten().flatten().collect::<Vec<_>>(),
        own: &request.message_attribute_names.unwrap_or_default(),
        is_fifo: queue.is_fifo(),
        call: &call,
        provenances,
    };
    let messages = leased.into_iter().map(|(token, delivery, _)| view.message(token, &delivery));
    Answer::of(&Messages { messages: messages.collect() })
}

/// Gives back deliveries that no answer has had, so that they count as no attempt.
fn release(call: &Call, tokens: Vec<DeliveryToken>) {
    let account = call.caller.account().clone();
    // If this fails, the leases expire.
    tokio::spawn(timeout(limits::WAIT_MAX, async move {
        if let Ok(client) = account.client().await {
            client.release_tokens(&tokens).await;
        }
    }));
}

pub fn lease_rule(queue: &Queue) -> LeaseRule {
    if queue.is_fifo() { LeaseRule::Strict } else { LeaseRule::Lenient }
}

fn attempt_id(text: &str) -> Result<u64> {
    pull_id(text).ok_or_else(|| {
        Kind::InvalidValue
            .says(format!("ReceiveRequestAttemptId must have 1 to {ID_BYTES_MAX} characters."))
    })
}

pub async fn to_consume(call: &Call, url: Option<&str>) -> Result<Arc<Queue>> {
    let address = call.address(url)?;
    let queue =
        call.recent(&address, Need::of_proxy(&address.channel, &address.proxy, None)).await?;
    if queue.qos.exclusive {
        let message = "This proxy has exclusive_consumer, and a client of SQS cannot hold one.";
        return Err(Kind::Unsupported.says(message));
    }
    Ok(queue)
}
