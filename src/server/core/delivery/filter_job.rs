//! Runs a filter job: reads its payloads and evaluates them, away from the delivery task and from the
//! machine's lock.

use super::cluster::Cluster;
use crate::core::dispatch::{FilterJob, FilterJobResult};
use crate::support::env::Runtime;
use crate::support::log::error;
use crate::types::{EventBytes, PayloadKey, Seq};

/// Evaluates the job's events up to the first that cannot be read.
pub(super) async fn run(
    cluster: impl Cluster,
    env: impl Runtime,
    job: FilterJob,
) -> FilterJobResult {
    let FilterJob { channel, kind, selectors, members, events } = job;
    let origin =
        cluster.read(|machine| Some(machine.channel(channel)?.event_origin(cluster.cluster_id())));
    let (read, error) = read(&cluster, &events).await;
    let unreadable = events.get(read.len()).map(|(seq, _)| *seq);
    // An event that was settled and freed meanwhile is no fault.
    let is_retained = |seq: &Seq| {
        cluster.read(|machine| machine.channel(channel).is_some_and(|c| c.has_payload(*seq)))
    };
    if let Some(seq) = unreadable.filter(is_retained) {
        error!(%channel, seq, %error, "a filter waits for a payload that cannot be read");
    }
    let evaluate = move || selectors.evaluate(&members, &origin.unwrap_or_default(), &read);
    match env.blocking(evaluate).await {
        Some(matches) => FilterJobResult { channel, kind, unreadable, matches },
        None => {
            let unreadable = events.first().map(|(seq, _)| *seq);
            FilterJobResult { channel, kind, unreadable, matches: Vec::new() }
        }
    }
}

/// The events before the first unreadable one, and the reason why that one is.
async fn read(
    cluster: &impl Cluster,
    events: &[(Seq, PayloadKey)],
) -> (Vec<(Seq, EventBytes)>, String) {
    let cached = |(seq, key): &(Seq, PayloadKey)| Some((*seq, cluster.cached_payload(*key)?.event));
    let mut read: Vec<_> = events.iter().map_while(cached).collect();
    let rest = &events[read.len()..];
    if rest.is_empty() {
        return (read, String::new());
    }
    let payloads = cluster.payloads(rest.iter().map(|(_, key)| *key).collect()).await;
    for ((seq, _), payload) in rest.iter().zip(payloads) {
        match payload {
            Ok(payload) => read.push((*seq, payload.event)),
            Err(error) => return (read, error),
        }
    }
    (read, "storage returned no result for it".into())
}
