//! The message move tasks, and the lookup of the past of dead letters and moved messages.
//!
//! A task is replicated state, and the leader runs it. Its handle is its id and the ARN of its source.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::address::Address;
use super::error::{Kind, in_range, invalid, missing};
use super::queue::Queue;
use super::{Answer, Call, Result};
use crate::client::Delivery;
use crate::core::access::{Need, random_bytes};
use crate::types::{MoveSpec, MoveState, MoveTask, Name, Provenance, Seq, Timestamp};

const SOURCE: &str = "SourceArn";
const DESTINATION: &str = "DestinationArn";
const HANDLE: &str = "TaskHandle";
const MOVED: &str = "ApproximateNumberOfMessagesMoved";
const RATE: &str = "MaxNumberOfMessagesPerSecond";
const RATE_MAX: u64 = 500;
const LISTED_MAX: u64 = 10;

/// The parameters of all actions here. Each reads its own.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    source_arn: Option<String>,
    destination_arn: Option<String>,
    max_number_of_messages_per_second: Option<i64>,
    max_results: Option<i64>,
    task_handle: Option<String>,
}

pub async fn start(call: Call, request: Request) -> Result<Answer> {
    let rate = in_range(RATE, request.max_number_of_messages_per_second, 1, RATE_MAX)?;
    let source = queue_of(&call, SOURCE, request.source_arn.as_deref()).await?;
    let id = call.request_id.unwrap_or(u64::from_le_bytes(random_bytes()?));
    let mut spec = MoveSpec::new(id, (&source.address).into(), None, rate);
    if let Some(arn) = request.destination_arn.as_deref().filter(|arn| !arn.is_empty()) {
        let destination = queue_of(&call, DESTINATION, Some(arn)).await?;
        if destination.address == source.address {
            return Err(invalid(DESTINATION, arn, "It must differ from SourceArn."));
        }
        if destination.is_fifo() != source.is_fifo() {
            return Err(invalid(
                DESTINATION,
                arn,
                "Either both queues are FIFO queues, or neither is.",
            ));
        }
        spec.destination = Some((&destination.address).into());
    }
    call.caller.admin().start_move(&spec).await?;
    Answer::of(&json!({HANDLE: handle(&call, &spec)}))
}

pub async fn list(call: Call, request: Request) -> Result<Answer> {
    let limit = in_range("MaxResults", request.max_results, 1, LISTED_MAX)?.unwrap_or(1);
    let source = queue_of(&call, SOURCE, request.source_arn.as_deref()).await?;
    let tasks = call.caller.admin().move_tasks(&(&source.address).into()).await?;
    let results = tasks.iter().take(limit as usize).map(|task| describe(&call, task));
    Answer::of(&json!({"Results": results.collect::<Vec<_>>()}))
}

pub async fn cancel(call: Call, request: Request) -> Result<Answer> {
    let handle = request.task_handle.ok_or_else(|| missing(HANDLE))?;
    let parts = handle.split_once(':').and_then(|(id, arn)| Some((id.parse::<u64>().ok()?, arn)));
    let (id, arn) = parts.ok_or_else(|| invalid(HANDLE, &handle, "No answer had it."))?;
    let source = queue_of(&call, SOURCE, Some(arn)).await?;
    let task = call.caller.admin().cancel_move(&(&source.address).into(), id).await?;
    match task {
        Some(task) if task.state == MoveState::Cancelled => Answer::of(&json!({MOVED: task.moved})),
        Some(_) => Err(invalid(HANDLE, &handle, "The task has ended.")),
        None => Err(Kind::NoResource.says("The source queue has no task with this handle.")),
    }
}

async fn queue_of(call: &Call, parameter: &str, arn: Option<&str>) -> Result<Arc<Queue>> {
    let arn = arn.ok_or_else(|| missing(parameter))?;
    let address = Address::of_arn(arn, call.account());
    let address =
        address.ok_or_else(|| invalid(parameter, arn, "It must be the ARN of a queue."))?;
    call.current(&address, Need::View(&address.channel)).await.map_err(|error| match error.kind {
        Kind::NoQueue => Kind::NoResource.says(format!("The queue of {parameter} does not exist.")),
        _ => error,
    })
}

fn handle(call: &Call, spec: &MoveSpec) -> String {
    format!("{}:{}", spec.id, call.arn(&(&spec.source).into()))
}

fn describe(call: &Call, task: &MoveTask) -> Map<String, Value> {
    let (status, failure) = match &task.state {
        MoveState::Running => ("RUNNING", None),
        MoveState::Completed => ("COMPLETED", None),
        MoveState::Cancelled => ("CANCELLED", None),
        MoveState::NoQueue => ("FAILED", Some(Kind::NoQueue.code())),
        MoveState::NoProvenance => ("FAILED", Some("CouldNotDetermineMessageSource")),
        MoveState::Failed(why) => ("FAILED", Some(why.as_str())),
        _ => ("FAILED", None),
    };
    let spec = &task.spec;
    let members = [
        ("Status", json!(status)),
        ("FailureReason", json!(failure)),
        (HANDLE, json!((task.state == MoveState::Running).then(|| handle(call, spec)))),
        (SOURCE, json!(call.arn(&(&spec.source).into()))),
        (DESTINATION, json!(spec.destination.as_ref().map(|queue| call.arn(&queue.into())))),
        (RATE, json!(spec.rate)),
        (MOVED, json!(task.moved)),
        ("ApproximateNumberOfMessagesToMove", json!(task.total)),
        ("StartedTimestamp", json!(task.started.millis_since(Timestamp(0)))),
    ];
    let present = members.into_iter().filter(|(_, value)| !value.is_null());
    present.map(|(name, value)| (name.into(), value)).collect()
}

impl Call {
    /// The past of those deliveries that came from another queue. The leader is asked only if this node
    /// does not have them yet.
    pub async fn provenances(
        &self,
        channel: &Name,
        mut deliveries: Vec<&Delivery>,
    ) -> Result<BTreeMap<Seq, Provenance>> {
        // Such an event has this flag from its first delivery on.
        deliveries.retain(|delivery| delivery.maybe_redelivered);
        let Some(newest) = deliveries.iter().map(|delivery| delivery.accepted).max() else {
            return Ok(BTreeMap::new());
        };
        let seqs: Vec<Seq> = deliveries.iter().map(|delivery| delivery.seq).collect();
        // Boxed, so that the admin client does not add to the size of a waiting poll.
        let found = Box::pin(async {
            // The caller has these events already, and its limit on connections must not fail the lookup.
            let admin = self.caller.account().admin_as_root();
            match admin.provenances(channel, seqs.clone(), true).await {
                Ok(local) if local.known_before > newest => Ok(local),
                _ => admin.provenances(channel, seqs, false).await,
            }
        });
        Ok(found.await?.events.into_iter().collect())
    }
}
