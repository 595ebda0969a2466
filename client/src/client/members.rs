//! [`KnownMembers`]: the addresses that a client learns, for when those that it was given are gone.
//!
//! Members advertise addresses of their own network. Elsewhere these may belong to strangers, and a
//! tunnel or an agent may be what encrypts the token. So a client uses them only if one of its given
//! addresses is a member's own, as written or as resolved.

use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::runtime::Runtime;
use crate::transport::{Net, STAGGER, destination, first_success};
use crate::types::parse::{self, Scheme, is_loopback};
use crate::types::{ClusterId, limits};
use crate::wire::Welcome;

/// How long only the given addresses are tried. An election is usually over by then.
const HEAD_START: Duration = Duration::from_millis(500);
/// The longest `HOST:PORT`.
const ADDRESS_BYTES_MAX: usize = 260;

/// The members' addresses as last heard. Clones share them. The default learns nothing.
#[derive(Debug, Clone, Default)]
pub struct KnownMembers(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The given addresses, each as its scheme and `HOST:PORT`.
    given: Vec<(Option<Scheme>, String)>,
    cluster: Option<ClusterId>,
    /// The members' client addresses.
    members: Vec<String>,
    /// Set once a given address is known to be a member's: whether that member is on loopback.
    direct: Option<bool>,
    is_resolving: bool,
    /// What to dial, without the given addresses.
    learned: Vec<String>,
    /// Whether the last connection went to a learned address.
    has_followed: bool,
}

/// A learned address to dial.
#[derive(Debug)]
#[non_exhaustive]
pub struct LearnedServer {
    /// The address, with its scheme.
    pub addr: String,
    /// The cluster that the hello must name, because an address can pass to another.
    pub cluster: ClusterId,
    /// Whether to accept only the leader.
    pub leader_only: bool,
}

impl KnownMembers {
    /// For a client that was given these addresses.
    pub fn new(given: &[String]) -> KnownMembers {
        let members = KnownMembers::default();
        members.reset(given);
        members
    }

    /// Begins with what [`KnownMembers::learned`] returned earlier, for the same given addresses.
    #[must_use]
    pub fn restore(self, cluster: ClusterId, learned: &[String]) -> KnownMembers {
        if let Some((_, first)) = learned.first().and_then(|first| destination(first).ok()) {
            let mut state = self.0.lock();
            (state.cluster, state.direct) = (Some(cluster), Some(is_loopback(&first)));
            state.learned = learned.to_vec();
        }
        self
    }

    /// The learned addresses.
    pub fn learned(&self) -> Vec<String> {
        self.0.lock().learned.clone()
    }

    /// Forgets everything, for a client that is given other addresses.
    pub(super) fn reset(&self, given: &[String]) {
        let given = given.iter().filter_map(|addr| destination(addr).ok());
        // The address of a node's own clients has no port.
        let given = given.filter(|(_, addr)| addr.contains(':')).collect();
        *self.0.lock() = State { given, ..State::default() };
    }

    /// Notes a connection to `addr`, and returns whether to ask it for the members.
    pub(super) fn connected(&self, addr: &str, welcome: &Welcome) -> bool {
        let mut state = self.0.lock();
        state.has_followed = state.learned.iter().any(|learned| learned == addr);
        welcome.incarnation != Welcome::THROUGH_AGENT && !state.given.is_empty()
    }

    /// Takes the members' client addresses. `others` are further addresses of theirs that a client may
    /// have been given.
    pub(super) fn learn(
        &self,
        (net, env): (&impl Net, &impl Runtime),
        cluster: ClusterId,
        members: Vec<String>,
        others: Vec<String>,
    ) {
        let (members, mut state) = (usable(members), self.0.lock());
        if state.cluster.replace(cluster) != Some(cluster) {
            (state.direct, state.members) = (None, Vec::new());
        } else if state.members == members {
            return;
        }
        state.members = members;
        let pairs = state.pairs(&usable(others));
        let same = pairs.iter().find(|(given, member)| given.eq_ignore_ascii_case(member));
        state.direct = state.direct.or(same.map(|(_, member)| is_loopback(member)));
        state.update();
        if state.direct.is_none() && !pairs.is_empty() && !state.is_resolving {
            state.is_resolving = true;
            drop(state);
            env.spawn(self.clone().compare_resolved(net.clone(), cluster, pairs));
        }
    }

    /// Looks for a given address that is a member's under another name.
    async fn compare_resolved(
        self,
        net: impl Net,
        cluster: ClusterId,
        pairs: Vec<(String, String)>,
    ) {
        let (mut resolved, mut direct) = (BTreeMap::new(), None);
        for (given, member) in &pairs {
            for addr in [given, member] {
                if !resolved.contains_key(addr) {
                    resolved.insert(addr, net.resolve(addr).await);
                }
            }
            if resolved[given].iter().any(|address| resolved[member].contains(address)) {
                direct = Some(is_loopback(member));
                break;
            }
        }
        let mut state = self.0.lock();
        if std::mem::take(&mut state.is_resolving) && state.cluster == Some(cluster) {
            state.direct = state.direct.or(direct);
            state.update();
        }
    }

    /// How long to try only the given addresses. `None` if there are no others.
    pub(super) fn head_start(&self) -> Option<Duration> {
        let state = self.0.lock();
        (!state.learned.is_empty()).then_some(if state.has_followed { STAGGER } else { HEAD_START })
    }

    /// Tries each learned address; with `seeks_leader` twice, at first for the leader only. An
    /// attempt fails with the server's refusal, if there is one to tell.
    pub(super) async fn try_each<T, F: Future<Output = Result<T, Option<String>>>>(
        &self,
        env: &impl Runtime,
        seeks_leader: bool,
        attempt: impl Fn(LearnedServer) -> F,
    ) -> Result<T, Option<String>> {
        let (cluster, learned) = {
            let state = self.0.lock();
            (state.cluster, state.learned.clone())
        };
        let Some(cluster) = cluster.filter(|_| !learned.is_empty()) else { return Err(None) };
        let (count, first) = (learned.len(), usize::from(env.random() as u16));
        let seeks = if seeks_leader && count > 1 { count } else { 0 };
        let turn = |step: usize| {
            let addr = learned[(first + step) % count].clone();
            attempt(LearnedServer { addr, cluster, leader_only: step < seeks })
        };
        first_success(env, || seeks + count, turn, |refusal| u8::from(refusal.is_some())).await
    }

    /// Connects by `given`, and after its head start also to the learned addresses, once each.
    /// Meanwhile `given` is repeated, unless its error `is_final`. `within` is the caller's time
    /// limit, which both kinds of attempt must apply.
    pub async fn connect<T, E, G, L>(
        &self,
        env: &impl Runtime,
        (within, seeks_leader): (Duration, bool),
        (given, is_final): (impl Fn() -> G, fn(&E) -> bool),
        learned: impl Fn(LearnedServer) -> L,
    ) -> Result<T, E>
    where
        G: Future<Output = Result<T, E>>,
        L: Future<Output = Result<T, Option<String>>>,
    {
        let Some(head_start) = self.head_start() else { return given().await };
        let mut others = pin!(async {
            env.sleep(head_start.min(within / 2)).await;
            self.try_each(env, seeks_leader, learned).await
        });
        let mut last = None;
        loop {
            let pause = last.as_ref().map(|_| env.sleep(STAGGER));
            let mut attempt = pin!(async {
                if let Some(pause) = pause {
                    pause.await;
                }
                given().await
            });
            let other = tokio::select! { biased;
                outcome = &mut attempt => match outcome {
                    Err(error) if !is_final(&error) => {
                        last = Some(error);
                        None
                    }
                    outcome => {
                        self.0.lock().has_followed &= outcome.is_err();
                        return outcome;
                    }
                },
                other = &mut others => Some(other.ok()),
            };
            match (other, last.take()) {
                (Some(Some(connected)), _) => {
                    self.0.lock().has_followed = true;
                    return Ok(connected);
                }
                (Some(None), Some(error)) => return Err(error),
                (Some(None), None) => return attempt.await,
                (None, error) => last = error,
            }
        }
    }
}

impl State {
    /// Each given address with each address of a member that has its port.
    fn pairs(&self, others: &[String]) -> Vec<(String, String)> {
        let pairs = self.given.iter().flat_map(|(scheme, given)| {
            let all = self.members.iter().chain(others);
            all.map(move |member| (given.clone(), at_port(member, *scheme, given)))
        });
        pairs.filter(|(given, member)| split(given).1 == split(member).1).collect()
    }

    /// Derives the addresses to dial. All get the most secure scheme that was given.
    fn update(&mut self) {
        let security = |(scheme, _): &&(Option<Scheme>, String)| match scheme {
            Some(Scheme::Tls) => 5,
            Some(Scheme::Quic) => 4,
            Some(Scheme::RpcTls) => 3,
            // These two are encrypted if the client has a CA, or sends a token beyond loopback.
            None => 2,
            Some(Scheme::Rpc) => 1,
            Some(_) => 0,
        };
        self.learned.clear();
        let (Some(on_loopback), Some((scheme, model))) =
            (self.direct, self.given.iter().max_by_key(security))
        else {
            return;
        };
        // A member's loopback address means something only on its own machine.
        for member in self.members.iter().filter(|member| is_loopback(member) == on_loopback) {
            let addr = at_port(member, *scheme, model);
            let is_given = self.given.iter().any(|(_, given)| given.eq_ignore_ascii_case(&addr));
            let addr = scheme.map_or(addr.clone(), |scheme| format!("{scheme}://{addr}"));
            if !is_given && !self.learned.contains(&addr) {
                self.learned.push(addr);
            }
        }
    }
}

/// Where `scheme` reaches a member. Members do not advertise their QUIC and rpc ports, so these are
/// taken to be that of the `given` address.
fn at_port(member: &str, scheme: Option<Scheme>, given: &str) -> String {
    match scheme {
        None | Some(Scheme::Tcp | Scheme::Tls) => member.into(),
        Some(_) => format!("{}:{}", split(member).0, split(given).1),
    }
}

/// The addresses that are a plain `HOST:PORT` and name one machine, up to the limit.
fn usable(mut addresses: Vec<String>) -> Vec<String> {
    addresses.retain(|addr| {
        addr.len() <= ADDRESS_BYTES_MAX
            && parse::address(addr, 0).is_ok_and(|normal| normal == *addr)
            && !addr.parse().is_ok_and(|addr: SocketAddr| addr.ip().is_unspecified())
    });
    addresses.truncate(limits::LEARNED_ADDRESSES_MAX);
    addresses
}

fn split(addr: &str) -> (&str, &str) {
    addr.rsplit_once(':').unwrap_or((addr, ""))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::TokioRuntime;
    use crate::transport::MemNet;

    fn list(text: &str) -> Vec<String> {
        parse::list(text).map(String::from).collect()
    }

    fn learn(known: &KnownMembers, cluster: u64, members: &str) -> String {
        let world = (&MemNet::new("client"), &TokioRuntime::new());
        known.learn(world, ClusterId(cluster), list(members), list("a:2"));
        known.learned().join(",")
    }

    #[tokio::test]
    async fn only_a_client_that_dials_a_member_learns_and_never_a_weaker_scheme() {
        for (given, members, learned) in [
            ("a:1", "a:1,b:1,c:3", "b:1,c:3"),
            ("A:1,b:1", "a:1,b:1", ""),
            ("a:2", "a:1,b:1", "a:1,b:1"),
            ("balancer:1", "a:1,b:1", ""),
            ("127.0.0.1:9", "127.0.0.1:1,127.0.0.1:2", ""),
            ("in-process", "a:1", ""),
            ("tls://a", "a:7400,b:1", "tls://b:1"),
            ("tcp://a:1,tls://b:1,c:1", "a:1,d:1", "tls://d:1"),
            ("tcp://a:1,b:1", "a:1,d:1", "d:1"),
            ("quic://a:9", "a:1,b:1,b:2", "quic://b:9"),
            ("rpc+tls://a", "a:1,[2001:db8::1]:1", "rpc+tls://[2001:db8::1]:7404"),
            ("a:1", "a:1,127.0.0.1:1,localhost:1,0.0.0.0:1,tcp://b:1,c,d e:1", ""),
            ("127.0.0.1:1", "127.0.0.1:1,127.0.0.1:2,b:1", "127.0.0.1:2"),
        ] {
            assert_eq!(learn(&KnownMembers::new(&list(given)), 1, members), learned, "{given}");
        }
    }

    #[tokio::test]
    async fn the_list_is_replaced_and_bounded_and_belongs_to_one_cluster() {
        let known = KnownMembers::new(&list("a:1"));
        assert_eq!(learn(&known, 1, "a:1,b:1"), "b:1");
        assert_eq!(learn(&known, 1, "c:1,d:1"), "c:1,d:1");
        let restored = KnownMembers::new(&list("a:1")).restore(ClusterId(1), &known.learned());
        assert_eq!(learn(&restored, 1, "e:1"), "e:1");
        let many: String = (0..99).map(|number| format!("n{number}:1,")).collect();
        assert_eq!(list(&learn(&known, 1, &many)).len(), limits::LEARNED_ADDRESSES_MAX);
        assert_eq!(learn(&known, 2, "c:1,d:1"), "");
        restored.reset(&list("balancer:1"));
        assert_eq!(learn(&restored, 1, "e:1"), "");
    }
}
