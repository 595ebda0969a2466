//! Signal handling. The first SIGTERM or SIGINT starts a graceful shutdown, and the second exits
//! immediately. SIGHUP reloads the settings.
//!
//! A hung disk can block every thread of the node, also in a write to its log. So the signals that stop it
//! have a thread of their own, which ends the process if the shutdown does not.

use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{io, thread};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::support::env::{Watch, WatchSender, watch};
use crate::support::log::{error, info, warn};

/// Exit code after a second signal.
const FORCED_EXIT: i32 = 130;
/// Exit code after a shutdown that has taken too long.
const LATE_EXIT: i32 = 1;
/// How long a shutdown may take besides `shutdown_grace_ms`. It covers the limits of all its other steps.
const SHUTDOWN_MAX: Duration = Duration::from_secs(20);
/// How long a line for the log may hold up the exit.
const LOG_MAX: Duration = Duration::from_millis(200);

/// Catches signals from its creation until it is dropped. A program that embeds a node may be process 1,
/// which would otherwise lose them.
pub struct Signals {
    hangups: Option<Signal>,
    stopping: Watch<bool>,
    /// Set when the node begins to run.
    grace: Arc<OnceLock<Duration>>,
    /// Dropping it ends the thread.
    _alive: oneshot::Sender<()>,
}

impl Signals {
    pub(super) fn catch() -> Signals {
        let (stop, stopping) = watch(false);
        let (alive, dropped) = oneshot::channel();
        let grace = Arc::default();
        let stop = Arc::new(stop);
        if let Err(error) = spawn_stop_thread(stop.clone(), Arc::clone(&grace), dropped) {
            error!(%error, "signals cannot be caught here: stop the node with SIGKILL");
            // A node stops when this sender is gone.
            std::mem::forget(stop);
        }
        Signals { hangups: signal(SignalKind::hangup()).ok(), stopping, grace, _alive: alive }
    }

    /// From now on, a signal sets the returned value and gives the node time to stop.
    pub(super) fn stopping(&self, grace: Duration) -> Watch<bool> {
        self.grace.get_or_init(|| grace);
        self.stopping.clone()
    }

    /// Calls `reload`, which may block, after each SIGHUP. Never completes.
    pub(super) async fn reload_at_hangups(
        &mut self,
        reload: Arc<dyn Fn() + Send + Sync>,
    ) -> std::convert::Infallible {
        if let Some(hangups) = &mut self.hangups {
            while hangups.recv().await.is_some() {
                info!("SIGHUP received; reloading the settings");
                let reload = reload.clone();
                let _ = tokio::task::spawn_blocking(move || reload()).await;
            }
        }
        error!("SIGHUP cannot be caught here and would end the node");
        std::future::pending().await
    }
}

fn spawn_stop_thread(
    stop: Arc<WatchSender<bool>>,
    grace: Arc<OnceLock<Duration>>,
    dropped: oneshot::Receiver<()>,
) -> io::Result<()> {
    let (send_caught, caught) = std::sync::mpsc::channel();
    let run = move || -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let signals = [signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?];
            let _ = send_caught.send(());
            tokio::select! { biased;
                _ = dropped => Ok(()),
                code = handle_stop(signals, &stop, &grace) => std::process::exit(code),
            }
        })
    };
    let thread = thread::Builder::new().name("signals".into()).spawn(run)?;
    match caught.recv() {
        Ok(()) => Ok(()),
        Err(_) => thread.join().unwrap_or_else(|_| Err(io::Error::other("a thread has panicked"))),
    }
}

/// Sets `stop` at the first signal. Returns an exit code if the process must end at once.
async fn handle_stop(
    mut signals: [Signal; 2],
    stop: &WatchSender<bool>,
    grace: &OnceLock<Duration>,
) -> i32 {
    next(&mut signals).await;
    // A node that still reads its settings has nothing to close.
    let Some(grace) = grace.get() else { return 0 };
    let time_max = grace.saturating_add(SHUTDOWN_MAX);
    log(|| info!("told to stop; a second signal ends the process at once")).await;
    super::notify::stopping();
    stop.set(true);
    tokio::select! { biased;
        () = next(&mut signals) => {
            log(|| warn!("second signal received; exiting immediately")).await;
            FORCED_EXIT
        }
        () = sleep(time_max) => {
            log(move || error!("the node has not stopped in {time_max:?}, and exits; does its disk hang?")).await;
            LATE_EXIT
        }
    }
}

async fn log(write: impl FnOnce() + Send + 'static) {
    let _ = timeout(LOG_MAX, tokio::task::spawn_blocking(write)).await;
}

async fn next([terminate, interrupt]: &mut [Signal; 2]) {
    tokio::select! { biased;
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
}
