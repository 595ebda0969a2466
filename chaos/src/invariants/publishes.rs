//! Remembers the first publish time and the QoS of recent events, for use by invariants.

use std::collections::{HashMap, VecDeque};

use crate::history::{EventId, EventQos};

/// The number of events remembered. Nothing is concluded about older ones.
const REMEMBERED: usize = 200_000;

/// The first publish of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Publish {
    pub at: u64,
    pub asks: EventQos,
}

pub(super) struct Publishes<T = Publish> {
    first: HashMap<EventId, T>,
    order: VecDeque<EventId>,
}

impl<T> Default for Publishes<T> {
    fn default() -> Publishes<T> {
        Publishes { first: HashMap::new(), order: VecDeque::new() }
    }
}

impl<T: Copy> Publishes<T> {
    /// Records a publish, unless the event is already known.
    pub fn add(&mut self, event: EventId, publish: T) {
        if self.first.contains_key(&event) {
            return;
        }
        self.first.insert(event, publish);
        self.order.push_back(event);
        if self.order.len() > REMEMBERED
            && let Some(oldest) = self.order.pop_front()
        {
            self.first.remove(&oldest);
        }
    }

    pub fn get(&self, event: Option<EventId>) -> Option<T> {
        self.first.get(&event?).copied()
    }

    pub fn get_mut(&mut self, event: EventId) -> Option<&mut T> {
        self.first.get_mut(&event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_publish_counts_and_the_oldest_are_forgotten() {
        let mut publishes = Publishes::default();
        let asks = EventQos::default();
        let most = REMEMBERED as u64;
        (0..most + 10).for_each(|event| publishes.add(event, Publish { at: event, asks }));
        publishes.add(most, Publish { at: 1, asks });
        assert_eq!(publishes.get(Some(most)).map(|publish| publish.at), Some(most));
        assert_eq!((publishes.get(Some(9)), publishes.get(None)), (None, None));
        assert!(publishes.get(Some(10)).is_some());
        assert_eq!((publishes.first.len(), publishes.order.len()), (REMEMBERED, REMEMBERED));
    }
}
