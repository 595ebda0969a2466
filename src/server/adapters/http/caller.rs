//! [`Caller`]: the authenticated sender of a request.

use std::sync::Arc;

use aqueduct_client::unstable::Room;
use axum::extract::FromRequestParts;
use axum::http::Method;
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use tokio::sync::watch;

use super::accounts::{Account, Accounts};
use super::extract::wants_stream;
use super::{Api, ApiError, Authenticator, Peer, WithoutToken, browser, limits, query, token};
use crate::client::{AdminClient, AdminOptions};
use crate::core::access::{Need, Principal};
use crate::transport::Network;
use crate::types::{Code, Name, Rejection, TokenDigest};

/// The authenticated sender of a request. A stopping node waits briefly until all callers are dropped.
#[derive(Clone)]
pub struct Caller {
    api: Api,
    principal: Principal,
    /// What root has presented. Its requests share one account, whichever client token they have.
    root_token: Option<Arc<str>>,
    account: Arc<Account>,
    peer: Arc<Peer>,
    room: Room,
    stopping: watch::Receiver<bool>,
}

impl FromRequestParts<Api> for Caller {
    type Rejection = ApiError;

    /// Refuses a query unless the method is one that only reads.
    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Caller, ApiError> {
        let caller = Caller::admit(parts, token::bearer(parts), api).await?;
        if !parts.method.is_safe() {
            query::refuse_any(&parts.uri)?;
        }
        Ok(caller)
    }
}

/// The caller of a route that can lose events as a side effect, and whether its query accepts that.
pub struct ConsentingCaller(pub Caller, pub bool);

impl FromRequestParts<Api> for ConsentingCaller {
    type Rejection = ApiError;

    async fn from_request_parts(
        parts: &mut Parts,
        api: &Api,
    ) -> Result<ConsentingCaller, ApiError> {
        let caller = Caller::admit(parts, token::bearer(parts), api).await?;
        Ok(ConsentingCaller(caller, query::accepts_losses(&parts.uri)?))
    }
}

/// The caller of a route that changes nothing, whatever its method. It may send any query.
pub struct ReadingCaller(pub Caller);

impl FromRequestParts<Api> for ReadingCaller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<ReadingCaller, ApiError> {
        Caller::admit(parts, token::bearer(parts), api).await.map(ReadingCaller)
    }
}

/// The caller of a route for a channel's events. To publish or stream, it may have its token in the URL.
pub struct EventsCaller(pub Caller);

impl FromRequestParts<Api> for EventsCaller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<EventsCaller, ApiError> {
        let token = match parts.method == Method::POST || wants_stream(&parts.headers) {
            true => token::anywhere(parts),
            false => token::bearer(parts),
        };
        Caller::admit(parts, token, api).await.map(EventsCaller)
    }
}

impl Caller {
    async fn admit(parts: &Parts, token: Option<String>, api: &Api) -> Result<Caller, ApiError> {
        Caller::admit_to(&api.0.accounts, parts, token.as_deref(), api).await
    }

    /// Authenticates the sender of a request by `token`, and gives it one of these accounts.
    pub(super) async fn admit_to(
        accounts: &Accounts,
        parts: &Parts,
        token: Option<&str>,
        api: &Api,
    ) -> Result<Caller, ApiError> {
        let peer = parts.extensions.get::<Arc<Peer>>().cloned();
        let peer = peer.ok_or_else(|| ApiError::malformed("the request has no connection"))?;
        // `/metrics` does not come this way, so a monitor can raise the alert about the hold.
        let is_root = |token| api.options().authenticator.is_root(token);
        if token.is_some_and(|token| TokenDigest::of_user(token).is_some() && !is_root(token)) {
            (api.options().check_released)()?;
        }
        let stopping = api.0.stopping.subscribe();
        if *stopping.borrow() {
            return Err(stopped().into());
        }
        let (options, log) = (api.options(), &api.options().log);
        let presented = token.unwrap_or_default();
        let (principal, token) =
            authenticate(&*options.authenticator, options.without_token, parts, token)
                .await
                .inspect_err(|why| match why.code.retryable() || is_probe(parts, why) {
                    true => {}
                    false => log.refused(None, &peer.addr, "use the HTTP API", why),
                })?;
        let places = (&options.connections, options.connections_max);
        peer.admit(places, &principal, accounts.name(), &parts.headers).inspect_err(|why| {
            log.refused(Some(principal.name().as_str()), &peer.addr, "connect", &why.message);
        })?;
        let account = accounts.of(&principal, token);
        let root_token = (principal == Principal::Root).then(|| presented.into());
        let room = principal.share_of(&options.room);
        peer.set_share(room.clone());
        Ok(Caller { api: api.clone(), principal, root_token, account, peer, room, stopping })
    }

    /// Its share of the node's memory for requests.
    pub fn room(&self) -> &Room {
        &self.room
    }

    /// Takes room for an answer with `bytes` of events, until that is encoded.
    pub fn reserve(&self, bytes: usize) -> Result<(), ApiError> {
        let mut room = self.room.enter();
        room.fit_events(bytes)?;
        self.peer.keep_room(Some(room));
        Ok(())
    }

    pub fn api(&self) -> &Api {
        &self.api
    }

    /// Its connection.
    pub(super) fn peer(&self) -> &Arc<Peer> {
        &self.peer
    }

    /// Who the caller is, as this node knew it when the request came.
    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Names this caller as the holder of leases. The port is left out, because a worker has many.
    pub fn worker(&self, name: Option<&Name>) -> String {
        let name = name.map_or(self.account.name, Name::as_str);
        let addr = self.peer.addr.as_str();
        let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
        match &self.principal {
            Principal::Root => format!("{name} at {host}"),
            principal => format!("{name} ({}) at {host}", principal.name()),
        }
    }

    /// What the requests with this caller's token share.
    pub fn account(&self) -> &Arc<Account> {
        &self.account
    }

    /// Refuses a caller that does not meet `need`, and logs that with its address. The leader decides
    /// again, but sees only the account's shared connection.
    pub async fn require(&self, need: Need<'_>) -> Result<(), ApiError> {
        if self.principal.meets(need) {
            return Ok(());
        }
        // The right may have been granted a moment ago, through another node.
        let options = self.api.options();
        options.authenticator.catch_up().await;
        let latest = self.account.digest().and_then(|d| options.authenticator.principal(d));
        latest.as_ref().unwrap_or(&self.principal).decide(need).map_err(|why| {
            let user = self.principal.name();
            options.log.refused(Some(user.as_str()), &self.peer.addr, "an HTTP request", &why);
            why.into()
        })
    }

    /// An admin client for this request, so that logs have the caller's address.
    pub fn admin(&self) -> AdminClient<Network> {
        let options = AdminOptions {
            token: self.account.token().into(),
            name: self.account.name.into(),
            patience: limits::WAIT_MAX,
            ..AdminOptions::new([&self.peer.addr])
        };
        // Every address leads to this node, so there is nothing to learn.
        AdminClient::over(self.account.network.clone(), options).knowing(Default::default())
    }

    /// Completes when a poll or stream must end: the caller has lost its token or a right, has closed
    /// its sending side, or the node stops.
    pub async fn ended(&self) -> Rejection {
        let mut stopping = self.stopping.clone();
        let replaced = async {
            match &self.root_token {
                Some(token) => self.api.options().authenticator.root_refused(token).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! { biased;
            reason = self.account.ended() => reason,
            () = replaced => token_replaced(),
            () = self.peer.input_ended() => hung_up(),
            _ = stopping.wait_for(|stopping| *stopping) => stopped(),
        }
    }
}

/// Whether a refused request only asked if the node needs a token, as the console does when it opens.
fn is_probe(request: &Parts, why: &Rejection) -> bool {
    why.code == Code::Unauthorized
        && request.uri.path() == "/v1/whoami"
        && !request.headers.contains_key(AUTHORIZATION)
}

/// Refuses a request for `/metrics` unless it is a monitor's. It takes no place among the API's
/// connections, so a node that has none left can still be watched.
pub async fn admit_monitor(
    authenticator: &dyn Authenticator,
    without_token: WithoutToken,
    request: &Parts,
) -> Result<(), Rejection> {
    let token = token::bearer(request);
    let (principal, _) =
        authenticate(authenticator, without_token, request, token.as_deref()).await?;
    principal.decide(Need::Monitor)
}

fn token_replaced() -> Rejection {
    Rejection::new(Code::Unauthorized, "the node's client token was replaced")
        .hint("send the request again with the new token")
}

fn hung_up() -> Rejection {
    Rejection::new(Code::BadRequest, "the client has closed its sending side").hint(
        "keep it open during a pull or a stream: a closed one looks like a client that is gone",
    )
}

fn stopped() -> Rejection {
    Rejection::new(Code::ShuttingDown, "this node is stopping").hint("use another node")
}

/// The principal of a request, and its token unless it is root.
async fn authenticate<'a>(
    authenticator: &dyn Authenticator,
    without_token: WithoutToken,
    request: &Parts,
    token: Option<&'a str>,
) -> Result<(Principal, Option<(TokenDigest, &'a str)>), Rejection> {
    let is_open = !authenticator.requires_token();
    if is_open && without_token == WithoutToken::Nobody {
        let message = "the HTTP API is off, because other machines can reach this port and the \
                       node has no client token";
        return Err(Rejection::new(Code::NotAllowed, message)
            .hint("set client_token_file on the node, or bind `http` to loopback"));
    }
    if token.is_some_and(|token| authenticator.is_root(token)) {
        return Ok((Principal::Root, None));
    }
    if let Some((token, digest)) = token.and_then(|t| Some((t, TokenDigest::of_user(t)?))) {
        let principal = match authenticator.principal(&digest) {
            Some(principal) => principal,
            None => authenticator.verify(token).await?,
        };
        return Ok((principal, Some((digest, token))));
    }
    let message = match token {
        Some(token) if TokenDigest::of(token).is_some() => {
            "a member cluster's token is for bridges only"
        }
        _ if is_open => {
            return browser::check(&request.headers, without_token, &authenticator.origins())
                .map(|()| (Principal::Root, None));
        }
        Some(_) => "a wrong token was presented",
        None if token::anywhere(request).is_some() => {
            "a token in the URL or in Basic credentials is only for publishing and streams"
        }
        None if request.headers.contains_key(AUTHORIZATION) => {
            "the Authorization header has no bearer token"
        }
        None => "no token was presented",
    };
    Err(Rejection::new(Code::Unauthorized, message).hint(
        "send the header `Authorization: Bearer TOKEN`, with a user's token or the node's client token",
    ))
}

#[cfg(test)]
mod tests {
    use futures::future::BoxFuture;

    use super::WithoutToken::{Nobody, ThisMachine};
    use super::*;
    use crate::adapters::http::AllowedOrigins;
    use crate::core::access::unknown_user;
    use crate::core::machine::KeyRecord;

    /// A node without users, and with this client token.
    struct Node(Option<&'static str>);

    impl Authenticator for Node {
        fn requires_token(&self) -> bool {
            self.0.is_some()
        }

        fn is_root(&self, token: &str) -> bool {
            self.0 == Some(token)
        }

        fn root_refused(&self, _: &str) -> BoxFuture<'static, ()> {
            Box::pin(std::future::pending())
        }

        fn principal(&self, _: &TokenDigest) -> Option<Principal> {
            None
        }

        fn verify<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Principal, Rejection>> {
            Box::pin(async { Err(unknown_user()) })
        }

        fn access_key(&self, _: &str) -> Option<Arc<KeyRecord>> {
            None
        }

        fn origins(&self) -> AllowedOrigins {
            AllowedOrigins::default()
        }

        fn catch_up(&self) -> BoxFuture<'_, ()> {
            Box::pin(async {})
        }
    }

    #[tokio::test]
    async fn root_is_admitted_by_its_token_or_by_an_open_node() {
        let unknown_user = format!("Bearer aqu_{}", "0".repeat(64));
        for (client_token, serves, header, refusal) in [
            (None, ThisMachine, None, None),
            (None, ThisMachine, Some(unknown_user.as_str()), Some(Code::Unauthorized)),
            (None, Nobody, None, Some(Code::NotAllowed)),
            (None, Nobody, Some("Bearer any"), Some(Code::NotAllowed)),
            (Some("secret"), Nobody, Some("bearer  secret "), None),
            (Some("secret"), Nobody, Some("Bearer \u{feff}secret"), None),
            (Some("secret"), ThisMachine, Some("secret"), Some(Code::Unauthorized)),
            (Some("secret"), ThisMachine, None, Some(Code::Unauthorized)),
        ] {
            let (mut request, ()) = axum::http::Request::new(()).into_parts();
            request
                .headers
                .extend(header.map(|text| (AUTHORIZATION, text.as_bytes().try_into().unwrap())));
            let token = token::bearer(&request);
            let outcome =
                authenticate(&Node(client_token), serves, &request, token.as_deref()).await;
            assert_eq!(outcome.err().map(|why| why.code), refusal, "{client_token:?} {header:?}");
        }
    }
}
