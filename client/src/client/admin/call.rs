//! The retry loop of an admin request: which server gets it, when it is repeated, and what a lost
//! answer means.
//!
//! A change is sent only over a connection that has just answered, because tarpc does not tell a
//! connection that was closed before from one that closed during the request. Any later loss is an
//! unknown outcome.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use parking_lot::MutexGuard;
use tarpc::client::RpcError;
use tarpc::context::Context;

use super::following::{Refresher, is_for_any_member};
use super::watchdog::{PROBE, Watched};
use super::{AdminClient, AdminError, AdminOptions, DialError, dial};
use crate::client::members::LearnedServer;
use crate::client::search::Search;
use crate::client::tls_failures::{Attempt, TlsFailures};
use crate::client::{Backoff, TokenSource};
use crate::runtime::TokioRuntime;
use crate::transport::{Net, Network, dial_each};
use crate::types::{Cause, Code, Rejection, advice, limits};
use crate::wire::admin::{AdminServiceRequest, AdminServiceResponse, Kind, mismatched_response};
use crate::wire::{Hello, Service, Welcome};

/// The time limit for connecting to one of several servers. It doubles with each round.
const DIAL_FIRST: Duration = Duration::from_millis(300);
/// The longest time limit for connecting.
const DIAL_MAX: Duration = Duration::from_secs(3);
/// The pauses between rounds of attempts.
const BACKOFF: Backoff =
    Backoff { initial: Duration::from_millis(40), max: Duration::from_millis(500) };
/// A change is not sent again with less time left: a late answer would turn a known outcome into
/// an unknown one.
const CHANGE_TIME_MIN: Duration = Duration::from_millis(250);
/// Caps `patience`, so that the deadline cannot overflow the clock.
const PATIENCE_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// Sends the request `Variant { fields }` through an [`AdminClient`] and evaluates to the value in
/// the response of the same variant.
macro_rules! request {
    ($client:expr, $variant:ident { $($fields:tt)* }) => {{
        use $crate::wire::admin::{AdminServiceRequest, AdminServiceResponse};
        let request = AdminServiceRequest::$variant { $($fields)* };
        match $client.call(request).await?.response {
            AdminServiceResponse::$variant(Ok(value)) => Ok(value),
            _ => Err($crate::client::admin::call::mismatched()),
        }
    }};
}

pub(super) use request;

/// The error for a response that belongs to another operation than its request.
pub(super) fn mismatched() -> AdminError {
    AdminError::Unknown { reason: mismatched_response().message }
}

/// A request that succeeded.
pub(super) struct Completed {
    pub response: AdminServiceResponse,
    /// Why the answer to an earlier attempt of this change was lost, if one was.
    pub lost: Option<String>,
}

#[derive(Debug)]
pub(super) struct Link {
    connection: Option<Connection>,
    search: Search,
    tls: TlsFailures,
}

impl Link {
    pub fn new(servers: usize) -> Link {
        Link { connection: None, search: Search::new(servers, 0), tls: TlsFailures::default() }
    }
}

#[derive(Debug, Clone)]
struct Connection {
    service: Watched,
    /// The server's address.
    addr: String,
    /// The negotiated protocol version.
    version: u16,
    /// Whether `addr` is an agent, which has chosen the node.
    is_agent: bool,
    is_learned: bool,
    /// A node that is out of service answers only for its own status.
    is_in_service: bool,
    _refresher: Option<Arc<Refresher>>,
}

/// Why one address gave no connection to a node in service.
enum Missed {
    Failed(DialError, Attempt),
    OutOfService(Watched, Welcome),
}

impl Missed {
    /// Orders the results of the nodes behind one name.
    fn rank(&self) -> u8 {
        match self {
            Missed::OutOfService(..) => 4,
            Missed::Failed(DialError::Refused { rejection, .. }, _) => {
                2 + u8::from(rejection.code.retryable())
            }
            Missed::Failed(_, attempt) => u8::from(matches!(attempt, Attempt::Tls(_))),
        }
    }
}

/// Why one attempt failed.
enum Failed {
    /// It had no effect, and another attempt would end in the same way.
    Final(AdminError),
    /// It had no effect; another attempt may succeed.
    Transient(AdminError),
    /// It may have had an effect.
    Lost(String),
}

impl AdminClient<Network> {
    /// Creates a client that dials as the scheme of each address says, trusting the system's CAs. An
    /// address without one means TLS if a token goes beyond loopback, and otherwise TCP. For another CA,
    /// pass a [`Network`] to [`AdminClient::over`].
    pub fn by_scheme(options: AdminOptions) -> AdminClient<Network> {
        AdminClient::over(Network::default(), options)
    }
}

impl<N: Net> AdminClient<N> {
    /// Sends one request, and retries it on other servers where that is safe and may succeed. The
    /// future is boxed, so that the methods of all operations share its code.
    pub(super) fn call(
        &self,
        request: AdminServiceRequest,
    ) -> BoxFuture<'_, Result<Completed, AdminError>> {
        Box::pin(self.call_with_retries(request))
    }

    async fn call_with_retries(
        &self,
        request: AdminServiceRequest,
    ) -> Result<Completed, AdminError> {
        let kind = request.kind();
        let deadline = Instant::now() + self.options.patience.min(PATIENCE_MAX);
        let reserve = if kind.changes() { CHANGE_TIME_MIN } else { Duration::ZERO };
        let (mut attempt, mut cause, mut lost) = (0, None, None);
        let mut may_renew = self.options.token_source.is_some() && kind != Kind::FollowUp;
        let error = loop {
            let failed = match self.service(&request, deadline).await {
                Ok(service) => match service.send(deadline, request.clone()).await {
                    // The next attempt does not use this connection.
                    None => Failed::Lost("the node has stopped answering".into()),
                    Some(Ok(response)) => match response.rejection().cloned() {
                        // The connection's token may have ended. A new handshake shows that.
                        Some(rejection) if may_renew && rejection.code == Code::Unauthorized => {
                            (self.lock().connection, may_renew) = (None, false);
                            Failed::Transient(AdminError::Refused(rejection))
                        }
                        Some(rejection) => self.refused(kind, rejection),
                        None => return Ok(Completed { response, lost }),
                    },
                    Some(Err(error)) => self.broken(error),
                },
                Err(failed) => failed,
            };
            let error = match failed {
                Failed::Final(error) => break error,
                Failed::Transient(error) => error,
                Failed::Lost(reason) if kind == Kind::Change => {
                    return Err(AdminError::Unknown { reason });
                }
                Failed::Lost(reason) => {
                    lost = kind.changes().then(|| reason.clone());
                    self.unreachable(reason)
                }
            };
            let longest_pause = BACKOFF.pause(attempt, 0);
            if Instant::now() + longest_pause + reserve >= deadline {
                // The refusal of the attempt before says more than the timeout of the last one.
                break cause.map_or(error, AdminError::Refused);
            }
            cause = match error {
                AdminError::Refused(why)
                    if matches!(why.code, Code::NoLeader | Code::Unauthorized)
                        || lacks_index(&why) =>
                {
                    Some(why)
                }
                _ => None,
            };
            tokio::time::sleep(BACKOFF.pause(attempt, fastrand::u64(..))).await;
            attempt = attempt.saturating_add(1);
        };
        Err(match lost {
            Some(lost) => AdminError::Unknown { reason: format!("{lost}; then: {error}") },
            None => error,
        })
    }

    /// Returns the service to send `request` to. Fails if its server is too old for the request.
    async fn service(
        &self,
        request: &AdminServiceRequest,
        deadline: Instant,
    ) -> Result<Watched, Failed> {
        let Connection { service, addr, version, is_agent, .. } =
            self.connect(request.kind(), is_for_any_member(request), deadline).await?;
        if is_agent && matches!(request, AdminServiceRequest::Leave {}) {
            let message = format!("{addr} is an agent, so it is unknown which node would leave");
            let rejection = Rejection::new(Code::BadRequest, message)
                .hint(concat!("use the node's own address, or ", advice!(cluster_remove)));
            return Err(Failed::Final(AdminError::Refused(rejection)));
        }
        request.check_version(&addr, version).map(|()| service).map_err(|rejection| {
            // The next request connects again, and finds the server once it has been upgraded.
            self.lock().connection = None;
            Failed::Final(AdminError::Refused(rejection))
        })
    }

    /// Returns the current connection, or a new one to the next server that answers. With
    /// `any_member`, a learned address will do.
    async fn connect(
        &self,
        kind: Kind,
        any_member: bool,
        deadline: Instant,
    ) -> Result<Connection, Failed> {
        let present =
            self.lock().connection.clone().filter(|connection| connection.service.serves(kind));
        let has_others = any_member && self.members.head_start().is_some();
        let fits = |present: &Connection| match any_member {
            true => present.is_in_service || !has_others,
            false => !present.is_learned,
        };
        if let Some(connection) = present.filter(fits) {
            // tarpc gives the same error whether a connection closed before or after a request was
            // sent, so a read probes the connection before a change. Any answer will do.
            let left = deadline.saturating_duration_since(Instant::now());
            let (service, limit) = (&connection.service, Instant::now() + DIAL_MAX.min(left / 2));
            if !kind.changes() || matches!(service.send(limit, PROBE).await, Some(Ok(_))) {
                return Ok(connection);
            }
            self.lock().connection = None;
        }
        self.fetch_token(deadline).await?;
        let dialled = match has_others {
            true => self.dial_any(deadline).await,
            false => self.dial(any_member, deadline).await,
        };
        let connection = self.tell_token_source(dialled)?;
        self.lock().connection = Some(connection.clone());
        Ok(connection)
    }

    /// Lets a token source give the token of the next connection.
    async fn fetch_token(&self, deadline: Instant) -> Result<(), Failed> {
        let Some(source) = &self.options.token_source else { return Ok(()) };
        let (env, left) = (TokioRuntime::new(), deadline.saturating_duration_since(Instant::now()));
        if source.was_admitted() {
            source.refresh(&env, left / 2).await;
            return Ok(());
        }
        source.fetch(&env, left).await.map_err(|why| Failed::Final(AdminError::Refused(why)))
    }

    /// Tells a token source how its token was received. If one was accepted before, a refusal is not final.
    fn tell_token_source(&self, dialled: Result<Connection, Failed>) -> Result<Connection, Failed> {
        let Some(source) = &self.options.token_source else { return dialled };
        match dialled {
            Err(Failed::Final(AdminError::Refused(why)))
                if why.code == Code::Unauthorized && source.was_admitted() =>
            {
                source.note_refusal();
                Err(Failed::Transient(AdminError::Refused(source.explain(why))))
            }
            dialled => dialled.inspect(|_| source.note_admission()),
        }
    }

    /// Dials the given addresses, and the learned ones if those fail.
    async fn dial_any(&self, deadline: Instant) -> Result<Connection, Failed> {
        let given = || async move {
            let connection = self.dial(true, deadline).await?;
            if connection.is_in_service {
                return Ok(connection);
            }
            Err(Failed::Transient(
                self.unreachable(format!("{} is out of service", connection.addr)),
            ))
        };
        let learned = |LearnedServer { addr, cluster, .. }| async move {
            let hello = Hello { cluster: Some(cluster), ..self.hello() };
            let dialled = self.dial_name(&addr, &hello, (0, true), (DIAL_MAX, deadline)).await;
            dialled.map(|dialled| self.connection(addr, dialled, true)).map_err(|_| None)
        };
        let within = deadline.saturating_duration_since(Instant::now());
        let is_final = |failed: &Failed| matches!(failed, Failed::Final(_));
        self.members
            .connect(&TokioRuntime::new(), (within, false), (given, is_final), learned)
            .await
    }

    fn hello(&self) -> Hello {
        Hello {
            version_max: self.version_max,
            token: TokenSource::token_or(self.options.token_source.as_ref(), &self.options.token),
            cluster: self.options.cluster,
            ..Hello::new(Service::Admin, &self.options.name)
        }
    }

    /// Dials the nodes behind `addr`, from the one at `first` on, for up to `patience` each. With
    /// `wants_service`, a node that is out of service is the last choice.
    async fn dial_name(
        &self,
        addr: &str,
        hello: &Hello,
        (first, wants_service): (usize, bool),
        (patience, deadline): (Duration, Instant),
    ) -> Result<(Watched, Welcome), Missed> {
        let attempt = || async move {
            let patience = patience.min(deadline.saturating_duration_since(Instant::now()));
            let dialled = dial::attempt(&self.net, addr, hello, patience).await;
            match dialled.map(|(stream, to)| (Watched::start(stream), to)) {
                Ok((service, welcome)) if wants_service && welcome.event_bytes_max == 0 => {
                    Err(Missed::OutOfService(service, welcome))
                }
                dialled => dialled.map_err(|(error, attempt)| Missed::Failed(error, attempt)),
            }
        };
        dial_each(&TokioRuntime::new(), first, attempt, Missed::rank).await
    }

    fn connection(
        &self,
        addr: String,
        (service, welcome): (Watched, Welcome),
        is_learned: bool,
    ) -> Connection {
        let is_in_service = welcome.event_bytes_max > 0;
        let refresher = (is_in_service && self.members.connected(&addr, &welcome)).then(|| {
            Arc::new(Refresher::start(
                service.service.clone(),
                self.net.clone(),
                self.members.clone(),
            ))
        });
        let (version, is_agent) = (welcome.version, welcome.incarnation == Welcome::THROUGH_AGENT);
        Connection {
            service,
            addr,
            version,
            is_agent,
            is_learned,
            is_in_service,
            _refresher: refresher,
        }
    }

    /// Dials each given address once.
    async fn dial(&self, any_member: bool, deadline: Instant) -> Result<Connection, Failed> {
        let (servers, hello) = (&self.options.servers, self.hello());
        let (mut last, mut refusal) = ("no server was given".to_string(), None);
        for _ in servers {
            let turn = self.lock().search.advance();
            let addr = &servers[turn.server()];
            let left = deadline.saturating_duration_since(Instant::now());
            let patience = left.min(turn.time_limit(DIAL_FIRST, DIAL_MAX));
            let choice = (if any_member { turn.address() } else { 0 }, any_member);
            let (dialled, attempt) =
                match self.dial_name(addr, &hello, choice, (patience, deadline)).await {
                    Ok((service, welcome)) | Err(Missed::OutOfService(service, welcome)) => {
                        (Ok((service, welcome)), Attempt::Connected)
                    }
                    Err(Missed::Failed(
                        error @ DialError::Unreachable { .. },
                        Attempt::Undecided,
                    )) if patience == DIAL_MAX => (Err(error), Attempt::Unreachable),
                    Err(Missed::Failed(error, attempt)) => (Err(error), attempt),
                };
            if let Attempt::Tls(error) = &attempt {
                refusal.get_or_insert_with(|| error.to_string());
            }
            if let Some(error) = self.lock().tls.record(attempt, servers.len()) {
                return Err(Failed::Final(AdminError::Refused(error.rejection())));
            }
            match dialled {
                Ok(dialled) => {
                    self.lock().search.succeeded();
                    return Ok(self.connection(addr.clone(), dialled, false));
                }
                // All servers use the same token, so trying another is pointless.
                Err(DialError::Refused { rejection, .. })
                    if rejection.code == Code::Unauthorized =>
                {
                    return Err(Failed::Final(AdminError::Refused(rejection)));
                }
                Err(DialError::Refused { rejection, .. }) if !rejection.code.retryable() => {
                    return Err(Failed::Transient(AdminError::Refused(rejection)));
                }
                // The cluster answers, so this is no outage. Another node may know of the release.
                Err(DialError::Refused { rejection, .. })
                    if rejection.cause() == Some(&Cause::Held) =>
                {
                    self.lock().search.failed();
                    return Err(Failed::Transient(AdminError::Refused(rejection)));
                }
                Err(error @ DialError::Refused { .. }) => refusal = Some(error.to_string()),
                Err(error) => last = error.to_string(),
            }
            self.lock().search.failed();
        }
        // A node that answered knows more about the cause than one that is down.
        Err(Failed::Transient(self.unreachable(refusal.unwrap_or(last))))
    }

    fn refused(&self, kind: Kind, rejection: Rejection) -> Failed {
        let try_another = match rejection.code {
            _ if kind == Kind::FollowUp => false,
            // A quota is the same at every node.
            _ if rejection.quota().is_some() => false,
            _ if lacks_index(&rejection) => self.waits_for_index,
            Code::NoLeader | Code::ShuttingDown | Code::Overloaded | Code::TenureLost => true,
            // This node waits for disk space or repair; another may be healthy.
            Code::StorageFailed | Code::Quarantined => self.options.servers.len() > 1,
            _ => false,
        };
        if !try_another {
            return Failed::Final(AdminError::Refused(rejection));
        }
        self.lock().connection = None;
        match rejection.code {
            Code::TenureLost => Failed::Lost(rejection.to_string()),
            _ => Failed::Transient(AdminError::Refused(rejection)),
        }
    }

    fn broken(&self, error: RpcError) -> Failed {
        self.lock().connection = None;
        match error {
            // It could not be encoded, so it was never sent.
            RpcError::Send(_) => Failed::Transient(self.unreachable(chain(&error))),
            RpcError::Shutdown => Failed::Lost("the connection closed before the answer".into()),
            _ => Failed::Lost(chain(&error)),
        }
    }

    fn unreachable(&self, last: String) -> AdminError {
        AdminError::Unreachable { patience: self.options.patience, last }
    }

    fn lock(&self) -> MutexGuard<'_, Link> {
        self.link.lock()
    }
}

/// Whether the leader's index of keys is being built.
fn lacks_index(rejection: &Rejection) -> bool {
    matches!(rejection.cause(), Some(Cause::IndexBuilding { .. }))
}

/// The context of one attempt. tarpc panics on a deadline that is years away.
pub(super) fn context(deadline: Instant) -> Context {
    let mut context = Context::current();
    let longest = Duration::from_millis(limits::ADMIN_DEADLINE_MS_MAX);
    context.deadline = deadline.min(Instant::now() + longest);
    context
}

/// Formats an error with all its causes.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}
