//! The files that keep a node with sound data out of service, and the run of a node that has one.
//!
//! A mark is stored because its evidence, another node, may be down at the next start. It holds until the
//! operator deletes it or empties the directory.

use std::io::Read;
use std::path::Path;

use super::config::Settings;
use super::context::{NodeContext, RunOutcome};
use super::error::NodeError;
use super::ready::Announcement;
use super::sockets::Sockets;
use crate::core::storage::{self, StorageError};
use crate::support::env::Runtime;
use crate::support::env::disk::{Disk, RealDisk};
use crate::support::log::error;
use crate::transport::Listener;
use crate::types::unstable::NodeTrouble;
use crate::types::{Code, Rejection, advice};

/// How much of a file is shown.
const BYTES_MAX: u64 = 400;

/// Why a node must not serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// It runs on a copy of another node's data directory.
    Copy,
    /// It has founded a cluster after it lost its disk.
    SecondCluster,
    /// It was restored or recovered, and has given way to another cluster. Only releases up to 0.6.0 store
    /// this mark, and they hold no cluster, so such a node would serve at once.
    OtherCluster,
    /// Its cluster has confirmed that it is no member.
    Removed,
}

impl Mark {
    fn file(self) -> &'static str {
        match self {
            Mark::Copy => "copy-of-node",
            Mark::SecondCluster => "second-cluster",
            Mark::OtherCluster => "other-cluster",
            Mark::Removed => "removed",
        }
    }

    fn reason(self, dir: &Path, evidence: &str) -> String {
        let dir = dir.display();
        let file = self.file();
        match self {
            Mark::Copy => format!(
                "this node is a copy of {evidence}. To make a separate cluster of it, stop it \
                 and run {}. Recover only one of the copies, and join empty nodes to it",
                advice!(recover_as_copy, dir)
            ),
            Mark::SecondCluster => format!(
                "this node seems to have lost its disk, and serves no second cluster: {evidence}. Move \
                 the contents of {dir} away, and start it with `join` or `initial_cluster` in place of \
                 `bootstrap`. If the caller is the stray one, stop that, and delete the file '{file}' there"
            ),
            Mark::OtherCluster => format!(
                "this node was restored or recovered, and does not serve because {evidence}. To join \
                 that cluster, stop this node, move the contents of {dir} away, and start it empty. To \
                 keep this node's data instead, do that to the other nodes; then delete the file \
                 '{file}' in {dir}, and restart this node"
            ),
            Mark::Removed => format!(
                "this node was removed from its cluster, in which it was {evidence}. Stop it for good. \
                 To join again under a new id, move the contents of {dir} away, and start it empty"
            ),
        }
    }

    fn runbook(self) -> &'static str {
        match self {
            Mark::Copy => "'Copies of a node' in docs/operate/damage.md",
            Mark::Removed => "'Remove a node' in docs/operate/nodes.md",
            Mark::SecondCluster | Mark::OtherCluster => {
                "'There is more than one leader' in docs/operate/outage.md"
            }
        }
    }

    /// Stores the mark with its evidence, for the node's next run.
    pub async fn store(
        self,
        context: &NodeContext,
        evidence: &str,
    ) -> Result<RunOutcome, NodeError> {
        let dir = context.settings.data_dir.clone();
        let reason = self.reason(&dir, evidence);
        let text = format!("{evidence}\n");
        let write = move || RealDisk::open(dir)?.replace(self.file(), text.as_bytes());
        match context.env.blocking(write).await {
            Some(Ok(())) => Ok(RunOutcome::Restart),
            Some(Err(error)) => {
                Err(NodeError::Failed(format!("{reason}. This could not be stored: {error}")))
            }
            None => Ok(RunOutcome::Stopped),
        }
    }
}

/// The mark in the node's directory, with its reason. A mark is removed once the data is gone, unless the
/// node would found a second cluster again.
pub fn stored(config: &Settings) -> Result<Option<(Mark, String)>, StorageError> {
    for mark in [Mark::Copy, Mark::SecondCluster, Mark::OtherCluster, Mark::Removed] {
        let path = config.data_dir.join(mark.file());
        if !path.is_file() {
            continue;
        }
        let outlasts_data = mark == Mark::SecondCluster && config.bootstrap;
        if !outlasts_data && matches!(storage::peek(&config.data_dir), Ok(None)) {
            let failed = StorageError::io(format!("removing {}", path.display()));
            std::fs::remove_file(&path).map_err(failed)?;
            continue;
        }
        let mut bytes = Vec::new();
        // The file counts even if it cannot be read.
        let file = std::fs::File::open(path);
        let _ = file.and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes));
        let evidence = String::from_utf8_lossy(&bytes).replace(char::is_control, "");
        return Ok(Some((mark, mark.reason(&config.data_dir, &evidence))));
    }
    Ok(None)
}

/// Gives the reason on all ports until the node is asked to stop. The node calls nobody and answers under
/// no id, so nobody takes it for a member of any cluster.
pub async fn serve(
    context: &NodeContext,
    (mark, reason): (Mark, String),
    listeners: Sockets,
    http_addr: String,
    announce: &impl Fn(Announcement),
) -> Result<RunOutcome, NodeError> {
    if mark == Mark::Removed {
        if context.settings.exit_if_removed {
            return exit_as_removed(context, announce).await;
        }
    } else if context.settings.exit_if_quarantined {
        return Err(NodeError::Failed(reason));
    }
    error!("quarantined: {reason}");
    let refusal = Rejection::new(Code::Quarantined, NodeTrouble::Quarantined.because(&reason))
        .hint(format!("see {}", mark.runbook()));
    let admin_addr = Listener::local_addr(&listeners.admin);
    announce(Announcement::Quarantined { reason, admin_addr, http_addr, pid: std::process::id() });
    let mut stopping = context.stopping.clone();
    tokio::select! { biased;
        _ = stopping.wait_for(|stop| *stop) => {}
        () = context.serve_unavailable(listeners, refusal, None) => {}
    }
    Ok(RunOutcome::Stopped)
}

/// Ends a run like the one in which the node learned of its removal.
async fn exit_as_removed(
    context: &NodeContext,
    announce: &impl Fn(Announcement),
) -> Result<RunOutcome, NodeError> {
    let dir = context.settings.data_dir.clone();
    let peeked = context.env.blocking(move || storage::peek(&dir)).await;
    // Without its data, it is a new node.
    let Some(identity) = peeked.unwrap_or(Err(StorageError::Closed))? else {
        return Ok(RunOutcome::Restart);
    };
    announce(Announcement::Removed { node_id: identity.node });
    Err(NodeError::Removed(identity.node))
}
