//! Runs a node whose data directory is damaged. It stays out of consensus and only reports its
//! state. With `rejoin = "auto"` it also has itself removed from the cluster ([`super::rejoin`]) and
//! then moves its data aside, so that the next run joins under a new id.
//!
//! A node that has diverged is quarantined too, but never gives up its data: no other node may have it.

use std::time::Duration;

use futures::FutureExt;
use serde_json::json;

use super::config::Rejoin;
use super::context::NodeContext;
use super::copy::CopyCheck;
use super::error::NodeError;
use super::known_peers;
use super::ready::Announcement;
use super::rejoin::{BY_HAND, remove_self};
use super::sockets::Sockets;
use super::system::announce_outage;
use crate::core::storage::{self, Identity, StorageError, diverged};
use crate::core::system::Kind;
use crate::support::env::Runtime;
use crate::support::log::{error, warn};
use crate::support::planted::{Bug, planted};
use crate::transport::Listener;
use crate::types::unstable::NodeTrouble;
use crate::types::{Code, NodeId, Rejection};

/// How long the node waits for its event in `@system` before it exits or has itself removed.
const ANNOUNCE_MAX: Duration = Duration::from_secs(1);

/// How a quarantine ends.
pub enum End {
    Stopped,
    /// The node's removal is committed. Has the peer addresses of the remaining members.
    Removed(Vec<String>),
    /// The node is a copy, by this evidence.
    Copy(String),
}

/// Reports the damage on all ports until the quarantine ends.
pub async fn serve(
    context: &NodeContext,
    reason: &str,
    identity: Option<Identity>,
    listeners: Sockets,
    http_addr: &str,
    announce: &impl Fn(Announcement),
) -> Result<End, NodeError> {
    let outage =
        announce_outage(context, identity, Kind::NodeQuarantined, json!({ "reason": reason }));
    let mut outage = Box::pin(outage).fuse();
    if context.settings.exit_if_quarantined {
        let _ = tokio::time::timeout(ANNOUNCE_MAX, outage).await;
        return Err(NodeError::Quarantined(reason.to_string()));
    }
    error!(reason, "quarantined: this node takes no part in its cluster");
    announce(Announcement::Quarantined {
        reason: reason.to_string(),
        admin_addr: Listener::local_addr(&listeners.admin),
        http_addr: http_addr.to_string(),
        pid: std::process::id(),
    });
    let refusal = Rejection::new(Code::Quarantined, NodeTrouble::Quarantined.because(reason))
        .hint("use another node; see 'Quarantine' in docs/operate/damage.md");
    let peer_addr = listeners.member(&context.settings, NodeId(0)).peer_addr;
    let serving = context.serve_unavailable(listeners, refusal, identity);
    let ended = async {
        if let Some(identity) = identity {
            let check = CopyCheck { context, identity, peer_addr: &peer_addr, is_damaged: true };
            if let Some(evidence) = check.of_damaged().await {
                return End::Copy(evidence);
            }
        }
        // The event should come before `node.left`, but must not hold up the removal.
        let _ = tokio::time::timeout(ANNOUNCE_MAX, &mut outage).await;
        let mut removed = std::pin::pin!(auto_remove(context, identity));
        tokio::select! { biased;
            members = &mut removed => End::Removed(members),
            () = outage => End::Removed(removed.await),
        }
    };
    let mut stopping = context.stopping.clone();
    tokio::select! { biased;
        _ = stopping.wait_for(|stop| *stop) => Ok(End::Stopped),
        end = ended => Ok(end),
        () = serving => Ok(End::Stopped),
    }
}

/// Has the cluster remove this node. Never completes unless `rejoin` is `auto`, the node's identity
/// is readable and some member's address is known.
async fn auto_remove(context: &NodeContext, identity: Option<Identity>) -> Vec<String> {
    let config = &context.settings;
    let mut keeps_data = diverged::is_marked(&config.data_dir);
    if planted(Bug::DivergedRejoins) {
        keeps_data = false;
    }
    // The reason for its quarantine names the operator's steps.
    if keeps_data {
        return std::future::pending().await;
    }
    let mut servers = context.configured_peers();
    servers.extend(known_peers::read(&config.data_dir));
    servers.sort();
    servers.dedup();
    match identity {
        Some(identity) if config.rejoin == Rejoin::Auto && !servers.is_empty() => {
            remove_self(&servers, identity, context).await
        }
        _ => {
            warn!("this node does not replace itself. {BY_HAND}");
            std::future::pending().await
        }
    }
}

/// Records that this node has diverged, so that every later run is quarantined.
pub async fn mark_diverged(context: &NodeContext, evidence: String) -> Result<(), NodeError> {
    let dir = context.settings.data_dir.clone();
    let reason = diverged::reason(&evidence);
    let marked = context.env.blocking(move || diverged::mark(&dir, &evidence)).await;
    let marked = marked.unwrap_or(Err(StorageError::Closed));
    marked.map_err(|error| NodeError::Failed(format!("{reason}; also {error}")))
}

/// Moves the data of a removed node aside, after saving `members` for the next run to join.
pub async fn clear_data_dir(
    context: &NodeContext,
    node: NodeId,
    members: Vec<String>,
    announce: &impl Fn(Announcement),
) -> Result<(), NodeError> {
    let dir = context.settings.data_dir.clone();
    let cleared = context.env.blocking(move || {
        known_peers::write(&dir, &members)?;
        storage::clear(&dir)
    });
    let kept = cleared.await.unwrap_or(Err(StorageError::Closed))?.display().to_string();
    warn!(%node, kept, "the damaged data was moved aside; joining as another node");
    announce(Announcement::Cleared { node_id: node, kept });
    Ok(())
}
