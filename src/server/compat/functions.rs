//! Functions and structs of release 11c9717 whose arguments or fields differ now.

use std::sync::Arc;

use aqueduct_client::unstable::serve_requests;
use futures::StreamExt;
use tarpc::server::{BaseChannel, Channel};

use super::cluster::{Adapted, Cluster};
use crate::adapters::bridge;
use crate::client;
use crate::core::consensus::{self, RaftRuntime, Replica, StartError};
use crate::core::session::Suppliers;
use crate::core::storage::Storage;
use crate::operations::admin::{AdminContext, AdminHandler, Caller};
use crate::support::env::Runtime;
use crate::transport::{ByteStream, Net};
use crate::types::{ClusterId, TokenDigest, limits};
use crate::wire::PROTOCOL_VERSION;
use crate::wire::admin::{AdminService, server_transport};

pub async fn serve<S: ByteStream>(stream: S, service: impl AdminService + Clone) {
    let channel = BaseChannel::with_defaults(server_transport(stream));
    let answers = channel.execute(service.serve());
    answers.for_each_concurrent(limits::ADMIN_REQUESTS_MAX, |answer| answer).await;
}

pub async fn hear_member<S: ByteStream, N: Net>(
    stream: S,
    admin: AdminContext<N>,
    token: TokenDigest,
) {
    let handler = Arc::new(AdminHandler::new(admin, Caller::Cluster(token)));
    serve_requests(Box::new(stream), handler).await;
}

pub async fn start<N: Net, E: RaftRuntime>(
    options: consensus::Options,
    storage: Storage,
    net: N,
    env: E,
) -> Result<Replica<E>, StartError> {
    consensus::start(options, storage, net, env, PROTOCOL_VERSION).await
}

#[derive(Clone)]
pub struct Home<N, E, C> {
    pub net: N,
    pub env: E,
    pub facts: C,
    pub cluster: ClusterId,
    pub local: client::Options,
    pub handle: bridge::Handle,
    pub suppliers: Suppliers,
    pub describe: bridge::Describe,
}

pub async fn keep<N: Net, E: Runtime, C: Cluster>(home: Home<N, E, C>) {
    let Home { net, env, facts, cluster, local, handle, suppliers, describe } = home;
    bridge::supervise(bridge::Options {
        local_net: net.clone(),
        net,
        version_max: PROTOCOL_VERSION,
        env,
        cluster: Adapted(facts),
        cluster_id: cluster,
        local,
        handle,
        suppliers,
        describe,
    })
    .await
}
