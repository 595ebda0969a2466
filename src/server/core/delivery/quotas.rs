//! The leader's check of publishes against quotas, before they wait for the log.
//!
//! The rate is enforced only here. The machine enforces the bytes exactly, and this check keeps the
//! retries of a team at its limit out of the log. A refusal consumes no lane sequence, so the machine
//! refuses the lane's later publishes as out of sequence, and the order holds.

use std::collections::BTreeMap;

use super::MachinePair;
use crate::core::machine::{Command, Machine, Publish, QuotaAccount, Reply};
use crate::types::{ChannelId, Name, QuotaResource, Rejection, Timestamp};

const SECOND_US: u64 = 1_000_000;
/// A publish is not cut below a second's events divided by this. So a supplier resends only about so
/// many times a second.
const CUTS_PER_SECOND: u64 = 10;

/// The recent publishes under each quota.
#[derive(Default)]
pub(crate) struct Rates(BTreeMap<Name, Bucket>);

/// A leaky bucket, with the counts of the current and the previous second.
#[derive(Default)]
struct Bucket {
    /// In millionths of an event, so that it falls by the rate in each microsecond.
    level: u64,
    leaked_at: u64,
    /// The rate at that time.
    rate: u64,
    second: u64,
    count: u64,
    previous_count: u64,
}

/// What a command was charged.
#[derive(Default)]
pub(super) struct Charge {
    events: Vec<(Name, u64)>,
    /// The events of a publish that its lane has already. They are free.
    repeated: u64,
    /// Why the end of a publish was cut off.
    rest_refused: Option<Rejection>,
}

impl Bucket {
    /// The events that may follow now, if the bucket holds those of `seconds`.
    fn room(&mut self, rate: Option<u64>, seconds: u64, now: Timestamp) -> u64 {
        let elapsed = now.0.saturating_sub(self.leaked_at);
        self.leaked_at = now.0;
        let Some(rate) = rate else {
            self.level = 0;
            return u64::MAX;
        };
        // What an earlier rate has let in must not take long to leak at a lower one.
        if rate < std::mem::replace(&mut self.rate, rate) {
            self.level = self.level.min(rate.saturating_mul(SECOND_US));
        }
        self.level = self.level.saturating_sub(rate.saturating_mul(elapsed));
        match rate.saturating_mul(seconds).saturating_sub(self.level.div_ceil(SECOND_US)) {
            0 => 0,
            room => room.max(rate / CUTS_PER_SECOND),
        }
    }

    fn count_before(&self, second: u64) -> u64 {
        match second.saturating_sub(self.second) {
            0 => self.previous_count,
            1 => self.count,
            _ => 0,
        }
    }

    fn add(&mut self, events: u64) {
        let second = self.leaked_at / SECOND_US;
        if second != self.second {
            self.previous_count = self.count_before(second);
            self.count = 0;
            self.second = second;
        }
        self.count += events;
        self.level = self.level.saturating_add(events * SECOND_US);
    }
}

impl Rates {
    /// The events that were published under a quota in the last whole second.
    pub fn events_per_s(&self, quota: &Name, now: Timestamp) -> u64 {
        self.0.get(quota).map_or(0, |bucket| bucket.count_before(now.0 / SECOND_US))
    }

    /// Charges a command with events to its quotas, or refuses it. A publish is cut to what the rates
    /// allow, unless it must stay `whole`.
    ///
    /// A whole publish, like any other command, is admitted if there is room for one event, and is then
    /// charged for all. At 10 events a second, the bucket holds 10. A whole publish of 30 overfills an
    /// empty bucket by 20, so the next publish is refused for 2.1 seconds, until 21 have leaked.
    pub(super) fn admit(
        &mut self,
        machines: &MachinePair,
        command: &mut Command,
        whole: bool,
        now: Timestamp,
    ) -> Result<Charge, Rejection> {
        if let Command::Publish(publish) = command {
            return self.admit_publish(machines, publish, whole, now);
        }
        let machine = machines.replicated();
        // Its first attempt may have committed since the session looked. A refusal would deny that.
        if command.transaction().is_some_and(|of| machine.repeat_of(&of.id).is_some()) {
            return Ok(Charge::default());
        }
        let mut events = BTreeMap::<&Name, u64>::new();
        for quota in command.publishes().flat_map(|publish| machine.quotas_of(publish.channel)) {
            if !events.contains_key(&quota.name) {
                let seconds = 1 + u64::from(has_priority(machine, command, quota));
                if self.room(machine, quota, seconds, now) == 0 {
                    return Err(quota.refusal(QuotaResource::EventsPerS));
                }
            }
            *events.entry(&quota.name).or_default() += 1;
        }
        let events = events.into_iter().map(|(name, count)| (name.clone(), count)).collect();
        Ok(self.charge(Charge { events, ..Charge::default() }))
    }

    fn admit_publish(
        &mut self,
        machines: &MachinePair,
        publish: &mut Publish,
        whole: bool,
        now: Timestamp,
    ) -> Result<Charge, Rejection> {
        let machine = machines.replicated();
        let lane = machines.of(publish.channel).lane(publish.lane);
        // The machine tells the supplier that its lane is gone or fenced.
        let Some(lane) = lane.filter(|lane| lane.epoch() == publish.epoch) else {
            return Ok(Charge::default());
        };
        let count = u64::from(publish.count);
        let repeated = lane.next_sequence().saturating_sub(publish.first_sequence).min(count);
        let mut allowed = count - repeated;
        let mut rest_refused = None;
        for quota in machine.quotas_of(publish.channel) {
            let (room, resource) = if is_full(machines, quota, publish) {
                (0, QuotaResource::Bytes)
            } else {
                (self.room(machine, quota, 1, now), QuotaResource::EventsPerS)
            };
            if room < allowed && (room == 0 || !whole) {
                allowed = room;
                rest_refused = Some(quota.refusal(resource));
            }
        }
        if let Some(refusal) = &rest_refused {
            if repeated + allowed == 0 {
                return Err(refusal.clone());
            }
            publish.truncate((repeated + allowed) as u32);
        }
        let events =
            machine.quotas_of(publish.channel).map(|quota| (quota.name.clone(), allowed)).collect();
        Ok(self.charge(Charge { events, repeated, rest_refused }))
    }

    fn room(
        &mut self,
        machine: &Machine,
        quota: &QuotaAccount,
        seconds: u64,
        now: Timestamp,
    ) -> u64 {
        let rate = quota.spec.max_events_per_s;
        if let Some(bucket) = self.0.get_mut(&quota.name) {
            return bucket.room(rate, seconds, now);
        }
        self.0.retain(|name, _| machine.quota(name).is_some());
        self.0.entry(quota.name.clone()).or_default().room(rate, seconds, now)
    }

    fn charge(&mut self, charge: Charge) -> Charge {
        for (name, events) in &charge.events {
            if let Some(bucket) = self.0.get_mut(name) {
                bucket.add(*events);
            }
        }
        charge
    }

    /// Completes the outcome of an admitted command, and refunds the events that were refused. Otherwise
    /// the retries at one full channel would use up the rate of all.
    pub(super) fn finish(&mut self, charge: Charge, outcome: &mut Result<Reply, Rejection>) {
        let accepted = match outcome {
            Ok(Reply::Published(answer)) => {
                answer.refused = answer.refused.take().or(charge.rest_refused);
                let answered: u64 = answer.runs.iter().map(|run| u64::from(run.count)).sum();
                answered.saturating_sub(charge.repeated)
            }
            Ok(Reply::Rejected(_) | Reply::Transacted(Err(_))) | Err(_) => 0,
            Ok(_) => return,
        };
        for (name, events) in charge.events {
            if events > accepted
                && let Some(bucket) = self.0.get_mut(&name)
            {
                bucket.count = bucket.count.saturating_sub(events - accepted);
                bucket.level = bucket.level.saturating_sub((events - accepted) * SECOND_US);
            }
        }
    }
}

/// Whether a command may go one second further than a publish, so that suppliers cannot starve it: a
/// schedule's event, or a transaction that also acknowledges under the quota.
fn has_priority(machine: &Machine, command: &Command, quota: &QuotaAccount) -> bool {
    let Some(transact) = command.transaction() else { return true };
    let is_covered =
        |channel: ChannelId| machine.quotas_of(channel).any(|other| other.name == quota.name);
    transact
        .acks
        .iter()
        .filter_map(|ack| machine.proxy(ack.0))
        .any(|proxy| is_covered(proxy.channel()))
}

/// Whether a quota has no bytes left for a publish.
fn is_full(machines: &MachinePair, quota: &QuotaAccount, publish: &Publish) -> bool {
    let Some(max) = quota.spec.max_bytes else { return false };
    let held = held_bytes(machines, quota);
    held >= max.saturating_mul(2)
        || (held >= max && machines.of(publish.channel).bridged_backlog(quota, publish).is_none())
}

/// The bytes that a quota's persistent and best-effort channels hold together.
pub(crate) fn held_bytes(machines: &MachinePair, quota: &QuotaAccount) -> u64 {
    let in_memory = machines.transient.and_then(|machine| machine.quota_account(&quota.name));
    quota.held + in_memory.map_or(0, |account| account.held)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lowered_rate_lets_events_pass_within_a_second() {
        let mut bucket = Bucket::default();
        let room = bucket.room(Some(5000), 1, Timestamp(1));
        bucket.add(room);
        assert_eq!(bucket.room(Some(50), 1, Timestamp(2)), 0);
        assert_eq!(bucket.room(Some(50), 1, Timestamp(2 + SECOND_US)), 50);
    }
}
