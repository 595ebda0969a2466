//! Finds settings and events that do not do what they seem to, for the command line and the HTTP API.
//!
//! A lookup that fails or takes long gives no warning, because the request itself has succeeded.

use std::time::Duration;

use crate::client::{AdminClient, AdminError};
use crate::transport::Network;
use crate::types::{EventQos, Level, Name, PropertyValue, Qos, QosKey, QosValues};
use crate::wire::admin::Target;

const LOOKUP_MAX: Duration = Duration::from_secs(1);

/// The properties whose effect depends on others.
const DEPENDENT: [QosKey; 5] = [
    QosKey::TIMEOUT,
    QosKey::START_DELAY,
    QosKey::PRIORITY,
    QosKey::SCHEDULING_WEIGHT,
    QosKey::SCHEDULING_PRIORITY,
];

type Admin = AdminClient<Network>;
/// Messages, each with its hint.
type Warnings = Vec<(String, String)>;

/// The warnings about a target at which the properties `set` have just been set.
pub async fn of_settings(admin: &Admin, target: &Target, set: &[QosKey]) -> Warnings {
    if !set.iter().any(|key| DEPENDENT.contains(key)) {
        return Vec::new();
    }
    let lookup = async {
        let own = admin.qos_values(target).await?.value;
        let channel =
            admin.qos_values(&Target::Channel { channel: own.channel.clone() }).await?.value;
        let mut warnings = check_settings(&own, &channel, set);
        if set.contains(&QosKey::PRIORITY) && number(&own, QosKey::PRIORITY) != 0 {
            warnings.extend(check_priority(admin, &own.channel).await?);
        }
        Ok(warnings)
    };
    within_limit(lookup).await
}

/// Whether [`of_event`] has anything to look up for an event.
pub fn is_checked(event: &EventQos) -> bool {
    event.priority != 0 || event.timeout_ms > 0 || event.start_ms > 0
}

/// The warnings about an event of the default supplier admin. `wait_ms` is the time until its start.
pub async fn of_event(admin: &Admin, channel: &Name, event: EventQos, wait_ms: u64) -> Warnings {
    let lookup = async {
        let mut warnings = Vec::new();
        if event.priority != 0 {
            warnings.extend(check_priority(admin, channel).await?);
        }
        if event.timeout_ms > 0 || wait_ms > 0 {
            let values =
                admin.qos_values(&Target::Channel { channel: channel.clone() }).await?.value;
            let delay_ms = number(&values, QosKey::START_DELAY);
            // The caller compares an event's own timeout with its own start time.
            warnings.extend(match event.timeout_ms {
                0 => {
                    check_wait(wait_ms as i64, "their start time", number(&values, QosKey::TIMEOUT))
                }
                own => check_wait(delay_ms, "the channel's start_delay", own.into()),
            });
        }
        Ok(warnings)
    };
    within_limit(lookup).await
}

async fn within_limit(lookup: impl Future<Output = Result<Warnings, AdminError>>) -> Warnings {
    tokio::time::timeout(LOOKUP_MAX, lookup).await.ok().and_then(Result::ok).unwrap_or_default()
}

fn check_settings(own: &QosValues, channel: &QosValues, set: &[QosKey]) -> Warnings {
    let mut warnings = Vec::new();
    let timeout_ms = number(own, QosKey::TIMEOUT);
    if set.contains(&QosKey::TIMEOUT) || set.contains(&QosKey::START_DELAY) {
        let delay_ms = number(channel, QosKey::START_DELAY);
        warnings.extend(check_wait(delay_ms, "the channel's start_delay", timeout_ms));
    }
    let is_set = |key| own.qos.value(key).filter(|_| set.contains(&key));
    if is_set(QosKey::TIMEOUT).is_some_and(|asked| asked != timeout_ms) {
        let message =
            format!("the channel's timeout of {timeout_ms} ms is shorter, and applies too");
        warnings.push((
            message,
            "set the timeout at the proxies that need it, not at the channel".into(),
        ));
    }
    let policy = match own.level {
        Level::SupplierAdmin | Level::Lane => QosKey::SUPPLIER_SCHEDULING_POLICY,
        _ => QosKey::SCHEDULING_POLICY,
    };
    for (key, reader) in
        [(QosKey::SCHEDULING_WEIGHT, "weighted"), (QosKey::SCHEDULING_PRIORITY, "priority")]
    {
        if is_set(key).is_some()
            && effective(channel, policy) != Some(&PropertyValue::Word(reader.into()))
        {
            let message =
                format!("{key} has no effect, because the channel's {policy} is not {reader}");
            warnings.push((message, format!("set {policy}={reader} at the channel")));
        }
    }
    warnings
}

fn check_wait(wait_ms: i64, cause: &str, timeout_ms: i64) -> Option<(String, String)> {
    let message = format!(
        "events expire undelivered: they wait {wait_ms} ms for {cause}, and their timeout is {timeout_ms} ms"
    );
    let hint = "a timeout counts from the acceptance, so make it longer than the wait";
    (1..=wait_ms).contains(&timeout_ms).then(|| (message, hint.into()))
}

/// The warning if the channel has proxies, and nothing reads priorities. A bridge passes them on.
async fn check_priority(
    admin: &Admin,
    channel: &Name,
) -> Result<Option<(String, String)>, AdminError> {
    let report = admin.channel(channel).await?.value;
    let reads = |qos: &Qos| {
        let is_priority =
            |key: QosKey| qos.value(key).is_some_and(|value| key.show(Some(value)) == "priority");
        is_priority(QosKey::ORDER_POLICY) || is_priority(QosKey::DISCARD_POLICY)
    };
    let is_read = report.proxies.is_empty()
        || reads(&report.qos)
        || report
            .proxies
            .iter()
            .any(|of| reads(&of.qos) || of.name.as_str().starts_with("bridge."))
        || admin.admins(channel).await?.value.admins.iter().any(|of| reads(&of.qos));
    let message =
        format!("priorities have no effect: no proxy of channel '{channel}' orders by them");
    Ok((!is_read).then(|| (message, "set order_policy=priority at the channel or a proxy".into())))
}

fn effective(values: &QosValues, key: QosKey) -> Option<&PropertyValue> {
    values.properties.iter().find(|line| line.property == key).map(|line| &line.effective)
}

fn number(values: &QosValues, key: QosKey) -> i64 {
    match effective(values, key) {
        Some(PropertyValue::Number(number)) => *number,
        _ => 0,
    }
}
