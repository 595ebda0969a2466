//! An account's pull consumers. Each waiting poll has one of its own, so that the leader shares events
//! out as among native clients. It stays attached for a moment after the poll, which saves the next poll
//! a round trip, and lets a worker keep an exclusive proxy from poll to poll.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::adapters::http::accounts::{Account, ConsumerPlace};
use crate::adapters::http::{ApiError, limits};
use crate::client::Puller;
use crate::types::{Name, Seq};

/// How long an unused consumer stays attached, unless it holds an exclusive proxy.
const UNUSED_MAX: Duration = Duration::from_secs(2);
/// The interval at which unused consumers are detached.
const SWEEP_EVERY: Duration = Duration::from_millis(250);
/// Unused consumers per account. Further ones are detached at once, except holders of exclusive proxies,
/// for which there is as much room again.
const UNUSED_CONSUMERS_MAX: usize = 1024;

/// Polls with the same key can use the same consumer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PollKey {
    pub channel: Name,
    pub proxy: Name,
    /// The worker, if the proxy is exclusive.
    pub worker: Option<Name>,
}

/// An attached pull consumer.
pub struct Consumer {
    pub puller: Puller,
    pub place: ConsumerPlace,
}

#[derive(Default)]
pub struct Pool(Mutex<State>);

#[derive(Default)]
struct State {
    groups: BTreeMap<PollKey, Group>,
    unused: usize,
    is_swept: bool,
}

#[derive(Default)]
struct Group {
    polls: usize,
    /// The unused consumers, each with the end of its last poll. The latest is last.
    unused: Vec<(Consumer, Instant)>,
    /// The fencing token of the worker's latest deliveries, and the end of their leases. To detach
    /// before that would end the leases.
    hold: Option<(u64, Instant)>,
}

/// One poll's turn with a consumer. If it is dropped before [`Turn::finish`], the consumer detaches and
/// releases what it has fetched.
pub struct Turn {
    pool: Arc<Pool>,
    key: PollKey,
    pub consumer: Option<Consumer>,
    /// Fetched events that are not going to be in an answer.
    pub unsent: Vec<Seq>,
    /// For an exclusive proxy, the account of the poll's token. If that token ends, the consumer stays attached
    /// for the worker's next one.
    pub holds_for: Option<Arc<Account>>,
    /// A stopping node waits until this is dropped.
    open: watch::Receiver<()>,
}

impl Pool {
    /// Begins a poll, with an unused consumer if there is one.
    pub fn begin(
        self: &Arc<Pool>,
        key: PollKey,
        open: watch::Receiver<()>,
    ) -> Result<Turn, ApiError> {
        let mut state = self.0.lock();
        let group = state.groups.entry(key.clone()).or_default();
        if let Some(worker) = key.worker.as_ref().filter(|_| group.polls > 0) {
            let message = format!("consumer '{worker}' has a poll waiting already");
            return Err(ApiError::overloaded(StatusCode::TOO_MANY_REQUESTS, message)
                .hint("send one poll at a time, and give each worker a name of its own"));
        }
        group.polls += 1;
        let consumer = group.unused.pop().map(|(consumer, _)| consumer);
        state.unused -= usize::from(consumer.is_some());
        Ok(Turn { pool: self.clone(), key, consumer, unsent: Vec::new(), holds_for: None, open })
    }

    /// Keeps the holder of an exclusive proxy attached for leases that were renewed.
    pub fn touched(&self, channel: &Name, proxy: &Name, fencing: u64, lease: Duration) {
        let first = PollKey { channel: channel.clone(), proxy: proxy.clone(), worker: None };
        let mut state = self.0.lock();
        let groups = state.groups.range_mut(first..);
        for (_, group) in
            groups.take_while(|(key, _)| key.channel == *channel && key.proxy == *proxy)
        {
            if let Some((_, until)) = group.hold.as_mut().filter(|(token, _)| *token == fencing) {
                *until = (Instant::now() + lease).max(*until);
            }
        }
    }

    /// Detaches a worker's unused consumer, so that another can hold its exclusive proxy at once.
    pub fn leave(&self, key: &PollKey) {
        let mut state = self.0.lock();
        let Some(group) = state.groups.get_mut(key) else { return };
        group.hold = None;
        let detached = std::mem::take(&mut group.unused).len();
        if group.is_empty() {
            state.groups.remove(key);
        }
        state.unused -= detached;
    }

    /// Detaches the consumers that have been unused for long enough. Returns whether any are left.
    fn sweep(&self) -> bool {
        let (mut state, now) = (self.0.lock(), Instant::now());
        state.groups.retain(|_, group| {
            if group.hold.is_none_or(|(_, until)| until <= now) {
                group.unused.retain(|(_, since)| now < *since + UNUSED_MAX);
            }
            !group.is_empty()
        });
        state.unused = state.groups.values().map(|group| group.unused.len()).sum();
        state.is_swept = state.unused > 0;
        state.is_swept
    }
}

async fn sweep_until_empty(pool: Weak<Pool>) {
    loop {
        sleep(SWEEP_EVERY).await;
        if !pool.upgrade().is_some_and(|pool| pool.sweep()) {
            return;
        }
    }
}

impl Group {
    fn is_empty(&self) -> bool {
        self.polls == 0 && self.unused.is_empty()
    }
}

impl Turn {
    /// Ends a poll whose events go into its answer. `hold` has their fencing token and the length of their
    /// leases, if the proxy is exclusive.
    pub fn finish(mut self, hold: Option<(u64, Duration)>) {
        self.keep_consumer(hold);
    }

    fn keep_consumer(&mut self, hold: Option<(u64, Duration)>) {
        let (mut guard, now) = (self.pool.0.lock(), Instant::now());
        let state = &mut *guard;
        let Some((group, consumer)) = state.groups.get_mut(&self.key).zip(self.consumer.take())
        else {
            return;
        };
        // An earlier lease under the same token may be longer.
        group.hold = hold.map(|(fencing, lease)| (fencing, now + lease)).max(group.hold);
        if state.unused >= UNUSED_CONSUMERS_MAX * (1 + usize::from(group.hold.is_some())) {
            return;
        }
        group.unused.push((consumer, now));
        state.unused += 1;
        if !std::mem::replace(&mut state.is_swept, true) {
            tokio::spawn(sweep_until_empty(Arc::downgrade(&self.pool)));
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if self.unsent.is_empty() && self.holds_for.as_ref().is_some_and(|it| it.has_lost_token()) {
            self.keep_consumer(None);
        }
        if let Some(Consumer { puller, place }) = self.consumer.take() {
            let unsent = std::mem::take(&mut self.unsent);
            let open = self.open.clone();
            tokio::spawn(async move {
                // If this fails, the leases expire.
                let _ = timeout(limits::WAIT_MAX, puller.leave(&unsent)).await;
                drop((place, open));
            });
        }
        let mut state = self.pool.0.lock();
        let Some(group) = state.groups.get_mut(&self.key) else { return };
        group.polls -= 1;
        if group.is_empty() {
            state.groups.remove(&self.key);
        }
    }
}
