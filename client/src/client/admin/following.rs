//! Keeps the members' addresses current while an admin connection is open.

use std::time::{Duration, Instant};

use tarpc::client::RpcError;
use tokio::task::AbortHandle;

use super::call::context;
use crate::client::KnownMembers;
use crate::runtime::TokioRuntime;
use crate::transport::Net;
use crate::wire::admin::{AdminServiceClient, AdminServiceRequest, AdminServiceResponse};

/// The interval and the time limit of the question.
const INTERVAL: Duration = Duration::from_secs(2);

/// Whether any member may get this request. The others are about the node that the client was given.
pub(super) fn is_for_any_member(request: &AdminServiceRequest) -> bool {
    use AdminServiceRequest::{Traffic, Whoami};
    request.needs_leader() || matches!(request, Traffic { .. } | Whoami {})
}

/// The task that asks for the members. Dropping this ends it, so that the connection can close.
#[derive(Debug)]
pub(super) struct Refresher(AbortHandle);

impl Refresher {
    pub fn start(service: AdminServiceClient, net: impl Net, known: KnownMembers) -> Refresher {
        let refresh = async move {
            loop {
                let limit = context(Instant::now() + INTERVAL);
                match service.send(limit, AdminServiceRequest::ClusterInfo {}).await {
                    Ok(AdminServiceResponse::ClusterInfo(Ok(info))) => {
                        let addresses = info.members.into_iter();
                        let (clients, admins) =
                            addresses.map(|member| (member.client_addr, member.admin_addr)).unzip();
                        known.learn((&net, &TokioRuntime::new()), info.cluster_id, clients, admins);
                    }
                    Err(RpcError::DeadlineExceeded) => {}
                    _ => return,
                }
                tokio::time::sleep(INTERVAL).await;
            }
        };
        Refresher(tokio::spawn(refresh).abort_handle())
    }
}

impl Drop for Refresher {
    fn drop(&mut self) {
        self.0.abort();
    }
}
