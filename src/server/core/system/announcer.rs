//! [`Announcer`], the handle through which a node's parts report what happens.

use std::sync::{Arc, OnceLock};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::Notify;

use super::Kind;
use super::queue::{Now, Queue};
use crate::types::Timestamp;

/// Something that happened, before it becomes an event.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Announcement {
    pub kind: Kind,
    /// What it is about: a node's id, or the name of a host, bridge, user or channel.
    pub subject: String,
    /// A JSON object.
    pub data: Value,
    pub time: Timestamp,
    /// Its place among the announcements of its [`Announcer`], from 1.
    pub number: u64,
}

impl Announcement {
    /// An announcement without a number.
    pub fn new(kind: Kind, subject: impl ToString, data: Value, time: Timestamp) -> Announcement {
        Announcement { kind, subject: subject.to_string(), data, time, number: 0 }
    }
}

/// Collects a node's announcements. Clones share one queue.
#[derive(Debug, Clone, Default)]
pub struct Announcer(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    id: OnceLock<u64>,
    queue: Mutex<Queue>,
    changed: Notify,
}

impl Announcer {
    /// A random number. With an announcement's own it makes the id of the event.
    pub fn id(&self) -> u64 {
        *self.0.id.get_or_init(|| fastrand::u64(..))
    }

    /// Queues an event for `@system`; `data` is a JSON object. Never blocks or fails, and works on any
    /// node: the event waits for a leader, and a flood is summarised.
    pub fn announce(&self, kind: Kind, subject: &str, data: Value) {
        self.announce_with(kind, subject, &|| data.clone());
    }

    /// Like [`Announcer::announce`], but builds the data only if the event is not summarised.
    pub fn announce_with(&self, kind: Kind, subject: &str, data: &dyn Fn() -> Value) {
        self.0.queue.lock().push(kind, subject, data, now());
        self.0.changed.notify_waiters();
    }

    /// Like [`Announcer::announce`] for the record of a change, under the limits of its user.
    pub(crate) fn announce_change(&self, kind: Kind, user: &str, subject: &str, record: Value) {
        self.0.queue.lock().push_change(kind, user, subject, record, now());
        self.0.changed.notify_waiters();
    }

    /// Completes when all that was queued before the call is committed. That needs a leader, so give
    /// it a time limit.
    pub async fn flushed(&self) {
        self.0.queue.lock().summarise_changes(now().1);
        self.0.changed.notify_waiters();
        let last = self.0.queue.lock().last_number();
        loop {
            let changed = self.0.changed.notified();
            if !self.0.queue.lock().holds_up_to(last) {
                return;
            }
            changed.await;
        }
    }

    /// The announcements that wait, oldest first.
    #[cfg(test)]
    pub fn waiting(&self) -> Vec<Announcement> {
        self.0.queue.lock().oldest(usize::MAX)
    }

    /// Waits for announcements and returns the oldest. They stay queued until [`Announcer::done`].
    pub async fn next(&self, most: usize) -> Vec<Announcement> {
        loop {
            let changed = self.0.changed.notified();
            let (due, oldest) = {
                let mut queue = self.0.queue.lock();
                (queue.summarise(now()), queue.oldest(most))
            };
            match due {
                _ if !oldest.is_empty() => return oldest,
                Some(due) => drop(tokio::time::timeout_at(due.into(), changed).await),
                None => changed.await,
            }
        }
    }

    /// Removes the announcements up to this number from the queue.
    pub fn done(&self, number: u64) {
        self.0.queue.lock().remove_through(number);
        self.0.changed.notify_waiters();
    }

    /// How many announcements wait, and how many were left to summaries so far.
    pub fn counts(&self) -> (usize, u64) {
        let queue = self.0.queue.lock();
        (queue.waiting(), queue.omitted_total())
    }
}

fn now() -> Now {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    (Instant::now(), Timestamp(wall.as_micros() as u64))
}
