//! Admin requests to other members, over their peer ports.

use std::time::{Duration, Instant};

use futures::future::join_all;
use tarpc::client::RpcError;
use tarpc::context::Context;

use super::context::AdminContext;
use crate::core::access::{Client, Principal};
use crate::core::consensus::{Member, MemberInfo};
use crate::types::{Code, Rejection};
use crate::wire::admin::{AdminServiceClient, AdminServiceRequest, AdminServiceResponse};
use crate::wire::{ClientOrigin, Hello, Service};
use aqueduct_client::unstable::{DialError, dial_admin};

/// The time limit for connecting to another member.
const DIAL_WAIT: Duration = Duration::from_millis(800);

impl AdminContext {
    /// Connects to a member's peer port and runs `ask` there. A lost answer is reported as
    /// `TenureLost`, which tells the client that the outcome is unknown.
    pub async fn ask<T, Asked>(
        &self,
        member: &Member,
        deadline: Instant,
        ask: impl FnOnce(AdminServiceClient, Context) -> Asked,
    ) -> Result<T, Rejection>
    where
        Asked: Future<Output = Result<Result<T, Rejection>, RpcError>>,
    {
        let (service, _) = self.dial(member, None).await?;
        ask(service, context_until(deadline)).await.map_err(|error| answer_lost(member, &error))?
    }

    /// Forwards a client's request to the leader, unless that is too old to understand it.
    pub(super) async fn forward(
        &self,
        leader: &Member,
        client: &Client,
        deadline: Instant,
        request: AdminServiceRequest,
    ) -> Result<AdminServiceResponse, Rejection> {
        let client = Some(client).filter(|client| client.principal != Principal::Node);
        let (service, version) = self.dial(leader, client).await?;
        request.check_version(&format!("the leader, node {},", leader.id), version)?;
        // A leader that hangs never answers, and a read can be repeated at its successor.
        let is_read = request.is_read();
        let mut leadership = self.replica().leadership();
        let replaced =
            leadership.wait_for(|now| now.leader.as_ref().is_some_and(|now| now.id != leader.id));
        tokio::select! { biased;
            response = service.send(context_until(deadline), request) => {
                response.map_err(|error| answer_lost(leader, &error))
            }
            Some(_) = replaced, if is_read => {
                Err(unreachable_member(format!("{leader} was replaced before it answered")))
            }
        }
    }

    /// Connects to a member's peer port, as this node or for a client. Also returns the negotiated
    /// protocol version.
    pub(super) async fn dial(
        &self,
        member: &Member,
        client: Option<&Client>,
    ) -> Result<(AdminServiceClient, u16), Rejection> {
        let options = self.options();
        let hello = Hello {
            version_max: options.replica.protocol_version(),
            cluster: Some(options.cluster),
            node: Some(options.replica.me()),
            incarnation: options.incarnation,
            token: options.replica.token(),
            member: client.and_then(|client| client.token),
            origin: client.map(|client| ClientOrigin::new(&client.addr, &client.adapter)),
            signed_in: client.and_then(Client::signed_in).cloned(),
            ..Hello::new(Service::RelayAdmin, format!("node {}", options.replica.me()))
        };
        let wait = options.replica.time_to_ask(member.id, DIAL_WAIT);
        let dialled = dial_admin(&options.net, &member.peer_addr, &hello, wait).await;
        let (service, welcome) = dialled.map_err(|error| match error {
            DialError::Refused { rejection, .. } if rejection.code == Code::UnknownCluster => {
                let user = client.filter(|client| matches!(client.principal, Principal::User(_)));
                user.map_or(rejection, Client::unknown_user)
            }
            DialError::Refused { rejection, .. } if rejection.code.retryable() => rejection,
            other => unreachable_member(other.to_string()),
        })?;
        if welcome.node != member.id {
            return Err(unreachable_member(format!(
                "node {} answers at {} of node {}",
                welcome.node, member.peer_addr, member.id
            )));
        }
        Ok((service, welcome.version))
    }

    /// Asks all other members in parallel, while `here` answers for this node. `wait` grows with
    /// the delays of the links. The results are sorted by node id.
    pub async fn ask_all<T, Here, Asked>(
        &self,
        wait: Duration,
        here: Here,
        ask: impl Fn(AdminServiceClient, Context) -> Asked,
    ) -> Vec<(MemberInfo, Result<T, Rejection>)>
    where
        Here: Future<Output = Result<T, Rejection>>,
        Asked: Future<Output = Result<Result<T, Rejection>, RpcError>>,
    {
        let (mine, others): (Vec<_>, Vec<_>) = self
            .replica()
            .members()
            .into_iter()
            .partition(|info| info.member.id == self.replica().me());
        let asked = others.into_iter().map(|info| {
            let ask = &ask;
            let wait = self.replica().time_to_ask(info.member.id, wait);
            let deadline = Instant::now() + wait;
            async move {
                let answer = tokio::time::timeout(wait, self.ask(&info.member, deadline, ask));
                let late = |_| Err(unreachable_member(format!("no answer within {wait:?}")));
                let answer = answer.await.unwrap_or_else(late);
                (info, answer)
            }
        });
        let (here, mut answers) = futures::join!(here, join_all(asked));
        answers.extend(mine.into_iter().next().map(|info| (info, here)));
        answers.sort_by_key(|(info, _)| info.member.id);
        answers
    }
}

pub(super) fn context_until(deadline: Instant) -> Context {
    let mut context = Context::current();
    context.deadline = deadline;
    context
}

/// The rejection for a request to a member that may have arrived.
fn answer_lost(member: &Member, error: &RpcError) -> Rejection {
    let message = format!("the request was forwarded to {member}, whose answer was lost: {error}");
    Rejection::new(Code::TenureLost, message)
        .hint("check whether it took effect before trying again")
}

fn unreachable_member(why: String) -> Rejection {
    Rejection::new(Code::NoLeader, why).hint("try again in a moment, or through another node")
}
