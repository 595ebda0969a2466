//! The clients that are connected to this node: their limit per user, and their closing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::sign_in::missing_user;
use super::{Principal, SignIn, unknown_user};
use crate::core::machine::{is_reserved_for_others, largest_share};
use crate::support::env::{Watch, WatchSender, watch};
use crate::types::{Code, Identity, Name, NodeId, Rejection, TokenDigest, advice, limits};
use crate::wire::SignedIn;

/// An authenticated client.
#[derive(Debug, Clone)]
pub struct Client {
    /// Its principal at the time of the handshake.
    pub principal: Principal,
    /// The digest of its token, unless it is root or a node.
    pub token: Option<TokenDigest>,
    /// Set if it has presented a JWT. `token` is then the digest of the internal token.
    pub sign_in: Option<SignIn>,
    /// The name that it gave itself.
    pub name: String,
    pub addr: String,
    /// How it is connected, such as `tls`.
    pub adapter: String,
    /// The node that relays it to this one, if any.
    pub via: Option<NodeId>,
}

impl Client {
    /// The address of a client that runs inside the node.
    pub const IN_PROCESS: &str = "in-process";

    /// Whom its JWT stands for, if it has presented one.
    pub fn signed_in(&self) -> Option<&SignedIn> {
        self.sign_in.as_ref().map(|sign_in| &sign_in.internal.signed_in)
    }

    /// Who it is, if it has presented a JWT.
    pub fn identity(&self) -> Option<&Identity> {
        self.sign_in.as_ref().map(SignIn::identity).filter(|identity| !identity.issuer.is_empty())
    }

    /// The rejection for a user whose token no longer has a principal.
    pub fn unknown_user(&self) -> Rejection {
        self.identity()
            .and(self.signed_in())
            .map_or_else(unknown_user, |signed_in| missing_user(&signed_in.user))
    }

    /// Whether it speaks the native protocol over a network. Otherwise it runs inside a node, such as
    /// the client with which a node serves HTTP.
    pub(crate) fn is_remote(&self) -> bool {
        matches!(&*self.adapter, "tcp" | "tls" | "quic" | "rpc")
    }
}

/// What a node does for a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It runs a session.
    Data,
    Admin,
    /// It relays a data connection to the leader, which has it as `Data`.
    Relay,
    /// It executes one admin request that another node has forwarded.
    Forwarded,
    /// It answers HTTP requests. It counts for the user of the first one.
    Http,
}

/// The connections that share a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pool {
    Native,
    Forwarded,
    Http,
}

impl Kind {
    fn pool(self) -> Pool {
        match self {
            Kind::Data | Kind::Admin | Kind::Relay => Pool::Native,
            Kind::Forwarded => Pool::Forwarded,
            Kind::Http => Pool::Http,
        }
    }
}

/// An open connection.
#[derive(Debug, Clone)]
pub struct ConnectionInfo {
    /// Its number on this node; never reused while the process runs.
    pub number: u64,
    pub client: Client,
    pub kind: Kind,
    /// The number of its `delivery::SessionId`, once it has a session.
    pub session: Option<u64>,
    pub age: Duration,
}

/// The registry of one node. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Connections(Arc<Mutex<Registry>>);

#[derive(Debug, Default)]
struct Registry {
    open: BTreeMap<u64, Entry>,
    /// Open connections by user.
    counts: BTreeMap<(Name, Pool), usize>,
    totals: BTreeMap<Pool, usize>,
    /// Root's admin connections. They count apart, so that an operator gets in to end root's flood.
    root_admins: usize,
    /// Whether the cluster has users besides root.
    is_shared: bool,
    latest: u64,
}

impl Registry {
    fn total(&self, kind: Kind) -> usize {
        self.totals.get(&kind.pool()).copied().unwrap_or(0)
    }

    fn largest_share(&self, kind: Kind) -> String {
        let counts = self.counts.iter().filter(|((_, pool), _)| *pool == kind.pool());
        largest_share("user", counts.map(|((user, _), count)| (user.as_str(), *count)))
    }

    /// Refuses a connection for which the node has no room, while its user has `own` of that kind.
    /// The native ports count their own connections, so only their reserve is checked here.
    fn check_room(&self, entry: &Entry, own: usize, max: usize) -> Result<(), Rejection> {
        let all = self.total(entry.kind);
        let own = if entry.is_root_admin() { self.root_admins } else { own };
        let message = if entry.kind == Kind::Http && all >= max {
            format!("the http port is at its limit of {max} connections")
        } else if self.is_shared
            && is_reserved_for_others(own, all, max)
            && !entry.may_use_reserve()
        {
            format!(
                "the node has {all} of {max} connections, and the rest is for users that have few"
            )
        } else {
            return Ok(());
        };
        let most = self.largest_share(entry.kind);
        Err(Rejection::new(Code::Overloaded, format!("{message}{most}")).hint(concat!(
            "reuse connections; an operator can list them with ",
            advice!(connections_ls)
        )))
    }
}

struct Entry {
    client: Client,
    kind: Kind,
    session: Option<u64>,
    since: Instant,
    close: WatchSender<Option<Rejection>>,
}

impl std::fmt::Debug for Entry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.client.fmt(f)
    }
}

impl Entry {
    fn info(&self, number: u64) -> ConnectionInfo {
        let (client, age) = (self.client.clone(), self.since.elapsed());
        ConnectionInfo { number, client, kind: self.kind, session: self.session, age }
    }

    /// Follows a change of the connection's principal; `None` if its token is no longer valid.
    fn update(&mut self, now: Option<&Principal>) {
        let Some(now) = now else { return self.close.set(Some(revoked(&self.client))) };
        let before = &mut self.client.principal;
        if now == before {
            return;
        }
        if self.kind == Kind::Data && !now.rights().include(&before.rights()) {
            let message = format!("the rights of {now} have changed");
            self.close.set(Some(Rejection::new(Code::NotAllowed, message).hint("connect again")));
        }
        *before = now.clone();
    }

    /// The node's own clients, such as bridges and webhooks, must go on during a flood.
    fn may_use_reserve(&self) -> bool {
        let is_own =
            self.client.principal == Principal::Root && self.client.addr == Client::IN_PROCESS;
        is_own || self.kind == Kind::Forwarded
    }

    fn is_root_admin(&self) -> bool {
        self.kind == Kind::Admin && self.client.principal == Principal::Root
    }

    fn count_key(&self) -> (Name, Pool) {
        (self.client.principal.name(), self.kind.pool())
    }
}

impl Connections {
    /// Adds a connection, unless its user has too many. `node_max` is the node's limit for all users.
    pub fn register(
        &self,
        client: Client,
        kind: Kind,
        node_max: usize,
    ) -> Result<Registration, Rejection> {
        let (close, closing) = watch(None);
        let entry =
            Entry { client: client.clone(), kind, session: None, since: Instant::now(), close };
        let mut registry = self.0.lock();
        let count = registry.counts.get(&entry.count_key()).copied().unwrap_or(0);
        check_limit(&client.principal, kind, count, node_max)?;
        registry.check_room(&entry, count, node_max)?;
        *registry.totals.entry(kind.pool()).or_default() += 1;
        registry.counts.insert(entry.count_key(), count + 1);
        registry.root_admins += usize::from(entry.is_root_admin());
        registry.latest += 1;
        let number = registry.latest;
        registry.open.insert(number, entry);
        Ok(Registration { connections: self.clone(), number, client, closing })
    }

    /// Says whether the cluster has users besides root, for whom the last connections are reserved.
    pub fn set_shared(&self, is_shared: bool) {
        self.0.lock().is_shared = is_shared;
    }

    /// The number of connections that share a limit with those of this kind.
    pub fn total(&self, kind: Kind) -> usize {
        self.0.lock().total(kind)
    }

    /// The end of a refusal, which names the user with the most of those connections.
    pub fn largest_share(&self, kind: Kind) -> String {
        self.0.lock().largest_share(kind)
    }

    /// All open connections, oldest first.
    pub fn list(&self) -> Vec<ConnectionInfo> {
        self.0.lock().open.iter().map(|(number, entry)| entry.info(*number)).collect()
    }

    /// Tells a connection to close. Returns false if there is no such connection.
    pub fn close(&self, number: u64, reason: Rejection) -> bool {
        self.0.lock().open.get(&number).map(|entry| entry.close.set(Some(reason))).is_some()
    }

    /// Closes the connections whose token or JWT is no longer valid, and the sessions whose principal has
    /// lost a right. `principal_of` is asked once for each token. `expired` has the reason for one that has expired.
    pub fn review(
        &self,
        principal_of: &dyn Fn(&TokenDigest) -> Option<Principal>,
        expired: &dyn Fn(&TokenDigest) -> Option<Rejection>,
    ) {
        let mut known = BTreeMap::new();
        for entry in self.0.lock().open.values_mut() {
            if let Some(token) = entry.client.token {
                let found = || principal_of(&token).ok_or_else(|| expired(&token));
                match &*known.entry(token).or_insert_with(found) {
                    Err(Some(reason)) => entry.close.set(Some(reason.clone())),
                    now => entry.update(now.as_ref().ok()),
                }
                if let Some(Err(reason)) = entry.client.sign_in.as_ref().map(SignIn::check) {
                    entry.close.set(Some(reason));
                }
            }
        }
    }
}

fn revoked(client: &Client) -> Rejection {
    match &client.principal {
        principal @ Principal::Cluster(_) => {
            let message = format!("{principal} was removed, or its token was replaced");
            Rejection::new(Code::UnknownCluster, message)
        }
        _ => client.unknown_user(),
    }
}

/// Refuses a connection of a principal that has `count` of its kind.
fn check_limit(
    principal: &Principal,
    kind: Kind,
    count: usize,
    node_max: usize,
) -> Result<(), Rejection> {
    let own = match principal {
        Principal::Root | Principal::Node => return Ok(()),
        Principal::User(user) => user.rights.max_connections,
        Principal::Cluster(_) => None,
    };
    let own = own.map_or(node_max / 2, |own| own as usize);
    let (most, what) = match kind {
        Kind::Http => (own, "HTTP connections"),
        Kind::Forwarded => (limits::FORWARDED_PER_USER_MAX, "forwarded requests"),
        // A client that retries until its timeout shows only the message, so the advice is there.
        _ => (own, "connections; close some, or ask an operator to raise its `--max-connections`"),
    };
    if count < most {
        return Ok(());
    }
    Err(Rejection::new(
        Code::Overloaded,
        format!("{principal} has reached its limit of {most} {what}"),
    ))
}

/// A connection's place in the registry, which it leaves on drop.
pub struct Registration {
    connections: Connections,
    number: u64,
    client: Client,
    closing: Watch<Option<Rejection>>,
}

impl Registration {
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Records the number of the connection's session.
    pub fn set_session(&self, session: u64) {
        if let Some(entry) = self.connections.0.lock().open.get_mut(&self.number) {
            entry.session = Some(session);
        }
    }

    /// Records the principal that a decision has used. Otherwise a right that is granted, used and
    /// taken away between two reviews would go unnoticed.
    pub fn note(&self, principal: &Principal) {
        if let Some(entry) = self.connections.0.lock().open.get_mut(&self.number) {
            entry.update(Some(principal));
        }
    }

    /// Completes with the reason when the connection is to be closed.
    pub async fn closed(&self) -> Rejection {
        match self.closing.clone().wait_for(Option::is_some).await.flatten() {
            Some(reason) => reason,
            None => std::future::pending().await,
        }
    }
}

impl std::fmt::Debug for Registration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.client.fmt(f)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut registry = self.connections.0.lock();
        let Some(entry) = registry.open.remove(&self.number) else { return };
        let key = entry.count_key();
        registry.root_admins -= usize::from(entry.is_root_admin());
        registry.totals.entry(key.1).and_modify(|total| *total -= 1);
        match registry.counts.get_mut(&key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(registry.counts.remove(&key)),
        }
    }
}
