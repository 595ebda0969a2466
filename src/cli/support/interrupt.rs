//! Handles SIGINT, SIGTERM and SIGHUP, each of which asks a command to stop.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::exit::{Exit, Failure};

const SIGNALS: &[SignalKind] =
    &[SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
/// A service takes SIGHUP as a request to read its files again.
const SIGNALS_OF_SERVICE: &[SignalKind] = &[SignalKind::interrupt(), SignalKind::terminate()];

/// The signals that stop a command. Under `nohup`, SIGHUP is ignored, and must stay so.
fn signals_of_command() -> &'static [SignalKind] {
    // SAFETY: zeros are a valid `sigaction`, and without a new action the call only reads.
    let is_ignored = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &mut action);
        action.sa_sigaction == libc::SIG_IGN
    };
    if is_ignored { SIGNALS_OF_SERVICE } else { SIGNALS }
}

/// Listens for signals. None that arrives after its creation is missed.
pub struct Interrupts(Vec<Signal>);

impl Interrupts {
    /// Installs the signal handlers.
    pub fn catch() -> Result<Interrupts, Failure> {
        Interrupts::of(signals_of_command())
    }

    /// Installs handlers for these signals only.
    pub fn of(kinds: &[SignalKind]) -> Result<Interrupts, Failure> {
        let signals = kinds.iter().copied().map(signal).collect::<Result<_, _>>();
        Ok(Interrupts(signals.map_err(|_| anyhow::anyhow!("cannot install signal handlers"))?))
    }

    /// Waits for any of the signals.
    pub async fn any(&mut self) {
        poll_fn(|cx| match self.0.iter_mut().any(|signal| signal.poll_recv(cx).is_ready()) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
    }
}

/// Time from a signal until the process exits regardless. Longer than any orderly shutdown.
const SHUTDOWN_MAX: Duration = Duration::from_secs(10);

/// A request to stop, for commands that clean up first. It stays set after the first signal.
pub struct Shutdown {
    interrupts: Interrupts,
    requested: bool,
}

impl Shutdown {
    /// Installs the signal handlers. A dedicated thread enforces [`SHUTDOWN_MAX`], because any
    /// other thread may be blocked writing to a full stdout or stderr.
    pub fn catch() -> Result<Shutdown, Failure> {
        Shutdown::catch_for_work(Duration::ZERO)
    }

    /// Like [`Shutdown::catch`], for a command that may work on for this long before it cleans up.
    pub fn catch_for_work(work: Duration) -> Result<Shutdown, Failure> {
        Shutdown::at(signals_of_command(), SHUTDOWN_MAX + work)
    }

    /// Like [`Shutdown::catch`], but leaves SIGHUP to the caller.
    pub fn catch_for_service() -> Result<Shutdown, Failure> {
        Shutdown::at(SIGNALS_OF_SERVICE, SHUTDOWN_MAX)
    }

    fn at(kinds: &'static [SignalKind], limit: Duration) -> Result<Shutdown, Failure> {
        let interrupts = Interrupts::of(kinds)?;
        std::thread::Builder::new()
            .name("shutdown".into())
            .spawn(move || enforce_shutdown(kinds, limit))?;
        Ok(Shutdown { interrupts, requested: false })
    }

    /// Completes once a signal has come. Cancel-safe.
    pub async fn requested(&mut self) {
        if !self.requested {
            self.interrupts.any().await;
            self.requested = true;
        }
    }

    /// Completes at a further signal, after [`Shutdown::requested`] has completed.
    pub async fn repeated(&mut self) {
        self.interrupts.any().await;
    }

    /// Whether a signal has come.
    pub fn is_requested(&mut self) -> bool {
        self.requested().now_or_never().is_some()
    }

    /// Runs `work`, but drops it and returns `None` if it is still running `grace` after a signal.
    pub async fn allow<T>(&mut self, grace: Duration, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        tokio::select! { biased;
            done = &mut work => Some(done),
            () = self.requested() => tokio::time::timeout(grace, work).await.ok(),
        }
    }
}

/// Ends the process `limit` after the first signal.
fn enforce_shutdown(kinds: &[SignalKind], limit: Duration) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _entered = runtime.enter();
    runtime.block_on(Interrupts::of(kinds)?.any());
    std::thread::sleep(limit);
    std::process::exit(Exit::Unknown as i32)
}

/// Runs `work`, or drops it at the first signal. Its destructors do the cleanup.
pub async fn unless_interrupted(
    work: LocalBoxFuture<'_, Result<Exit, Failure>>,
) -> Result<Exit, Failure> {
    let mut interrupts = Interrupts::catch()?;
    tokio::select! { biased;
        () = interrupts.any() => Err(anyhow::anyhow!("interrupted").into()),
        done = work => done,
    }
}
