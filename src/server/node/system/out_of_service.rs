//! Lets a node that is out of service say why. It has no replica, so it calls the members that it knew.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::Value;

use super::send::event;
use crate::client::AdminError;
use crate::core::storage::Identity;
use crate::core::system::{Announcement, Kind};
use crate::node::context::NodeContext;
use crate::node::join::peer_client_of;
use crate::node::known_peers;
use crate::support::log::debug;
use crate::types::Timestamp;

/// The time limit of one round of calls.
const PATIENCE: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Announces an outage of this node, and completes when the cluster has taken or refused that. `data` is
/// a JSON object, and gets the node's id.
pub async fn announce_outage(
    context: &NodeContext,
    identity: Option<Identity>,
    kind: Kind,
    mut data: Value,
) {
    let mut servers = known_peers::read(&context.settings.data_dir);
    servers.extend_from_slice(&context.settings.join);
    if servers.is_empty() {
        return;
    }
    let (node, cluster) = identity.map(|identity| (identity.node, identity.cluster)).unzip();
    data["node"] = node.map(|node| node.0).into();
    let subject = node.map_or("unknown".into(), |node| node.to_string());
    let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let announcement = Announcement::new(kind, subject, data, Timestamp(time.as_micros() as u64));
    let event = event(announcement, node, fastrand::u64(..));
    let client = peer_client_of(cluster, servers, context, "a node out of service", PATIENCE);
    while let Err(why) = client.announce(vec![event.clone()]).await {
        debug!(%why, "the outage of this node could not be announced");
        if matches!(why, AdminError::Refused(why) if !why.code.retryable()) {
            return;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
