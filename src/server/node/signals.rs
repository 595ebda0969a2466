//! Signal handling. The first SIGTERM or SIGINT starts a graceful shutdown, and the second exits
//! immediately. SIGHUP reloads the settings.

use std::sync::Arc;

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::support::env::WatchSender;
use crate::support::log::{error, info, warn};

/// Exit code after a second signal.
const FORCED_EXIT: i32 = 130;

/// The SIGHUPs since its creation, none of which ends the process.
pub struct Hangups(Option<Signal>);

impl Hangups {
    pub fn catch() -> Hangups {
        Hangups(signal(SignalKind::hangup()).ok())
    }
}

/// Sets `stop` at the first signal and exits the process at the second. Never returns.
pub async fn handle(
    stop: WatchSender<bool>,
    hangups: Hangups,
    reload: Arc<dyn Fn() + Send + Sync>,
) {
    tokio::join!(handle_stop(stop), handle_hangups(hangups, reload));
}

/// Calls `reload`, which may block, after each SIGHUP.
async fn handle_hangups(hangups: Hangups, reload: Arc<dyn Fn() + Send + Sync>) {
    let Some(mut hangup) = hangups.0 else {
        return error!("SIGHUP cannot be caught here and would end the node");
    };
    while hangup.recv().await.is_some() {
        info!("SIGHUP received; reloading the settings");
        let reload = reload.clone();
        let _ = tokio::task::spawn_blocking(move || reload()).await;
    }
}

async fn handle_stop(stop: WatchSender<bool>) {
    let signals = [SignalKind::terminate(), SignalKind::interrupt()].map(signal);
    let [Ok(mut terminate), Ok(mut interrupt)] = signals else {
        error!("signals cannot be caught here: stop the node with SIGKILL");
        return std::future::pending().await;
    };
    either(&mut terminate, &mut interrupt).await;
    info!("told to stop; a second signal ends the process at once");
    super::notify::stopping();
    stop.set(true);
    either(&mut terminate, &mut interrupt).await;
    warn!("second signal received; exiting immediately");
    std::process::exit(FORCED_EXIT);
}

async fn either(a: &mut Signal, b: &mut Signal) {
    tokio::select! { biased;
        _ = a.recv() => {}
        _ = b.recv() => {}
    }
}
