//! Refuses a change of definitions that gives a property a value which would not be obeyed.
//!
//! The leader asks before it proposes, so these rules can change in any release. Only new values count: one
//! that is stored may be repeated, and never stands in the way of another change.

use super::{Channel, Command, Machine, Proxy, ScheduleDefinition, Target, is_of_bridge};
use crate::types::{
    ChannelId, ChannelQos, Code, EventQos, Name, Qos, QosKey, QosSetting, Rejection, Side, limits,
};

/// The properties that only one scheduling policy reads, with that policy's value.
const OF_ONE_POLICY: [(QosKey, i64); 2] =
    [(QosKey::SCHEDULING_WEIGHT, 1), (QosKey::SCHEDULING_PRIORITY, 2)];

/// The QoS of one object before and after a request.
struct Change<'a> {
    old: &'a Qos,
    new: Qos,
    named: &'a [QosSetting],
}

impl<'a> Change<'a> {
    fn new(old: &'a Qos, named: &'a [QosSetting]) -> Change<'a> {
        let mut new = old.clone();
        new.apply(named);
        Change { old, new, named }
    }

    /// The value that the request sets, unless it is the stored one.
    fn given(&self, key: QosKey) -> Option<i64> {
        self.new.value(key).filter(|value| self.old.value(key) != Some(*value))
    }

    /// The stored value of a property that the request does not name.
    fn unnamed(&self, key: QosKey) -> Option<i64> {
        self.old.value(key).filter(|_| self.named.iter().all(|(named, _)| *named != key))
    }

    fn is_on(&self, key: QosKey) -> bool {
        key.resolve(&[&self.new]) != 0
    }
}

fn refuse(message: impl Into<String>, hint: impl Into<String>) -> Result<(), Rejection> {
    Err(Rejection::new(Code::InvalidQos, message).hint(hint))
}

impl Machine {
    /// Refuses a command that gives a value which would have no effect. All other faults are left to the command.
    pub fn check_given_values(&self, command: &Command) -> Result<(), Rejection> {
        let unset = Qos::default();
        let created = |qos: &Qos| Change { old: &unset, new: qos.clone(), named: &[] };
        match command {
            Command::CreateChannel { name, qos } if self.channel_by_name(name).is_none() => {
                check_channel(&created(qos), false)
            }
            Command::CreateAdmin { channel, side, name, qos, .. } => match self.channel(*channel) {
                Some(channel) if channel.admins.get(*side, name).is_none() => {
                    check_member(channel, *side, None, &created(qos))
                }
                _ => Ok(()),
            },
            Command::CreateProxy { channel, name, admin, qos, .. }
            | Command::CreateWebhookProxy { channel, name, admin, qos, .. } => {
                match self.channel(*channel) {
                    Some(channel) if channel.proxy(name).is_none() && !is_of_bridge(name) => {
                        let admin = admin.clone().unwrap_or_else(Name::default_admin);
                        check_member(channel, Side::Consumer, Some(&admin), &created(qos))
                    }
                    _ => Ok(()),
                }
            }
            Command::ChangeQos { target, settings } => {
                self.check_change(target, settings).unwrap_or(Ok(()))
            }
            Command::SetDeadLetterChannel { proxy, settings, .. } => {
                self.check_change(&Target::Proxy(*proxy), settings).unwrap_or(Ok(()))
            }
            Command::SetSchedule { channel, name, definition, .. }
            | Command::SetScheduleWithDeadline { channel, name, definition, .. } => {
                self.check_schedule_timeout(*channel, name, definition)
            }
            _ => Ok(()),
        }
    }

    /// `None` if the target does not exist, or is the proxy of a bridge, which has the settings of another cluster.
    fn check_change(&self, target: &Target, named: &[QosSetting]) -> Option<Result<(), Rejection>> {
        Some(match target {
            Target::Channel(id) => {
                let channel = self.channel(*id)?;
                let discards = |proxy: &Proxy| proxy.service().max_events > 0;
                check_channel(&Change::new(channel.qos(), named), self.proxies(*id).any(discards))
            }
            Target::Admin(id, side, name) => {
                let channel = self.channel(*id)?;
                let admin = channel.admins.get(*side, name)?;
                check_member(channel, *side, None, &Change::new(&admin.qos, named))
            }
            Target::Proxy(id) => {
                let proxy = self.proxy(*id).filter(|proxy| !is_of_bridge(proxy.name()))?;
                let change = Change::new(proxy.qos(), named);
                let channel = self.channel(proxy.channel())?;
                check_member(channel, Side::Consumer, Some(proxy.admin()), &change)
            }
            Target::Lane(id) => {
                let lane = self.lane(*id)?;
                let change = Change::new(lane.qos(), named);
                check_member(self.channel(lane.channel())?, Side::Supplier, None, &change)
            }
        })
    }

    fn check_schedule_timeout(
        &self,
        channel: ChannelId,
        name: &Name,
        definition: &ScheduleDefinition,
    ) -> Result<(), Rejection> {
        let timeout_of =
            |definition: &ScheduleDefinition| EventQos::read(&definition.template).timeout_ms;
        let timeout_ms = timeout_of(definition);
        let stored = self.schedule(channel, name).map(|stored| timeout_of(&stored.definition));
        let delay_ms =
            self.channel(channel).map_or(0, |found| QosKey::START_DELAY.resolve(&[found.qos()]));
        if stored == Some(timeout_ms) || !(1..=delay_ms).contains(&i64::from(timeout_ms)) {
            return Ok(());
        }
        refuse(
            format!(
                "the schedule's events would expire undelivered: they wait {delay_ms} ms for the channel's start_delay, and their timeout is {timeout_ms} ms"
            ),
            "an event's own timeout counts from the publish, so make it longer than the wait",
        )
    }
}

/// `proxies_discard` says whether a proxy has a limit at which it reads the channel's `discard_policy`.
fn check_channel(change: &Change, proxies_discard: bool) -> Result<(), Rejection> {
    for key in [QosKey::INDEX_KEYS, QosKey::JOB_HISTORY] {
        if change.given(key) == Some(1) && ChannelQos::new(&change.new).best_effort {
            return refuse(
                format!("{key} would have no effect, because the channel is best_effort"),
                "use a persistent channel",
            );
        }
    }
    let has_length = change.is_on(QosKey::MAX_QUEUE_LENGTH);
    if change.given(QosKey::REJECT_NEW_EVENTS) == Some(0) && !has_length {
        return refuse(
            "reject_new_events=false would have no effect: at max_queue_bytes, publishes are always refused",
            "set max_queue_length with it",
        );
    }
    if change.given(QosKey::DISCARD_POLICY).is_some()
        && has_length
        && change.is_on(QosKey::REJECT_NEW_EVENTS)
        && !(change.is_on(QosKey::MAX_EVENTS_PER_CONSUMER) || proxies_discard)
    {
        return refuse(
            "discard_policy would have no effect: at max_queue_length, publishes are refused",
            "set reject_new_events=false with it, or set it at the proxies that have max_events_per_consumer",
        );
    }
    check_history(change)
}

/// Refuses a longer history that an earlier limit would cut short, unless that limit looks chosen. The end of an
/// upgrade writes the former defaults, and an SQS queue begins with `history_events=0`.
fn check_history(change: &Change) -> Result<(), Rejection> {
    let raised = [QosKey::RETENTION, QosKey::HISTORY_AGE].into_iter().find_map(|key| {
        Some((key, change.given(key).filter(|ms| *ms > change.old.value(key).unwrap_or(0))?))
    });
    let Some((raised, age_ms)) = raised else { return Ok(()) };
    let cuts = |key: QosKey, value: i64| match key {
        QosKey::HISTORY_EVENTS => [0, limits::HISTORY_EVENTS].contains(&value.unsigned_abs()),
        QosKey::HISTORY_BYTES => value.unsigned_abs() == limits::HISTORY_BYTES,
        _ => (1..age_ms).contains(&value),
    };
    let limit = |key: QosKey| {
        change.unnamed(key).filter(|value| cuts(key, *value)).map(|value| format!("{key}={value}"))
    };
    let keys = [QosKey::HISTORY_AGE, QosKey::HISTORY_EVENTS, QosKey::HISTORY_BYTES];
    let earlier = Vec::from_iter(keys.into_iter().filter_map(limit));
    if earlier.is_empty() {
        return Ok(());
    }
    refuse(
        format!("{raised} would not be reached: the channel also has {}", earlier.join(" and ")),
        "in the same request, set each of those to `inherit`, or to the value that is to limit the history",
    )
}

/// Checks an admin, a lane, or a proxy with its `admin`.
fn check_member(
    channel: &Channel,
    side: Side,
    admin: Option<&Name>,
    change: &Change,
) -> Result<(), Rejection> {
    let policy = match side {
        Side::Consumer => QosKey::SCHEDULING_POLICY,
        Side::Supplier => QosKey::SUPPLIER_SCHEDULING_POLICY,
    };
    for (key, reader) in OF_ONE_POLICY {
        if change.given(key).is_some_and(|value| value != key.definition().default)
            && policy.resolve(&[channel.qos()]) != reader
        {
            let reader = policy.show(Some(reader));
            return refuse(
                format!(
                    "{key} would have no effect, because the channel's {policy} is not {reader}"
                ),
                format!("first set {policy}={reader} at the channel"),
            );
        }
    }
    if side == Side::Supplier {
        return Ok(());
    }
    let admin = admin.and_then(|name| channel.admins.get(side, name)).unwrap_or_default();
    let limit_ms = QosKey::TIMEOUT.resolve(&[channel.qos()]);
    if change.given(QosKey::TIMEOUT).is_some_and(|ms| limit_ms > 0 && !(1..=limit_ms).contains(&ms))
        && QosKey::STOP_TIME_SUPPORTED.resolve(&[&change.new, &admin.qos, channel.qos()]) != 0
    {
        return refuse(
            format!(
                "timeout would have no effect: the channel's timeout of {limit_ms} ms is shorter, and applies too"
            ),
            "set the timeout at the proxies that need it, not at the channel",
        );
    }
    Ok(())
}
