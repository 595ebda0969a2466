//! Finds proxies by name. Tokens carry only a proxy's id, and a lookup for each request would cost
//! another round trip, so an account remembers the proxies of the channels that it uses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::adapters::http::error::no_leader;
use crate::adapters::http::warning::Warning;
use crate::adapters::http::{ApiError, Caller, limits};
use crate::core::filter::Origin;
use crate::types::{Code, Name, ProxyId, Rejection};
use crate::wire::admin::{ProxyFilter, ProxyReport};

/// How long a channel's proxies are remembered.
const AGE_MAX: Duration = Duration::from_secs(5);

/// What pulling and settling need to know about a proxy.
#[derive(Debug, Clone)]
pub struct KnownProxy {
    pub id: ProxyId,
    pub exclusive: bool,
    pub ack_wait: Duration,
    /// The default `source` of its events.
    pub origin: Origin,
    /// Set if its filter has failed for the last event that it has evaluated.
    pub failing_filter: Option<Arc<Warning>>,
}

#[derive(Default)]
struct Directory {
    channels: Mutex<BTreeMap<Name, KnownChannel>>,
    /// Held during a lookup, so that requests which arrive together share one.
    asking: tokio::sync::Mutex<()>,
}

struct KnownChannel {
    /// When the lookup began.
    asked: Instant,
    proxies: BTreeMap<Name, KnownProxy>,
}

/// The proxy as it was at most a few seconds ago. That it does not exist is never remembered.
pub async fn recent(caller: &Caller, channel: &Name, proxy: &Name) -> Result<KnownProxy, ApiError> {
    let known = {
        let directory = caller.account().state::<Directory>();
        let channels = directory.channels.lock();
        let known = channels.get(channel).filter(|known| known.asked.elapsed() < AGE_MAX);
        known.and_then(|known| known.proxies.get(proxy).cloned())
    };
    match known {
        Some(known) => Ok(known),
        None => current(caller, channel, proxy).await,
    }
}

/// The proxy as it is now.
pub async fn current(
    caller: &Caller,
    channel: &Name,
    proxy: &Name,
) -> Result<KnownProxy, ApiError> {
    // Boxed, so that the admin client does not add to the size of every waiting poll.
    let found = timeout(limits::WAIT_MAX, Box::pin(look_up(caller, channel, proxy))).await;
    let found = found.map_err(|_| no_leader())??;
    found.ok_or_else(|| unknown(channel, proxy))
}

/// The error for a proxy that does not exist.
fn unknown(channel: &Name, proxy: &Name) -> ApiError {
    Rejection::new(Code::UnknownProxy, format!("channel '{channel}' has no proxy '{proxy}'"))
        .hint(format!("create it with PUT /v1/channels/{channel}/proxies/{proxy}"))
        .into()
}

async fn look_up(
    caller: &Caller,
    channel: &Name,
    proxy: &Name,
) -> Result<Option<KnownProxy>, ApiError> {
    let (directory, wanted) = (caller.account().state::<Directory>(), Instant::now());
    let _alone = directory.asking.lock().await;
    if let Some(known) = directory.channels.lock().get(channel).filter(|known| known.asked > wanted)
    {
        return Ok(known.proxies.get(proxy).cloned());
    }
    let asked = Instant::now();
    let admin = caller.admin();
    let (report, filters) = tokio::join!(admin.channel(channel), admin.filters(channel));
    let filters = filters.map(|filters| filters.value.proxies).unwrap_or_default();
    let mut failing: BTreeMap<_, _> =
        filters.iter().filter_map(|proxy| Some((&proxy.name, failure(proxy)?.into()))).collect();
    let mut channels = directory.channels.lock();
    channels.retain(|name, known| name != channel && known.asked.elapsed() < AGE_MAX);
    let report = report?.value;
    let origin = Origin::new(caller.api().options().cluster, channel, report.id);
    let entry = |ProxyReport { id, name, exclusive, ack_wait_ms, .. }| {
        let ack_wait = Duration::from_millis(ack_wait_ms);
        let failing_filter = failing.remove(&name);
        (name, KnownProxy { id, exclusive, ack_wait, origin: origin.clone(), failing_filter })
    };
    let proxies: BTreeMap<_, _> = report.proxies.into_iter().map(entry).collect();
    let found = proxies.get(proxy).cloned();
    channels.insert(channel.clone(), KnownChannel { asked, proxies });
    Ok(found)
}

fn failure(filter: &ProxyFilter) -> Option<Warning> {
    let watermark = filter.watermark?;
    let error = filter.errors.latest.as_ref().filter(|error| error.seq + 1 >= watermark)?;
    let message = format!("the filter failed for event {}: {}", error.seq, error.message);
    Some(Warning::new(message, "correct the filter; a seek then offers retained events again"))
}
