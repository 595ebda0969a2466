//! The file `copy-of-node`, and the run of a node that has it. The file keeps a copy out also while its
//! original is down.

use std::io::Read;
use std::path::Path;

use crate::core::storage::{self, StorageError};
use crate::node::context::{NodeContext, RunOutcome};
use crate::node::error::NodeError;
use crate::node::ready::Announcement;
use crate::node::sockets::Sockets;
use crate::support::env::Runtime;
use crate::support::env::disk::{Disk, RealDisk};
use crate::support::log::error;
use crate::transport::Listener;
use crate::types::{Code, Rejection};

const PATH: &str = "copy-of-node";
/// How much of the file is shown.
const BYTES_MAX: u64 = 400;

/// Stores the evidence that this node is a copy, for its next run.
pub async fn store(context: &NodeContext, evidence: &str) -> Result<RunOutcome, NodeError> {
    let dir = context.settings.config.data_dir.clone();
    let reason = reason(&dir, evidence);
    let text = format!("{evidence}\n");
    match context.env.blocking(move || RealDisk::open(dir)?.replace(PATH, text.as_bytes())).await {
        Some(Ok(())) => Ok(RunOutcome::Restart),
        Some(Err(error)) => {
            Err(NodeError::Failed(format!("{reason}. This could not be stored: {error}")))
        }
        None => Ok(RunOutcome::Stopped),
    }
}

/// Why the node must not serve, if it is known to be a copy. The file is removed once the data is gone.
pub fn stored(dir: &Path) -> Result<Option<String>, StorageError> {
    let path = dir.join(PATH);
    if !path.is_file() {
        return Ok(None);
    }
    if matches!(storage::peek(dir), Ok(None)) {
        let failed = StorageError::io(format!("removing {}", path.display()));
        return std::fs::remove_file(&path).map(|()| None).map_err(failed);
    }
    let mut bytes = Vec::new();
    // The file counts even if it cannot be read.
    let _ = std::fs::File::open(path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes));
    Ok(Some(reason(dir, &String::from_utf8_lossy(&bytes).replace(char::is_control, ""))))
}

fn reason(dir: &Path, evidence: &str) -> String {
    format!(
        "this node is a copy of {evidence}. To make a separate cluster of it, stop it and run \
         `aqueduct recover {} --as-copy`. Recover only one of the copies, and join empty nodes to it",
        dir.display()
    )
}

/// Gives the reason on all ports until the node is asked to stop. The node calls nobody and answers under
/// no id, so nobody takes it for the member.
pub async fn serve(
    context: &NodeContext,
    reason: String,
    listeners: Sockets,
    http_addr: String,
    announce: &impl Fn(Announcement),
) -> Result<RunOutcome, NodeError> {
    if context.settings.config.exit_if_quarantined {
        return Err(NodeError::Failed(reason));
    }
    error!("quarantined: {reason}");
    let refusal = Rejection::new(Code::Quarantined, format!("quarantined: {reason}"))
        .hint("see 'Copies of a node' in docs/operate/damage.md");
    let admin_addr = Listener::local_addr(&listeners.admin);
    announce(Announcement::Quarantined { reason, admin_addr, http_addr, pid: std::process::id() });
    let mut stopping = context.stopping.clone();
    tokio::select! { biased;
        _ = stopping.wait_for(|stop| *stop) => {}
        () = context.serve_unavailable(listeners, refusal, None) => {}
    }
    Ok(RunOutcome::Stopped)
}
