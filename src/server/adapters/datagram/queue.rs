//! The bounded queue between the socket and the supplier.

use std::collections::VecDeque;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::types::EventBytes;

/// The most datagrams that wait to be published. Further ones are dropped.
pub const QUEUE_EVENTS_MAX: usize = 65_536;
/// The most bytes of datagrams that wait to be published.
pub const QUEUE_BYTES_MAX: usize = 16 << 20;

/// Events in their order of arrival, for one reader.
#[derive(Default)]
pub(super) struct Queue {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    events: VecDeque<EventBytes>,
    bytes: usize,
    closed: bool,
}

impl Queue {
    /// Adds an event. Returns whether there was room.
    pub fn push(&self, event: EventBytes) -> bool {
        let mut state = self.state.lock();
        if state.events.len() >= QUEUE_EVENTS_MAX || state.bytes + event.len() > QUEUE_BYTES_MAX {
            return false;
        }
        state.bytes += event.len();
        state.events.push_back(event);
        self.changed.notify_one();
        true
    }

    /// Says that no more events will come.
    pub fn close(&self) {
        self.state.lock().closed = true;
        self.changed.notify_one();
    }

    /// Waits for the oldest event, which stays queued. `None` once the queue is closed and empty.
    pub async fn front(&self) -> Option<EventBytes> {
        loop {
            {
                let state = self.state.lock();
                if state.closed || !state.events.is_empty() {
                    return state.events.front().cloned();
                }
            }
            self.changed.notified().await;
        }
    }

    /// Removes the oldest event.
    pub fn pop(&self) {
        let mut state = self.state.lock();
        state.bytes -= state.events.pop_front().map_or(0, |event| event.len());
    }

    /// The number of queued events.
    pub fn count(&self) -> usize {
        self.state.lock().events.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Event;

    #[tokio::test]
    async fn the_queue_is_bounded_by_events_and_by_bytes() {
        for size in [0, 60_000] {
            let (queue, event) =
                (Queue::default(), Event::of_body(vec![0; size]).encode().unwrap());
            while queue.push(event.clone()) {}
            assert_eq!(queue.count(), QUEUE_EVENTS_MAX.min(QUEUE_BYTES_MAX / event.len()));
            queue.pop();
            assert!(queue.push(event.clone()) && !queue.push(event));
            queue.close();
            while queue.front().await.is_some() {
                queue.pop();
            }
            assert_eq!((queue.count(), queue.state.lock().bytes), (0, 0));
        }
    }
}
