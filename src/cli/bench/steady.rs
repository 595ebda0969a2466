//! A load at a steady rate, for measuring how other work delays publishing.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use parking_lot::Mutex;

use super::figures::{histogram, record};
use crate::client::{PublishOutcome, Publisher};
use crate::types::EventBytes;

const POLL_EVERY: Duration = Duration::from_millis(5);

/// Publishes at a steady rate, and times the answers.
pub struct SteadyLoad {
    seen: Arc<Mutex<Samples>>,
    task: tokio::task::JoinHandle<()>,
}

struct Samples {
    /// Due times of the unanswered events.
    sent: VecDeque<Instant>,
    latencies: Histogram<u64>,
    errors: u64,
}

impl SteadyLoad {
    pub fn start(lane: Publisher, rate: u64, event: EventBytes) -> SteadyLoad {
        let seen = Samples { sent: VecDeque::new(), latencies: histogram(), errors: 0 };
        let seen = Arc::new(Mutex::new(seen));
        let supplied = seen.clone();
        let task = tokio::spawn(async move {
            tokio::join!(supply(&lane, rate, event, &supplied), answers(&lane, &supplied));
        });
        SteadyLoad { seen, task }
    }

    /// Collects latencies for the given time.
    pub async fn over(&self, time: Duration) -> Histogram<u64> {
        self.take();
        tokio::time::sleep(time).await;
        self.take()
    }

    /// Takes the latencies collected since the last call.
    pub fn take(&self) -> Histogram<u64> {
        std::mem::replace(&mut self.seen.lock().latencies, histogram())
    }

    /// Like [`SteadyLoad::take`], but first waits for the answers to the events that are due by now,
    /// since a delay at the end would otherwise be missed.
    pub async fn take_all(&self) -> Histogram<u64> {
        let now = Instant::now();
        let is_answered = |seen: &Samples| {
            let is_waiting = seen.sent.front().is_some_and(|due| *due <= now);
            seen.errors > 0 || !(is_waiting || seen.latencies.is_empty())
        };
        while !is_answered(&self.seen.lock()) {
            tokio::time::sleep(POLL_EVERY).await;
        }
        self.take()
    }

    /// Stops publishing. Returns the number of events that failed.
    pub fn stop(self) -> u64 {
        self.task.abort();
        self.seen.lock().errors
    }
}

/// Publishes until aborted. Latency counts from when an event was due, even if it was sent late.
async fn supply(lane: &Publisher, rate: u64, event: EventBytes, seen: &Mutex<Samples>) {
    let base = Instant::now();
    for n in 0u64.. {
        let due = base + Duration::from_nanos(n.saturating_mul(1_000_000_000 / rate));
        tokio::time::sleep_until(due.into()).await;
        seen.lock().sent.push_back(due);
        if lane.publish_many([event.clone()]).await.is_err() {
            seen.lock().errors += 1;
            return;
        }
    }
}

async fn answers(lane: &Publisher, seen: &Mutex<Samples>) {
    while let Some(ranges) = lane.acks().await {
        let mut seen = seen.lock();
        for range in ranges {
            let accepted = matches!(range.fate, PublishOutcome::Accepted { .. });
            for _ in 0..range.count {
                let Some(due) = seen.sent.pop_front() else { return };
                match accepted {
                    true => record(&mut seen.latencies, due.elapsed(), 1),
                    false => seen.errors += 1,
                }
            }
        }
    }
}
