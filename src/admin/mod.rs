//! The admin service, which runs on every node.
//!
//! ```text
//! connection ─► AdminHandler (one per connection) ─► AdminContext (one per node) ─► Replica
//!                                                        │
//!                                   leader and other members (peer port, cluster token)
//! ```
//!
//! A node that is not the leader forwards requests that need the leader; a forwarded request is not
//! forwarded again. Reads are linearizable (the leader confirms with a majority) unless the caller
//! accepts a stale answer, and each answer says which it is. Status and audit ask all members in
//! parallel, and report those that do not answer as unreachable.
//!
//! [`UnavailableHandler`] serves a node that is quarantined or not yet a member.
//!
//! This module does not stop the node after `leave`; it only calls [`LocalNode::left`].

mod audit;
mod backups;
mod bridges;
mod channels;
mod clusters;
mod connections;
mod context;
mod dead_letters;
mod dedup;
mod deployment;
mod events;
mod explain;
mod filters;
mod former;
mod handler;
mod hosts;
mod membership;
mod overview;
mod qos;
mod rejections;
mod repair;
mod report;
mod scan;
mod system;
mod unavailable;
mod users;
mod webhooks;

use std::sync::Arc;

use futures::StreamExt;
use tarpc::server::{BaseChannel, Channel};

pub use context::{AdminContext, LocalNode, Options};
pub(crate) use deployment::Deployment;
pub(crate) use filters::unevaluated;
pub use handler::{AdminHandler, Caller};
pub use unavailable::UnavailableHandler;

use crate::transport::{ByteStream, Net};
use crate::types::{TokenDigest, limits};
use crate::wire::admin::{AdminService, server_transport};
pub use crate::wire::admin::{RequestHandler, serve_requests};

// Former names, for programs that use them.
#[doc(hidden)]
pub use self::{
    AdminContext as Office, AdminHandler as Desk, LocalNode as Local, UnavailableHandler as Closed,
    serve_member_cluster as hear_member,
};

/// Like [`serve_requests`], for any implementation of [`AdminService`]. Each use compiles tarpc's
/// server and the JSON codec again, so the node does not call this.
pub async fn serve<S: ByteStream>(stream: S, service: impl AdminService + Clone) {
    let channel = BaseChannel::with_defaults(server_transport(stream));
    let answers = channel.execute(service.serve());
    answers.for_each_concurrent(limits::ADMIN_REQUESTS_MAX, |answer| answer).await;
}

/// Serves a member cluster's connection, whose handshake is done, until it closes. Only
/// `report_cluster` is allowed on it.
pub async fn serve_member_cluster<S: ByteStream, N: Net>(
    stream: S,
    admin: AdminContext<N>,
    token: TokenDigest,
) {
    let handler = Arc::new(AdminHandler::new(admin, Caller::Cluster(token)));
    serve_requests(Box::new(stream), handler).await;
}
