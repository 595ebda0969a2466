//! The limit on connections that have not finished their handshake.
//!
//! When all places are taken, the oldest connection is dropped for the newest. So connections that
//! stall keep nobody out, and use a bounded number of file descriptors.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, sleep_until};

/// Unfinished handshakes at each port; fewer under a low limit on open files.
pub const HANDSHAKES_MAX: usize = 512;
/// Time limit for the TLS handshake and the hello or first HTTP request together.
pub const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);
/// No younger connection is dropped, so that many clients that reconnect at once do not drop each
/// other. New ones wait in the kernel's queue meanwhile.
const AGE_MIN: Duration = Duration::from_millis(100);

/// The unfinished handshakes of one port.
pub struct Handshakes {
    places: Arc<Semaphore>,
    /// Oldest first. Dropping a sender ends its handshake.
    open: VecDeque<(Instant, oneshot::Sender<()>)>,
}

/// The place of one handshake.
pub struct Place {
    /// When the handshake must be over.
    pub deadline: Instant,
    taken_away: oneshot::Receiver<()>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Handshakes {
    pub fn new(places: usize) -> Handshakes {
        Handshakes { places: Arc::new(Semaphore::new(places)), open: VecDeque::new() }
    }

    /// A place for a new connection. Waits for little more than [`AGE_MIN`].
    pub async fn enter(&mut self) -> Place {
        self.open.retain(|(_, holder)| !holder.is_closed());
        let oldest = self.open.front().map_or_else(Instant::now, |(since, _)| *since);
        let permit = match self.places.clone().try_acquire_owned() {
            Ok(permit) => Ok(permit),
            Err(_) => tokio::select! { biased;
                permit = self.places.clone().acquire_owned() => permit,
                () = sleep_until(oldest + AGE_MIN) => {
                    self.open.pop_front();
                    self.places.clone().acquire_owned().await
                }
            },
        };
        let ((holder, taken_away), now) = (oneshot::channel(), Instant::now());
        self.open.push_back((now, holder));
        // The semaphore is never closed.
        Place { deadline: now + HANDSHAKE_TIME_MAX, taken_away, _permit: permit.ok() }
    }
}

impl Place {
    /// Runs `handshake` and frees the place. `None` if a newer connection has taken it first.
    pub async fn hold<T>(mut self, handshake: impl Future<Output = T>) -> Option<T> {
        tokio::select! { biased;
            done = handshake => Some(done),
            _ = &mut self.taken_away => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_oldest_handshake_is_dropped_for_a_new_one() {
        let (mut handshakes, start) = (Handshakes::new(2), Instant::now());
        let stall = |place: Place| tokio::spawn(place.hold(std::future::pending::<()>()));
        let first = stall(handshakes.enter().await);
        assert_eq!(handshakes.enter().await.hold(async { 7 }).await, Some(7));
        let second = stall(handshakes.enter().await);
        assert!(!first.is_finished(), "a finished handshake frees its place");

        let _third = handshakes.enter().await;
        assert!(start.elapsed() >= AGE_MIN);
        assert_eq!(first.await.unwrap(), None);
        assert!(!second.is_finished());
    }
}
