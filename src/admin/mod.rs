//! Answers administrators, on every node.
//!
//! ```text
//! connection ─► Desk (one per connection: who asks) ─► Office (one per node) ─► Replica
//!                                                          │
//!                                     leader, other members (peer port, cluster token)
//! ```
//!
//! A question that needs the leader is passed on by a node that does not lead; one that was passed
//! on once is not passed on again. Reads are linearizable (the leader asks a majority) unless the
//! caller accepts a stale answer; each answer says which it is. Status and audit ask all members in
//! parallel and report those that do not answer as what they are: unreachable.
//!
//! [`UnavailableHandler`] is the desk of a node that takes no part: quarantined, or not yet a member.
//!
//! Left out: pages for people (`console`), and stopping the node (it is told that it has left).

mod audit;
mod backups;
mod bridges;
mod clusters;
mod context;
mod dead_letters;
mod handler;
mod membership;
mod qos;
mod report;
mod unavailable;

use futures::StreamExt;
use tarpc::ServerError;
use tarpc::context::Context;
use tarpc::server::{BaseChannel, Channel, Serve};

pub use context::{AdminContext, LocalNode, Options};
pub use handler::{AdminHandler, Caller};
pub use unavailable::UnavailableHandler;

use crate::transport::{ByteStream, Net};
use crate::types::{Code, Rejection, TokenDigest, limits};
use crate::wire::admin::{
    AdminService, AdminServiceRequest, AdminServiceResponse, server_transport,
};

// Former names, for programs that use them.
#[doc(hidden)]
pub use self::{
    AdminContext as Office, AdminHandler as Desk, LocalNode as Local, UnavailableHandler as Closed,
};

/// Answers one administrator, whose handshake is done, until they leave. Requests are answered as
/// they finish, a bounded number at a time.
pub async fn serve<S: ByteStream>(stream: S, desk: impl AdminService + Clone) {
    let channel = BaseChannel::with_defaults(server_transport(stream));
    let answers = channel.execute(desk.serve());
    answers.for_each_concurrent(limits::ADMIN_REQUESTS_MAX, |answer| answer).await;
}

/// Hears a member cluster, whose handshake is done, until it leaves.
pub async fn hear_member<S: ByteStream, N: Net>(
    stream: S,
    office: AdminContext<N>,
    token: TokenDigest,
) {
    let message = "a member cluster's token allows no administration here";
    let reason = Rejection::new(Code::Unauthorized, message)
        .hint("it may report its own cluster; use the client token for anything else");
    let closed = UnavailableHandler { report: office.node_report(), reason };
    let desk = AdminHandler::new(office, Caller::Cluster(token));
    let channel = BaseChannel::with_defaults(server_transport(stream));
    let answers = channel.execute(MemberHandler { desk, closed });
    answers.for_each_concurrent(limits::ADMIN_REQUESTS_MAX, |answer| answer).await;
}

/// Takes reports, and refuses everything else.
struct MemberHandler<N> {
    desk: AdminHandler<N>,
    closed: UnavailableHandler,
}

impl<N> Clone for MemberHandler<N> {
    fn clone(&self) -> Self {
        MemberHandler { desk: self.desk.clone(), closed: self.closed.clone() }
    }
}

impl<N: Net> Serve for MemberHandler<N> {
    type Req = AdminServiceRequest;
    type Resp = AdminServiceResponse;

    async fn serve(
        self,
        context: Context,
        request: AdminServiceRequest,
    ) -> Result<AdminServiceResponse, ServerError> {
        match request {
            AdminServiceRequest::ReportCluster { report, member } => {
                let heard = Box::pin(self.desk.report_cluster(context, report, member)).await;
                Ok(AdminServiceResponse::ReportCluster(heard))
            }
            AdminServiceRequest::NodeStatus { .. } => {
                Ok(AdminServiceResponse::NodeStatus(Err(self.closed.reason)))
            }
            _ => Box::pin(AdminService::serve(self.closed).serve(context, request)).await,
        }
    }
}
