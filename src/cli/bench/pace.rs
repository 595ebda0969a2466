//! What the suppliers and the consumer of a pipeline share: the limit on the backlog, and the times
//! at which events were sent. Events carry no timestamp, so they are those of `bench publish`.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use indicatif::ProgressBar;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::figures::{histogram, record};
use super::selection::Selection;
use crate::types::LaneId;

/// Time without a confirmed ack after which publishing ends.
const STALLED: Duration = Duration::from_secs(30);

/// A supplier, as its consumer sees it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sender {
    Lane(LaneId),
    /// The prefix of its events' ids.
    Http(u64),
}

/// An event: its supplier, and its number among that supplier's events.
pub type Position = (Sender, u64);

pub struct Pace {
    /// A permit for each event that may be sent.
    permits: Semaphore,
    /// The events of a cycle, and how many of them the consumer selects.
    cycle: u64,
    selected: u64,
    /// Counts the confirmed acks.
    pub bar: ProgressBar,
    times: Mutex<Times>,
}

struct Times {
    /// By supplier, the first number and the time of each burst. A burst is forgotten when an event of
    /// the next arrives.
    sent: BTreeMap<Sender, VecDeque<(u64, Instant)>>,
    latencies: Histogram<u64>,
}

impl Pace {
    /// Lets `suppliers` together be `backlog` events ahead of the confirmed acks.
    pub fn new(backlog: u64, suppliers: u64, selection: &Selection, bar: ProgressBar) -> Pace {
        let cycle = selection.cycle();
        // Each supplier may have to send most of a cycle before the consumer gets an event.
        let permits = Semaphore::new((backlog + suppliers * (cycle - 1)) as usize);
        let times = Mutex::new(Times { sent: BTreeMap::new(), latencies: histogram() });
        Pace { permits, cycle, selected: selection.among(cycle).max(1), bar, times }
    }

    /// How many of `wanted` events may be sent. With `wait` it is 0 only at the end of the run.
    pub async fn allow(&self, wanted: u64, wait: bool) -> u64 {
        let take = |most: u64| self.permits.forget_permits(most as usize) as u64;
        match take(wanted) {
            0 if wait => {}
            taken => return taken,
        }
        let Ok(Ok(permit)) = tokio::time::timeout(STALLED, self.permits.acquire()).await else {
            self.end();
            return 0;
        };
        permit.forget();
        1 + take(wanted - 1)
    }

    /// Stops the suppliers from waiting.
    pub fn end(&self) {
        self.permits.close();
    }

    /// Notes that a supplier sends its events from this position on.
    pub fn sending(&self, (supplier, first): Position) {
        self.times.lock().sent.entry(supplier).or_default().push_back((first, Instant::now()));
    }

    /// Records the latency of events that have arrived for the first time.
    pub fn delivered(&self, positions: impl Iterator<Item = Position>) {
        let now = Instant::now();
        let Times { sent, latencies } = &mut *self.times.lock();
        for (supplier, number) in positions {
            let Some(bursts) = sent.get_mut(&supplier) else { continue };
            while bursts.get(1).is_some_and(|(first, _)| *first <= number) {
                bursts.pop_front();
            }
            if let Some((_, at)) = bursts.front().filter(|(first, _)| *first <= number) {
                record(latencies, now.saturating_duration_since(*at), 1);
            }
        }
    }

    /// Counts confirmed acks. Each also stands for its share of the events that are filtered.
    pub fn confirmed(&self, count: u64) {
        let settled = |acks: u64| acks * self.cycle / self.selected;
        let before = self.bar.position();
        self.bar.inc(count);
        self.permits.add_permits((settled(before + count) - settled(before)) as usize);
    }

    /// The times from sending to delivery.
    pub fn latencies(&self) -> Histogram<u64> {
        self.times.lock().latencies.clone()
    }
}
