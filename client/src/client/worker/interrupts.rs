//! Finds out when a running handler is to be interrupted, and tells it.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::rules::{self, CHECK_INTERVAL, Limits};
use crate::client::job::{Interruption, Signal};
use crate::client::{Client, Delivery, DeliveryToken, Settler, Verdict};
use crate::types::{Code, Rejection};

/// Interrupts the handlers of one worker.
pub struct Interrupts {
    pub limits: Limits,
    /// When the worker began to stop.
    stopping: watch::Sender<Option<Instant>>,
    handlers: Mutex<BTreeMap<DeliveryToken, Signal>>,
    has_unsettled: AtomicBool,
}

impl Interrupts {
    pub fn new(limits: Limits) -> Interrupts {
        Interrupts {
            limits,
            stopping: watch::channel(None).0,
            handlers: Mutex::default(),
            has_unsettled: false.into(),
        }
    }

    pub fn begin_stop(&self) {
        self.stopping.send_replace(Some(Instant::now()));
    }

    /// How long the worker has been stopping, counted from `began` at the earliest.
    pub fn stopping_since(&self, began: Instant) -> Option<Duration> {
        self.stopping.borrow().map(|since| since.max(began).elapsed())
    }

    /// Completes when a settlement that begins now is no longer repeated.
    pub async fn stop_timed_out(&self, patience: Duration) {
        let began = Instant::now();
        let mut stop = self.stopping.subscribe();
        loop {
            // A handler may end long after the stop, and its settlement must still outlast a failover.
            let stopping = stop.borrow_and_update().map(|since| since.max(began).elapsed());
            if !rules::repeats_settlement(stopping, patience) {
                self.has_unsettled.store(true, Ordering::Relaxed);
                return;
            }
            let left = stopping.map_or(Duration::MAX, |time| patience.saturating_sub(time));
            let _ = timeout(left, stop.changed()).await;
        }
    }

    /// Fails if a stop has ended the settlement of a finished job.
    pub fn check_settled(&self) -> Result<(), Rejection> {
        if !self.has_unsettled.load(Ordering::Relaxed) {
            return Ok(());
        }
        let message =
            "the worker has stopped before a finished job was settled, so that job may run again";
        Err(Rejection::new(Code::NoLeader, message).hint("check the cluster's status"))
    }

    /// Renews the leases of all running handlers together, and interrupts those that are refused.
    pub async fn check_leases(self: Arc<Self>, client: Client) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let tokens: Vec<DeliveryToken> = self.handlers.lock().keys().copied().collect();
            let refused = renew(&client, &tokens).await;
            // A handler that has ended meanwhile may have settled its event itself.
            let handlers = self.handlers.lock();
            for (token, why) in refused {
                if let Some(signal) = handlers.get(&token) {
                    signal.raise(why);
                }
            }
        }
    }

    /// Runs a handler until it ends, or until its time after an interruption is over.
    pub async fn run<T>(
        &self,
        token: Option<DeliveryToken>,
        signal: &Signal,
        handler: impl Future<Output = T>,
    ) -> Result<T, Interruption> {
        let started = Instant::now();
        let mut handler = pin!(handler);
        if let Some(token) = token {
            self.handlers.lock().insert(token, signal.clone());
        }
        let mut entry = Entry { interrupts: self, token, unfinished: Some(signal) };
        let ended = tokio::select! { biased;
            output = &mut handler => Ok(output),
            why = signal.raised() => Err(why),
            why = self.limit_reached(started) => Err(signal.raise(why)),
        };
        entry.unfinished = None;
        drop(entry);
        let grace = self.limits.grace(started.elapsed());
        if ended.is_err() && !grace.is_zero() {
            let _ = timeout(grace, handler).await;
        }
        // A handler may have returned because it was interrupted.
        signal.get().map_or(ended, Err)
    }

    async fn limit_reached(&self, started: Instant) -> Interruption {
        let mut stop = self.stopping.subscribe();
        loop {
            let since = *stop.borrow_and_update();
            let stopping = since.map(|since| since.elapsed());
            let age = started.elapsed();
            if let Some(why) = self.limits.reached(age, stopping) {
                return why;
            }
            let _ = timeout(self.limits.time_left(age, stopping), stop.changed()).await;
        }
    }
}

/// A handler's entry in [`Interrupts`], which is removed on drop.
struct Entry<'a> {
    interrupts: &'a Interrupts,
    token: Option<DeliveryToken>,
    /// Raised on drop, so that the threads of a handler learn that its worker was dropped.
    unfinished: Option<&'a Signal>,
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        if let Some(token) = &self.token {
            self.interrupts.handlers.lock().remove(token);
        }
        if let Some(signal) = self.unfinished {
            signal.raise(Interruption::Stop);
        }
    }
}

/// Renews leases, waits for the answers, and returns the jobs that these interrupt.
async fn renew(client: &Client, tokens: &[DeliveryToken]) -> Vec<(DeliveryToken, Interruption)> {
    let answers = client.settle_tokens(tokens, Verdict::Touch).await;
    let decisions =
        answers.into_iter().map(|answer| rules::after_renewal(answer.err().map(|why| why.code)));
    tokens.iter().zip(decisions).filter_map(|(token, why)| Some((*token, why?))).collect()
}

impl Settler {
    /// For `sub --exec`: completes when the job is cancelled or has lost its lease.
    #[doc(hidden)]
    pub async fn interrupted(&self, delivery: &Delivery) -> Interruption {
        let token = self.token(delivery);
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Some(why) = self.refused_renewal(token).await {
                return why;
            }
        }
    }

    /// For workers: says why a job must not start. It asks the cluster only if the lease may have ended, as
    /// after a freeze of this process.
    #[doc(hidden)]
    pub async fn refused_start(&self, delivery: &Delivery) -> Option<Interruption> {
        // A monotonic clock stands still while the machine is suspended.
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let is_in_doubt = {
            let mut state = self.attachment.client_guard.shared.lock();
            let consumer = state.conversation.consumer(self.attachment.key);
            consumer.is_some_and(|consumer| consumer.may_have_lost(delivery, wall))
        };
        if is_in_doubt { self.refused_renewal(self.token(delivery)).await } else { None }
    }

    /// Renews a lease now, and says why its job must not run.
    async fn refused_renewal(&self, token: Option<DeliveryToken>) -> Option<Interruption> {
        let client = Client { client_guard: self.attachment.client_guard.clone() };
        renew(&client, &[token?]).await.pop().map(|(_, why)| why)
    }
}
