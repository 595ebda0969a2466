//! Finds the bridges that have come up or gone down, on the leader.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::adapters::bridge::BridgeState;
use crate::core::machine::Machine;
use crate::core::system::{Announcer, Kind, order_key};
use crate::types::Name;
use crate::wire::admin::BridgeReport;

/// A bridge is down when it has not run for this long. A failover at either end takes less.
pub const DOWN_AFTER: Duration = Duration::from_secs(3);

/// What was announced about each bridge.
#[derive(Default)]
pub struct BridgeWatch(BTreeMap<Name, Seen>);

#[derive(Default)]
struct Seen {
    announced: Option<Kind>,
    stopped_since: Option<Instant>,
}

impl BridgeWatch {
    /// Continues where the previous leader has stopped: the channel has the last event of each bridge.
    pub fn resume(machine: &Machine) -> BridgeWatch {
        let key = |name: &Name| order_key(Kind::BridgeUp, name.as_str());
        let names: BTreeMap<_, _> = machine.bridges().map(|b| (key(b.name()), b.name())).collect();
        let mut watch = BridgeWatch::default();
        let Some(channel) = machine.system_channel().filter(|_| !names.is_empty()) else {
            return watch;
        };
        for (_, slot) in channel.slots_from(0) {
            let Some(name) = names.get(&slot.order_key) else { continue };
            let kind =
                channel.event_type(slot.kind).and_then(|event_type| Kind::named(&event_type.kind));
            if let Some(Kind::BridgeUp | Kind::BridgeDown) = kind {
                watch.0.entry((*name).clone()).or_default().announced = kind;
            }
        }
        watch
    }

    /// Announces the changes since the last call.
    pub fn observe(&mut self, bridges: &[BridgeReport], now: Instant, announcer: &Announcer) {
        for bridge in bridges {
            let seen = self.0.entry(bridge.name.clone()).or_default();
            let Some(kind) = seen.update(&bridge.state, now) else { continue };
            let reason = bridge.last_error.as_ref().filter(|_| kind == Kind::BridgeDown);
            let data = json!({
                "bridge": bridge.name, "state": bridge.state, "peer_cluster": bridge.peer_cluster,
                "reason": reason.filter(|_| bridge.state != BridgeState::Paused.as_str()),
            });
            announcer.announce(kind, bridge.name.as_str(), data);
        }
        self.0.retain(|name, seen| {
            let exists = bridges.iter().any(|bridge| bridge.name == *name);
            if !exists && seen.announced == Some(Kind::BridgeUp) {
                let data = json!({ "bridge": name, "state": "removed" });
                announcer.announce(Kind::BridgeDown, name.as_str(), data);
            }
            exists
        });
    }
}

impl Seen {
    /// The event that this state calls for, if any.
    fn update(&mut self, state: &str, now: Instant) -> Option<Kind> {
        let is = |wanted: BridgeState| state == wanted.as_str();
        if is(BridgeState::Unknown) {
            return None;
        }
        let runs = is(BridgeState::Running) || is(BridgeState::Standby);
        self.stopped_since = (!runs).then(|| self.stopped_since.unwrap_or(now));
        let kind = match self.stopped_since {
            None => Kind::BridgeUp,
            Some(since) if is(BridgeState::Paused) || now >= since + DOWN_AFTER => Kind::BridgeDown,
            Some(_) => return None,
        };
        (self.announced.replace(kind) != Some(kind)).then_some(kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_changes_are_announced() {
        // A state each second; `+` stands for up and `-` for down.
        for (announced, states, wanted) in [
            (None, "connecting running running standby", ".+.."),
            (None, "connecting connecting blocked connecting replaced", "...-."),
            (Some(Kind::BridgeUp), "connecting connecting running connecting connecting", "....."),
            (Some(Kind::BridgeUp), "paused paused connecting running", "-..+"),
            (Some(Kind::BridgeUp), "unknown unknown unknown unknown", "...."),
            (Some(Kind::BridgeDown), "blocked blocked blocked blocked running", "....+"),
        ] {
            let (mut seen, start) = (Seen { announced, stopped_since: None }, Instant::now());
            let sign =
                |(second, state)| match seen.update(state, start + Duration::from_secs(second)) {
                    Some(Kind::BridgeUp) => '+',
                    Some(_) => '-',
                    None => '.',
                };
            assert_eq!(
                (0..).zip(states.split(' ')).map(sign).collect::<String>(),
                wanted,
                "{states}"
            );
        }
    }
}
