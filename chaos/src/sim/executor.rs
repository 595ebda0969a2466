//! Runs the tasks of a simulation on one thread, in the order in which they are woken. Each poll
//! takes a fixed time, and when no task can run, time jumps to the next timer.
//!
//! tokio's paused clock would not do: it rounds timers to milliseconds, and a link takes 150 µs.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures::future::BoxFuture;

/// More polls than this without a pause are a busy loop.
const POLLS_AT_ONCE_MAX: u32 = 5_000_000;

/// The number of the future that [`block_on`] was given.
const MAIN: u64 = 0;

thread_local! {
    static STATE: RefCell<State> = RefCell::default();
}

#[derive(Default)]
struct State {
    now: Duration,
    /// How long each poll of a task takes.
    poll_time: Duration,
    /// The latest number of a task or a timer.
    last_number: u64,
    tasks: BTreeMap<u64, BoxFuture<'static, ()>>,
    woken: VecDeque<Arc<TaskWaker>>,
    /// By deadline, and then in the order of their creation.
    timers: BTreeMap<(Duration, u64), Waker>,
}

fn next_number() -> u64 {
    STATE.with_borrow_mut(|state| {
        state.last_number += 1;
        state.last_number
    })
}

struct TaskWaker {
    task: u64,
    is_queued: AtomicBool,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::Relaxed) {
            STATE.with_borrow_mut(|state| state.woken.push_back(self));
        }
    }
}

fn start(task: u64) {
    Arc::new(TaskWaker { task, is_queued: AtomicBool::new(false) }).wake();
}

/// Virtual time since the simulation began.
pub fn now() -> Duration {
    STATE.with_borrow(|state| state.now)
}

/// Makes each poll of a task take this long from now on. At first it takes no time.
pub fn set_poll_time(time: Duration) {
    STATE.with_borrow_mut(|state| state.poll_time = time);
}

/// Runs a task until it or the simulation ends.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    let number = next_number();
    STATE.with_borrow_mut(|state| state.tasks.insert(number, Box::pin(task)));
    start(number);
}

/// Runs a simulation from time zero until `main` completes.
///
/// # Panics
/// If a task panics, if all tasks wait for each other, or if they never wait.
pub fn block_on<T>(main: impl Future<Output = T>) -> T {
    STATE.take();
    let _cleanup = Cleanup;
    let mut main = pin!(main);
    let mut polls = 0;
    start(MAIN);
    loop {
        let Some(woken) = STATE.with_borrow_mut(|state| state.woken.pop_front()) else {
            let before = now();
            fire_next_timer();
            if now() > before {
                polls = 0;
            }
            continue;
        };
        polls += 1;
        assert!(polls < POLLS_AT_ONCE_MAX, "the simulation is in a busy loop at {:?}", now());
        woken.is_queued.store(false, Ordering::Relaxed);
        pass_poll_time();
        let number = woken.task;
        let waker = Waker::from(woken);
        let mut context = Context::from_waker(&waker);
        if number == MAIN {
            if let Poll::Ready(result) = main.as_mut().poll(&mut context) {
                return result;
            }
        } else if let Some(mut task) = STATE.with_borrow_mut(|state| state.tasks.remove(&number))
            && task.as_mut().poll(&mut context).is_pending()
        {
            STATE.with_borrow_mut(|state| state.tasks.insert(number, task));
        }
    }
}

/// Advances the time by one poll, and fires the timers that it passes.
fn pass_poll_time() {
    STATE.with_borrow_mut(|state| state.now += state.poll_time);
    let has_passed = |state: &State| {
        state.timers.first_key_value().is_some_and(|((deadline, _), _)| *deadline < state.now)
    };
    while STATE.with_borrow(has_passed) {
        fire_next_timer();
    }
}

fn fire_next_timer() {
    let next = STATE.with_borrow_mut(|state| state.timers.pop_first());
    let ((deadline, _), waker) = next.expect("all tasks wait, and none for a timer");
    STATE.with_borrow_mut(|state| state.now = state.now.max(deadline));
    waker.wake();
}

/// Drops the tasks one by one, because their destructors wake and spawn others.
struct Cleanup;

impl Drop for Cleanup {
    fn drop(&mut self) {
        while let Some(task) = STATE.with_borrow_mut(|state| state.tasks.pop_first()) {
            drop(task);
        }
    }
}

/// Completes at a virtual time.
pub struct Sleep {
    deadline: Duration,
    number: u64,
}

pub fn sleep(duration: Duration) -> Sleep {
    sleep_until(now().saturating_add(duration))
}

pub fn sleep_until(deadline: Duration) -> Sleep {
    Sleep { deadline, number: next_number() }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if now() >= self.deadline {
            return Poll::Ready(());
        }
        let waker = context.waker().clone();
        STATE.with_borrow_mut(|state| state.timers.insert((self.deadline, self.number), waker));
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        STATE.with_borrow_mut(|state| state.timers.remove(&(self.deadline, self.number)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_fire_at_their_exact_times_and_equal_ones_in_order() {
        let (tell, told) = std::sync::mpsc::channel();
        block_on(async {
            for (name, micros) in [('a', 150), ('b', 20), ('c', 150), ('d', 2_000)] {
                let tell = tell.clone();
                spawn(async move {
                    sleep(Duration::from_micros(micros)).await;
                    tell.send((name, now().as_micros())).unwrap();
                });
            }
            sleep(Duration::from_millis(1)).await;
        });
        drop(tell);
        assert_eq!(Vec::from_iter(told), [('b', 20), ('a', 150), ('c', 150)]);
    }

    #[test]
    fn time_passes_and_timers_fire_while_a_task_is_busy() {
        let woken_at = block_on(async {
            set_poll_time(Duration::from_micros(3));
            spawn(std::future::poll_fn(|context| {
                context.waker().wake_by_ref();
                Poll::Pending
            }));
            sleep(Duration::from_micros(100)).await;
            now().as_micros()
        });
        assert_eq!(woken_at, 105);
    }

    #[test]
    #[should_panic(expected = "all tasks wait")]
    fn a_deadlock_ends_the_run() {
        block_on(std::future::pending::<()>());
    }
}
