//! Finds the principal of each connection, and closes connections whose principal has lost its token or
//! a right.

use std::sync::Arc;
use std::time::Duration;

use super::accept::{Connection, PEER};
use super::router::Services;
use crate::core::access::{Client, Kind, Principal, Registration, unknown_user};
use crate::core::consensus::ClientRoute;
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
        let principal = match hello.member {
            Some(token) if is_relayed => {
                self.admin_context.principal(&token).ok_or_else(unknown_member_cluster)
            }
            Some(token) => self.verify(hello, &token).await,
            None if *listener == PEER && !acts_for_client => Ok(Principal::Node),
            None => Ok(Principal::Root),
        };
        let direct = || ClientOrigin::new(from, *adapter);
        let ClientOrigin { addr, adapter, .. } = hello.origin.clone().unwrap_or_else(direct);
        // The relaying node logs the refusal, with the client's address.
        if let Some(refusal) =
            principal.as_ref().err().filter(|r| !is_relayed && !r.code.retryable())
        {
            self.access.log.refused(None, &addr, "connect", refusal);
        }
        let (name, via) = (hello.name.clone(), hello.node.filter(|_| is_relayed));
        Ok(Client { principal: principal?, token: hello.member, name, addr, adapter, via })
    }

    /// Enters a client into the node's registry, unless its user has too many connections.
    pub(super) fn register(&self, client: Client, kind: Kind) -> Result<Registration, Rejection> {
        let (user, addr) = (client.principal.name(), client.addr.clone());
        let registered = self.access.connections.register(client, kind, self.sessions_max);
        registered
            .inspect_err(|why| self.access.log.refused(Some(user.as_str()), &addr, "connect", why))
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
