//! The state that the handles and the driver share: the conversation under a lock, and the calls
//! that wait on it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc, oneshot};

use super::conversation::{Conversation, Key};
use super::{Ack, AckRange, ConnectionEvent, PublishError, PublishOutcome};
use crate::types::{Code, LaneId, Rejection};

/// A clock that handles can read without knowing the runtime.
type Clock = Box<dyn Fn() -> Duration + Send + Sync>;

/// The receiver of one event's outcome; `None` for events published in bulk.
pub type Waiter = Option<oneshot::Sender<Result<Ack, PublishError>>>;

/// Shared by all handles of a client and its driver.
pub struct Shared {
    state: Mutex<State>,
    /// Held by the driver while it takes messages, and by a call whose inputs must be sent together.
    /// Lock it before the state.
    pub sending: Mutex<()>,
    /// Wakes the driver.
    pub wake: Notify,
    /// Wakes the calls that wait for the first connection, for idleness or for the end.
    pub changed: Notify,
    clock: Clock,
}

/// The state behind the lock.
pub struct State {
    pub conversation: Conversation,
    handles: BTreeMap<Key, HandleState>,
    observers: Vec<mpsc::Sender<ConnectionEvent>>,
    pub ever_connected: bool,
    /// The servers that the driver is asked to move to.
    pub next_servers: Option<Vec<String>>,
}

/// The waiting calls and unread outcomes of one lane, consumer or settlement.
#[derive(Default)]
struct HandleState {
    notify: Arc<Notify>,
    /// One waiter for each unanswered event, in lane order.
    waiters: VecDeque<Waiter>,
    /// Unread outcomes of events published in bulk.
    ranges: VecDeque<AckRange>,
}

/// Unread outcome ranges per lane. Beyond it publishing in bulk waits.
const RANGES_MAX: usize = 4096;

impl Shared {
    pub fn new(conversation: Conversation, clock: Clock) -> Shared {
        let (handles, observers) = (BTreeMap::new(), Vec::new());
        let state = Mutex::new(State {
            conversation,
            handles,
            observers,
            ever_connected: false,
            next_servers: None,
        });
        Shared {
            state,
            sending: Mutex::new(()),
            wake: Notify::new(),
            changed: Notify::new(),
            clock,
        }
    }

    /// Locks the state. Never hold the guard across an await.
    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Monotonic time of the client's runtime.
    pub fn now(&self) -> Duration {
        (self.clock)()
    }

    /// Waits until `ready` returns a value, checking again whenever `notify` is notified.
    pub async fn wait<T>(
        &self,
        notify: &Notify,
        mut ready: impl FnMut(&mut State) -> Option<T>,
    ) -> T {
        loop {
            let notified = notify.notified();
            if let Some(answer) = ready(&mut self.lock()) {
                return answer;
            }
            notified.await;
        }
    }

    /// Ends the conversation, which resolves every pending call.
    pub fn end(&self) {
        self.end_with(Rejection::new(Code::ShuttingDown, "the client was closed"));
    }

    /// Like [`Shared::end`], for this reason.
    pub fn end_with(&self, reason: Rejection) {
        let mut state = self.lock();
        if state.conversation.ended().is_none() {
            state.conversation.end(reason);
        }
        state.notify_handles(self);
        drop(state);
        self.wake.notify_one();
    }
}

impl State {
    /// Registers a handle for `key`, and returns its notifier.
    pub fn register(&mut self, key: Key) -> Arc<Notify> {
        self.handles.entry(key).or_default().notify.clone()
    }

    /// Removes the handle state of `key`, unless its lane still has events to report.
    pub fn forget(&mut self, key: Key) {
        if self.conversation.lane(key).is_none() {
            self.handles.remove(&key);
        }
    }

    /// Registers the waiter for the event that was just queued on a lane.
    pub fn add_waiter(&mut self, key: Key, waiter: Waiter) {
        self.handles.entry(key).or_default().waiters.push_back(waiter);
    }

    /// Whether there is space for more outcomes of bulk publishes.
    pub fn has_room_for_ranges(&self, key: Key) -> bool {
        self.handles.get(&key).is_none_or(|handle| handle.ranges.len() < RANGES_MAX)
    }

    /// Takes the unread outcomes of bulk publishes.
    pub fn take_ranges(&mut self, key: Key) -> Vec<AckRange> {
        self.handles
            .get_mut(&key)
            .map(|handle| handle.ranges.drain(..).collect())
            .unwrap_or_default()
    }

    /// Passes the conversation's outcomes and events on to the handles and observers.
    pub fn notify_handles(&mut self, shared: &Shared) {
        let keys = self.conversation.news();
        if !keys.is_empty() {
            shared.changed.notify_waiters();
        }
        for key in keys {
            let Some(handle) = self.handles.get_mut(&key) else { continue };
            if let Some(lane) = self.conversation.lane(key) {
                let id = lane.identity().map(|identity| identity.lane).unwrap_or_default();
                while let Some(range) = lane.report() {
                    handle.answer(id, range);
                }
            }
            handle.notify.notify_waiters();
            if self.conversation.is_lane_over(key) {
                self.handles.remove(&key);
            }
        }
        while let Some(event) = self.conversation.poll_event() {
            self.ever_connected |= matches!(event, ConnectionEvent::Connected { .. });
            shared.changed.notify_waiters();
            // An observer that does not keep up misses some.
            self.observers.retain(|observer| {
                !matches!(
                    observer.try_send(event.clone()),
                    Err(mpsc::error::TrySendError::Closed(_))
                )
            });
        }
    }

    /// Adds an observer of connection events.
    pub fn observe(&mut self, capacity: usize) -> mpsc::Receiver<ConnectionEvent> {
        let (sender, receiver) = mpsc::channel(capacity);
        self.observers.push(sender);
        receiver
    }
}

impl HandleState {
    /// Distributes an outcome to the waiters of its events.
    fn answer(&mut self, lane: LaneId, range: AckRange) {
        let mut offset = 0;
        while offset < range.count {
            let left = (range.count - offset) as usize;
            let bulk = self.waiters.iter().take(left).take_while(|w| w.is_none()).count();
            if bulk > 0 {
                self.waiters.drain(..bulk);
                self.store_range(range.part(offset, bulk as u32));
                offset += bulk as u32;
            } else {
                if let Some(Some(waiter)) = self.waiters.pop_front() {
                    // A receipt that was dropped wants no answer.
                    let _ = waiter.send(range.one(lane, offset));
                }
                offset += 1;
            }
        }
    }

    /// Stores the outcome of events published in bulk.
    fn store_range(&mut self, range: AckRange) {
        if !self.ranges.back_mut().is_some_and(|last| last.join(&range)) {
            self.ranges.push_back(range);
        }
    }
}

impl AckRange {
    /// The `count` events of the range that start at `offset`.
    pub(super) fn part(&self, offset: u32, count: u32) -> AckRange {
        let fate = match &self.fate {
            PublishOutcome::Accepted { first_seq, duplicate } if *first_seq > 0 => {
                PublishOutcome::Accepted {
                    first_seq: first_seq + u64::from(offset),
                    duplicate: *duplicate,
                }
            }
            other => other.clone(),
        };
        AckRange { first_sequence: self.first_sequence + u64::from(offset), count, fate }
    }

    fn one(&self, lane: LaneId, offset: u32) -> Result<Ack, PublishError> {
        let AckRange { first_sequence: sequence, fate, .. } = self.part(offset, 1);
        match fate {
            PublishOutcome::Accepted { first_seq: seq, duplicate } => {
                Ok(Ack { lane, sequence, seq, duplicate })
            }
            PublishOutcome::Refused(rejection) => Err(PublishError::Refused(rejection)),
            PublishOutcome::Unknown(rejection) => Err(PublishError::Unknown(rejection)),
        }
    }
}
