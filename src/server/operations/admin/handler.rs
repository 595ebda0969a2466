//! Handles the requests of one admin connection: checks the caller, forwards a request to the leader
//! if necessary, and otherwise executes it.

use std::time::Instant;

use aqueduct_client::unstable::RequestHandler;
use futures::future::BoxFuture;
use tarpc::context::Context;

use super::call::Call;
use super::context::AdminContext;
use super::copies::DAMAGED_NODE;
use super::founders::LISTED_NODE;
use super::recording::Recording;
use crate::core::access::{self, Client, Need, Principal, SignIn, Visibility};
use crate::core::consensus::ClientRoute;
use crate::core::session;
use crate::support::planted::{Bug, planted};
use crate::types::{Code, Rejection};
use crate::wire::admin::{AdminServiceRequest as Request, AdminServiceResponse as Response};

/// Who is at the other end of an admin connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// A client of this node.
    Client,
    /// A member that forwards a request. The request is never forwarded again.
    Member,
}

/// The admin request handler of one connection.
#[derive(Clone)]
pub struct AdminHandler {
    admin: AdminContext,
    caller: Caller,
    client: Client,
    /// The newest protocol version that the caller has offered.
    version: u16,
}

impl RequestHandler for AdminHandler {
    fn handle(
        &self,
        context: Context,
        mut request: Request,
    ) -> BoxFuture<'_, Result<Response, Rejection>> {
        Box::pin(async move {
            let principal = self.principal()?;
            let runs_here = self.caller == Caller::Member || !request.needs_leader();
            // A follower may not know yet of a right that was just granted, so it leaves a user's
            // refusal to the leader.
            if runs_here || !matches!(principal, Principal::User(_)) {
                self.authorize(&principal, &request)?;
            }
            if principal.meets(Need::of_request(&request)) {
                self.prepare(&principal, &mut request).await?;
            }
            if planted(Bug::StaleSubjectRead) && matches!(request, Request::LastOfSubject { .. }) {
                return self.serve(context, request).await;
            }
            if !request.needs_leader() {
                return self.serve(context, request).await;
            }
            // The caller must learn that there is no leader before its deadline.
            let left = context.deadline.saturating_duration_since(Instant::now());
            match self.admin.route_within(left / 2).await? {
                ClientRoute::Here => self.serve(context, request).await,
                ClientRoute::Elsewhere(leader) if self.caller == Caller::Member => {
                    let message = format!("this node is not the leader; {leader} is");
                    Err(Rejection::new(Code::NoLeader, message).hint("try again"))
                }
                ClientRoute::Elsewhere(leader) => {
                    self.admin.forward(&leader, &self.client, context.deadline, request).await
                }
            }
        })
    }
}

impl AdminHandler {
    /// Creates the handler for an authenticated client that speaks protocol `version` at most.
    pub(crate) fn for_client(
        admin: AdminContext,
        caller: Caller,
        client: Client,
        version: u16,
    ) -> AdminHandler {
        AdminHandler { admin, caller, client, version }
    }

    /// The client's principal as of now.
    fn principal(&self) -> Result<Principal, Rejection> {
        let Some(token) = &self.client.token else { return Ok(self.client.principal.clone()) };
        self.client.sign_in.iter().try_for_each(SignIn::check)?;
        self.admin.principal(token).ok_or_else(|| match self.client.principal {
            Principal::User(_) => {
                self.admin.expired(token).unwrap_or_else(|| self.client.unknown_user())
            }
            _ => session::unknown_member_cluster(),
        })
    }

    /// Decides whether the principal may make this request, and logs a refusal.
    fn authorize(&self, principal: &Principal, request: &Request) -> Result<(), Rejection> {
        principal.decide_request(request).inspect_err(|refusal| {
            self.admin.access().log.refused_client(
                &self.client,
                &access::summary(request),
                refusal,
            );
        })
    }

    /// Executes a request on this node if the client may make it, and records a change.
    async fn serve(&self, context: Context, request: Request) -> Result<Response, Rejection> {
        let principal = self.principal()?;
        self.authorize(&principal, &request)?;
        self.admin.check_formed_for(&request)?;
        self.admin.check_consent(&principal, &request).await.inspect_err(|refusal| {
            self.admin.access().log.changed(
                &self.client,
                &access::summary(&request),
                Some(refusal),
            );
        })?;
        let visibility = Visibility::of(&principal, &request);
        let mut response = match Recording::of(&self.admin, &self.client, &request).await {
            Some(recording) => {
                let handler = self.clone();
                let principal = principal.clone();
                let execute = async move { handler.execute(&principal, context, request).await };
                recording.run(Box::pin(execute)).await?
            }
            None => self.execute_logged(&principal, context, request).await,
        };
        // A node that joins or rejoins needs only the configuration.
        if let Response::Cluster(Ok(answer)) | Response::Remove(Ok(answer)) = &mut response
            && principal != Principal::Node
        {
            self.admin.mark_down(&mut answer.value, context.deadline).await;
        }
        visibility.reduce(&mut response);
        Ok(response)
    }

    async fn execute(&self, principal: &Principal, context: Context, request: Request) -> Response {
        let is_forwarded = self.caller == Caller::Member;
        let (admin, identity) = (&self.admin, self.client.identity());
        let call = Call { admin, principal, identity, context, is_forwarded, handler: self };
        call.execute(request).await
    }

    /// Executes a request that has no record, and logs it if it is a change or a backup.
    async fn execute_logged(
        &self,
        principal: &Principal,
        context: Context,
        request: Request,
    ) -> Response {
        let is_logged = match request {
            // Nodes register themselves at every start, and close connections for the leader.
            Request::Join { .. }
            | Request::Promote { .. }
            | Request::CloseNodeConnection { .. } => *principal != Principal::Node,
            // A backup has all events.
            Request::BackupBegin {} => true,
            _ => request.is_change(),
        };
        let what = is_logged.then(|| access::summary(&request));
        let response = self.execute(principal, context, request).await;
        if let Some(what) = what {
            self.admin.access().log.changed(&self.client, &what, response.rejection());
        }
        response
    }

    /// The steps that the receiving node takes before it executes or forwards a request.
    async fn prepare(&self, principal: &Principal, request: &mut Request) -> Result<(), Rejection> {
        let admin = &self.admin;
        let checked = match &*request {
            Request::Join { member } if member.id.0 == 0 && self.client.name == LISTED_NODE => {
                match admin.check_listed(&member.peer_addr) {
                    Ok(()) => admin.check_move(member).await,
                    refused => refused,
                }
            }
            Request::Join { member } => admin.check_move(member).await,
            Request::Remove { node } if self.client.name == DAMAGED_NODE => {
                admin.check_own_removal(*node).await
            }
            _ => Ok(()),
        };
        checked.inspect_err(|refusal| {
            admin.access().log.refused(None, &self.client.addr, &access::summary(request), refusal);
        })?;
        match request {
            Request::Join { member } if member.id.0 == 0 && self.caller != Caller::Member => {
                admin.replica().check_new_node(self.version)?;
                admin.note_addresses(member);
            }
            Request::Join { member } => admin.note_addresses(member),
            // A leader does not remove itself: it transfers leadership first, so that the node
            // that commits the removal is still there to confirm it. If the transfer fails, nothing
            // was removed.
            Request::Remove { node }
                if *node == admin.me() && admin.leadership().tenure.is_some() =>
            {
                admin.replica().check_removable(*node).await?;
                admin.replica().transfer(None).await?;
            }
            Request::ReportCluster { member, .. } => match principal {
                Principal::Cluster(cluster) => *member = Some(cluster.token),
                _ => *member = None,
            },
            _ => {}
        }
        Ok(())
    }
}
