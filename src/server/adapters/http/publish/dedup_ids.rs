//! Raises `dedup_ids` of a channel that is busy over HTTP, unless the channel has a value of its own.
//!
//! HTTP has no lanes, so only its id keeps a repeated event from being stored twice. At 10,000 events a
//! second the default number of ids lasts one second, and a client needs five to leave a node that hangs.
//! The default itself cannot change, because it decides what the replicated state is.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::adapters::http::Caller;
use crate::client::{AdminClient, AdminError};
use crate::support::log::{debug, info};
use crate::transport::Network;
use crate::types::limits::{DEDUP_KEYS_CEILING, DEDUP_KEYS_MAX};
use crate::types::{EventBytes, Name, QosKey};
use crate::wire::admin::Target;

/// A channel is busy when one node takes this many ids for it within a [`PERIOD`]. That leaves time for
/// the change before the default is used up, also while several nodes publish.
const BUSY_IDS: usize = DEDUP_KEYS_MAX / 10;
const PERIOD: Duration = Duration::from_secs(60);

/// The start of the current period, and the ids that each channel has taken in it.
struct Counts(Mutex<(Instant, BTreeMap<Name, usize>)>);

impl Default for Counts {
    fn default() -> Counts {
        Counts(Mutex::new((Instant::now(), BTreeMap::new())))
    }
}

impl Counts {
    /// Returns true once in a period, when the channel becomes busy.
    fn add(&self, channel: &Name, ids: usize) -> bool {
        let (since, counts) = &mut *self.0.lock();
        if since.elapsed() > PERIOD {
            *since = Instant::now();
            counts.clear();
        }
        let count = counts.entry(channel.clone()).or_default();
        let was_busy = *count >= BUSY_IDS;
        *count += ids;
        !was_busy && *count >= BUSY_IDS
    }
}

/// Counts the ids of events that were published to `channel`.
pub fn count(caller: &Caller, channel: &Name, events: &[EventBytes]) {
    let ids = events.iter().filter(|event| event.dedup_key().is_some()).count();
    let counts = caller.api().state::<Counts>();
    if ids == 0 || !counts.add(channel, ids) {
        return;
    }
    let admin = caller.account().admin_as_root();
    let channel = channel.clone();
    tokio::spawn(async move {
        if let Err(error) = raise(&admin, &channel).await {
            debug!(%channel, %error, "dedup_ids could not be raised");
            counts.0.lock().1.remove(&channel);
        }
    });
}

async fn raise(admin: &AdminClient<Network>, channel: &Name) -> Result<(), AdminError> {
    let target = Target::Channel { channel: channel.clone() };
    let properties = admin.qos_values(&target).await?.value.properties;
    if properties.iter().any(|entry| entry.property == QosKey::DEDUP_IDS && entry.own.is_some()) {
        return Ok(());
    }
    let spec = [(QosKey::DEDUP_IDS.to_string(), DEDUP_KEYS_CEILING.to_string())];
    admin.change_qos_as_text(&target, &spec.into_iter().collect()).await?;
    info!(%channel, dedup_ids = DEDUP_KEYS_CEILING, "raised dedup_ids of a channel that is busy over HTTP");
    Ok(())
}
