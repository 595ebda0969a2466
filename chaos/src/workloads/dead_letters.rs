//! Reads a dead-letter channel and records which events it contains.

use aqueduct::client::{Client, SubscribeOptions};
use aqueduct::unstable::types::{Rejection, Start, limits};

use super::supplier::valid;
use crate::history::{ChannelView, Recorder, What};

/// The actor name in histories.
const BY: &str = "coroner";

/// Whether this is a dead-letter channel that has events.
pub fn has_any(channel: &ChannelView) -> bool {
    channel.name.ends_with(limits::DEAD_LETTER_SUFFIX) && channel.last_seq > 0
}

/// Records every retained dead letter of a channel, up to the last sequence in its view.
pub async fn read(
    client: &Client,
    channel: &ChannelView,
    recorder: &dyn Recorder,
) -> Result<(), Rejection> {
    let options = SubscribeOptions { from: Start::All, ..SubscribeOptions::default() };
    let mut reading = client.subscribe(valid(&channel.name)?, options).await?;
    let mut seen = 0;
    while seen < channel.last_seq {
        for delivery in reading.next_batch().await? {
            seen = delivery.seq;
            if let Some(letter) = delivery.dead_letter {
                let (consumer, channel) = (letter.proxy.to_string(), letter.channel.to_string());
                recorder.record(BY, What::DeadLetter { consumer, channel, seq: letter.seq });
            }
        }
    }
    Ok(())
}
