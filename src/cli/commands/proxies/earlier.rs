//! The note that a new proxy does not get retained events that it selects.

use std::time::Duration;

use crate::support::connect::Admin;
use crate::types::{Name, Seq, Start, advice};
use crate::wire::admin::{EventQuery, ProxySpec};

/// Time limit for the search, which only serves a note.
const SEARCH_MAX: Duration = Duration::from_secs(2);

/// The note for a proxy that is about to be created, names no start, and is not its channel's first. There is none
/// if a lookup fails.
pub async fn earlier_events_note(
    admin: &Admin,
    channel: &Name,
    spec: &ProxySpec,
) -> Option<String> {
    let seq = tokio::time::timeout(SEARCH_MAX, first_missed(admin, channel, spec)).await.ok()??;
    Some(format!(
        "note: '{}' begins with new events, although the channel retains earlier ones that it selects; \
         to get those, create it with --from all, or run {}",
        spec.name,
        advice!(proxy_seek, channel, spec.name, seq)
    ))
}

async fn first_missed(admin: &Admin, channel: &Name, spec: &ProxySpec) -> Option<Seq> {
    if spec.start != Start::UNSET {
        return None;
    }
    let report = admin.channel(channel).await.ok()?.value;
    let is_first = report.proxies.iter().all(|proxy| proxy.name.is_own());
    let exists = report.proxies.iter().any(|proxy| proxy.name == spec.name);
    if is_first || exists || report.retained == 0 {
        return None;
    }
    let mut query = EventQuery::default();
    query.max = Some(1);
    query.types = spec.types.iter().cloned().collect();
    query.filter = spec.types.filter().map(String::from);
    loop {
        let page = admin.events(channel, &query).await.ok()?.value;
        if let Some(event) = page.events.first() {
            return Some(event.seq);
        }
        query = query.after(&page)?;
    }
}
