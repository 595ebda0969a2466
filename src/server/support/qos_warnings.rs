//! Finds settings and events that do not do what they seem to, for the command line and the HTTP API.
//!
//! A lookup that fails or takes long gives no warning, because the request itself has succeeded.

use std::time::Duration;

use crate::client::{AdminClient, AdminError};
use crate::transport::Network;
use crate::types::advice;
use crate::types::unstable::FOREVER;
use crate::types::{
    EventQos, Level, Name, PropertyValue, Qos, QosKey, QosValues, RedeliveryDelays, parse,
};
use crate::wire::admin::{QosSpec, Target};

const LOOKUP_MAX: Duration = Duration::from_secs(1);

/// The properties whose effect depends on others.
const DEPENDENT: [QosKey; 17] = [
    QosKey::INDEX_KEYS,
    QosKey::MAX_EVENTS_PER_CONSUMER,
    QosKey::MAX_QUEUE_LENGTH,
    QosKey::RETENTION,
    QosKey::HISTORY_AGE,
    QosKey::HISTORY_EVENTS,
    QosKey::HISTORY_BYTES,
    QosKey::DEDUP_WINDOW,
    QosKey::REJECT_NEW_EVENTS,
    QosKey::DISCARD_POLICY,
    QosKey::DELETION_PROTECTION,
    QosKey::INACTIVITY_EXPIRY,
    QosKey::TIMEOUT,
    QosKey::START_DELAY,
    QosKey::PRIORITY,
    QosKey::SCHEDULING_WEIGHT,
    QosKey::SCHEDULING_PRIORITY,
];

/// The durations after which something ends, and what happens then.
const EXPIRIES: [(QosKey, &str); 7] = [
    (QosKey::TIMEOUT, "events expire"),
    (QosKey::ACK_WAIT, "a delivery that is not acknowledged fails"),
    (QosKey::HISTORY_AGE, "events leave the history"),
    (QosKey::RETENTION, "events leave the history"),
    (QosKey::KEEP_LAST_AGE, "last values are forgotten"),
    (QosKey::INACTIVITY_EXPIRY, "a proxy without a client is deleted"),
    (QosKey::DEDUP_WINDOW, "the ids of events are forgotten"),
];

type Admin = AdminClient<Network>;
/// Messages, each with its hint.
type Warnings = Vec<(String, String)>;

/// The warning if a property does not get the value that `text` seems to give it.
pub fn of_value(key: QosKey, text: &str) -> Option<(String, String)> {
    if key == QosKey::REDELIVERY_DELAY {
        of_rounded_delays(text)
    } else {
        of_bare_number(key, text)
    }
}

fn of_rounded_delays(text: &str) -> Option<(String, String)> {
    let delays: RedeliveryDelays = text.parse().ok()?;
    let change = |(asked, failures): (&str, u32)| {
        let ms = delays.after(failures);
        let time = humantime::format_duration(Duration::from_millis(ms));
        (parse::millis(asked).ok()? != ms).then(|| format!("{} to {time}", asked.trim()))
    };
    let changes: Vec<String> = text.split('/').zip(1..).filter_map(change).collect();
    let message = format!("redelivery_delay is rounded: {}", changes.join(", "));
    let hint = "it keeps two significant digits up to an hour, and has coarser steps above";
    (!changes.is_empty()).then(|| (message, hint.into()))
}

/// The warning if `text` is a number without a unit, and the property makes something expire.
fn of_bare_number(key: QosKey, text: &str) -> Option<(String, String)> {
    let (_, effect) = EXPIRIES.iter().find(|(expiry, _)| *expiry == key)?;
    let ms = text.trim().parse::<u64>().ok().filter(|ms| *ms > 0)?;
    // Such a number is rarely meant as seconds.
    if key == QosKey::ACK_WAIT && ms >= 1000 {
        return None;
    }
    let time = humantime::format_duration(Duration::from_millis(ms));
    let message = format!("{key}={ms} has no unit, so it is milliseconds: {effect} after {time}");
    Some((message, format!("write {ms}s for seconds, or {ms}ms")))
}

/// [`of_value`] for all properties of a request.
pub fn of_values(spec: &QosSpec) -> Warnings {
    spec.iter().filter_map(|(name, text)| of_value(name.parse().ok()?, text)).collect()
}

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
        warnings.extend(check_default_limits(&own.qos, set));
        warnings.extend(check_retention(&own.qos, set));
        warnings.extend(check_discards(&own.qos, set));
        warnings.extend(check_delayed_discards(&own, &channel, set));
        warnings.extend(check_protection(&own, &channel.qos, set));
        if set.contains(&QosKey::PRIORITY) && number(&own, QosKey::PRIORITY) != 0 {
            warnings.extend(check_priority(admin, &own.channel).await?);
        }
        Ok(warnings)
    };
    within_limit(lookup).await
}

/// Whether a channel is known to have `keep_last`, and so needs no consumer.
pub async fn keeps_last(admin: &Admin, channel: &Name) -> bool {
    let target = Target::Channel { channel: channel.clone() };
    let found = tokio::time::timeout(LOOKUP_MAX, admin.qos_values(&target)).await;
    matches!(found, Ok(Ok(answer)) if QosKey::KEEP_LAST.resolve(&[&answer.value.qos]) != 0)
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
    if is_set(QosKey::INDEX_KEYS) == Some(1) && own.qos.value(QosKey::EVENT_RELIABILITY) == Some(1)
    {
        let message = "index_keys has no effect, because the channel is best_effort";
        warnings.push((message.into(), "use a persistent channel".into()));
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

/// The warning for each limit that was raised while another one, which nobody chose, still applies.
fn check_default_limits(qos: &Qos, set: &[QosKey]) -> Warnings {
    let history = [QosKey::HISTORY_AGE, QosKey::HISTORY_EVENTS, QosKey::HISTORY_BYTES];
    let groups: [(&[QosKey], &[QosKey]); 2] =
        [(&history, &history[1..]), (&[QosKey::DEDUP_WINDOW], &[QosKey::DEDUP_IDS])];
    let is_raised =
        |key: &&QosKey| set.contains(key) && key.resolve(&[qos]) > key.definition().default;
    let has_retention = QosKey::RETENTION.resolve(&[qos]) != 0;
    let mut warnings = Vec::new();
    for (keys, limits) in groups {
        let Some(raised) = keys.iter().find(is_raised) else { continue };
        if has_retention && history.contains(raised) {
            continue;
        }
        // The channel of an SQS queue begins with `history_events=0`.
        let unchosen = limits.iter().filter(|key| qos.value(**key).is_none_or(|value| value == 0));
        let unchosen: Vec<_> =
            unchosen.map(|key| format!("{key}={}", key.resolve(&[qos]))).collect();
        if !unchosen.is_empty() {
            let message = format!(
                "{raised} may not be reached: the channel also has {}",
                unchosen.join(" and ")
            );
            let is_age_alone = *raised == QosKey::HISTORY_AGE
                && limits.iter().all(|key| qos.value(*key).is_none());
            let hint = match is_age_alone {
                true => "to keep every event for that long, set retention in its place",
                false => "set each of them; the first limit that is reached applies",
            };
            warnings.push((message, hint.into()));
        }
    }
    warnings
}

/// The warning if `retention` was just set, and a limit from before cuts it short.
fn check_retention(qos: &Qos, set: &[QosKey]) -> Option<(String, String)> {
    let retention_ms = QosKey::RETENTION.resolve(&[qos]);
    let limit = |key: QosKey| {
        let value = qos.value(key).filter(|_| !set.contains(&key))?;
        let applies = key != QosKey::HISTORY_AGE || (1..retention_ms).contains(&value);
        applies.then(|| format!("{key}={value}"))
    };
    let keys = [QosKey::HISTORY_AGE, QosKey::HISTORY_EVENTS, QosKey::HISTORY_BYTES];
    let limits: Vec<_> = keys.into_iter().filter_map(limit).collect();
    let message =
        format!("retention may not be reached: the channel also has {}", limits.join(" and "));
    let applies = set.contains(&QosKey::RETENTION) && retention_ms > 0 && !limits.is_empty();
    applies.then(|| (message, "unset what is not to limit the history".into()))
}

/// The warning if a channel seems to discard when it is full, and refuses publishes.
fn check_discards(qos: &Qos, set: &[QosKey]) -> Option<(String, String)> {
    let is_on = |key: QosKey| key.resolve(&[qos]) != 0;
    let is_set = |key: QosKey| set.contains(&key) && qos.value(key).is_some();
    let has_length = is_on(QosKey::MAX_QUEUE_LENGTH);
    let refuses = is_on(QosKey::REJECT_NEW_EVENTS);
    if is_set(QosKey::REJECT_NEW_EVENTS) && !refuses && !has_length {
        let message = "reject_new_events=false has no effect: at max_queue_bytes, publishes are always refused";
        return Some((message.into(), "set max_queue_length".into()));
    }
    if is_set(QosKey::DISCARD_POLICY)
        && refuses
        && has_length
        && !is_on(QosKey::MAX_EVENTS_PER_CONSUMER)
    {
        let message =
            "discard_policy does not apply at max_queue_length: publishes are refused there";
        return Some((message.into(), "set reject_new_events=false".into()));
    }
    None
}

/// The warning if a limit can discard events while they wait for the channel's `start_delay`.
fn check_delayed_discards(
    own: &QosValues,
    channel: &QosValues,
    set: &[QosKey],
) -> Option<(String, String)> {
    let delay_ms = number(channel, QosKey::START_DELAY);
    let mut limits = vec![QosKey::MAX_EVENTS_PER_CONSUMER];
    if QosKey::REJECT_NEW_EVENTS.resolve(&[&channel.qos]) == 0 {
        limits.push(QosKey::MAX_QUEUE_LENGTH);
    }
    let limits = limits.into_iter().map(|key| (number(own, key), key));
    let (limit, key) = limits.filter(|(limit, _)| *limit > 0).min_by_key(|(limit, _)| *limit)?;
    let is_new =
        [key, QosKey::START_DELAY, QosKey::REJECT_NEW_EVENTS].iter().any(|key| set.contains(key));
    let message = format!(
        "events are discarded before they start if more than {limit} come within the start_delay of {delay_ms} ms"
    );
    let hint = format!("delayed events count towards {key}, so keep it above that many");
    (is_new && delay_ms > 0).then_some((message, hint))
}

fn check_protection(own: &QosValues, channel: &Qos, set: &[QosKey]) -> Option<(String, String)> {
    let applies = (set.contains(&QosKey::DELETION_PROTECTION)
        || set.contains(&QosKey::INACTIVITY_EXPIRY))
        && QosKey::DELETION_PROTECTION.resolve(&[channel]) != 0
        && number(own, QosKey::INACTIVITY_EXPIRY) != 0;
    let message = "inactivity_expiry deletes no proxy while the channel has deletion_protection";
    applies.then(|| (message.into(), "unset one of them, or idle proxies keep their events".into()))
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
            .any(|proxy| reads(&proxy.qos) || proxy.name.as_str().starts_with("bridge."))
        || admin.admins(channel).await?.value.admins.iter().any(|admin| reads(&admin.qos));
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
