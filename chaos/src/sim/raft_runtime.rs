//! The simulation's [executor] as a runtime for openraft.

mod watch;

use std::io;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant, OptionalSend};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::sync::oneshot;

use super::executor::{self, Sleep};

/// The clock's reading at the start. openraft subtracts its long timeouts from the present.
const START: Duration = Duration::from_secs(86_400);

#[derive(Debug)]
pub struct SimRuntime;

impl AsyncRuntime for SimRuntime {
    type JoinError = oneshot::error::RecvError;
    type JoinHandle<T: OptionalSend + 'static> = oneshot::Receiver<T>;
    type Sleep = Sleep;
    type Instant = SimInstant;
    type TimeoutError = io::ErrorKind;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = SmallRng;
    // These three need no runtime, and wake their waiters in order.
    type Mpsc = TokioMpsc;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;
    type Watch = watch::OrderedWatch;

    fn new(_threads: usize) -> SimRuntime {
        SimRuntime
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, main: F) -> T {
        executor::block_on(main)
    }

    fn spawn<T>(task: T) -> oneshot::Receiver<T::Output>
    where
        T: Future<Output: OptionalSend + 'static> + OptionalSend + 'static,
    {
        let (tell, told) = oneshot::channel();
        executor::spawn(async move { drop(tell.send(task.await)) });
        told
    }

    /// A panic ends the whole simulation, so no task sees that of another.
    fn is_panic(_: &Self::JoinError) -> bool {
        false
    }

    fn sleep(duration: Duration) -> Sleep {
        executor::sleep(duration)
    }

    fn sleep_until(deadline: SimInstant) -> Sleep {
        executor::sleep_until(deadline.0.saturating_sub(START))
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(limit: Duration, work: F) -> Timeout<F> {
        Timeout { work: Box::pin(work), limit: Self::sleep(limit) }
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(at: SimInstant, work: F) -> Timeout<F> {
        Timeout { work: Box::pin(work), limit: Self::sleep_until(at) }
    }

    /// openraft draws only the times of its election timer, which is off.
    fn thread_rng() -> SmallRng {
        SmallRng::seed_from_u64(executor::now().as_nanos() as u64)
    }
}

pub struct Timeout<F> {
    work: Pin<Box<F>>,
    limit: Sleep,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, io::ErrorKind>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(result) = self.work.as_mut().poll(context) {
            return Poll::Ready(Ok(result));
        }
        Pin::new(&mut self.limit).poll(context).map(|()| Err(io::ErrorKind::TimedOut))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimInstant(Duration);

impl Instant for SimInstant {
    fn now() -> SimInstant {
        SimInstant(START + executor::now())
    }

    fn checked_add(&self, time: Duration) -> Option<SimInstant> {
        self.0.checked_add(time).map(SimInstant)
    }

    fn checked_sub(&self, time: Duration) -> Option<SimInstant> {
        self.0.checked_sub(time).map(SimInstant)
    }
}

impl Add<Duration> for SimInstant {
    type Output = SimInstant;

    fn add(self, time: Duration) -> SimInstant {
        SimInstant(self.0 + time)
    }
}

impl Sub<Duration> for SimInstant {
    type Output = SimInstant;

    fn sub(self, time: Duration) -> SimInstant {
        SimInstant(self.0 - time)
    }
}

impl Sub for SimInstant {
    type Output = Duration;

    fn sub(self, earlier: SimInstant) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl AddAssign<Duration> for SimInstant {
    fn add_assign(&mut self, time: Duration) {
        self.0 += time;
    }
}

impl SubAssign<Duration> for SimInstant {
    fn sub_assign(&mut self, time: Duration) {
        self.0 -= time;
    }
}

#[cfg(test)]
mod tests {
    use openraft_rt::testing::Suite;

    use super::*;

    #[test]
    fn timers_and_watch_channels_pass_openrafts_tests() {
        type Tests = Suite<SimRuntime>;
        executor::block_on(async {
            Tests::test_sleep().await;
            Tests::test_sleep_until().await;
            Tests::test_timeout().await;
            Tests::test_timeout_at().await;
            Tests::test_watch_init_value().await;
            Tests::test_watch_overwrite_init_value().await;
            Tests::test_watch_send_error_no_receiver().await;
            Tests::test_watch_send_if_modified().await;
            Tests::test_watch_wait_until_ge().await;
            Tests::test_watch_wait_until().await;
            Tests::test_watch_changed_marks_as_seen().await;
            Tests::test_watch_borrow_and_update_marks_seen().await;
            Tests::test_watch_changed_returns_immediately_when_unseen().await;
            Tests::test_watch_changed_reports_final_value_before_close().await;
            Tests::test_watch_multiple_borrow_then_changed().await;
            Tests::test_watch_wait_loop_pattern().await;
            Tests::test_watch_multiple_receivers().await;
            Tests::test_watch_subscribe().await;
            Tests::test_watch_send_if_different().await;
            Tests::test_watch_send_if_greater().await;
        });
    }
}
