//! Reads the id, type and key of the events in a list of jobs or dead letters.

use std::collections::{BTreeMap, BTreeSet};

use aqueduct_client::unstable::{shorten, split_cloud_event};
use serde_json::Value;

use super::context::AdminContext;
use super::events::LOADS_MAX;
use super::qos::find_channel;
use super::scan::{Candidates, Criteria, Selected, off_runtime};
use crate::core::access::{Need, Principal};
use crate::types::{CloudDefaults, Code, EventIdentity, Name, Rejection, Seq, limits};
use crate::wire::admin::{IdentityPage, RetainedEvent};

/// Longer texts are cut, so that a list stays small.
const TEXT_BYTES_MAX: usize = 256;

impl AdminContext {
    /// Identifies those of these events that `principal` may read.
    pub(crate) async fn identities(
        &self,
        principal: &Principal,
        name: &Name,
        mut seqs: Vec<Seq>,
    ) -> Result<IdentityPage, Rejection> {
        let max = limits::JOBS_PER_REQUEST_MAX;
        if seqs.len() as u64 > max {
            let message = format!("the request names {} events", seqs.len());
            return Err(Rejection::new(Code::BadRequest, message)
                .hint(format!("name at most {max} at once")));
        }
        if !principal.meets(Need::to_read(name, None)) {
            self.replica().read(|machine| {
                let channel = machine.channel_by_name(name);
                seqs.retain(|seq| {
                    let letter = channel.and_then(|channel| channel.dead_letter(*seq));
                    letter.is_some_and(|letter| {
                        principal.meets(Need::to_read_letters(name, &letter.proxy_name))
                    })
                });
            });
        }
        self.read_identities(name, seqs).await
    }

    /// Identifies as many of these events as one page reads.
    pub(super) async fn read_identities(
        &self,
        name: &Name,
        seqs: Vec<Seq>,
    ) -> Result<IdentityPage, Rejection> {
        let mut page = IdentityPage::default();
        if seqs.is_empty() {
            return Ok(page);
        }
        let read = self.read_some(name, BTreeSet::from_iter(seqs)).await?;
        off_runtime(move || {
            page.events = read.events.iter().filter_map(identify).collect();
            page.next = (read.next < Seq::MAX).then_some(read.next);
            page
        })
        .await
    }

    /// Reads as many of these events as one page holds.
    pub(super) async fn read_some(
        &self,
        name: &Name,
        seqs: BTreeSet<Seq>,
    ) -> Result<Selected, Rejection> {
        let mut selected = Selected::default();
        for _ in 0..LOADS_MAX {
            let candidates = self.read_state(|machines| {
                let machine = machines.of(find_channel(machines.replicated(), name)?.id());
                let channel = find_channel(machine, name)?;
                let after = |from: Seq| seqs.range(from..).next().copied();
                let origin = self.origin(channel);
                Ok::<_, Rejection>(Candidates::among(machine, channel, origin, &after, 0..Seq::MAX))
            })?;
            let only_loads = candidates.awaits_records();
            selected = self.scan(candidates, Criteria::default()).await?;
            if !only_loads || !selected.unreadable.is_empty() {
                break;
            }
        }
        Ok(selected)
    }

    /// Identifies as many of these events as so many pages read.
    pub(super) async fn read_identity_pages(
        &self,
        name: &Name,
        mut seqs: Vec<Seq>,
        pages: usize,
    ) -> Result<BTreeMap<Seq, EventIdentity>, Rejection> {
        let mut identities = BTreeMap::new();
        for _ in 0..pages {
            let page = self.read_identities(name, seqs.clone()).await?;
            identities.extend(page.events);
            let Some(next) = page.next else { break };
            seqs.retain(|seq| *seq >= next);
        }
        Ok(identities)
    }
}

fn identify(retained: &RetainedEvent) -> Option<(Seq, EventIdentity)> {
    let event = retained.event.decode().ok()?;
    let mut defaults = CloudDefaults::in_channel(&event, retained.seq, "/");
    // The default id of a dead letter is not the one that its worker saw.
    defaults.id.clear();
    let (attributes, _) = split_cloud_event(&event, defaults);
    let text = |name: &str| attributes.get(name).map(short_text).filter(|text| !text.is_empty());
    let mut identity = EventIdentity::default();
    identity.id = text("id");
    identity.kind = text("type");
    identity.key = text("partitionkey");
    Some((retained.seq, identity))
}

pub(super) fn short_text(value: &Value) -> String {
    let text = value.as_str().map_or_else(|| value.to_string(), String::from);
    shorten(&text, TEXT_BYTES_MAX).into_owned()
}
