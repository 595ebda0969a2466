//! Accounts: the in-process clients, and other state, that the requests with one token share.

use std::any::Any;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::error::no_leader;
use super::{Options, limits};
use crate::client::{self, AdminClient, AdminOptions, Client};
use crate::core::access::{self, InternalToken, Principal, unknown_user};
use crate::support::env::TokioRuntime;
use crate::transport::Network;
use crate::types::limits::CONSUMERS_PER_SESSION_MAX;
use crate::types::{Code, Rejection, TokenDigest};

/// An account is dropped after this long without a request. Its lanes cost a commit to open again.
const UNUSED_MAX: Duration = Duration::from_secs(600);
/// The most accounts of one user's identities that stay without a request or a consumer.
const IDLE_IDENTITIES_MAX: usize = 256;
/// Consumers per client. The rest is left for consumers whose detachment is not confirmed yet.
const CONSUMERS_MAX: usize = CONSUMERS_PER_SESSION_MAX / 2;
/// The address of an account's clients in logs and listings.
const ADDRESS: &str = access::Client::IN_PROCESS;

/// The token with which an account acts.
pub enum AccountToken<'a> {
    Root,
    User(TokenDigest, Cow<'a, str>),
    /// For the JWTs of one identity, or for the exclusive proxies of one user. The account keeps it valid.
    Internal(Arc<InternalToken>),
}

impl AccountToken<'_> {
    fn digest(&self) -> Option<&TokenDigest> {
        match self {
            AccountToken::Root => None,
            AccountToken::User(digest, _) => Some(digest),
            AccountToken::Internal(internal) => Some(&internal.digest),
        }
    }

    fn into_owned(self) -> AccountToken<'static> {
        match self {
            AccountToken::Root => AccountToken::Root,
            AccountToken::User(digest, text) => {
                AccountToken::User(digest, text.into_owned().into())
            }
            AccountToken::Internal(internal) => AccountToken::Internal(internal),
        }
    }
}

/// The accounts of a node, by the digest of their token. Root's has none.
pub struct Accounts {
    options: Arc<Options>,
    /// The name of the accounts' clients, and the network that they use.
    clients: (&'static str, Network),
    open: Mutex<BTreeMap<Option<TokenDigest>, Entry>>,
}

struct Entry {
    account: Arc<Account>,
    principal: Principal,
    used: Instant,
}

impl Accounts {
    pub fn new(options: Arc<Options>, name: &'static str, network: Network) -> Accounts {
        Accounts { options, clients: (name, network), open: Mutex::default() }
    }

    /// The name of their adapter in logs and listings.
    pub fn name(&self) -> &'static str {
        self.clients.0
    }

    /// The account of an authenticated request.
    pub fn of(&self, principal: &Principal, token: AccountToken) -> Arc<Account> {
        let (digest, mut open) = (token.digest().copied(), self.open.lock());
        if open.get_mut(&digest).is_some_and(|entry| !entry.follow(Some(principal))) {
            open.remove(&digest);
        }
        if matches!(token, AccountToken::Internal(_)) && !open.contains_key(&digest) {
            drop_idle_identities(&mut open, principal);
        }
        let entry = open.entry(digest).or_insert_with(|| Entry {
            account: Arc::new(Account {
                options: self.options.clone(),
                name: self.clients.0,
                network: self.clients.1.clone(),
                token: token.into_owned(),
                clients: Mutex::default(),
                connecting: tokio::sync::Mutex::default(),
                state: StateMap::default(),
                ended: watch::Sender::new(None),
            }),
            principal: principal.clone(),
            used: Instant::now(),
        });
        entry.used = Instant::now();
        entry.account.clone()
    }

    /// Drops the accounts that are unused, or whose user has lost its token or a right.
    pub fn review(&self) {
        let authenticator = &self.options.authenticator;
        self.open.lock().retain(|digest, entry| {
            if Arc::strong_count(&entry.account) > 1 {
                entry.used = Instant::now();
            }
            entry.account.close_spare_clients();
            if let Some(reason) = digest.and_then(|digest| authenticator.expired(&digest)) {
                entry.account.ended.send_replace(Some(reason));
                return false;
            }
            digest.is_none_or(|digest| entry.follow(authenticator.principal(&digest).as_ref()))
                && entry.used.elapsed() < UNUSED_MAX
        });
    }
}

/// Drops the accounts of a user's identities that were used longest ago. Each has a connection, and together
/// they must leave room under the user's limit.
fn drop_idle_identities(open: &mut BTreeMap<Option<TokenDigest>, Entry>, principal: &Principal) {
    let Principal::User(user) = principal else { return };
    let half = user.rights.max_connections.map_or(usize::MAX, |max| max as usize / 2);
    let is_idle = |entry: &Entry| {
        matches!(&entry.account.token, AccountToken::Internal(of) if of.signed_in.user == user.name)
            && Arc::strong_count(&entry.account) == 1
            && entry.account.clients.lock().iter().all(|client| Arc::strong_count(client) == 1)
    };
    let idle = open.iter().filter(|(_, entry)| is_idle(entry));
    let mut idle = Vec::from_iter(idle.map(|(digest, entry)| (entry.used, *digest)));
    idle.sort_unstable();
    for (_, digest) in idle.iter().rev().skip(half.min(IDLE_IDENTITIES_MAX)) {
        open.remove(digest);
    }
}

impl Entry {
    /// Takes note of the token's principal now. If that has lost anything, ends the account and returns
    /// false.
    fn follow(&mut self, now: Option<&Principal>) -> bool {
        let reason = match now {
            Some(now) if *now == self.principal => return true,
            Some(now) if now.rights().include(&self.principal.rights()) => {
                self.principal = now.clone();
                return true;
            }
            Some(now) => {
                Rejection::new(Code::NotAllowed, format!("the rights of {now} have changed"))
                    .hint("send the request again")
            }
            None => unknown_user(),
        };
        self.account.ended.send_replace(Some(reason));
        false
    }
}

/// What the requests with one token share.
pub struct Account {
    options: Arc<Options>,
    /// The name of its clients in logs and listings.
    pub(super) name: &'static str,
    pub(super) network: Network,
    token: AccountToken<'static>,
    /// Each has one reference more than it has consumers.
    clients: Mutex<Vec<Arc<Client>>>,
    connecting: tokio::sync::Mutex<()>,
    state: StateMap,
    ended: watch::Sender<Option<Rejection>>,
}

/// A client, and room in its session for one consumer until this is dropped.
pub struct ConsumerPlace(Arc<Client>);

impl Deref for ConsumerPlace {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.0
    }
}

impl Account {
    /// The client for publishing and for settling by token.
    pub async fn client(&self) -> Result<Client, Rejection> {
        self.client_with(usize::MAX).await.map(|client| Client::clone(&client))
    }

    /// A client with room for one more consumer.
    pub async fn consumer_place(&self) -> Result<ConsumerPlace, Rejection> {
        self.client_with(CONSUMERS_MAX).await.map(ConsumerPlace)
    }

    /// The account's state of type `T`, which is created at its first use. It must not hold the account.
    pub fn state<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.state.get()
    }

    pub(super) fn digest(&self) -> Option<&TokenDigest> {
        self.token.digest()
    }

    /// The token of in-process clients. It is empty for root.
    pub(super) fn token(&self) -> &str {
        match &self.token {
            AccountToken::Root => "",
            AccountToken::User(_, text) => text,
            AccountToken::Internal(internal) => &internal.token,
        }
    }

    /// Completes when the user has lost its token or a right.
    pub(super) async fn ended(&self) -> Rejection {
        let mut ended = self.ended.subscribe();
        let reason = ended.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        reason.unwrap_or_else(unknown_user)
    }

    /// Whether its token has expired, or was replaced.
    pub(super) fn has_lost_token(&self) -> bool {
        self.ended.borrow().as_ref().is_some_and(|why| why.code == Code::Unauthorized)
    }

    /// The first open client that has fewer than `consumers_max` consumers.
    async fn client_with(&self, consumers_max: usize) -> Result<Arc<Client>, Rejection> {
        let present = || {
            let mut clients = self.clients.lock();
            clients.retain(|client| !client.is_closed());
            clients.iter().find(|client| Arc::strong_count(client) <= consumers_max).cloned()
        };
        if let Some(client) = present() {
            return Ok(client);
        }
        // Boxed, so that this rare path does not add to the size of every waiting request.
        let connected = Box::pin(async {
            let _alone = self.connecting.lock().await;
            if let Some(client) = present() {
                return Ok(client);
            }
            let client = Arc::new(self.connect().await?);
            self.clients.lock().push(client.clone());
            Ok(client)
        });
        // Longer than one attempt, whose own error says more.
        let wait = limits::WAIT_MAX + Duration::from_secs(1);
        tokio::time::timeout(wait, connected).await.unwrap_or_else(|_| Err(no_leader()))
    }

    /// A further client, which the account does not keep.
    pub(super) async fn connect(&self) -> Result<Client, Rejection> {
        let options = client::Options {
            seek_leader: false,
            cluster: Some(self.options.cluster),
            connect_timeout: limits::WAIT_MAX,
            // The node ends the connection when the leader changes, so frequent pings would only keep
            // an idle node busy.
            ping_after: Duration::from_secs(3),
            silence_timeout: Duration::from_secs(6),
            ..client::Options::new([ADDRESS]).name(self.name).token(self.token())
        };
        let options = options.of_node(self.options.version_max);
        Client::connect_with(self.network.clone(), TokioRuntime::new(), options).await
    }

    /// A client for a change that the node makes by itself, whatever the account's rights are.
    pub(super) fn admin_as_root(&self) -> AdminClient<Network> {
        let options = AdminOptions {
            name: self.name.into(),
            patience: limits::WAIT_MAX,
            ..AdminOptions::new([ADDRESS])
        };
        AdminClient::over(self.network.clone(), options).knowing(Default::default())
    }

    /// Lets go of the clients that a past peak of consumers has needed. One stays in reserve.
    fn close_spare_clients(&self) {
        let mut clients = self.clients.lock();
        if let [_, .., before, last] = clients.as_slice()
            && Arc::strong_count(before) == 1
            && Arc::strong_count(last) == 1
        {
            clients.pop();
        }
    }
}

/// At most one value of each type.
#[derive(Default)]
pub struct StateMap(Mutex<Vec<Arc<dyn Any + Send + Sync>>>);

impl StateMap {
    pub fn get<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut values = self.0.lock();
        let found = values.iter().find(|value| value.is::<T>());
        found.and_then(|value| value.clone().downcast().ok()).unwrap_or_else(|| {
            let value = Arc::<T>::default();
            values.push(value.clone());
            value
        })
    }
}
