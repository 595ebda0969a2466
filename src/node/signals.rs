//! SIGTERM and SIGINT: the first asks the node to stop in order, the second ends it at once.
//! SIGHUP is logged and otherwise ignored.

use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{error, info, warn};

use crate::env::WatchSender;

/// Exit code of a node that was told twice.
const TOLD_TWICE: i32 = 130;

/// Sets `stop` at the first signal and exits the process at the second. Ends never otherwise.
pub async fn relay(stop: WatchSender<bool>) {
    tokio::join!(relay_stop(stop), log_hangups());
}

/// Operators send SIGHUP to ask for a reload, and a terminal sends it when it closes.
async fn log_hangups() {
    let Ok(mut hangup) = signal(SignalKind::hangup()) else {
        return error!("SIGHUP cannot be caught here and would end the node");
    };
    while hangup.recv().await.is_some() {
        warn!("SIGHUP is ignored: to apply new settings, restart the node; SIGTERM stops it");
    }
}

async fn relay_stop(stop: WatchSender<bool>) {
    let signals = [SignalKind::terminate(), SignalKind::interrupt()].map(signal);
    let [Ok(mut terminate), Ok(mut interrupt)] = signals else {
        error!("signals cannot be caught here: stop the node with SIGKILL");
        return std::future::pending().await;
    };
    either(&mut terminate, &mut interrupt).await;
    info!("told to stop; a second signal ends the process at once");
    stop.set(true);
    either(&mut terminate, &mut interrupt).await;
    warn!("told twice: ending at once");
    std::process::exit(TOLD_TWICE);
}

async fn either(a: &mut Signal, b: &mut Signal) {
    tokio::select! { biased;
        _ = a.recv() => {}
        _ = b.recv() => {}
    }
}
