//! The ids of a repeated transaction's events. The first request may have had others, and the cluster
//! remembers only their sequences, so the events are read.

use std::collections::BTreeMap;

use aqueduct_client::unstable::split_cloud_event;
use serde::Serialize;
use tokio::time::timeout;

use crate::adapters::http::{Caller, limits};
use crate::support::event_content::content_digest;
use crate::types::{CloudDefaults, EventBytes, Name, Placement, Seq, Start};
use crate::wire::admin::EventQuery;

/// The id under which an event of a request is stored.
#[derive(Debug, Clone, Serialize)]
#[serde(untagged)]
pub enum StoredId {
    AsSent,
    Other(String),
    Unknown,
}

impl StoredId {
    pub fn is_as_sent(&self) -> bool {
        matches!(self, StoredId::AsSent)
    }

    fn of(sent: &EventBytes, stored: &EventBytes, seq: Seq) -> StoredId {
        if sent.dedup_key() == stored.dedup_key() {
            return StoredId::AsSent;
        }
        // The sequence is that of somebody else's event after `keep_first`, or if the channel is new.
        if content_digest(sent) != content_digest(stored) {
            return StoredId::Unknown;
        }
        id_of(stored, seq).map_or(StoredId::Unknown, StoredId::Other)
    }
}

/// The id that consumers see.
fn id_of(event: &EventBytes, seq: Seq) -> Option<String> {
    let event = event.decode().ok()?;
    let (members, _) = split_cloud_event(&event, CloudDefaults::in_channel(&event, seq, ""));
    members.get("id")?.as_str().map(String::from)
}

/// The id at each placement of the `sent` events.
pub async fn read(
    caller: &Caller,
    sent: &[(Name, EventBytes)],
    placements: &[Placement],
) -> Vec<StoredId> {
    let mut wanted = BTreeMap::<Name, Vec<(Seq, usize)>>::new();
    for (index, ((channel, _), at)) in sent.iter().zip(placements).enumerate() {
        wanted.entry(channel.clone()).or_default().push((at.seq, index));
    }
    let mut runs = Vec::new();
    for (channel, mut places) in wanted {
        places.sort_unstable();
        runs.extend(
            places.chunk_by(|a, b| b.0 - a.0 <= 1).map(|run| (channel.clone(), run.to_vec())),
        );
    }
    // A supplier needs no right to consume in order to learn the ids of its own events.
    let admin = caller.account().admin_as_root();
    let mut ids = vec![StoredId::Unknown; sent.len()];
    let reading = async {
        for (channel, run) in runs {
            let mut first = EventQuery::default();
            first.from = Start::Seq(run[0].0);
            first.end = run.last().map(|(seq, _)| seq.saturating_add(1));
            let mut next = Some(first);
            while let Some(query) = next {
                let Ok(page) = admin.events(&channel, &query).await else { break };
                for stored in &page.value.events {
                    for &(seq, index) in run.iter().filter(|(seq, _)| *seq == stored.seq) {
                        ids[index] = StoredId::of(&sent[index].1, &stored.event, seq);
                    }
                }
                next = query.after(&page.value);
            }
        }
    };
    // The transaction has taken effect, so an event that cannot be read does not fail the request.
    let _ = timeout(limits::WAIT_MAX, reading).await;
    ids
}
