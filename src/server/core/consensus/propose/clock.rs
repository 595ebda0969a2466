//! A node's log [`Clock`], which reads the monotonic time and the wall time of the node's runtime.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::core::clock::tenure_start::{Event, Step, TenureStart};
use crate::core::clock::{Clock, micros};
use crate::core::machine::TimeOffset;
use crate::support::env::Runtime;
use crate::types::Timestamp;

/// A node's log clock, shared by the state machine and the proposer.
#[derive(Debug, Clone)]
pub struct LogClock<E> {
    clock: Arc<Mutex<Clock>>,
    env: E,
}

impl<E: Runtime> LogClock<E> {
    pub fn new(env: E) -> LogClock<E> {
        LogClock { clock: Arc::default(), env }
    }

    /// Log time.
    pub fn now(&self) -> Timestamp {
        self.clock.lock().now(self.env.monotonic(), self.env.wall())
    }

    /// This node's wall-clock time.
    pub fn wall(&self) -> Timestamp {
        Timestamp(micros(self.env.wall()))
    }

    /// Lets a new leader handle an event, and returns its next step.
    pub fn report(&self, start: &mut TenureStart, event: Event) -> Step {
        start.handle(event, &mut self.clock.lock(), self.env.monotonic(), self.env.wall())
    }

    /// Advances the clock to at least a timestamp from the log, and takes the log's offset.
    pub fn observe(&self, stamp: Timestamp, offset: TimeOffset) {
        let mut clock = self.clock.lock();
        clock.set_offset(offset);
        clock.observe(stamp, self.env.monotonic());
    }
}
