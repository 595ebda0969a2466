//! Connects the HTTP API to a running node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::accept::{self, ListenerConfig, Requires};
use super::config::{Settings, is_loopback};
use super::context::NodeContext;
use super::credentials::Credentials;
use super::ports::Ports;
use super::router::{Router, Services};
use super::sign_in::verify_jwt;
use super::{known_monitors, local};
use crate::adapters::http::{
    self as api, AllowedOrigins, Api, Authenticator, Routes, WithoutToken,
};
use crate::core::access::{
    Client, InternalToken, InternalTokens, Principal, SignIn, takes_jwts, unknown_user,
};
use crate::core::machine::KeyRecord;
use crate::support::metrics::Sample;
use crate::types::{Code, Name, Rejection, TokenDigest};
use crate::wire::{ClientOrigin, Hello, Service};

/// How long a request that lacks a right waits for entries that are not applied yet.
const CATCH_UP_MAX: Duration = Duration::from_millis(200);
const CATCH_UP_PAUSE: Duration = Duration::from_millis(5);

/// The API of the current run, if there is one, and the counts of all runs. Clones share them.
#[derive(Clone, Default)]
pub struct ApiSlot(Arc<Slot>);

#[derive(Default)]
struct Slot {
    routes: Mutex<Option<Routes>>,
    /// Answers by status code.
    answers: Mutex<BTreeMap<u16, u64>>,
}

impl ApiSlot {
    pub fn routes(&self) -> Option<Routes> {
        self.0.routes.lock().clone()
    }

    pub fn count_answer(&self, status: u16) {
        *self.0.answers.lock().entry(status).or_default() += 1;
    }

    pub fn metrics(&self, sample: &mut Sample) {
        for (status, count) in self.0.answers.lock().iter() {
            let (help, status) = ("Answers of the HTTP API, by status code.", status.to_string());
            sample.counter_of("http_requests", help, &[("code", &status)], *count as f64);
        }
    }

    /// Waits until the polls of a stopped API have answered with their events, or given them back.
    pub async fn polls_ended(&self) {
        if let Some(routes) = self.routes() {
            routes.api().polls_ended().await;
        }
    }

    /// Makes the API refuse new requests, and waits until those in progress are answered.
    pub fn drain(&self) -> impl Future<Output = ()> + use<> {
        let routes = self.routes().inspect(|routes| routes.api().stop());
        async move {
            if let Some(routes) = routes {
                routes.api().idle().await;
            }
        }
    }
}

/// Empties the slot on drop. The API holds the node's services, and with them the data directory.
struct Installed(ApiSlot);

impl Drop for Installed {
    fn drop(&mut self) {
        let routes = self.0.0.routes.lock().take();
        drop(routes);
    }
}

/// Serves the API on the node's HTTP port from now on, until the future is dropped.
pub fn run(context: &NodeContext, services: Arc<Services>) -> impl Future<Output = ()> + use<> {
    let config = &context.settings;
    let network = |name| {
        let port =
            ListenerConfig { requires: Requires::Nothing, ..context.client_listener(accept::HTTP) };
        local::network(name, port, Arc::new(Router(services.clone())))
    };
    let (replica, admin) = (services.node.replica.clone(), services.admin_context.clone());
    let api = Api::new(api::Options {
        network: network(api::NAME),
        sqs_network: network(api::sqs::NAME),
        sqs_account: context.settings.effective_sqs_account().into(),
        issuers: services.issuers.clone(),
        log: services.access.log.clone(),
        connections: services.access.connections.clone(),
        cluster: services.node.identity.cluster,
        version_max: config.protocol_version_max,
        check_released: Box::new(move || admin.check_released()),
        version_of_all: Box::new(move || replica.read(|machine| machine.level().version())),
        event_bytes_max: services.node.sessions.event_bytes_max,
        room: services.room.clone(),
        waits: services.admin_context.waits().clone(),
        connections_max: context.http_connections_max(),
        without_token: without_token(config),
        authenticator: Box::new(Tokens {
            services: Some(services),
            credentials: context.ports.credentials.clone(),
            is_starting: false,
        }),
    });
    let installed = Installed(context.ports.api.clone());
    *installed.0.0.routes.lock() = Some(api.routes());
    async move {
        let _installed = installed;
        api.review_periodically().await;
    }
}

/// The rule of the client port, for the HTTP port.
fn without_token(config: &Settings) -> WithoutToken {
    match (is_loopback(&config.http), config.insecure_bind) {
        (true, _) => WithoutToken::ThisMachine,
        (false, true) => WithoutToken::Anybody,
        (false, false) => WithoutToken::Nobody,
    }
}

/// Refuses a request for `/metrics` unless it is a monitor's, also while the node is out of service.
pub async fn admit_monitor(
    ports: &Ports,
    request: &Parts,
    is_starting: bool,
) -> Result<(), Rejection> {
    if let Some(routes) = ports.api.routes() {
        let options = routes.api().options();
        return api::admit_monitor(&*options.authenticator, options.without_token, request).await;
    }
    let settings = ports.credentials.settings();
    // It may resolve a name.
    let rule = tokio::task::spawn_blocking(move || without_token(&settings)).await;
    let tokens = Tokens { services: None, credentials: ports.credentials.clone(), is_starting };
    api::admit_monitor(&tokens, rule.unwrap_or(WithoutToken::Nobody), request).await
}

struct Tokens {
    /// `None` while the node is out of service. It then knows only root and the monitors.
    services: Option<Arc<Services>>,
    credentials: Credentials,
    /// Without `services`: whether the node is about to get them, and is not quarantined or full.
    is_starting: bool,
}

impl Authenticator for Tokens {
    fn requires_token(&self) -> bool {
        self.credentials.current().peek().client_token.is_required()
    }

    fn is_root(&self, token: &str) -> bool {
        self.credentials.current().peek().client_token.matches(token)
    }

    fn root_refused(&self, token: &str) -> BoxFuture<'static, ()> {
        Box::pin(self.credentials.token_refused(|current| &current.client_token, token))
    }

    fn principal(&self, token: &TokenDigest) -> Option<Principal> {
        self.services.as_ref()?.admin_context.principal(token)
    }

    fn expired(&self, token: &TokenDigest) -> Option<Rejection> {
        self.services.as_ref()?.admin_context.expired(token)
    }

    fn verify<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Principal, Rejection>> {
        Box::pin(async move {
            let digest = TokenDigest::of_user(token).ok_or_else(unknown_user)?;
            let Some(services) = &self.services else {
                let dir = self.credentials.settings().data_dir;
                return known_monitors::find(dir, digest, self.is_starting).await;
            };
            let hello = Hello::new(Service::Data, "http");
            let hello = Hello { token: token.into(), member: Some(digest), ..hello };
            services.verify(&hello, &digest).await
        })
    }

    fn sign_in<'a>(
        &'a self,
        jwt: &'a str,
    ) -> BoxFuture<'a, Result<(Principal, SignIn), Rejection>> {
        Box::pin(async move {
            if let Some(services) = &self.services {
                return services
                    .sign_in(jwt, ClientOrigin::new(Client::IN_PROCESS, api::NAME))
                    .await;
            }
            // Nothing acts with this internal token, so no table needs to keep it.
            let tokens = InternalTokens::default();
            let sign_in = verify_jwt(self.credentials.issuers(), &tokens, jwt).await?;
            let dir = self.credentials.settings().data_dir;
            let monitor =
                known_monitors::find_user(dir, &sign_in.internal, self.is_starting).await?;
            Ok((monitor, sign_in))
        })
    }

    fn lasting_token(&self, user: &Name) -> Option<Arc<InternalToken>> {
        let services = self.services.as_ref().filter(|it| it.node.replica.read(takes_jwts))?;
        services.access.internal_tokens.issue_without_identity(user).ok()
    }

    fn access_key(&self, id: &str) -> Option<Arc<KeyRecord>> {
        self.services.as_ref()?.node.replica.read(|machine| machine.access_key(id).cloned())
    }

    fn origins(&self) -> AllowedOrigins {
        self.credentials.current().peek().origins.clone()
    }

    fn catch_up(&self) -> BoxFuture<'_, ()> {
        let applied = async move {
            let Some(services) = &self.services else { return };
            let replica = &services.node.replica;
            let last = replica.status().last_log;
            while replica.status().applied < last {
                tokio::time::sleep(CATCH_UP_PAUSE).await;
            }
        };
        Box::pin(async move { tokio::time::timeout(CATCH_UP_MAX, applied).await.unwrap_or(()) })
    }

    fn check_caught_up(&self) -> Result<(), Rejection> {
        let has_caught_up = self.services.as_ref().is_some_and(|services| {
            let (replica, now) = (&services.node.replica, services.admin_context.leadership());
            let follows = now.leader.as_ref().is_some_and(|leader| leader.id != now.me);
            let missed_until = replica.participation().missed_until.filter(|_| follows);
            now.tenure.is_some() || missed_until.is_some_and(|end| replica.status().applied >= end)
        });
        if has_caught_up {
            return Ok(());
        }
        let message =
            "this node has not caught up with a leader, and cannot verify the access key yet";
        Err(Rejection::new(Code::NoLeader, message).hint("try again, or use another node"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_port_needs_a_token_or_insecure_bind() {
        for (http, insecure_bind, serves) in [
            ("127.0.0.1:7403", false, WithoutToken::ThisMachine),
            ("[::1]:7403", true, WithoutToken::ThisMachine),
            ("0.0.0.0:7403", false, WithoutToken::Nobody),
            ("0.0.0.0:7403", true, WithoutToken::Anybody),
        ] {
            let config = Settings { http: http.into(), insecure_bind, ..Settings::default() };
            assert_eq!(without_token(&config), serves, "{http}");
        }
    }
}
