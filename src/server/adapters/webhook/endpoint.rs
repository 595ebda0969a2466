//! Posts one message to a webhook's URL. This is the only place that dials for a webhook.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use hyper::Response;
use hyper::body::Incoming;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Policy;
use super::connection::{Connection, describe};
use super::limits::CONNECT_TIME_MAX;
use super::message::Message;
use super::outcome::Outcome;
use super::resolve::{Resolver, resolve};
use crate::types::Webhook;

/// The last step of a request, in which the endpoint has it.
const NO_ANSWER: &str = "no answer";

/// A webhook with the means to call it.
pub(super) struct Endpoint {
    pub webhook: Arc<Webhook>,
    pub policy: Arc<Policy>,
    pub resolver: Resolver,
}

impl Endpoint {
    /// Posts a message, over `idle` if that is still open. The head of the answer must arrive within
    /// `time_limit`. Also returns the connection if it can be used again.
    pub async fn post(
        &self,
        message: &Message,
        idle: Option<Connection>,
        time_limit: Duration,
    ) -> (Outcome, Option<Connection>) {
        let mut step = NO_ANSWER;
        let exchanged = timeout(time_limit, self.exchange(message, idle, &mut step)).await;
        match exchanged {
            Ok(Ok((connection, answer))) => connection.finish(answer, &self.webhook.url).await,
            Ok(Err(outcome)) => (outcome, None),
            Err(_) => {
                let limit = humantime::format_duration(time_limit);
                let outcome = if step == NO_ANSWER { Outcome::unanswered } else { Outcome::unsent };
                (outcome(&format!("{step} within {limit}")), None)
            }
        }
    }

    /// Sends the request. `step` says what is missing if the time runs out.
    async fn exchange(
        &self,
        message: &Message,
        idle: Option<Connection>,
        step: &mut &'static str,
    ) -> Result<(Connection, Response<Incoming>), Outcome> {
        let request = |was_sent| {
            let request = message.request(&self.webhook, SystemTime::now(), was_sent);
            request.map_err(|error| Outcome::unanswered(&format!("invalid request: {error}")))
        };
        let invalid = |error| Outcome::unanswered(&describe(&error));
        let mut was_sent = false;
        if let Some(mut connection) = idle {
            match connection.send(request(false)?).await {
                Ok(answer) => return Ok((connection, answer)),
                Err(error) if error.is_parse() => return Err(invalid(error)),
                // An endpoint may close an idle connection at any moment. That is no failure, but
                // the endpoint may have read the request first.
                Err(_) => was_sent = true,
            }
        }
        *step = "no address from DNS";
        let addrs = self.addresses().await?;
        *step = "no connection";
        let mut connection = self.connect(&addrs).await.map_err(|why| Outcome::unsent(&why))?;
        *step = NO_ANSWER;
        let answer = connection.send(request(was_sent)?).await.map_err(invalid)?;
        Ok((connection, answer))
    }

    /// Resolves the host once, and returns the allowed addresses.
    async fn addresses(&self) -> Result<Vec<SocketAddr>, Outcome> {
        let (allow, url) = (&self.policy.allow, &self.webhook.url);
        let not_allowed = |refusal| Outcome::not_allowed(&refusal);
        allow.check_host(url.host(), url.port()).map_err(not_allowed)?;
        let ips = resolve(&self.resolver, url.host()).await;
        let ips = ips.map_err(|why| Outcome::unsent(&why))?;
        allow.select(url.host(), url.port(), &ips).map_err(not_allowed)
    }

    async fn connect(&self, addrs: &[SocketAddr]) -> Result<Connection, String> {
        let (socket, url) = (dial(addrs).await?, &self.webhook.url);
        let connection = match url.is_https() {
            true => Connection::over(self.policy.encrypt(url.host(), socket).await?).await,
            false => Connection::over(socket).await,
        };
        connection.map_err(|error| describe(&error))
    }
}

/// Connects to the first address that accepts. The error is that of the first address.
async fn dial(addrs: &[SocketAddr]) -> Result<TcpStream, String> {
    let mut failure = None;
    for addr in addrs {
        let connected = timeout(CONNECT_TIME_MAX, TcpStream::connect(addr)).await;
        let connected = connected.unwrap_or_else(|elapsed| Err(elapsed.into()));
        match connected.and_then(|socket| socket.set_nodelay(true).map(|()| socket)) {
            Ok(socket) => return Ok(socket),
            Err(error) => failure.get_or_insert(format!("cannot connect to {addr}: {error}")),
        };
    }
    Err(failure.unwrap_or_else(|| "the host has no address".into()))
}
