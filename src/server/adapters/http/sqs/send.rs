//! SendMessage and its batch. A message is answered after a majority has synced it.

use super::attributes::MESSAGE_BYTES_MAX;
use super::batch::{self, Batch};
use super::error::{Error, Kind};
use super::message::{Outgoing, Sent};
use super::queue::Queue;
use super::{Answer, Call, Result};
use crate::adapters::http::publish::{answer, publishers};
use crate::core::access::Need;
use crate::types::Right;

pub async fn one(call: Call, message: Outgoing) -> Result<Answer> {
    let address = call.address(message.queue_url.as_deref())?;
    // Without its proxy the channel would keep nothing, so the lookup refuses the message.
    let queue = call.recent(&address, Need::Data(Right::Append, &address.channel)).await?;
    let sent = send(&call, &queue, vec![Ok(message)]).await?.pop();
    Answer::of(&sent.transpose()?)
}

pub async fn batch(call: Call, request: Batch) -> Result<Answer> {
    let address = call.address(request.queue_url.as_deref())?;
    let queue = call.recent(&address, Need::Data(Right::Append, &address.channel)).await?;
    let ids = request.ids("SendMessage")?;
    let messages = request.entries::<Outgoing>();
    let bytes: u64 = messages.iter().flatten().map(Outgoing::size).sum();
    if bytes > MESSAGE_BYTES_MAX {
        return Err(Kind::BatchTooLong.says(format!(
            "Batch requests cannot be longer than {MESSAGE_BYTES_MAX} bytes. You have sent {bytes} bytes."
        )));
    }
    batch::answer(ids, send(&call, &queue, messages).await?)
}

/// Publishes the valid messages in their order, and returns a result for each message.
async fn send(
    call: &Call,
    queue: &Queue,
    messages: Vec<Result<Outgoing>>,
) -> Result<Vec<Result<Sent>>> {
    messages.iter().flatten().try_for_each(|message| message.check_fifo(queue))?;
    let user = call.caller.principal().name();
    let event_bytes_max = call.caller.api().options().event_bytes_max;
    let checked: Vec<_> = messages
        .into_iter()
        .enumerate()
        .map(|(position, message)| {
            let place = call.request_id.map(|id| format!("{user} {id} {position}"));
            let message = message?;
            message.check_body(event_bytes_max)?;
            message.traced(call.trace.clone()).into_event(queue, place.as_deref())
        })
        .collect();
    let events: Vec<_> = checked.iter().flatten().map(|(event, _)| event.clone()).collect();
    let outcomes = match events.is_empty() {
        true => Vec::new(),
        false => {
            let account = call.caller.account();
            let mut outcomes =
                publishers::publish(account, &queue.address.channel, &events).await?;
            outcomes.take_conflicts_as_repeats();
            outcomes.each
        }
    };
    let mut results: Vec<_> =
        checked.into_iter().map(|result| result.map(|(_, sent)| sent)).collect();
    for (result, outcome) in results.iter_mut().filter(|result| result.is_ok()).zip(outcomes) {
        match (outcome, &mut *result) {
            (Ok(ack), Ok(sent)) => {
                sent.sequence_number = queue.is_fifo().then(|| ack.seq.to_string())
            }
            (Err(why), _) => *result = Err(Error::from(answer::failed(&why))),
            (_, Err(_)) => {}
        }
    }
    // The SDKs repeat a failed request, but no failed entry. An unknown outcome comes first, because the
    // other errors say that nothing was accepted.
    let transient = results.iter().filter_map(|result| result.as_ref().err());
    let transient = transient.filter(|error| !error.kind.is_senders_fault());
    match transient.max_by_key(|error| error.kind == Kind::Internal) {
        Some(error) if results.iter().all(Result::is_err) => Err(error.clone()),
        _ => Ok(results),
    }
}
