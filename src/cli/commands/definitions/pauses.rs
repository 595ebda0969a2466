//! The keys `paused` and `suspended`. A cluster changes them by requests of their own, which no step can hold.

use super::model::{Definition, Definitions, Key, Kind};
use super::plan::Change;
use super::render::fields;
use crate::types::{Name, Side};
use crate::wire::admin::{AdminServiceRequest as Request, BridgeChange, ScheduleSpec};

/// The times of a new schedule until it is paused, so that it cannot fire in between.
const DISTANT_TIME: &str = "0 0 0 1 1 * 2099";

/// Does what `apply --paused` asks for.
pub fn pause_all(definitions: &mut Definitions) {
    for (key, definition) in definitions {
        if matches!(key.kind, Kind::Proxy | Kind::Schedule | Kind::Bridge)
            && let Some(pause) = definition.pause_mut()
        {
            *pause = Some(true);
        }
    }
}

/// A file that says nothing about a pause must not end one that an operator has begun.
pub fn kept(mut wanted: Definition, current: Option<&Definition>) -> Definition {
    if let Some(pause) = wanted.pause_mut() {
        *pause = pause.or(current.is_some_and(Definition::is_paused).then_some(true));
    }
    wanted
}

/// Whether the change pauses or resumes, and does nothing else.
pub fn is_all(change: &Change) -> bool {
    let others = |definition: &Definition| {
        let mut running = definition.clone();
        running.pause_mut().map(Option::take);
        fields(&running)
    };
    new_state(change).is_some()
        && change.old.as_ref().map(others) == change.new.as_ref().map(others)
}

/// What a change first sets a schedule to. [`requests`] then gives a new, paused one its real times.
pub fn first_spec(change: &Change, spec: &ScheduleSpec) -> ScheduleSpec {
    let mut first = spec.clone();
    if change.old.is_none() && new_state(change).is_some() {
        first.schedule = DISTANT_TIME.into();
    }
    first
}

/// Whether the change pauses or suspends something.
pub fn begins(change: &Change) -> bool {
    new_state(change) == Some(true)
}

/// The admin of a proxy.
pub fn admin_of(change: &Change) -> Option<Key> {
    let name = change.new.as_ref()?.settings()?.admin.clone().unwrap_or_else(Name::default_admin);
    Some(Key::inside(change.key.channel(), Kind::Admin(Side::Consumer), &name))
}

/// The requests that pause or resume.
pub fn requests(change: &Change) -> Vec<Request> {
    let Some(paused) = new_state(change) else { return Vec::new() };
    let channel = change.key.channel().clone();
    let name = change.key.name.clone();
    match &change.new {
        Some(Definition::Schedule(new)) => {
            let pause =
                Request::PauseSchedule { channel: channel.clone(), name: name.clone(), paused };
            let times = Request::SetSchedule { channel, name, spec: new.spec.clone() };
            if change.old.is_none() { vec![pause, times] } else { vec![pause] }
        }
        Some(Definition::Bridge(..)) => {
            let change = if paused { BridgeChange::Pause } else { BridgeChange::Resume };
            vec![Request::ChangeBridge { name, change }]
        }
        _ => vec![Request::Suspend { target: change.key.target(), suspended: paused }],
    }
}

/// Whether it is paused afterwards, if the change alters that.
fn new_state(change: &Change) -> Option<bool> {
    let paused = change.new.as_ref()?.is_paused();
    (paused != change.old.as_ref().is_some_and(Definition::is_paused)).then_some(paused)
}
