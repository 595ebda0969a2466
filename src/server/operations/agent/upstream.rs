//! Finds a node that takes a relayed client.
//!
//! Each server is first asked to take a data connection only if it leads, which saves a hop. Those
//! that do not lead are then asked to relay. An attempt begins when the one before has failed or has
//! taken [`STAGGER`], and the first welcome wins, so a node that hangs delays a client only briefly.
//! While the given servers fail, the members that the agent has learned are tried too.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::support::env::TokioRuntime;
use crate::transport::{Net, Network, Reader, Writer};
use crate::types::{Code, Rejection};
use crate::wire::{Hello, Service, Welcome};
use aqueduct_client::unstable::handshake::HandshakeError;
use aqueduct_client::unstable::{KnownMembers, LearnedServer};
use aqueduct_client::unstable::{STAGGER, Search, dial_each, greet};

/// The time limit of a search. A client waits 2 s for its greeting, and should learn the reason.
const SEARCH_MAX: Duration = Duration::from_millis(1800);

/// A node's welcome, and the connection to it.
type Connected<S> = (Welcome, (Reader<S>, Writer<S>));

/// The nodes that clients are relayed to.
pub struct Upstream<N = Network> {
    net: N,
    servers: Vec<String>,
    members: KnownMembers,
    /// The server that took the last data connection.
    leader: AtomicUsize,
    /// Counts admin connections. They take turns, since a client that reconnects wants another node.
    turn: AtomicUsize,
}

impl<N: Net> Upstream<N> {
    pub fn new(net: N, servers: Vec<String>) -> Upstream<N> {
        let members = KnownMembers::new(&servers);
        Upstream { net, servers, members, leader: AtomicUsize::new(0), turn: AtomicUsize::new(0) }
    }

    /// The members that it falls back on. The agent's own client learns them.
    pub fn members(&self) -> KnownMembers {
        self.members.clone()
    }

    /// Connects to a node with the client's hello. The error is the refusal for the client.
    pub async fn connect(&self, hello: &Hello) -> Result<Connected<N::Stream>, Rejection> {
        let deadline = Instant::now() + SEARCH_MAX;
        let learned = |server: LearnedServer| async move {
            let (cluster, leader_only) =
                (hello.cluster.or(Some(server.cluster)), server.leader_only);
            let greeted =
                self.greet(&server.addr, 0, Hello { cluster, leader_only, ..hello.clone() });
            timeout_at(deadline, greeted).await.ok().and_then(Result::ok).ok_or(None)
        };
        let given = || self.search(hello, deadline);
        let is_final = |refusal: &Rejection| !refusal.code.retryable();
        let search = (SEARCH_MAX, hello.service == Service::Data);
        self.members.connect(&TokioRuntime::new(), search, (given, is_final), learned).await
    }

    /// Connects to one of the given servers.
    async fn search(
        &self,
        hello: &Hello,
        deadline: Instant,
    ) -> Result<Connected<N::Stream>, Rejection> {
        let (count, is_data) = (self.servers.len(), hello.service == Service::Data);
        let first = match is_data {
            true => self.leader.load(Ordering::Relaxed),
            false => self.turn.fetch_add(1, Ordering::Relaxed),
        };
        let mut search = Search::new(count, first);
        let address = search.address();
        let order = (0..count).map(|_| search.advance().server());
        let mut waiting: VecDeque<_> = order.map(|server| (server, is_data && count > 1)).collect();
        let mut failures: Vec<Option<HandshakeError>> = self.servers.iter().map(|_| None).collect();
        let mut running = FuturesUnordered::new();
        while 2 * final_refusals(&failures).count() <= count {
            if let Some((server, leader_only)) = waiting.pop_front() {
                let hello = Hello { leader_only, ..hello.clone() };
                let greeted = self.greet(&self.servers[server], address, hello);
                running.push(async move { (server, leader_only, greeted.await) });
            }
            let ended = tokio::select! { biased;
                ended = running.next() => ended,
                () = sleep_until(deadline) => None,
                () = sleep(STAGGER), if !waiting.is_empty() => continue,
            };
            let Some((server, leader_only, outcome)) = ended else { break };
            match outcome {
                Ok(connected) => {
                    if is_data {
                        self.leader.store(server, Ordering::Relaxed);
                    }
                    return Ok(connected);
                }
                Err(HandshakeError::Refused(refusal))
                    if leader_only && refusal.code == Code::NoLeader =>
                {
                    waiting.push_back((server, false));
                }
                Err(failed) => failures[server] = Some(failed),
            }
        }
        Err(refusal(&failures))
    }

    /// Greets the nodes behind `addr`, from the one at `first` on.
    async fn greet(
        &self,
        addr: &str,
        first: usize,
        hello: Hello,
    ) -> Result<Connected<N::Stream>, HandshakeError> {
        let attempt = || async {
            let (welcome, reader, writer) = greet(&self.net, addr, &hello).await?;
            // Such a node takes admin connections, but answers only for its own status.
            let has_others = || self.servers.len() > 1 || !self.members.learned().is_empty();
            if welcome.event_bytes_max == 0 && has_others() {
                return Err(io::Error::other(format!("{addr}: the node is out of service")).into());
            }
            Ok((welcome, (reader, writer)))
        };
        dial_each(&TokioRuntime::new(), first, attempt, HandshakeError::rank).await
    }
}

fn refusals(failures: &[Option<HandshakeError>]) -> impl Iterator<Item = &Rejection> {
    failures.iter().filter_map(|failed| match failed {
        Some(HandshakeError::Refused(rejection)) => Some(rejection),
        _ => None,
    })
}

fn final_refusals(failures: &[Option<HandshakeError>]) -> impl Iterator<Item = &Rejection> {
    refusals(failures).filter(|rejection| !rejection.code.retryable())
}

/// What a client is told if no server takes it. A final refusal ends the client, so most of the
/// nodes that may be up must have given one: a single node may not know a new token yet.
fn refusal(failures: &[Option<HandshakeError>]) -> Rejection {
    let dead = failures.iter().flatten().count() - refusals(failures).count();
    let is_final = 2 * final_refusals(failures).count() > failures.len() - dead;
    if let Some(rejection) = refusals(failures).find(|r| r.code.retryable() != is_final) {
        return rejection.clone();
    }
    let reasons = failures.iter().flatten().map(|failed| match failed {
        HandshakeError::Refused(rejection) => rejection.message.clone(),
        other => other.to_string(),
    });
    let message = match dead == failures.len() {
        true => "the agent reaches no node",
        false => "no leader answers the agent",
    };
    // The refusal must fit into the frame of a handshake.
    let reasons: Vec<String> = [message.into()].into_iter().chain(reasons.take(3)).collect();
    Rejection::new(Code::NoLeader, reasons.join("; "))
        .hint("check that a majority of the nodes is up, and the agent's --servers and --ca-file")
}

#[cfg(test)]
mod tests;
