//! Finds the principal of each connection, and closes connections whose principal has lost its token or
//! a right.

use std::sync::Arc;
use std::time::Duration;

use super::accept::{Connection, PEER};
use super::router::Services;
use crate::core::access::{Client, Kind, Principal, Registration, SignIn, unknown_user};
use crate::core::consensus::ClientRoute;
use crate::core::oidc::is_jwt;
use crate::core::session::unknown_member_cluster;
use crate::support::env::Runtime;
use crate::types::{Code, Rejection, TokenDigest};
use crate::wire::{ClientOrigin, Hello, Service};

/// The interval at which open connections are compared with the replicated users.
const REVIEW_EVERY: Duration = Duration::from_millis(200);
/// How long a follower waits to learn of a token that the leader knows.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(5);

/// Reviews the node's connections until it is dropped.
pub async fn review_periodically(services: Arc<Services>) {
    let access = &services.access;
    loop {
        services.node.env.sleep(REVIEW_EVERY).await;
        let admin = &services.admin_context;
        access.connections.review(&|token| admin.principal(token), &|token| admin.expired(token));
        access.connections.set_shared(services.node.replica.read(|machine| machine.is_shared()));
        access.internal_tokens.prune();
        access.log.flush();
    }
}

impl Services {
    /// The client of a connection whose hello the listener has accepted. A refusal is logged.
    pub(super) async fn authenticate<S>(
        &self,
        Connection { hello, from, listener, adapter, .. }: &Connection<S>,
    ) -> Result<Client, Rejection> {
        let is_relayed = matches!(hello.service, Service::RelayData | Service::RelayAdmin);
        let acts_for_client = hello.service == Service::RelayData || hello.origin.is_some();
        if hello.member.is_some() {
            self.admin_context.check_released()?;
        }
        let origin = hello.origin.clone().unwrap_or_else(|| ClientOrigin::new(from, *adapter));
        let found = match hello.member {
            Some(token) if is_relayed => self.relayed_principal(hello, token),
            Some(_) if is_jwt(&hello.token) => {
                // Boxed, so that it does not add to the size of every connection's task.
                let signed_in = Box::pin(self.sign_in(&hello.token, origin.clone())).await;
                signed_in.map(|(principal, sign_in)| (principal, Some(sign_in)))
            }
            Some(token) => {
                // The clients of the HTTP API present internal tokens.
                let sign_in = self.access.internal_tokens.get(&token).map(SignIn::passed_on);
                self.verify(hello, &token).await.map(|principal| (principal, sign_in))
            }
            None if *listener == PEER && !acts_for_client => Ok((Principal::Node, None)),
            None => Ok((Principal::Root, None)),
        };
        let ClientOrigin { addr, adapter, .. } = origin;
        // The relaying node logs the refusal, with the client's address.
        if let Some(refusal) = found.as_ref().err().filter(|r| !is_relayed && !r.code.retryable()) {
            self.access.log.refused(None, &addr, "connect", refusal);
        }
        let (name, via) = (hello.name.clone(), hello.node.filter(|_| is_relayed));
        let (principal, sign_in) = found?;
        let token = sign_in.as_ref().map(|sign_in| sign_in.internal.digest).or(hello.member);
        Ok(Client { principal, token, sign_in, name, addr, adapter, via })
    }

    /// The principal of a client that another node has admitted with the token `digest`.
    fn relayed_principal(
        &self,
        hello: &Hello,
        digest: TokenDigest,
    ) -> Result<(Principal, Option<SignIn>), Rejection> {
        let enter = |signed_in| self.access.internal_tokens.enter(digest, signed_in);
        let sign_in = hello.signed_in.as_ref().map(enter).transpose()?.map(SignIn::passed_on);
        let principal = self.admin_context.principal(&digest).ok_or_else(unknown_member_cluster)?;
        Ok((principal, sign_in))
    }

    /// Enters a client into the node's registry, unless its user has too many connections.
    pub(super) fn register(&self, client: Client, kind: Kind) -> Result<Registration, Rejection> {
        let registered = self.access.connections.register(client.clone(), kind, self.sessions_max);
        registered.inspect_err(|why| self.access.log.refused_client(&client, "connect", why))
    }

    /// The principal of a token that a client has presented to this node.
    ///
    /// Only the leader refuses a token: a follower may not know yet that it was added. A user that this
    /// node knows is taken without asking, so that a monitor gets in while there is no majority.
    pub(super) async fn verify(
        &self,
        hello: &Hello,
        token: &TokenDigest,
    ) -> Result<Principal, Rejection> {
        let known = || self.admin_context.principal(token);
        let is_user = TokenDigest::of_user(&hello.token).is_some();
        if let Some(principal) = known().filter(|_| is_user) {
            return Ok(principal);
        }
        let _permit = self.verifications.try_acquire().map_err(|_| {
            Rejection::new(Code::Overloaded, "too many tokens are being verified").hint("try again")
        })?;
        let explained = |why: Rejection| match why.code {
            Code::Unauthorized => self.admin_context.expired(token).unwrap_or(why),
            _ => why,
        };
        let leader = match self.admin_context.route().await? {
            ClientRoute::Here if is_user => {
                return known().ok_or_else(|| explained(unknown_user()));
            }
            ClientRoute::Here => return known().ok_or_else(unknown_member_cluster),
            ClientRoute::Elsewhere(leader) => leader,
        };
        self.node.relay().verify(&self.node.env, &leader, hello).await.map_err(explained)?;
        let until = self.node.env.monotonic() + CATCH_UP_MAX;
        while self.node.env.monotonic() < until {
            match known() {
                Some(principal) => return Ok(principal),
                None => self.node.env.sleep(CATCH_UP_PAUSE).await,
            }
        }
        let message = "this node is too far behind the leader to verify the token";
        Err(Rejection::new(Code::NoLeader, message).hint("use another node"))
    }
}
