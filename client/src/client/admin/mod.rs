//! The admin client: inspects and changes a cluster's status, membership, channels and bridges.
//!
//! [`AdminClient`] connects to any member, which forwards requests to the leader where necessary.
//! After a transient failure, such as a dead member or an election, the client retries on the next
//! server until [`AdminOptions::patience`] has passed. A node that hangs is left after about two
//! seconds, also if the caller cancels its requests. If an answer is lost:
//!
//! - A read is repeated.
//! - An idempotent change is repeated, and ends as done or as [`AdminError::Unknown`].
//! - Any other change is not repeated, and ends as [`AdminError::Unknown`].
//!
//! A change that would lose events as a side effect, such as a lower limit, is refused unless it comes from
//! [`AdminClient::accepting_losses`].
//!
//! Long answers arrive in pages, which the client joins. A request that the cluster is too old for is
//! refused with the code `version_mismatch`.
//!
//! A client that was given a member's own address learns those of the others, and uses them while the
//! given ones fail. Requests about the connected node, such as `leave`, `node_status`, a stale
//! `status` and backups, go only to given addresses.
//!
//! ```no_run
//! # async fn example() -> Result<(), aqueduct_client::AdminError> {
//! use aqueduct_client::{AdminClient, AdminOptions};
//!
//! let admin = AdminClient::new(AdminOptions::new(["127.0.0.1:7402"]));
//! let status = admin.status(false).await?;
//! println!("node {:?} leads", status.value.leader);
//! # Ok(())
//! # }
//! ```

mod call;
mod clusters;
mod consent;
mod converting;
mod dead_letters;
pub(crate) mod dial;
mod erasure;
mod events;
mod following;
mod generated;
pub(super) mod jobs;
mod qos;
mod repair;
mod subjects;
mod system;
mod users;
mod watchdog;

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thiserror::Error;

use dial::DialError;
#[doc(hidden)]
pub use erasure::ErasureStage;
pub use users::IssuedToken;

use self::call::Link;
use super::{KnownMembers, TokenSource};
use crate::transport::{Net, TcpNet};
use crate::types::{ClusterId, Code, Rejection, debug_without_token, limits};
use crate::wire::PROTOCOL_VERSION;
use crate::wire::admin::{AcceptedLosses, LossConsent};

/// The waits that share a connection. That leaves room for probes, and for requests that were just cancelled.
const WAITS_PER_LINK: usize = limits::ADMIN_REQUESTS_MAX / 2;

/// Connection and retry settings of an [`AdminClient`].
#[derive(Clone)]
pub struct AdminOptions {
    /// Client or admin addresses (`host:port`) of any members. They are tried in turn.
    pub servers: Vec<String>,
    /// A user's token or the cluster's client token, or empty if the cluster requires none.
    pub token: String,
    /// If set, the token of each connection comes from here, and `token` is ignored.
    pub token_source: Option<TokenSource>,
    /// The name of this client in the servers' logs.
    pub name: String,
    /// If set, only servers of this cluster are used.
    pub cluster: Option<ClusterId>,
    /// The time limit of one request, including retries: 15 s by default. [`Duration::MAX`] means
    /// no limit.
    pub patience: Duration,
}

debug_without_token!(AdminOptions { servers, token_source, name, cluster, patience });

impl AdminOptions {
    /// Default options for the cluster at `servers`.
    pub fn new<S: Into<String>>(servers: impl IntoIterator<Item = S>) -> AdminOptions {
        AdminOptions {
            servers: servers.into_iter().map(Into::into).collect(),
            token: String::new(),
            token_source: None,
            name: "admin".into(),
            cluster: None,
            patience: Duration::from_secs(15),
        }
    }

    /// Reads the token from a file, as [`Options::with_token_file`](super::Options::with_token_file)
    /// does. Once the client has been admitted, a request whose token is refused waits for another,
    /// until [`AdminOptions::patience`] has passed.
    pub fn with_token_file(self, path: impl Into<PathBuf>) -> AdminOptions {
        AdminOptions { token_source: Some(TokenSource::file(path)), ..self }
    }

    /// Like [`AdminOptions::with_token_file`], but calls `source` for the token, as
    /// [`Options::with_token_source`](super::Options::with_token_source) does.
    pub fn with_token_source<F, E>(
        self,
        source: impl Fn() -> F + Send + Sync + 'static,
    ) -> AdminOptions
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: Display,
    {
        AdminOptions { token_source: Some(TokenSource::function(source)), ..self }
    }
}

/// Why an admin request failed.
#[derive(Debug, Error)]
pub enum AdminError {
    /// The cluster rejected the request. The rejection has a code, a message and a hint.
    #[error(transparent)]
    Refused(Rejection),
    /// No server answered within [`AdminOptions::patience`], and nothing was changed. `last`
    /// describes the last failure.
    #[error("no server answered within {patience:?}; last: {last}")]
    Unreachable { patience: Duration, last: String },
    /// A change was sent but not confirmed, so it may or may not have taken effect. Check the
    /// cluster's state before repeating it.
    #[error("whether the change took effect is unknown: {reason}; check before trying again")]
    Unknown { reason: String },
}

/// A client for inspecting and changing a cluster.
///
/// It keeps one connection, which it opens on demand. Clones share it, also for concurrent
/// requests. See the [module documentation](self) for the retry rules.
#[derive(Debug, Clone)]
pub struct AdminClient<N: Net = TcpNet> {
    options: AdminOptions,
    net: N,
    /// The newest protocol version to offer.
    version_max: u16,
    /// Whether a request is repeated while an index of keys is being built.
    waits_for_index: bool,
    /// The losses that a change may cause as a side effect.
    accepted: Option<LossConsent>,
    members: KnownMembers,
    link: Arc<Mutex<Link>>,
    /// The connections of waits. Each closes with its last wait.
    wait_links: Arc<Mutex<Vec<Weak<Mutex<Link>>>>>,
}

impl AdminClient {
    /// Creates a client that uses TCP. It connects at the first request. With a token, an address
    /// beyond loopback needs the scheme `tcp://`; for TLS, use [`AdminClient::by_scheme`].
    pub fn new(options: AdminOptions) -> AdminClient {
        AdminClient::over(TcpNet, options)
    }
}

impl<N: Net> AdminClient<N> {
    /// Creates a client that uses the given network.
    pub fn over(net: N, options: AdminOptions) -> AdminClient<N> {
        let members = KnownMembers::new(&options.servers);
        let link = Arc::new(Mutex::new(Link::new(options.servers.len())));
        AdminClient {
            options,
            net,
            version_max: PROTOCOL_VERSION,
            waits_for_index: true,
            accepted: Some(LossConsent::Only(AcceptedLosses::new())),
            members,
            link,
            wait_links: Arc::default(),
        }
    }

    /// A clone for one wait, whose connection only waits share. A connection runs few requests at a time, so
    /// waits would hold up all others.
    fn apart(&self) -> AdminClient<N> {
        let mut links = self.wait_links.lock();
        links.retain(|link| link.strong_count() > 0);
        let with_room = links.iter().find(|link| link.strong_count() < WAITS_PER_LINK);
        let link = with_room.and_then(Weak::upgrade).unwrap_or_else(|| {
            let link = Arc::new(Mutex::new(Link::new(self.options.servers.len())));
            links.push(Arc::downgrade(&link));
            link
        });
        AdminClient { link, ..self.clone() }
    }

    /// The part of a wait that one request takes. The rest of the patience is for a failover.
    fn next_wait_ms(&self, left: Duration) -> u64 {
        let part = left.min(self.options.patience / 4);
        u64::try_from(part.as_micros().div_ceil(1000)).unwrap_or(u64::MAX)
    }

    /// Whether the request would be refused later too. A token source may yet give a new token.
    pub(super) fn is_lasting(&self, refusal: &Rejection) -> bool {
        match (refusal.code, &self.options.token_source) {
            (Code::Unauthorized, Some(source)) => !source.is_refused(),
            (code, _) => !code.retryable(),
        }
    }

    /// The same client for other addresses of its cluster.
    pub(super) fn moved_to(&self, servers: Vec<String>) -> AdminClient<N> {
        AdminClient::over(self.net.clone(), AdminOptions { servers, ..self.options.clone() })
    }

    /// Gives up at once if an index of keys is being built. That suits a caller whose own client tries again.
    #[doc(hidden)]
    pub fn without_wait_for_index(self) -> AdminClient<N> {
        AdminClient { waits_for_index: false, ..self }
    }

    /// Shares what it learns with the holders of `members`.
    #[doc(hidden)]
    pub fn knowing(self, members: KnownMembers) -> AdminClient<N> {
        AdminClient { members, ..self }
    }

    /// Offers no protocol version above `version_max`. For the clients that a node runs itself.
    #[doc(hidden)]
    pub fn at_most(self, version_max: u16) -> AdminClient<N> {
        AdminClient { version_max, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_share_connections_with_each_other_and_not_with_other_requests() {
        let admin = AdminClient::new(AdminOptions::new(["127.0.0.1:1"]));
        let waits = Vec::from_iter((0..=2 * WAITS_PER_LINK).map(|_| admin.apart()));
        assert_eq!((admin.wait_links.lock().len(), Arc::strong_count(&admin.link)), (3, 1));
        drop(waits);
        let _last = admin.apart();
        assert_eq!(admin.wait_links.lock().len(), 1);
    }
}
