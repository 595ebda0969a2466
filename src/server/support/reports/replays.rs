//! What a replay of dead letters may lose, because the replayed events meet the limits and filters of today.

use std::collections::BTreeSet;

use super::find_letters;
use crate::client::{AdminClient, AdminError};
use crate::transport::Network;
use crate::types::unstable::grouped;
use crate::types::{ChannelQos, Code, Name, ProxyQos, QosKey, Side, advice};
use crate::wire::admin::DeadLetterFilter;

/// Messages with their hints, for a replay of the letters that match, or of at most `named` of them. A caller
/// that may not see the channel gets none.
pub async fn replay_warnings(
    admin: &AdminClient<Network>,
    channel: &Name,
    (filter, named): (&DeadLetterFilter, Option<u64>),
    to_all: bool,
) -> Result<Vec<(String, String)>, AdminError> {
    let origin = channel.without_dead_letter();
    let report = match admin.channel(&origin).await {
        // Dead letters outlast their channel, and have rights of their own.
        Err(AdminError::Refused(why))
            if matches!(why.code, Code::UnknownChannel | Code::NotAllowed) =>
        {
            return Ok(Vec::new());
        }
        answer => answer?.value,
    };
    let count = async |filter: &DeadLetterFilter| {
        let matched = find_letters(admin, channel, filter, 0, 1).await?.value.matched;
        Ok::<_, AdminError>(named.map_or(matched, |named| named.min(matched)))
    };
    let filters = admin.filters(&origin).await?.value.proxies.into_iter();
    let filters = filters.filter(|of| of.filter.is_some() || of.admin_filter.is_some());
    let has_filter: BTreeSet<Name> = filters.map(|of| of.name).collect();
    let mut warnings = Vec::new();
    if let limit @ 1.. = ChannelQos::new(&report.qos).discard_limit() {
        let pending = report.proxies.iter().map(|proxy| proxy.pending).sum::<u64>();
        let (whose, events) = (format!("channel '{origin}'"), count(filter).await?);
        warnings.extend(excess(&whose, QosKey::MAX_QUEUE_LENGTH, limit, pending, events));
    }
    for proxy in &report.proxies {
        let Some(group) = report.admin(Side::Consumer, &proxy.admin) else { continue };
        let limit = ProxyQos::new(&proxy.qos, &group.qos, &report.qos).max_events;
        let selects = has_filter.contains(&proxy.name)
            || proxy.types.has_patterns()
            || group.types.has_patterns();
        let is_other = !to_all && filter.proxy.as_ref().is_some_and(|name| *name != proxy.name);
        if is_other || (limit == 0 && !selects) {
            continue;
        }
        let own = DeadLetterFilter::new(Some(proxy.name.clone()), filter.reason.clone());
        let events = count(if to_all { filter } else { &own }).await?;
        let whose = format!("proxy '{}' of channel '{origin}'", proxy.name);
        let key = QosKey::MAX_EVENTS_PER_CONSUMER;
        warnings.extend(excess(&whose, key, limit, proxy.pending, events));
        // With `to_all`, other proxies are expected to take only what they select.
        if selects && events > 0 && (!to_all || count(&own).await? > 0) {
            let message = format!(
                "{whose} drops the replayed events that do not pass its present filter and types"
            );
            let list = advice!(dead_ls, origin);
            warnings.push((message, format!("if those have changed, compare them with {list}")));
        }
    }
    Ok(warnings)
}

/// Warns if `events` more pass a limit, of which 0 means none.
fn excess(
    whose: &str,
    key: QosKey,
    limit: u64,
    pending: u64,
    events: u64,
) -> Option<(String, String)> {
    let lost = (pending + events).saturating_sub(limit).min(events);
    let message = format!(
        "the replay makes {whose} discard up to {} of its events, because {key} is {limit}",
        grouped(lost)
    );
    (limit > 0 && lost > 0)
        .then(|| (message, "raise that limit first, or replay fewer letters".into()))
}
