//! Time, tasks and randomness behind a trait, so that a simulation can replace tokio.

use std::any::Any;
use std::future::Future;
use std::time::Duration;

use futures::future::BoxFuture;

/// The clock, task spawner and random source of a long-running component. Cheap to clone.
///
/// Components communicate through tokio's `mpsc`, `oneshot` and `Notify`, which work on any
/// runtime.
pub trait Runtime: Clone + Send + Sync + 'static {
    /// Runs `task` in the background. There is no join handle: a component stops on its shutdown
    /// signal and reports results over its own channels.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);

    /// Completes after `duration`.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static;

    /// Lets the other tasks run, and those that wait for sockets too. Where work takes no time, that is needless.
    fn yield_now(&self) -> impl Future<Output = ()> + Send + 'static {
        std::future::ready(())
    }

    /// Monotonic time since an arbitrary fixed point.
    fn monotonic(&self) -> Duration;

    /// Wall time since the Unix epoch.
    fn wall(&self) -> Duration;

    /// A random number, for jitter and ids. A simulation makes it reproducible.
    fn random(&self) -> u64;

    /// Runs blocking work, such as disk I/O, and returns its result. A simulation runs it inline.
    /// Returns `None` if the work panicked or the runtime is stopping.
    fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Option<T>> + Send;
}

/// The [`Runtime`] backed by tokio.
#[derive(Clone, Debug)]
pub struct TokioRuntime {
    started: std::time::Instant,
}

impl TokioRuntime {
    /// Creates a handle, which must be used inside a tokio runtime.
    pub fn new() -> TokioRuntime {
        TokioRuntime { started: std::time::Instant::now() }
    }
}

impl Default for TokioRuntime {
    fn default() -> TokioRuntime {
        TokioRuntime::new()
    }
}

impl Runtime for TokioRuntime {
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Boxed, so that tokio's task machinery is compiled once and not for each future.
        let task: BoxFuture<'static, ()> = Box::pin(task);
        tokio::spawn(task);
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + 'static {
        tokio::time::sleep(duration)
    }

    fn yield_now(&self) -> impl Future<Output = ()> + Send + 'static {
        tokio::task::yield_now()
    }

    fn monotonic(&self) -> Duration {
        self.started.elapsed()
    }

    fn wall(&self) -> Duration {
        std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default()
    }

    fn random(&self) -> u64 {
        fastrand::u64(..)
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
        let result = tokio::task::spawn_blocking(work).await.ok()?;
        result.downcast().ok().map(|result| *result)
    }
}
