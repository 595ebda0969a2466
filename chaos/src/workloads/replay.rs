//! Reads the whole history of a channel again and again, as a plain subscriber.
//!
//! Each event becomes a `Stored` record, which `stored-whole` compares with its publish. The channel must
//! retain everything, and its events must have no start or stop times.

use std::time::Duration;

use aqueduct::client::{Client, SubscribeOptions};
use aqueduct::transport::Net;
use aqueduct::types::{Rejection, Start};
use aqueduct::unstable::env::Runtime;

use super::actor::{Actor, LoadPhase};
use super::supplier::valid;
use crate::history::{ClusterView, What, body};

/// The channel that is replayed.
pub const CHANNEL: &str = "default";
/// Note key: a replay has reached its end while the load ran.
pub const REPLAYS: &str = "replays";
/// Note key: the drained channel was replayed to its last event.
pub const REPLAYED_WHOLE: &str = "replayed_whole";

/// Each replay reads this many events more than the one before.
const FURTHER: u64 = 3_000;
/// Pause after a replay that failed.
const AGAIN: Duration = Duration::from_millis(200);
/// How long the last replay may take.
const WHOLE_WITHIN: Duration = Duration::from_secs(90);

/// Replays until the load is quiet.
pub async fn run<N: Net, E: Runtime>(actor: Actor<N, E>) {
    let replays = async {
        for round in 1.. {
            replay(&actor, round * FURTHER).await;
            actor.note(REPLAYS, "");
        }
    };
    tokio::select! {
        biased;
        () = actor.until(LoadPhase::Quiet) => {}
        () = replays => {}
    }
}

/// Replays the drained channel to its last event.
pub async fn finish<N: Net, E: Runtime>(actor: Actor<N, E>, view: &ClusterView) {
    let Some(channel) = view.channels.iter().find(|channel| channel.name == CHANNEL) else {
        return;
    };
    tokio::select! {
        biased;
        () = replay(&actor, channel.last_seq) => actor.note(REPLAYED_WHOLE, ""),
        () = actor.world.env.sleep(WHOLE_WITHIN) => {
            actor.record(unread(channel.last_seq, format!("no replay got here in {WHOLE_WITHIN:?}")));
        }
    }
}

/// Reads from the first event to `last`. Begins again after a failure.
async fn replay<N: Net, E: Runtime>(actor: &Actor<N, E>, last: u64) {
    let attempt = || async {
        let client = actor.world.client(&actor.by, &actor.patience).await?;
        read(client, last, |what| actor.record(what)).await
    };
    while let Err(rejection) = attempt().await {
        actor.note("replays_failed", rejection.to_string());
        actor.world.env.sleep(AGAIN).await;
    }
}

/// Records each event from the first to at least `last`, and closes the client.
pub(crate) async fn read(
    client: Client,
    last: u64,
    mut record: impl FnMut(What),
) -> Result<(), Rejection> {
    let options = SubscribeOptions { from: Start::All, ..SubscribeOptions::default() };
    let mut subscriber = client.subscribe(valid(CHANNEL)?, options).await?;
    let mut next = 1;
    while next <= last {
        for delivery in subscriber.next_batch().await? {
            let (seq, body) = (delivery.seq, delivery.event.body());
            if seq != next {
                record(unread(next, format!("a replay got {seq} in its place")));
            }
            let (event, digest) = (body::event(&body), body::digest(&body));
            let channel = CHANNEL.into();
            record(What::Stored { node: 0, channel, seq, event, digest, problem: None });
            next = seq + 1;
        }
    }
    client.close();
    Ok(())
}

fn unread(seq: u64, problem: String) -> What {
    let (channel, problem) = (CHANNEL.into(), Some(problem));
    What::Stored { node: 0, channel, seq, event: None, digest: 0, problem }
}
