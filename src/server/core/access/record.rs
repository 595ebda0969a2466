//! The record of one change, for the access log and `@system`.

use serde_json::{Value, json};

use super::change::Change;
use super::connections::Client;
use super::values::Values;
use crate::core::system::limits::RECORD_BYTES_MAX;
use crate::types::{Code, ExpectedLoss, Identity};
use crate::wire::admin::{
    AdminServiceResponse as Response, Answer, Erased, JobStage, JobsCancelled, SubjectCancelled,
    TimeChange, Transferred, UpgradeFinished,
};

/// The most losses in one record.
const LOSSES_MAX: usize = 8;

/// A change, with its effects.
#[derive(Debug)]
pub struct Record {
    pub change: Change,
    /// The values that have changed, as they were. Null if the object is new.
    pub old: Value,
    /// The same values as they are now. Null if the object is gone.
    pub new: Value,
    /// The events that were destroyed, or taken from a proxy.
    pub dropped: u64,
    /// What the leader expected the change to lose or stop.
    pub losses: Vec<ExpectedLoss>,
    /// Whether the count of dropped events ended before the dropping did.
    pub is_still_dropping: bool,
    /// The events that an operation acted on.
    pub events: Option<u64>,
    /// The failure of a request that may have had an effect all the same.
    pub error: Option<Code>,
}

/// What an answer says about the effect of its request.
enum Outcome<'a> {
    /// Whether it had any.
    Changed(bool),
    /// It acted on this many events, and kept them.
    Events(u64),
    /// It destroyed this many events, or took them from a proxy.
    Dropped(u64),
    Erasure(&'a Erased),
    Jobs(&'a JobsCancelled),
    Subject(&'a SubjectCancelled),
    Time(&'a TimeChange),
    Protocol(&'a UpgradeFinished),
    Leader(&'a Answer<Transferred>),
}

macro_rules! outcomes {
    (|$admin:ident, $call:ident, $caller:ident, $answer:ident| $(
        $(#[$doc:meta])*
        $client:ident fn $name:ident($($(&$($life:lifetime)?)? $arg:ident $(as $alias:ident)?: $type:ty),*)
            -> $value:ty = $variant:ident
        { kind: $kind:expr, on: $on:expr, $(since: $since:expr,)? needs: $needs:expr,
          record: $record:expr, outcome: $outcome:expr, $($others:tt)* }
    )*) => {
        #[allow(unused_variables, reason = "most rows do not look at their answers")]
        fn outcome(response: &Response) -> Option<Outcome<'_>> {
            use Outcome::*;
            match response {
                $(Response::$variant(result) => {
                    let $answer = result.as_ref().ok()?;
                    $outcome
                })*
            }
        }
    };
}

aqueduct_client::admin_operations!(outcomes);

impl Record {
    pub fn new(change: Change, old: Option<&Values>, new: Option<&Values>) -> Record {
        Record {
            change,
            old: old.map_or(Value::Null, |old| old.differing_from(new)),
            new: new.map_or(Value::Null, |new| new.differing_from(old)),
            dropped: 0,
            losses: Vec::new(),
            is_still_dropping: false,
            events: None,
            error: None,
        }
    }

    /// The names of the values that differ in an object that was neither created nor removed.
    pub fn changed_keys(&self) -> impl Iterator<Item = &str> {
        let changed = self.old.as_object().and(self.new.as_object());
        changed.into_iter().flatten().map(|(key, _)| key.as_str())
    }

    /// Adds what a successful response says. Returns false if it says that nothing has changed.
    pub fn add_response(&mut self, response: &Response) -> bool {
        match outcome(response) {
            None => {}
            Some(Outcome::Changed(has_changed)) => return has_changed,
            Some(Outcome::Events(events)) => self.events = Some(events),
            Some(Outcome::Dropped(events)) => self.set_dropped(events),
            Some(Outcome::Erasure(erased)) => {
                self.set_dropped(erased.total());
                if !erased.schedules.is_empty() {
                    self.old = json!({ "schedules": erased.schedules });
                    return true;
                }
            }
            Some(Outcome::Jobs(answer)) => {
                let cancelled = answer.jobs.iter().filter(|job| job.was != JobStage::Ended);
                self.set_dropped(cancelled.count() as u64);
            }
            Some(Outcome::Subject(&SubjectCancelled { cancelled, forgotten, .. })) => {
                // The response names only the last of several cancelled events.
                let count = cancelled.map_or(0, |_| self.dropped.max(1));
                self.set_dropped(count + u64::from(forgotten.is_some() && forgotten != cancelled));
                self.old = json!({ "seq": cancelled.or(forgotten) });
            }
            Some(Outcome::Time(change)) => {
                self.old = json!({ "time_ms": change.before_ms });
                self.new = json!({ "time_ms": change.after_ms });
                return change.changed;
            }
            Some(Outcome::Protocol(finished)) => {
                self.old = json!({ "protocol": finished.previous_protocol });
                self.new = json!({ "protocol": finished.protocol });
                return self.old != self.new;
            }
            Some(Outcome::Leader(answer)) => {
                self.old = json!({ "node": answer.answered_by });
                self.new = json!({ "node": answer.value.leader });
            }
        }
        self.events != Some(0)
    }

    fn set_dropped(&mut self, events: u64) {
        self.events = Some(events);
        self.dropped = events;
    }

    /// The data of its event.
    pub(super) fn data(&self, client: &Client) -> Value {
        let Change { object, verb, channel, name, request, .. } = &self.change;
        let mut data = json!({
            "object": object.as_str(), "change": verb, "channel": channel, "name": name,
            "request": request, "user": client.principal.name(), "addr": client.addr,
            "old": self.old, "new": self.new, "dropped": self.dropped,
        });
        add_identity(&mut data, client.identity());
        if let Some(events) = self.events {
            data["events"] = events.into();
        }
        if !self.losses.is_empty() {
            let shown = self.losses.iter().take(LOSSES_MAX).map(|loss| {
                let ExpectedLoss { kind, channel, name, events, exact, .. } = loss;
                json!({"kind": kind, "channel": channel, "name": name, "events": events, "exact": exact})
            });
            data["losses"] = shown.collect();
        }
        if self.losses.len() > LOSSES_MAX {
            data["truncated"] = true.into();
        }
        if self.is_still_dropping {
            data["still_dropping"] = true.into();
        }
        if let Some(code) = self.error {
            data["error"] = code.as_str().into();
        }
        shorten(&mut data);
        data
    }
}

/// Adds who has acted to an event's data. Control characters are replaced, because their escapes could make
/// the data too large to be kept.
pub(super) fn add_identity(data: &mut Value, identity: Option<&Identity>) {
    let Some(Identity { issuer, sub, name, .. }) = identity else { return };
    let [issuer, sub, name] = [issuer, sub, name].map(|text| text.replace(char::is_control, "?"));
    data["identity"] = json!({ "issuer": issuer, "sub": sub, "name": name });
}

/// Leaves out values until the record fits, the longest first. Who did what always stays.
fn shorten(data: &mut Value) {
    for bytes_max in [Some(2048), Some(64), None] {
        if data.to_string().len() <= RECORD_BYTES_MAX {
            return;
        }
        data["truncated"] = true.into();
        for side in ["old", "new"] {
            let Some(values) = data[side].as_object_mut() else { continue };
            match bytes_max {
                Some(most) => values
                    .values_mut()
                    .filter(|value| value.to_string().len() > most)
                    .for_each(|value| *value = "(too long)".into()),
                None => values.clear(),
            }
        }
    }
}
