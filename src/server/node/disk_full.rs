//! Runs a node whose disk is full: it frees its ballast, keeps reporting its state, and restarts
//! once there is space.
//!
//! A log that failed a write is never used again. The restart reopens it and recovers its contents
//! as after a crash.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::context::{NodeContext, RunOutcome};
use super::error::NodeError;
use super::health::Health;
use super::http;
use super::ready::Announcement;
use super::system::announce_outage;
use crate::core::storage::{self, Ballast, StorageError};
use crate::core::system::Kind;
use crate::support::env::Runtime;
use crate::support::log::{info, warn};
use crate::transport::Listener;
use crate::types::unstable::NodeTrouble;
use crate::types::{Code, Rejection, limits};

/// Interval between checks of the free space.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Reports the full disk on all ports until there is enough space to open the data directory, or
/// the node is asked to stop.
pub async fn serve(
    context: &mut NodeContext,
    full: &StorageError,
    announce: &impl Fn(Announcement),
) -> Result<RunOutcome, NodeError> {
    let state = NodeTrouble::DiskFull.because(full);
    warn!("{state}; this node takes no part until there is room");
    let (sockets, http) = context.bind().await?;
    let health = Health::starting(context.ports.clone());
    health.set_unavailable(&state);
    announce(Announcement::DiskFull {
        reason: full.to_string(),
        admin_addr: Listener::local_addr(&sockets.admin),
        http_addr: Listener::local_addr(&http),
        pid: std::process::id(),
    });
    let identity = storage::peek(&context.settings.data_dir).ok().flatten();
    let reason = Rejection::new(Code::StorageFailed, &state)
        .hint("use another node; this one resumes when its disk has free space");
    let serving = context.serve_unavailable(sockets, reason, identity);
    let outage = async {
        let data = json!({ "full": true, "reason": full.to_string() });
        announce_outage(context, identity, Kind::NodeDiskShort, data).await;
        std::future::pending().await
    };
    let mut stopping = context.stopping.clone();
    let outcome = tokio::select! { biased;
        _ = stopping.wait_for(|stop| *stop) => RunOutcome::Stopped,
        () = wait_for_space(context) => RunOutcome::Restart,
        () = http::serve(http, context.ports.clone(), Arc::new(health), http::Shutdown::default()) => RunOutcome::Stopped,
        () = serving => RunOutcome::Stopped,
        outcome = outage => outcome,
    };
    Ok(outcome)
}

/// Frees the ballast, then waits until the disk has enough space to open the data directory.
async fn wait_for_space(context: &NodeContext) {
    let (dir, bytes) = (context.settings.data_dir.clone(), context.settings.ballast.0);
    let freed = context.env.blocking(move || Ballast::of(&dir, bytes)?.give_up()).await;
    match freed {
        Some(Ok(true)) => info!(bytes, "the ballast file was deleted to free disk space"),
        Some(Ok(false)) | None => {}
        Some(Err(error)) => warn!(%error, "the ballast file could not be deleted"),
    }
    loop {
        context.env.sleep(CHECK_EVERY).await;
        let dir = context.settings.data_dir.clone();
        let has_space = move || {
            let ballast = Ballast::of(&dir, bytes);
            ballast.is_ok_and(|ballast| ballast.is_room_for(limits::ROOM_TO_OPEN_BYTES))
        };
        if context.env.blocking(has_space).await == Some(true) {
            info!("the disk has free space again; restarting the node");
            return;
        }
    }
}
