//! The HTTP API: the routes under `/v1`, on every node.
//!
//! ```text
//! request ─► Caller (token, rights) ─► handler ─► the user's in-process client ─► session or relay
//! ```
//!
//! The API is an ordinary client of the cluster. Failover, batching, repeats and permissions are those
//! of [`crate::client`], and no handler reads the state machine. The node's listener owns the sockets.
//!
//! | file | job |
//! |---|---|
//! | `caller`, `token`, `jwt`, `browser`, `cors`, `peer` | who sends a request, and whether it is admitted |
//! | `accounts` | the clients that the requests of one user share |
//! | `extract`, `query`, `prefer`, `body`, `coding`, `limits` | reading requests |
//! | `wait` | waiting for a job or a subject |
//! | `error`, `warning` | refusing them, and pointing out likely mistakes |
//! | `publish`, `pull`, `settle`, `browse`, `stream`, `admin` | the routes |
//! | `event`, `openapi` | events in answers; the OpenAPI document |
//! | `sqs` | the protocol of Amazon SQS, on the same port |
//!
//! Design:
//! - The requests with one token share an *account*: in-process clients, and a lane for each
//!   channel. So concurrent requests share log entries, and only the first costs the commit that
//!   opens a lane. The JWTs of one identity count as one token.
//! - An administrative request gets an in-process connection of its own, so that the access log has
//!   its address. A request that waits closes it meanwhile.
//! - A handler checks the caller's right before it reads the body, and the leader checks again.
//!   Before a follower refuses, it applies the entries that it has, because the right may be new.
//! - A connection counts against the API's limit only after an authenticated request. Until then it
//!   is closed within seconds.

mod accounts;
mod admin;
mod body;
mod browse;
mod browser;
mod caller;
mod coding;
mod cors;
mod error;
mod event;
mod extract;
mod jwt;
pub mod limits;
mod long_answer;
mod openapi;
mod peer;
mod prefer;
mod publish;
mod pull;
mod query;
mod settle;
pub(crate) mod sqs;
mod stream;
mod token;
mod wait;
mod warning;

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use aqueduct_client::unstable::Room;
use axum::Router;
use axum::extract::Request;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use tokio::sync::watch;
use tower_service::Service;
use utoipa_axum::router::OpenApiRouter;

use self::accounts::Accounts;
pub use self::caller::admit_monitor;
use self::caller::{Caller, ConsentingCaller, EventsCaller, ReadingCaller};
pub use self::cors::{AllowedOrigins, share_with};
pub use self::error::ApiError;
pub(crate) use self::long_answer::in_pieces;
pub use self::peer::Peer;
pub use self::query::shown_path;
use crate::core::access::{AccessLog, Connections, InternalToken, Principal, SignIn};
use crate::core::machine::KeyRecord;
use crate::core::oidc::Issuers;
use crate::core::waits::Waits;
use crate::support::env::OneAtATime;
use crate::transport::Network;
use crate::types::{ClusterId, Code, Name, Rejection, TokenDigest};

/// The adapter's name in logs and listings.
pub const NAME: &str = "http";
/// The interval at which accounts are compared with the replicated users.
const REVIEW_EVERY: Duration = Duration::from_millis(200);

/// What the API asks its node about tokens.
pub trait Authenticator: Send + Sync + 'static {
    /// Whether the node has a client token.
    fn requires_token(&self) -> bool;
    /// Whether `token` is the node's client token.
    fn is_root(&self, token: &str) -> bool;
    /// Completes when a request with `token` would no longer be root's.
    fn root_refused(&self, token: &str) -> BoxFuture<'static, ()>;
    /// The owner of a token, as far as this node has applied the log.
    fn principal(&self, token: &TokenDigest) -> Option<Principal>;
    /// The refusal of a token that has expired, as far as this node has applied the log.
    fn expired(&self, _: &TokenDigest) -> Option<Rejection> {
        None
    }
    /// The owner of a token that this node does not know, according to the leader.
    fn verify<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Principal, Rejection>>;
    /// Verifies a JWT, and finds its user.
    fn sign_in<'a>(&'a self, jwt: &'a str)
    -> BoxFuture<'a, Result<(Principal, SignIn), Rejection>>;
    /// A token that acts as this user whichever token the user has. `None` while an older leader may not know it.
    fn lasting_token(&self, _user: &Name) -> Option<Arc<InternalToken>> {
        None
    }
    /// An access key, as far as this node has applied the log.
    fn access_key(&self, id: &str) -> Option<Arc<KeyRecord>>;
    /// The origins whose pages need no token where programs need none.
    fn origins(&self) -> AllowedOrigins;
    /// Waits briefly until this node has applied the log entries that it has.
    fn catch_up(&self) -> BoxFuture<'_, ()>;
    /// Fails while this node has no leader, or lacks entries that it has missed. It cannot tell then that
    /// an access key does not exist.
    fn check_caught_up(&self) -> Result<(), Rejection> {
        Ok(())
    }
}

/// What the API needs of its node.
pub struct Options {
    pub authenticator: Box<dyn Authenticator>,
    /// Leads to the node. The dialled address is the client's own, and an empty token is root's.
    pub network: Network,
    /// The same, for the requests of SQS.
    pub sqs_network: Network,
    /// The account in the URLs and ARNs of queues.
    pub sqs_account: String,
    /// The issuers whose JWTs the node accepts.
    pub issuers: Issuers,
    pub log: AccessLog,
    pub connections: Connections,
    pub cluster: ClusterId,
    /// The newest protocol version that the node speaks.
    pub version_max: u16,
    /// Refuses while the cluster is held.
    pub check_released: Box<dyn Fn() -> Result<(), Rejection> + Send + Sync>,
    /// Returns a protocol version that all nodes speak, and will go on speaking.
    pub version_of_all: Box<dyn Fn() -> u16 + Send + Sync>,
    /// The node's limit on the size of one event.
    pub event_bytes_max: usize,
    /// The node's memory for requests.
    pub room: Room,
    /// Wakes the requests that wait for a job or a subject.
    pub waits: Waits,
    /// Limit on connections that have been authenticated.
    pub connections_max: usize,
    /// Whom the node serves while it has no client token.
    pub without_token: WithoutToken,
}

/// Whom a node without a client token serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WithoutToken {
    /// Nobody, because other machines can reach the port.
    Nobody,
    /// Programs on this machine: the port is on loopback.
    ThisMachine,
    /// Anybody who reaches the port, as `insecure_bind` allows.
    Anybody,
}

/// The state of the API during one run of a node. Cheap to clone.
#[derive(Clone)]
pub struct Api(Arc<Shared>);

struct Shared {
    options: Arc<Options>,
    accounts: Accounts,
    sqs_accounts: Accounts,
    long_answers: OneAtATime,
    unpacking: OneAtATime,
    long_bodies: OneAtATime,
    /// Turns true when the node stops. Each request in progress has a receiver.
    stopping: watch::Sender<bool>,
    /// Each poll has a receiver until it has answered with its events, or given them back.
    polls: watch::Sender<()>,
    /// State of route modules, by type.
    state: accounts::StateMap,
}

/// The routes of an [`Api`].
#[derive(Clone)]
pub struct Routes {
    api: Api,
    router: Router,
}

/// All routes. Built once, because the OpenAPI document is made with them.
static ROUTER: LazyLock<Router<Api>> = LazyLock::new(|| {
    let routes = OpenApiRouter::new()
        .merge(publish::routes())
        .merge(browse::routes())
        .merge(pull::routes())
        .merge(settle::routes())
        .merge(admin::routes());
    openapi::with_document(routes).fallback(no_route).method_not_allowed_fallback(wrong_method)
});

impl Api {
    pub fn new(options: Options) -> Api {
        let options = Arc::new(options);
        Api(Arc::new(Shared {
            accounts: Accounts::new(options.clone(), NAME, options.network.clone()),
            sqs_accounts: Accounts::new(options.clone(), sqs::NAME, options.sqs_network.clone()),
            long_answers: OneAtATime::default(),
            unpacking: OneAtATime::default(),
            long_bodies: OneAtATime::default(),
            stopping: watch::Sender::new(false),
            polls: watch::Sender::new(()),
            state: accounts::StateMap::default(),
            options,
        }))
    }

    pub fn options(&self) -> &Options {
        &self.0.options
    }

    /// The node-wide state of type `T`, which is created at its first use.
    pub fn state<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.0.state.get()
    }

    pub fn routes(&self) -> Routes {
        Routes { api: self.clone(), router: ROUTER.clone().with_state(self.clone()) }
    }

    /// Ends the accounts that are unused, or whose user has lost its token or a right. Never completes.
    pub async fn review_periodically(&self) {
        loop {
            tokio::time::sleep(REVIEW_EVERY).await;
            self.0.accounts.review();
            self.0.sqs_accounts.review();
        }
    }

    /// Refuses new requests, and ends waiting polls and streams.
    pub fn stop(&self) {
        self.0.stopping.send_replace(true);
    }

    /// Completes when no poll waits for events, or has any to give back.
    pub async fn polls_ended(&self) {
        self.0.polls.closed().await;
    }

    /// Completes when no request is in progress.
    pub async fn idle(&self) {
        self.0.stopping.closed().await;
    }
}

impl Routes {
    pub fn api(&self) -> &Api {
        &self.api
    }

    /// Answers one request of the connection `peer`.
    pub async fn answer(&self, mut request: Request, peer: Arc<Peer>) -> Response {
        request.extensions_mut().insert(peer.clone());
        let has_no_effect = request.method().is_safe();
        let Ok(response) = self.router.clone().call(request).await;
        long_answer::counted(response, &peer, has_no_effect)
    }
}

/// The answer of a node that cannot take a request now.
pub fn unavailable(why: &str) -> Response {
    let message = format!("this node cannot take the request: {why}");
    ApiError::from(Rejection::new(Code::NoLeader, message).hint("use another node")).into_response()
}

async fn no_route(uri: Uri) -> ApiError {
    ApiError::new(
        StatusCode::NOT_FOUND,
        "not_found",
        format!("there is no route {}", shown_path(&uri)),
    )
    .hint("/v1/openapi.json lists all routes")
}

async fn wrong_method(method: Method, uri: Uri) -> ApiError {
    let message = format!("{} does not take {method}", shown_path(&uri));
    ApiError::malformed(message)
        .status(StatusCode::METHOD_NOT_ALLOWED)
        .hint("the header Allow lists the methods that it takes")
}
