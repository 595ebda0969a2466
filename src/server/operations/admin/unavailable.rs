//! The admin handler of a node that is not running: quarantined, or not yet a member.

use futures::future::{self, BoxFuture};
use tarpc::context::Context;

use crate::types::Rejection;
use crate::wire::admin::{AdminServiceRequest, AdminServiceResponse, NodeReport};
use aqueduct_client::unstable::RequestHandler;

/// Answers `node_status` and rejects every other request.
#[derive(Debug, Clone)]
pub struct UnavailableHandler {
    /// The answer to `node_status`.
    pub report: NodeReport,
    /// The rejection of all other requests.
    pub reason: Rejection,
}

impl RequestHandler for UnavailableHandler {
    fn handle(
        &self,
        _: Context,
        request: AdminServiceRequest,
    ) -> BoxFuture<'_, Result<AdminServiceResponse, Rejection>> {
        Box::pin(future::ready(match request {
            AdminServiceRequest::NodeStatus {} => {
                Ok(AdminServiceResponse::NodeStatus(Ok(self.report.clone())))
            }
            _ => Err(self.reason.clone()),
        }))
    }
}
