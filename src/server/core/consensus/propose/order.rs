//! Reads the channels' scheduling settings, which decide which lane enters the log next.
//!
//! Lanes are scheduled when an entry is formed, so a change of policy needs no message.

use std::time::Duration;

use crate::core::fairness::{Policy, Precedence};
use crate::core::machine::{Command, Machine, events};
use crate::types::{ChannelId, EventQos, LaneId, Timestamp};

use crate::core::consensus::shared_state::SharedState;

/// A lane with queued commands: since when it waits, and the QoS of its first event.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WaitingLane {
    pub lane: LaneId,
    pub since: Timestamp,
    pub first: EventQos,
}

impl WaitingLane {
    /// Describes a lane whose first queued command is `command`.
    pub fn new(lane: LaneId, since: Timestamp, command: &Command) -> WaitingLane {
        let first = match command {
            Command::Publish(publish) => events(publish).next().map(|event| EventQos::read(&event)),
            _ => None,
        };
        WaitingLane { lane, since, first: first.unwrap_or_default() }
    }
}

/// The source of scheduling settings, which may change at any time.
pub(crate) trait SchedulingRules: Send + Sync + 'static {
    /// The policy of each of these channels.
    fn policies(&self, channels: &[ChannelId]) -> Vec<Policy>;

    /// The weight, priority and deadline of each waiting lane.
    fn precedences(&self, waiting: &[WaitingLane]) -> Vec<(LaneId, Precedence)>;

    /// The earliest monotonic time for the next entry, after one of `bytes` that is formed `now`.
    fn next_entry_at(&self, _bytes: usize, _now: Duration) -> Duration {
        Duration::ZERO
    }
}

impl SchedulingRules for std::sync::Arc<SharedState> {
    fn policies(&self, channels: &[ChannelId]) -> Vec<Policy> {
        let machine = self.read();
        let policy = |id: &ChannelId| {
            let channel = machine.channel(*id)?;
            Some(Policy::from(channel.admission().supplier_scheduling))
        };
        channels.iter().map(|id| policy(id).unwrap_or_default()).collect()
    }

    fn precedences(&self, waiting: &[WaitingLane]) -> Vec<(LaneId, Precedence)> {
        let machine = self.read();
        waiting.iter().map(|one| (one.lane, precedence(&machine, one))).collect()
    }

    fn next_entry_at(&self, bytes: usize, now: Duration) -> Duration {
        self.throttle.next_entry_at(bytes, now)
    }
}

/// A lane's precedence. Its deadline is the time at which its first event expires.
fn precedence(machine: &Machine, waiting: &WaitingLane) -> Precedence {
    // A lane that is suspended, full or deleted will be refused, so its order does not matter.
    let Ok(supply) = machine.supply(waiting.lane) else { return Precedence::default() };
    let timeout = match waiting.first.timeout_ms {
        0 => supply.timeout_ms,
        own => own.into(),
    };
    let ends = (timeout > 0).then(|| waiting.since.plus_millis(timeout));
    let stop = waiting.first.stop_ms;
    let stops = (stop > 0).then(|| machine.time_offset().log_time(Timestamp(0).plus_millis(stop)));
    let deadline = ends.into_iter().chain(stops).min();
    Precedence { weight: supply.weight, priority: supply.urgency, deadline }
}
