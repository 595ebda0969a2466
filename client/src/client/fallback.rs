//! Dials the learned addresses while the driver dials the given ones, so that neither delays the other.

use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;

use super::Options;
use super::handshake::{HandshakeError, dial};
use super::members::{KnownMembers, LearnedServer};
use crate::runtime::Runtime;
use crate::transport::{Net, Reader, Writer};
use crate::wire::Welcome;

/// The first time limit of an attempt, so that a hung member does not hold up the next round. It
/// doubles each round, up to [`Options::handshake_timeout`].
const FIRST_TIMEOUT: Duration = Duration::from_millis(500);

/// The address that accepted the client, its welcome, and the connection.
pub(super) type Connected<S> = (String, (Welcome, Reader<S>, Writer<S>));

type Round<S> = BoxFuture<'static, Result<Connected<S>, Option<String>>>;

/// The search among the learned addresses. No refusal of theirs ends a client, because an address
/// may have passed to another cluster.
pub(super) struct Fallback<N: Net, E> {
    dialer: (N, E, Options),
    members: KnownMembers,
    round: Option<Round<N::Stream>>,
    /// The rounds that have failed since the last connection.
    rounds: u32,
    /// A refusal in the last round that will not pass by itself.
    pub refusal: Option<String>,
}

impl<N: Net, E: Runtime> Fallback<N, E> {
    /// `dialer` is the client's network, runtime and options.
    pub fn new(dialer: (N, E, Options), members: KnownMembers) -> Fallback<N, E> {
        Fallback { dialer, members, round: None, rounds: 0, refusal: None }
    }

    /// Ends the search. The next one leaves the given addresses their head start again.
    pub fn reset(&mut self) {
        (self.round, self.rounds, self.refusal) = (None, 0, None);
    }

    pub fn has_begun(&self) -> bool {
        self.round.is_some() || self.rounds > 0
    }

    /// Completes when a learned address has accepted the client. Cancel-safe.
    pub async fn next(&mut self) -> Connected<N::Stream> {
        loop {
            let Some(round) = &mut self.round else {
                let Some(head_start) = self.members.head_start() else {
                    return std::future::pending().await;
                };
                let pause = match self.rounds {
                    0 => head_start,
                    rounds => self.dialer.2.backoff.pause(rounds, self.dialer.1.random()),
                };
                self.round = Some(self.round_after(pause));
                continue;
            };
            let outcome = round.await;
            (self.round, self.rounds) = (None, self.rounds.saturating_add(1));
            match outcome {
                Ok(connected) => return connected,
                Err(refusal) => self.refusal = refusal,
            }
        }
    }

    /// Tries each learned address once, after `pause`.
    pub fn round_after(&self, pause: Duration) -> Round<N::Stream> {
        let (members, (net, env, mut options)) = (self.members.clone(), self.dialer.clone());
        let limit = FIRST_TIMEOUT * (1 << self.rounds.min(8));
        options.handshake_timeout = options.handshake_timeout.min(limit);
        let round = async move {
            env.sleep(pause).await;
            let (net, env, options) = (&net, &env, &options);
            let attempt = |LearnedServer { addr, cluster, leader_only }| async move {
                let options = Options { cluster: Some(cluster), ..options.clone() };
                match dial(net, env, &addr, &options, leader_only).await {
                    Ok(connection) => Ok((addr, connection)),
                    Err(HandshakeError::Refused(refusal)) if !refusal.code.retryable() => {
                        Err(Some(format!("{addr} refuses the client: {}", refusal.message)))
                    }
                    Err(error) => Err(error.tls().map(ToString::to_string)),
                }
            };
            members.try_each(env, options.seek_leader, attempt).await
        };
        round.boxed()
    }
}
