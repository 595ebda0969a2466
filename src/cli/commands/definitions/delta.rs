//! Expresses the step from an old definition to a new one as the admin operations take it.

use crate::types::{
    BridgeSpec, BridgeUpdate, Leg, LegUpdate, Qos, QosKey, QosSetting, Rights, Subscription,
    TypePattern,
};
use crate::wire::admin::{QosSpec, UserChange};

/// The properties that differ, except `dead_letter_channel`.
pub fn settings(old: &Qos, new: &Qos) -> Vec<QosSetting> {
    let differs = |key: QosKey| old.value(key) != new.value(key);
    // A change of the rate unsets its period.
    let is_reset = |key: QosKey| {
        key == QosKey::RATE_LIMIT_PERIOD && differs(QosKey::RATE_LIMIT) && new.value(key).is_some()
    };
    let keys = QosKey::all().filter(|key| differs(*key) || is_reset(*key));
    keys.map(|key| (key, new.value(key))).collect()
}

pub fn qos(old: &Qos, new: &Qos) -> QosSpec {
    let texts =
        settings(old, new).into_iter().map(|(key, value)| (key.to_string(), key.show(value)));
    let mut spec = QosSpec::from_iter(texts);
    if old.dead_letter_channel() != new.dead_letter_channel() {
        let value = new.dead_letter_channel().map_or("inherit", |name| name.as_str());
        spec.insert(QosKey::DEAD_LETTER_CHANNEL.to_string(), value.into());
    }
    spec
}

/// The patterns of `one` that `other` lacks.
pub fn patterns(one: &Subscription, other: &Subscription) -> Vec<TypePattern> {
    one.iter().filter(|pattern| other.iter().all(|known| known != *pattern)).cloned().collect()
}

pub fn user(new: &Rights) -> UserChange {
    let mut change = UserChange::default();
    change.publish = Some(new.publish.clone());
    change.consume = Some(new.consume.clone());
    change.manage = Some(new.manage.clone());
    change.role = Some(new.role);
    change.max_connections = Some(new.max_connections);
    change.append = Some(new.append.clone());
    change.read = Some(new.read.clone());
    change.hosts = Some(new.hosts.clone());
    change.consume_proxies = Some(new.consume_proxies.clone());
    change
}

pub fn bridge(old: &BridgeSpec, new: &BridgeSpec) -> BridgeUpdate {
    let identity = |leg: &Leg| (leg.way, leg.source().clone());
    let kept = Vec::from_iter(new.legs.iter().map(identity));
    let mut update = BridgeUpdate::default();
    update.removed.extend(old.legs.iter().map(identity).filter(|leg| !kept.contains(leg)));
    for leg in new.legs.iter().filter(|leg| !old.legs.contains(leg)) {
        let mut change = LegUpdate::new(leg.way, leg.source().clone());
        change.destination = Some(leg.destination().clone());
        change.patterns = Some(leg.types.iter().cloned().collect());
        change.filter = Some(leg.types.filter().unwrap_or_default().into());
        update.legs.push(change);
    }
    update.servers = (old.servers != new.servers).then(|| new.servers.clone());
    update.priorities.extend(old.priorities.keys().map(|from| (*from, *from)));
    update.priorities.extend(&new.priorities);
    update.qos = settings(&old.qos, &new.qos);
    update.known_as.clone_from(&new.known_as);
    update.standby_for.clone_from(&new.standby_for);
    update
}
