//! Warnings about settings, for the command line and the HTTP API.
//!
//! A lookup that fails or takes long gives no warning, because the request itself has succeeded.

use std::time::Duration;

use crate::client::{AdminClient, AdminError};
use crate::transport::Network;
use crate::types::advice;
use crate::types::unstable::FOREVER;
use crate::types::{Name, QosKey, RedeliveryDelays, parse};
use crate::wire::admin::{QosSpec, Target};

const LOOKUP_MAX: Duration = Duration::from_secs(1);

type Admin = AdminClient<Network>;
/// Messages, each with its hint.
type Warnings = Vec<(String, String)>;

/// The warning if `redelivery_delay` does not get exactly the value that `text` gives it.
pub fn of_value(key: QosKey, text: &str) -> Option<(String, String)> {
    (key == QosKey::REDELIVERY_DELAY).then(|| of_rounded_delays(text)).flatten()
}

fn of_rounded_delays(text: &str) -> Option<(String, String)> {
    let delays: RedeliveryDelays = text.parse().ok()?;
    let change = |(asked, failures): (&str, u32)| {
        let ms = delays.after(failures);
        let time = parse::format_duration(Duration::from_millis(ms));
        (parse::millis(asked).ok()? != ms).then(|| format!("{} to {time}", asked.trim()))
    };
    let changes: Vec<String> = text.split('/').zip(1..).filter_map(change).collect();
    let message = format!("redelivery_delay is rounded: {}", changes.join(", "));
    let hint = "it keeps two significant digits up to an hour, and has coarser steps above";
    (!changes.is_empty()).then(|| (message, hint.into()))
}

/// [`of_value`] for all properties of a request.
pub fn of_values(spec: &QosSpec) -> Warnings {
    spec.iter().filter_map(|(name, text)| of_value(name.parse().ok()?, text)).collect()
}

/// The warning about expected versions in a channel whose history ends.
pub async fn of_versions(admin: &Admin, channel: &Name) -> Warnings {
    let lookup = async {
        let qos = admin.qos_values(&Target::Channel { channel: channel.clone() }).await?.value.qos;
        let limits = [QosKey::HISTORY_AGE, QosKey::HISTORY_EVENTS, QosKey::HISTORY_BYTES];
        // An age of 0 means no limit.
        let is_limit = |key: &QosKey| {
            qos.value(*key).is_some_and(|value| value > 0 || *key != QosKey::HISTORY_AGE)
        };
        let limit = limits.into_iter().find(is_limit);
        let hint = match limit {
            Some(limit) => format!("unset {limit}, and set retention=forever"),
            None if qos.value(QosKey::RETENTION) == Some(FOREVER) => return Ok(Vec::new()),
            None => format!("to keep them, run {}", advice!(keep_forever, channel)),
        };
        let message = format!(
            "channel '{channel}' does not keep its events for ever, and a key's version falls back when they go"
        );
        Ok(vec![(message, hint)])
    };
    within_limit(lookup).await
}

async fn within_limit(lookup: impl Future<Output = Result<Warnings, AdminError>>) -> Warnings {
    tokio::time::timeout(LOOKUP_MAX, lookup).await.ok().and_then(Result::ok).unwrap_or_default()
}
