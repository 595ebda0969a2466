//! Notices that a founder has lost its disk, and keeps it from serving a second cluster.
//!
//! A node with `bootstrap` cannot tell a lost disk from a first start. But the members of its former
//! cluster still call its peer port, with the cluster token. A founder that is called like that, and has
//! never had another member, stops serving and stores a [`Mark`].

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::core::consensus::Replica;
use crate::node::context::NodeContext;
use crate::node::error::NodeError;
use crate::node::join::BOOTSTRAP_NODE;
use crate::node::mark::Mark;
use crate::support::env::{TokioRuntime, Watch, WatchSender, watch};
use crate::types::{ClusterId, NodeId};
use crate::wire::{Hello, Service};

/// How long a call shows that its cluster exists.
const RECENT: Duration = Duration::from_secs(5);

/// A consensus connection from a member of a cluster that this node does not belong to.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ForeignCall {
    cluster: ClusterId,
    node: NodeId,
    at: Instant,
}

impl fmt::Display for ForeignCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cluster {} calls it as a member", self.cluster)
    }
}

/// The latest such call. Clones share it.
#[derive(Clone)]
pub struct ForeignCalls {
    sender: Arc<WatchSender<Option<ForeignCall>>>,
    latest: Watch<Option<ForeignCall>>,
}

impl Default for ForeignCalls {
    fn default() -> ForeignCalls {
        let (sender, latest) = watch(None);
        ForeignCalls { sender: Arc::new(sender), latest }
    }
}

impl ForeignCalls {
    /// Looks at a hello that had the right token. `own` is this node's cluster.
    pub fn note(&self, hello: &Hello, own: Option<ClusterId>) {
        if let (Service::Peer, Some(cluster), Some(node)) =
            (hello.service, hello.cluster, hello.node)
            && own != Some(cluster)
        {
            self.sender.set(Some(ForeignCall { cluster, node, at: Instant::now() }));
        }
    }

    /// The latest call, unless that was long ago.
    pub fn recent(&self) -> Option<ForeignCall> {
        self.latest.peek().filter(|call| call.at.elapsed() < RECENT)
    }

    /// Waits for a call after this moment.
    async fn next(&self) -> ForeignCall {
        let (mut calls, now) = (self.latest.clone(), Instant::now());
        match calls.wait_for(|call| call.is_some_and(|call| call.at >= now)).await.flatten() {
            Some(call) => call,
            // `self` holds the sender, so the watch cannot close.
            None => std::future::pending().await,
        }
    }
}

/// Listens for `time` before a bootstrap. Returns whether a member has called, and stores that.
pub async fn is_called_within(context: &NodeContext, time: Duration) -> Result<bool, NodeError> {
    match tokio::time::timeout(time, context.ports.foreign_calls.next()).await {
        Ok(call) => store(context, call).await.map(|()| true),
        Err(_) => Ok(false),
    }
}

/// Completes when a founder that has never had another member is called, and that is stored. A node
/// from `recover` or `restore` is called by its old peers too, but has another id. One that has moved may
/// only have taken over the address of a stranger.
pub async fn detect(
    context: &NodeContext,
    replica: &Replica<TokioRuntime>,
) -> Result<(), NodeError> {
    loop {
        let call = context.ports.foreign_calls.next().await;
        if replica.me() == BOOTSTRAP_NODE && replica.is_as_founded() {
            return store(context, call).await;
        }
    }
}

async fn store(context: &NodeContext, call: ForeignCall) -> Result<(), NodeError> {
    let evidence =
        format!("node {} of cluster {} has called it as a member", call.node, call.cluster);
    Mark::SecondCluster.store(context, &evidence).await.map(drop)
}
