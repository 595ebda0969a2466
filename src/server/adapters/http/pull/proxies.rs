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
use crate::types::{Code, Name, ProxyId, QosKey, RedeliveryDelays, Rejection, Side};
use crate::wire::admin::{ChannelReport, ProxyFilter, ProxyReport};

/// How long a channel's proxies are remembered.
const AGE_MAX: Duration = Duration::from_secs(5);

/// What pulling and settling need to know about a proxy.
#[derive(Debug, Clone)]
pub struct KnownProxy {
    pub id: ProxyId,
    pub exclusive: bool,
    pub ack_wait: Duration,
    /// Whether somebody has set a pause after failed attempts.
    pub has_chosen_pause: bool,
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
    let entry = |proxy: &ProxyReport| {
        let known = KnownProxy {
            id: proxy.id,
            exclusive: proxy.exclusive,
            ack_wait: Duration::from_millis(proxy.ack_wait_ms),
            has_chosen_pause: has_chosen_pause(&report, proxy),
            origin: origin.clone(),
            failing_filter: failing.remove(&proxy.name),
        };
        (proxy.name.clone(), known)
    };
    let proxies: BTreeMap<_, _> = report.proxies.iter().map(entry).collect();
    let found = proxies.get(proxy).cloned();
    channels.insert(channel.clone(), KnownChannel { asked, proxies });
    Ok(found)
}

fn has_chosen_pause(channel: &ChannelReport, proxy: &ProxyReport) -> bool {
    let admin = channel.admin(Side::Consumer, &proxy.admin).map_or(&channel.qos, |it| &it.qos);
    let levels = [&proxy.qos, admin, &channel.qos];
    let differs = |key: QosKey, none: i64| key.set_at(&levels).is_some_and(|value| value != none);
    differs(QosKey::REDELIVERY_DELAY, RedeliveryDelays::NONE.number())
        || differs(QosKey::REDELIVERY_DELAY_MAX, 0)
}

fn failure(filter: &ProxyFilter) -> Option<Warning> {
    let watermark = filter.watermark?;
    let error = filter.errors.latest.as_ref().filter(|error| error.seq + 1 >= watermark)?;
    let message = format!("the filter failed for event {}: {}", error.seq, error.message);
    Some(Warning::new(
        message,
        "correct the filter, and replay the dead letters; with on_filter_error=skip, seek instead",
    ))
}
