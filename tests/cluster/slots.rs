//! Limits how many nodes the tests run side by side, and for how long.

use std::io::Write;
use std::sync::{LazyLock, mpsc};
use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit};

/// Nodes and clients wait most of their time, so one core carries this many of them.
const PROCESSES_PER_CORE: usize = 6;
/// How long a test may hold its [`Slot`].
const TEST_TIME_MAX: Duration = Duration::from_secs(20 * 60);

static PROCESSES: LazyLock<Semaphore> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get());
    Semaphore::new(PROCESSES_PER_CORE * cores.max(2))
});

/// The right to run clusters, for [`TEST_TIME_MAX`].
pub struct Slot {
    _permit: SemaphorePermit<'static>,
    /// Dropping it ends the thread that watches the time.
    _held: mpsc::Sender<()>,
}

impl Slot {
    /// Waits until there is room for so many nodes and a client.
    pub async fn take(nodes: usize) -> Slot {
        let count = (nodes + 1).min(PROCESSES_PER_CORE) as u32;
        let permit = PROCESSES.acquire_many(count).await.expect("the semaphore is never closed");
        let (held, released) = mpsc::channel();
        let test = std::thread::current().name().unwrap_or("a test").to_string();
        std::thread::spawn(move || {
            if released.recv_timeout(TEST_TIME_MAX) == Err(mpsc::RecvTimeoutError::Timeout) {
                // One thread cannot make another panic, so the whole run fails.
                let _ = writeln!(std::io::stderr(), "{test} hangs: no end in {TEST_TIME_MAX:?}");
                std::process::exit(101);
            }
        });
        Slot { _permit: permit, _held: held }
    }

    /// Waits until there is room for a browser, which keeps a core busy, and for its nodes.
    pub async fn take_core() -> Slot {
        Slot::take(PROCESSES_PER_CORE).await
    }
}
