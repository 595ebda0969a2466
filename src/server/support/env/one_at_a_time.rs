//! Runs long computations on a blocking thread, one after the other. A node often has a single
//! runtime thread, and no event moves while that one computes.
//!
//! Long reports and `/metrics` are made this way, from a clone of the machine.

use std::sync::Arc;

use tokio::sync::{Mutex, OwnedMutexGuard};

/// A queue of computations, served in the order of arrival. Only the callers' own limits, such as
/// that on connections, bound its length.
#[derive(Debug, Default)]
pub(crate) struct OneAtATime(Arc<Mutex<()>>);

/// The right to run the next computation.
pub(crate) struct Turn(OwnedMutexGuard<()>);

impl OneAtATime {
    /// Waits until the earlier computations have ended. Gather large input afterwards, so that it
    /// is recent and those who wait hold none.
    pub async fn turn(&self) -> Turn {
        Turn(self.0.clone().lock_owned().await)
    }
}

impl Turn {
    /// Runs `work`, and drops what it owns, on a blocking thread. The turn lasts until then, even
    /// if the caller has gone.
    pub async fn run<T: Send + 'static>(self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let work: Box<dyn FnOnce() -> T + Send> = Box::new(move || {
            let _turn = self.0;
            work()
        });
        match tokio::task::spawn_blocking(work).await.map_err(|error| error.try_into_panic()) {
            Ok(result) => result,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // The runtime is stopping, and drops the caller next.
            Err(Err(_)) => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_turn_lasts_until_its_work_ends_although_the_caller_has_gone() {
        let (queue, (finish, finished)) = (OneAtATime::default(), std::sync::mpsc::channel());
        let abandoned = queue.turn().await.run(move || finished.recv());
        assert!(abandoned.now_or_never().is_none());
        assert!(queue.turn().now_or_never().is_none());
        finish.send(()).unwrap();
        let thread = queue.turn().await.run(|| std::thread::current().id()).await;
        assert_ne!(thread, std::thread::current().id());
    }
}
