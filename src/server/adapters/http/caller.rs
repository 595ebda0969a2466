//! [`Caller`]: the authenticated sender of a request.

use std::sync::Arc;

use aqueduct_client::unstable::Room;
use axum::extract::FromRequestParts;
use axum::http::Method;
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use futures::future::OptionFuture;
use tokio::sync::watch;

use super::accounts::{Account, AccountToken, Accounts};
use super::extract::wants_stream;
use super::jwt::{self, LastJwt};
use super::{Api, ApiError, Authenticator, Peer, WithoutToken, browser, limits, query, token};
use crate::client::{AdminClient, AdminOptions};
use crate::core::access::{Need, Principal, SignIn};
use crate::core::oidc::is_jwt;
use crate::transport::Network;
use crate::types::unstable::bare_token;
use crate::types::{Code, Name, Rejection, TokenDigest};

/// The authenticated sender of a request. A stopping node waits briefly until all callers are dropped.
#[derive(Clone)]
pub struct Caller {
    api: Api,
    principal: Principal,
    /// What root has presented. Its requests share one account, whichever client token they have.
    root_token: Option<Arc<str>>,
    /// Set if the request has a JWT. Its account outlives that.
    sign_in: Option<SignIn>,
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
        let token = token.map(|token| as_meant(&*api.options().authenticator, token));
        // `/metrics` does not come this way, so a monitor can raise the alert about the hold.
        let is_root = |token| api.options().authenticator.is_root(token);
        let is_users = |token| TokenDigest::of_user(token).is_some() || is_jwt(token);
        if token.is_some_and(|token| is_users(token) && !is_root(token)) {
            (api.options().check_released)()?;
        }
        let stopping = api.0.stopping.subscribe();
        if *stopping.borrow() {
            return Err(stopped().into());
        }
        let (options, log) = (api.options(), &api.options().log);
        let presented = token.unwrap_or_default();
        let Sender { principal, token, sign_in } = authenticate(
            &*options.authenticator,
            options.without_token,
            parts,
            token,
            &peer.last_jwt,
        )
        .await
        .inspect_err(|why| match why.code.retryable() || is_probe(parts, why) {
            true => {}
            false => log.refused(None, &peer.addr, "use the HTTP API", why),
        })?;
        let places = (&options.connections, options.connections_max);
        let sender = (&principal, sign_in.as_ref());
        peer.admit(places, sender, accounts.name(), &parts.headers).inspect_err(|why| {
            let (user, identity) = (principal.name(), sign_in.as_ref().map(SignIn::identity));
            log.refused_as((Some(user.as_str()), identity), &peer.addr, "connect", &why.message);
        })?;
        let account = accounts.of(&principal, token);
        let root_token = (principal == Principal::Root).then(|| presented.into());
        let room = principal.share_of(&options.room);
        peer.set_share(room.clone());
        Ok(Caller {
            api: api.clone(),
            principal,
            root_token,
            sign_in,
            account,
            peer,
            room,
            stopping,
        })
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

    /// What its JWT has given, if it has presented one.
    pub(super) fn sign_in(&self) -> Option<&SignIn> {
        self.sign_in.as_ref()
    }

    /// What the requests with this caller's token share.
    pub fn account(&self) -> &Arc<Account> {
        &self.account
    }

    /// The account in which it holds exclusive proxies. That outlasts the token, because a new holder would end
    /// the leases of running jobs.
    pub(super) fn holding_account(&self) -> Arc<Account> {
        let accounts = &self.api.0.accounts;
        let lasting = match &self.principal {
            Principal::User(user)
                if self.sign_in.is_none() && self.account.name == accounts.name() =>
            {
                self.api.options().authenticator.lasting_token(&user.name)
            }
            _ => None,
        };
        let of_user = |token| accounts.of(&self.principal, AccountToken::Internal(token));
        lasting.map_or_else(|| self.account.clone(), of_user)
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
            let sender = (Some(user.as_str()), self.sign_in.as_ref().map(SignIn::identity));
            options.log.refused_as(sender, &self.peer.addr, "an HTTP request", &why);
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
        let (last, node) = (&self.peer.last_jwt, &*self.api.options().authenticator);
        // Boxed, so that it does not add to the size of every waiting request.
        let expired = self.sign_in.as_ref().map(|of| Box::pin(jwt::ended(of, last, node)));
        tokio::select! { biased;
            reason = self.account.ended() => reason,
            Some(reason) = OptionFuture::from(expired) => reason,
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
    let (token, last_jwt) = (token::bearer(request), LastJwt::default());
    let token = token.as_deref().map(|token| as_meant(authenticator, token));
    let sender = authenticate(authenticator, without_token, request, token, &last_jwt);
    sender.await?.principal.decide(Need::Monitor)
}

/// A token without what was pasted with it, unless the whole text is the client token.
fn as_meant<'a>(authenticator: &dyn Authenticator, token: &'a str) -> &'a str {
    if authenticator.is_root(token) { token } else { bare_token(token) }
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

/// Who has sent a request.
struct Sender<'a> {
    principal: Principal,
    token: AccountToken<'a>,
    sign_in: Option<SignIn>,
}

impl Sender<'_> {
    fn root() -> Self {
        Sender { principal: Principal::Root, token: AccountToken::Root, sign_in: None }
    }
}

/// The sender of a request with a JWT.
async fn sign_in(
    authenticator: &dyn Authenticator,
    jwt: &str,
    last_jwt: &LastJwt,
) -> Result<Sender<'static>, Rejection> {
    let recalled = last_jwt
        .recall(jwt)
        .and_then(|sign_in| Some((authenticator.principal(&sign_in.internal.digest)?, sign_in)));
    let (principal, sign_in) = match recalled {
        Some(recalled) => recalled,
        None => {
            let verified = authenticator.sign_in(jwt).await?;
            last_jwt.remember(jwt, &verified.1);
            verified
        }
    };
    let token = AccountToken::Internal(sign_in.internal.clone());
    Ok(Sender { principal, token, sign_in: Some(sign_in) })
}

/// The sender of a request. `last_jwt` is that of its connection.
async fn authenticate<'a>(
    authenticator: &dyn Authenticator,
    without_token: WithoutToken,
    request: &Parts,
    token: Option<&'a str>,
    last_jwt: &LastJwt,
) -> Result<Sender<'a>, Rejection> {
    let is_open = !authenticator.requires_token();
    if is_open && without_token == WithoutToken::Nobody {
        let message = "the HTTP API is off, because other machines can reach this port and the \
                       node has no client token";
        return Err(Rejection::new(Code::NotAllowed, message)
            .hint("set client_token_file on the node, or bind `http` to loopback"));
    }
    if token.is_some_and(|token| authenticator.is_root(token)) {
        return Ok(Sender::root());
    }
    // Also at a node without a client token, which takes any other text for root's.
    if let Some(jwt) = token.filter(|token| is_jwt(token)) {
        return sign_in(authenticator, jwt, last_jwt).await;
    }
    if let Some((token, digest)) = token.and_then(|t| Some((t, TokenDigest::of_user(t)?))) {
        let principal = match authenticator.principal(&digest) {
            Some(principal) => principal,
            None => authenticator.verify(token).await?,
        };
        let token = AccountToken::User(digest, token.into());
        return Ok(Sender { principal, token, sign_in: None });
    }
    let message = match token {
        Some(token) if TokenDigest::of(token).is_some() => {
            "a member cluster's token is for bridges only"
        }
        _ if is_open => {
            return browser::check(&request.headers, without_token, &authenticator.origins())
                .map(|()| Sender::root());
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
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
    use std::time::Duration;

    use futures::future::BoxFuture;

    use super::WithoutToken::{Nobody, ThisMachine};
    use super::*;
    use crate::adapters::http::AllowedOrigins;
    use crate::core::access::{InternalTokens, unknown_user};
    use crate::core::machine::KeyRecord;
    use crate::types::{Identity, Rights, User};
    use crate::wire::SignedIn;

    /// A node whose only user, `ops`, has the JWTs that end in `good`.
    #[derive(Default)]
    struct Node {
        client_token: Option<&'static str>,
        tokens: InternalTokens,
        verifications: AtomicUsize,
        has_expired: Arc<AtomicBool>,
    }

    fn jwt(claims: &str, signature: &str) -> String {
        format!("eyJhbGciOiJSUzI1NiJ9.{claims}.{signature}")
    }

    impl Authenticator for Node {
        fn requires_token(&self) -> bool {
            self.client_token.is_some()
        }

        fn is_root(&self, token: &str) -> bool {
            self.client_token == Some(token)
        }

        fn root_refused(&self, _: &str) -> BoxFuture<'static, ()> {
            Box::pin(std::future::pending())
        }

        fn principal(&self, digest: &TokenDigest) -> Option<Principal> {
            let name = self.tokens.get(digest)?.signed_in.user.clone();
            Some(Principal::User(Arc::new(User::new(name, Rights::default(), *digest))))
        }

        fn sign_in<'a>(
            &'a self,
            jwt: &'a str,
        ) -> BoxFuture<'a, Result<(Principal, SignIn), Rejection>> {
            Box::pin(async move {
                self.verifications.fetch_add(1, Relaxed);
                let (has_expired, is_good) = (self.has_expired.clone(), jwt.ends_with("good"));
                let check = move || match is_good && !has_expired.load(Relaxed) {
                    true => Ok(()),
                    false => Err(Rejection::new(Code::Unauthorized, "not valid")),
                };
                check()?;
                let (user, identity) =
                    (Name::new("ops").unwrap(), Identity::new("corp", "1", "ann"));
                let internal = self.tokens.issue(SignedIn { user, identity })?;
                Ok((
                    self.principal(&internal.digest).unwrap(),
                    SignIn::verified(internal, Duration::MAX, check),
                ))
            })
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

    #[test]
    fn a_client_token_that_looks_pasted_stays_whole() {
        let node = Node { client_token: Some("'secret'"), ..Node::default() };
        assert_eq!(["'secret'", "'other'"].map(|it| as_meant(&node, it)), ["'secret'", "other"]);
    }

    #[tokio::test]
    async fn root_is_admitted_by_its_token_or_by_an_open_node() {
        let unknown_user = format!("Bearer aqu_{}", "0".repeat(64));
        let bad_jwt = format!("Bearer {}", jwt("e30", "evil"));
        for (client_token, serves, header, refusal) in [
            (None, ThisMachine, Some(bad_jwt.as_str()), Some(Code::Unauthorized)),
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
            let (node, last_jwt) = (Node { client_token, ..Node::default() }, LastJwt::default());
            let outcome = authenticate(&node, serves, &request, token.as_deref(), &last_jwt).await;
            assert_eq!(outcome.err().map(|why| why.code), refusal, "{client_token:?} {header:?}");
        }
    }

    #[tokio::test]
    async fn a_connection_verifies_a_jwt_once_while_that_is_valid() {
        let (node, last_jwt) = (Node::default(), LastJwt::default());
        let mut digests = Vec::new();
        for (claims, verifications) in [("e30", 1), ("e30", 1), ("e31", 2), ("e31", 2)] {
            let sender = sign_in(&node, &jwt(claims, "good"), &last_jwt).await.unwrap();
            assert_eq!(node.verifications.load(Relaxed), verifications);
            digests.push(sender.sign_in.unwrap().internal.digest);
        }
        assert!(digests.iter().all(|digest| *digest == digests[0]), "a new JWT has a new account");
        for other in ["evil", "goo", "good2"] {
            assert!(sign_in(&node, &jwt("e31", other), &last_jwt).await.is_err(), "{other}");
        }
        node.has_expired.store(true, Relaxed);
        assert!(sign_in(&node, &jwt("e31", "good"), &last_jwt).await.is_err());
    }

    #[tokio::test]
    async fn a_waiting_request_ends_with_its_jwt_unless_that_is_verified_again() {
        let (node, last_jwt) = (Node::default(), LastJwt::default());
        let sender = sign_in(&node, &jwt("e30", "good"), &last_jwt).await.unwrap();
        // As after a change of the issuer's settings.
        let check = || Err(Rejection::new(Code::NotAllowed, "the settings have changed"));
        let former = SignIn::verified(sender.sign_in.unwrap().internal, Duration::ZERO, check);
        let expire = async {
            while node.verifications.load(Relaxed) < 2 {
                tokio::task::yield_now().await;
            }
            node.has_expired.store(true, Relaxed);
        };
        let (reason, ()) = tokio::join!(jwt::ended(&former, &last_jwt, &node), expire);
        assert_eq!(reason.code, Code::Unauthorized);
    }
}
